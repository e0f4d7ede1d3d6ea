package query

import (
	"encoding/json"
	"fmt"
	"io"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// largeStage has 1,000 nodes, and 10,000 running allocations of the given number of jobs.
func largeStage(jobs int) *stage {
	const nodes, allocs = 1000, 10_000
	id := func(kind, i int) string { return fmt.Sprintf("%08x-0000-4000-8000-%012d", uint32(i)*2654435761, kind) }
	s := newStage()
	txn := s.Store.Begin(s.Store.Snapshot().Index() + 1)
	attributes := map[string]string{}
	for i := range 60 {
		attributes[fmt.Sprint("attribute.", i)] = "value"
	}
	for i := range nodes {
		txn.Put(&model.Node{ID: id(0, i), Name: fmt.Sprint("node-", i), Status: model.NodeStatusReady,
			Attributes: attributes, NodeResources: &model.NodeResources{}})
	}
	for j := range jobs {
		group := &model.TaskGroup{Name: "g", Count: allocs / jobs, Tasks: []*model.Task{{Name: "t", Config: map[string]any{"image": "nginx"}}}}
		job := &model.Job{Namespace: "default", ID: fmt.Sprint("job-", j), Type: model.JobTypeService,
			Status: model.JobStatusRunning, TaskGroups: []*model.TaskGroup{group}}
		txn.Put(job)
		for i := range group.Count {
			n := j*group.Count + i
			txn.Put(&model.Allocation{
				ID: id(1, n), Name: model.AllocName(job.ID, "g", i), Namespace: "default", JobID: job.ID, Job: job, TaskGroup: "g",
				NodeID: id(0, n%nodes), NodeName: fmt.Sprint("node-", n%nodes), DesiredStatus: model.DesiredRun, ClientStatus: model.ClientRunning,
				AllocatedResources: &model.AllocatedResources{Tasks: map[string]*model.AllocatedTaskResources{"t": {}}},
				TaskStates:         map[string]*model.TaskState{"t": {State: model.TaskRunning, Events: []*model.TaskEvent{{Type: model.EventStarted}}}},
			})
		}
	}
	txn.Publish()
	return s
}

func benchmarkRows[Resp any](s *stage, m rpc.Method[msg.StandingQuery, Resp]) func(*testing.B) {
	return func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			resp, err := m.Call(b.Context(), s.call, &msg.StandingQuery{})
			if err != nil {
				b.Fatal(err)
			}
			_ = json.NewEncoder(io.Discard).Encode(resp)
		}
	}
}

// BenchmarkStanding measures the lists together with their JSON.
func BenchmarkStanding(b *testing.B) {
	s := largeStage(1000)
	b.Run("jobs", benchmarkRows(s, msg.JobRows))
	b.Run("allocations", benchmarkRows(s, msg.AllocRows))
	b.Run("nodes", benchmarkRows(s, msg.NodeRows))
	b.Run("one large job", benchmarkRows(largeStage(1), msg.JobRows))
}
