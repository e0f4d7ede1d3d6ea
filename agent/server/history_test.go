package server_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server"
	"github.com/steppe-project/steppe/agent/server/observe/history"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/timeline"
)

// noHistory keeps the harness from giving a server a history.
var noHistory = history.Limits{MaxAge: time.Hour}

// jobsAt asks this server for the jobs of a past time.
func (c *cluster) jobsAt(at time.Time) ([]*model.JobListStub, error) {
	past := rpc.Packed(func(ctx context.Context, method string, request []byte) ([]byte, error) {
		r := &msg.HistoryReadRequest{QueryOptions: msg.QueryOptions{Stale: true}, At: at.UnixNano(), Method: method, Request: request}
		out, err := msg.HistoryRead.Call(ctx, c.call, r)
		if err != nil {
			return nil, err
		}
		return out.Response, nil
	})
	out, err := msg.JobList.Call(c.t.Context(), past, &msg.JobListRequest{})
	if err != nil {
		return nil, err
	}
	return out.Jobs, nil
}

func TestServerWithoutHistoryAsksAnother(t *testing.T) {
	bubble(t, testServerWithoutHistoryAsksAnother)
}

func testServerWithoutHistoryAsksAnother(t *testing.T) {
	first := start(t, server.Config{})
	began := time.Now()
	first.register(job("early", 1))
	between := first.host.Now()
	first.register(job("late", 1))
	second := launch(t, first.region, server.Config{Region: model.DefaultRegion, Past: noHistory})
	second.until("the state", func() bool { return second.store.Snapshot().Job(model.DefaultNamespace, "late") != nil })

	if jobs, err := second.jobsAt(between); err != nil || len(jobs) != 1 || jobs[0].ID != "early" {
		t.Errorf("got %v, %v; want the early job", jobs, err)
	}
	if _, err := first.jobsAt(began.Add(-time.Minute)); err == nil || !strings.Contains(err.Error(), "The history begins at") {
		t.Errorf("before the history: got %v", err)
	}
	q := &msg.TimelineQuery{QueryOptions: msg.QueryOptions{Stale: true}, Query: timeline.Query{Range: timeline.Range{Since: between.UnixNano()}}}
	out, err := msg.TimelineRead.Call(t.Context(), second.call, q)
	if err != nil || len(out.Gaps) > 0 || !slices.ContainsFunc(out.Events, func(e timeline.Event) bool { return e.Job == "late" }) {
		t.Errorf("got %+v, %v; want the late job and no gap", out, err)
	}
}
