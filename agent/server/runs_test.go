package server_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

// pipeline returns a batch job whose groups run one after another, without a second try.
func pipeline(id string, groups ...string) *model.Job {
	j := small(id, 1)
	j.Type, j.Update, j.TaskGroups = model.JobTypeBatch, nil, nil
	for i, name := range groups {
		g := small(id, 1).TaskGroups[0]
		g.Name, g.Update, g.ReschedulePolicy = name, nil, &model.ReschedulePolicy{}
		if i > 0 {
			g.DependsOn = []*model.Dependency{{Name: groups[i-1], Condition: model.ConditionCompleted}}
		}
		j.TaskGroups = append(j.TaskGroups, g)
	}
	return j
}

func yearly(j *model.Job) *model.Job {
	j.Periodic = &model.PeriodicConfig{Enabled: true, SpecType: "cron", Spec: "0 0 1 12 *", ProhibitOverlap: true}
	return j
}

func (c *cluster) force(id string) (run string, err error) {
	time.Sleep(time.Second) // a run is named after its second
	out, err := msg.JobForce.Call(c.t.Context(), c.call, &msg.JobForceRequest{JobID: id})
	if err != nil {
		return "", err
	}
	return out.JobID, nil
}

// instanceOf returns the instance of a group that runs, or nil.
func (c *cluster) instanceOf(jobID, group string) *model.Allocation {
	return seq.Find(c.store.Snapshot().AllocsByJob(model.DefaultNamespace, jobID), func(a *model.Allocation) bool {
		return a.TaskGroup == group && a.ClientStatus == model.ClientRunning
	})
}

// end has a group's instance end, as soon as that runs.
func (s *node) end(jobID, group, status string) {
	s.c.until(group+" runs", func() bool { return s.c.instanceOf(jobID, group) != nil })
	id := s.c.instanceOf(jobID, group).ID
	s.mu.Lock()
	s.status[id] = status
	s.mu.Unlock()
	r := &msg.NodeUpdateAllocsRequest{NodeID: s.ID, SecretID: s.SecretID, Updates: []*model.AllocUpdate{{ID: id, ClientStatus: status}}}
	if _, err := msg.NodeUpdateAllocs.Call(s.c.t.Context(), s.c.call, r); err != nil {
		s.c.t.Fatal(err)
	}
}

func (c *cluster) awaitDead(id string) {
	c.until(id+" has ended", func() bool { return c.store.Snapshot().Job(model.DefaultNamespace, id).Status == model.JobStatusDead })
}

func TestARunHasOneEnd(t *testing.T) { bubble(t, testARunHasOneEnd) }

func testARunHasOneEnd(t *testing.T) {
	c := start(t, server.Config{})
	n := c.machines(1)[0]
	c.register(yearly(pipeline("nightly", "extract", "transform", "load")))
	report := pipeline("report", "write")
	report.DependsOn = []*model.Dependency{{Name: "nightly", Job: "nightly", Condition: model.ConditionCompleted}}
	c.register(report)

	first, _ := c.force("nightly")
	n.end(first, "extract", model.ClientComplete)
	if _, err := c.force("nightly"); err == nil || !strings.Contains(err.Error(), "prohibit_overlap") {
		t.Fatalf("a run is forced beside another: %v", err)
	}
	n.end(first, "transform", model.ClientFailed)
	c.awaitDead(first)
	snap := c.store.Snapshot()
	var allocs []*model.AllocListStub
	for a := range snap.AllocsByJob(model.DefaultNamespace, first) {
		allocs = append(allocs, standing.Stub(a))
	}
	if got := standing.OfJob(snap.Job(model.DefaultNamespace, first), allocs); got.Word != standing.Failed || len(allocs) != 2 {
		t.Errorf("the run is %s, with %d instances", got, len(allocs))
	}

	second, err := c.force("nightly")
	if err != nil {
		t.Fatal(err)
	}
	n.end(second, "extract", model.ClientComplete)
	n.end(second, "transform", model.ClientComplete)
	c.until("load runs", func() bool { return c.instanceOf(second, "load") != nil })
	if c.instanceOf("report", "write") != nil {
		t.Error("the report runs before the last run has completed")
	}
	n.end(second, "load", model.ClientComplete)
	n.end("report", "write", model.ClientComplete)
}

func TestDeletingAParentEndsItsWaitingRuns(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := start(t, server.Config{})
		c.register(yearly(pipeline("nightly", "extract")))
		run, _ := c.force("nightly") // there is no node
		if _, err := msg.JobDeregister.Call(t.Context(), c.call, &msg.JobDeregisterRequest{JobID: "nightly", Purge: true}); err != nil {
			t.Fatal(err)
		}
		if !c.store.Snapshot().Job(model.DefaultNamespace, run).Stop {
			t.Error("the run still waits")
		}
	})
}

func TestSmallJobsDoNotStarveAnUrgentOne(t *testing.T) {
	bubble(t, testSmallJobsDoNotStarveAnUrgentOne)
}

func testSmallJobsDoNotStarveAnUrgentOne(t *testing.T) {
	c := start(t, server.Config{})
	n := c.machines(1)[0]
	submit := func(id string, priority, fifths int) {
		j := pipeline(id, "work")
		j.Priority, j.TaskGroups[0].Tasks[0].Resources.MemoryMB = priority, fifths*int(n.NodeResources.Memory.MemoryMB)/5
		c.register(j)
		time.Sleep(100 * time.Millisecond)
	}
	for i := range 8 {
		submit(fmt.Sprint("small-", i), 20, 1)
	}
	submit("large", 90, 4)
	for i := range 4 { // four of five have to end, whether the next small one waits already or is new
		n.end(fmt.Sprint("small-", i), "work", model.ClientComplete)
		time.Sleep(time.Second)
		submit(fmt.Sprint("new-", i), 20, 1)
	}
	if c.instanceOf("large", "work") == nil {
		t.Fatal("the small jobs have taken the room")
	}
	n.end("large", "work", model.ClientComplete)
	c.until("the small jobs go on", func() bool {
		return len(slices.Collect(seq.Filter(c.store.Snapshot().AllocsByNode(n.ID), func(a *model.Allocation) bool { return !a.Terminal() }))) == 5
	})
}
