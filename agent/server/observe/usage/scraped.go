package usage

import (
	"math"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
)

// maxProblemBytes bounds the error text that a node sends in place of a metric's value.
const maxProblemBytes = 300

// checkedReadings keeps only the readings that belong to the node's own allocations, and to metrics that their groups declare.
func checkedReadings(snap *state.Snapshot, nodeID string, in []usage.Reading) (out []usage.Reading) {
	seen := map[[2]string]bool{}
	for _, r := range in {
		a := snap.Alloc(r.AllocID)
		key := [2]string{r.AllocID, r.Metric}
		if a == nil || a.NodeID != nodeID || seen[key] || !scrapes(snap.Job(a.Namespace, a.JobID), a.TaskGroup, r.Metric) {
			continue
		}
		seen[key] = true
		if r.Value < 0 || math.IsNaN(r.Value) || math.IsInf(r.Value, 0) {
			r.Value = 0
			r.Problem = "its value is not a number from 0 upwards"
		}
		if len(r.Problem) > maxProblemBytes {
			r.Problem = strings.ToValidUTF8(r.Problem[:maxProblemBytes], "") + "..."
		}
		out = append(out, r)
	}
	return out
}

// scrapes reports whether any group of the job asks nodes to scrape a metric from its allocations. job may be nil.
func scrapes(job *model.Job, group, metric string) bool {
	g := job.Group(group)
	return g != nil && g.Scaling != nil && slices.ContainsFunc(g.Scaling.Metrics, func(m *model.ScalingMetric) bool { return m.Name == metric && m.Port != "" })
}
