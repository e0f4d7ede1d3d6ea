package history

import (
	"fmt"
	"runtime"
	"slices"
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

func newBusy(b *testing.B, days int) *busy {
	c := &busy{world: newWorld(b, 300*day)}
	c.setUp()
	c.live(days)
	return c
}

// timeline returns a function that reads the cluster's timeline of the last 30 days.
func (c *busy) timeline() func() {
	srv := rpc.NewServer(rpc.Config{Logger: c.cfg.Logger})
	(&derive.Handlers{Store: c.cfg.Store, History: c.Recorder, Now: c.cfg.Now, Logger: c.cfg.Logger}).Register(srv)
	return func() {
		q := &msg.TimelineQuery{Query: timeline.Query{Range: timeline.Range{Since: c.now.Add(-30 * day).UnixNano()}}}
		q.Namespace = model.AllNamespaces
		if out, err := msg.TimelineRead.Call(c.Context(), srv.Caller(), q); err != nil || len(out.Events) == 0 {
			c.Fatalf("no timeline: %v", err)
		}
	}
}

// past returns a function that reads the state of some time ago.
func (c *busy) past(ago time.Duration) func() {
	t := c.now.Add(-ago).UnixNano()
	return func() {
		t++ // not the one that is in memory
		if store, gap, err := c.StateAt(c.Context(), t); store == nil || store.Snapshot().Count(state.TableAllocs) < len(c.running) {
			c.Fatalf("no state: %+v, %v", gap, err)
		}
	}
}

// inTurns returns the median processor time of two reads. They take turns, because the machine's speed drifts within minutes.
func inTurns(turns int, first, second func()) (median [2]time.Duration) {
	var used [2][]time.Duration
	for range turns {
		for i, read := range []func(){first, second} {
			runtime.GC()
			before := proc.Used()
			read()
			used[i] = append(used[i], proc.Used()-before)
		}
	}
	for i := range used {
		slices.Sort(used[i])
		median[i] = used[i][turns/2]
	}
	return median
}

// BenchmarkMonth reads 30 days of history, and the same range of a history of 300 days.
func BenchmarkMonth(b *testing.B) {
	month := newBusy(b, 30)
	longer := month
	if !testing.Short() {
		longer = newBusy(b, 300)
	}
	events := inTurns(31, month.timeline(), longer.timeline())
	var past [2]time.Duration // the slowest instant of each
	for range 20 {
		ago := time.Duration(month.dice.Int64N(int64(29 * day)))
		for i, used := range inTurns(5, month.past(ago), longer.past(ago)) {
			past[i] = max(past[i], used)
		}
	}
	var disk int64
	for _, l := range month.logs() {
		_, _, bytes := l.Extent()
		disk += bytes
	}
	b.ReportMetric(events[0].Seconds()*1e3, "timeline-ms")
	b.ReportMetric(past[0].Seconds()*1e3, "at-ms")
	b.ReportMetric(float64(disk)/1e6, "MB")
	b.ReportMetric(0, "ns/op")
	if !testing.Short() {
		b.ReportMetric(events[1].Seconds()/events[0].Seconds(), "timeline-times")
		b.ReportMetric(past[1].Seconds()/past[0].Seconds(), "at-times")
	}
}
