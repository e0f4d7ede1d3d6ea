package history

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	derive "github.com/steppe-project/steppe/agent/server/observe/timeline"
	"github.com/steppe-project/steppe/bench/proc"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/timeline"
)

// busy is a cluster of 20 nodes and 50 jobs of 5 instances. It replaces 1,000 instances a day, and every tenth has crashed.
type busy struct {
	*world
	nodes   []string
	running [250]*model.Allocation
	starts  int
	garbage fsm.Collect
}

func (c *busy) setUp() {
	c.apply(&fsm.FeatureLevel{Level: feature.Newest})
	for i := range 20 {
		n := &model.Node{ID: c.id(), SecretID: c.id(), Name: fmt.Sprint("w", i), Status: model.NodeStatusReady, NodePool: model.DefaultNodePool}
		c.apply(&fsm.RegisterNode{Node: n})
		c.nodes = append(c.nodes, n.ID)
	}
}

func (c *busy) live(days int) {
	for range days * 1000 {
		c.now = c.now.Add(day / 1000)
		c.replace()
		c.starts++
		if c.starts%40 == 0 {
			c.apply(&c.garbage)
			c.garbage = fsm.Collect{}
			c.Tick()
		}
	}
}

func (c *busy) replace() {
	slot := c.starts % len(c.running)
	name, old := fmt.Sprint("app", slot/5), c.running[slot]
	if slot%5 == 0 {
		c.apply(&fsm.RegisterJob{Job: newJob(name, c.starts)})
	}
	job := c.machine.Store().Snapshot().Job(model.DefaultNamespace, name)
	if v := job.Version; slot%5 == 0 && v >= 6 {
		c.garbage.Versions = append(c.garbage.Versions, model.VersionRef{Namespace: job.Namespace, JobID: name, Version: v - 6})
	}
	eval := model.Evaluation{ID: c.id(), Namespace: job.Namespace, JobID: name, Type: job.Type, Status: model.EvalPending, CreateTime: c.now.UnixNano()}
	c.apply(&fsm.UpsertEvals{Evals: []*model.Evaluation{&eval}})
	eval = *c.machine.Store().Snapshot().Eval(eval.ID)
	eval.Status = model.EvalComplete
	place := &model.Placement{ID: c.id(), NodeID: c.nodes[c.dice.IntN(len(c.nodes))], Index: slot % 5}
	plan := &model.Plan{EvalID: eval.ID, Namespace: job.Namespace, JobID: name, JobVersion: job.Version, Eval: &eval, SnapshotIndex: c.index,
		Groups: []*model.PlanGroup{{
			TaskGroup: "web", Placements: []*model.Placement{place},
			Resources: &model.AllocatedResources{}, Metrics: &model.AllocationMetric{NodesEvaluated: 20},
		}}}
	if old != nil {
		place.PreviousAllocation, plan.Stops = old.ID, []*model.PlanStop{{ID: old.ID, Description: "alloc is being updated due to job update"}}
		if c.starts%10 == 0 {
			c.report(old.ID, model.ClientFailed, model.TaskDead, 4)
		}
	}
	c.apply(&fsm.ApplyPlan{Plan: plan})
	if old != nil {
		c.report(old.ID, model.ClientComplete, model.TaskDead, 4)
		c.garbage.Allocs, c.garbage.Evals = append(c.garbage.Allocs, old.ID), append(c.garbage.Evals, old.EvalID)
	}
	c.report(place.ID, model.ClientPending, model.TaskPending, 1)
	c.report(place.ID, model.ClientPending, model.TaskPending, 2)
	c.report(place.ID, model.ClientRunning, model.TaskRunning, 3)
	if c.running[slot] = c.machine.Store().Snapshot().Alloc(place.ID); c.running[slot] == nil {
		c.Fatal("the instance was not placed")
	}
}

func (c *busy) report(id, status, taskState string, events int) {
	s := &model.TaskState{State: taskState, StartedAt: c.now, Failed: status == model.ClientFailed}
	for _, kind := range []string{model.EventReceived, model.EventTaskSetup, model.EventStarted, model.EventTerminated}[:events] {
		s.Events = append(s.Events, &model.TaskEvent{Type: kind, Time: c.now.UnixNano() + c.dice.Int64N(1e9), DisplayMessage: "The task is " + kind})
	}
	if s.Failed {
		s.Events[events-1].ExitCode = 1
	}
	c.apply(&fsm.UpdateAllocs{Updates: []*model.AllocUpdate{
		{ID: id, Order: c.index, ClientStatus: status, TaskStates: map[string]*model.TaskState{"main": s}},
	}})
}

// measure returns the processor time of the cluster's timeline of the last 30 days, and the most that a state of them takes.
// Each is the best of five.
func (c *busy) measure() (events, past time.Duration) {
	best := func(read func()) time.Duration {
		least := time.Duration(math.MaxInt64)
		for range 5 {
			before := proc.Used()
			read()
			least = min(least, proc.Used()-before)
		}
		return least
	}
	srv := rpc.NewServer(rpc.Config{Logger: c.cfg.Logger})
	(&derive.Handlers{Store: c.cfg.Store, History: c.Recorder, Now: c.cfg.Now, Logger: c.cfg.Logger}).Register(srv)
	events = best(func() {
		q := &msg.TimelineQuery{Query: timeline.Query{Range: timeline.Range{Since: c.now.Add(-30 * day).UnixNano()}}}
		q.Namespace = model.AllNamespaces
		if out, err := msg.TimelineRead.Call(c.Context(), srv.Caller(), q); err != nil || len(out.Events) == 0 {
			c.Fatalf("no timeline: %v", err)
		}
	})
	for range 20 {
		t := c.now.UnixNano() - c.dice.Int64N(int64(29*day))
		past = max(past, best(func() {
			t++ // not the one that is in memory
			if store, gap, err := c.StateAt(c.Context(), t); store == nil || store.Snapshot().Count(state.TableAllocs) < len(c.running) {
				c.Fatalf("no state: %+v, %v", gap, err)
			}
		}))
	}
	return events, past
}

// BenchmarkMonth reads 30 days of history, and then the same range of 300 days.
func BenchmarkMonth(b *testing.B) {
	c := &busy{world: newWorld(b, 300*day)}
	c.setUp()
	c.live(30)
	events, past := c.measure()
	var disk int64
	for _, l := range c.logs() {
		_, _, bytes := l.Extent()
		disk += bytes
	}
	b.ReportMetric(events.Seconds()*1e3, "timeline-ms")
	b.ReportMetric(past.Seconds()*1e3, "at-ms")
	b.ReportMetric(float64(disk)/1e6, "MB")
	b.ReportMetric(0, "ns/op")
	if !testing.Short() {
		c.live(270)
		laterEvents, laterPast := c.measure()
		b.ReportMetric(laterEvents.Seconds()/events.Seconds(), "timeline-times")
		b.ReportMetric(laterPast.Seconds()/past.Seconds(), "at-times")
	}
}
