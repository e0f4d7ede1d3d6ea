package usage

import (
	"fmt"
	"math"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
)

func TestScrapedReadingsReachEveryServer(t *testing.T) {
	c := newCluster(t)
	first := c.server()
	second := c.server()
	job := c.run("web", "a", "b").Copy()
	job.TaskGroups[0].Scaling = &model.ScalingPolicy{Metrics: []*model.ScalingMetric{{Name: "queue", Port: "http"}, {Name: "lag", Port: "http"}}}
	c.write(func(txn *state.Txn) { txn.Put(job) })
	r := &msg.UsageReportRequest{NodeProof: msg.NodeProof{NodeID: "a", SecretID: "secret"}}
	r.Report.Scraped = []usage.Reading{
		{AllocID: "web@a", Metric: "queue", Value: 1.5},
		{AllocID: "web@a", Metric: "queue", Value: 9},
		{AllocID: "web@a", Metric: "lag", Value: math.NaN()},
		{AllocID: "web@a", Metric: "unnamed", Value: 9},
		{AllocID: "web@b", Metric: "queue", Value: 9},
	}
	if _, err := first.fromNode(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	first.share(t.Context())
	const want = "[{web@a queue 1.5 } {web@a lag 0 its value is not a number from 0 upwards}]"
	if got := second.Latest("default", "web"); len(got) != 1 || fmt.Sprint(got[0].Scraped) != want {
		t.Errorf("%d instances: %+v", len(got), got)
	}
}
