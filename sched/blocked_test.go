package sched_test

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

// TestBlockedEvaluationKnowsWhy: the blocked evaluation carries the placement failures, because users see it rather
// than the finished one.
func TestBlockedEvaluationKnowsWhy(t *testing.T) {
	w := newWorld()
	w.setJob(&model.Job{
		ID: "x", Namespace: "default", Type: model.JobTypeService, Datacenters: []string{"*"}, NodePool: "default",
		TaskGroups: []*model.TaskGroup{{Name: "g", Count: 2,
			Tasks: []*model.Task{{Name: "t", Driver: "exec", Resources: &model.Resources{CPU: 1, MemoryMB: 1}}}}},
	})
	plan := w.process(w.newEval("x", model.TriggerJobRegister))
	if len(plan.NewEvals) != 1 || plan.NewEvals[0].Status != model.EvalBlocked {
		t.Fatalf("evaluations %+v", plan.NewEvals)
	}
	b := plan.NewEvals[0]
	if m := b.FailedTGAllocs["g"]; m == nil || m.CoalescedFailures != 1 || b.QueuedAllocations["g"] != 2 {
		t.Errorf("the blocked evaluation has %+v, queued %v", b.FailedTGAllocs, b.QueuedAllocations)
	}
}

// TestBlockedEvaluationFollowsTheJob: a blocked evaluation takes the job's current priority, which decides what it
// may preempt and so what wakes it.
func TestBlockedEvaluationFollowsTheJob(t *testing.T) {
	w := newWorld()
	job := map[string]string{"mem": "200", "priority": "20"}
	w.setJob(buildJob("x", job, ""))
	w.run(w.newEval("x", model.TriggerJobRegister))
	job["priority"] = "80"
	w.setJob(buildJob("x", job, ""))
	w.run(w.newEval("x", model.TriggerJobRegister))
	for _, e := range w.EvalsByJob("default", "x") {
		if e.Status == model.EvalBlocked {
			if e.Priority != 80 || e.JobModifyIndex != w.jobs["x"].JobModifyIndex {
				t.Errorf("the blocked evaluation is of priority %d, for the job as of %d", e.Priority, e.JobModifyIndex)
			}
			return
		}
	}
	t.Fatal("nothing is blocked")
}

// TestMissingAfterFailedUpdate: an instance that did not fit when an update failed is placed as soon as there is
// room, with the old version rather than the failed one.
func TestMissingAfterFailedUpdate(t *testing.T) {
	w := newWorld()
	w.setNode(buildNode("a", map[string]string{"mem": "250"}, 0))
	job := map[string]string{"count": "3", "max_parallel": "1", "mem": "100"}
	w.setJob(buildJob("j", job, ""))
	w.run(w.newEval("j", model.TriggerJobRegister))
	for _, a := range w.AllocsByJob("default", "j") {
		w.report(a.ID, model.ClientRunning)
		w.judge(a.ID, true)
	}
	w.steer("j", model.DeploymentFailed) // one is missing
	job["command"] = "new"
	w.setJob(buildJob("j", job, ""))
	w.run(w.newEval("j", model.TriggerJobRegister)) // replaces one of the two
	w.steer("j", model.DeploymentFailed)
	w.setNode(buildNode("b", map[string]string{"mem": "250"}, 1))
	plan, _ := w.run(w.newEval("j", model.TriggerQueuedAllocs))
	if len(plan.Groups) != 1 || len(plan.Groups[0].Placements) != 1 {
		t.Fatalf("%d groups are placed", len(plan.Groups))
	}
	if a := w.Alloc(plan.Groups[0].Placements[0].ID); a == nil || a.Index() != 2 || a.JobVersion != 0 {
		t.Errorf("placed %+v", a)
	}
}

// TestOversizedJobIsNotScheduled: a job that an earlier version stored would exhaust the memory
// of every leader in turn. Its evaluation fails, and it can still be stopped.
func TestOversizedJobIsNotScheduled(t *testing.T) {
	w := newWorld()
	job := &model.Job{ID: "x", Namespace: "default", Type: model.JobTypeService, Datacenters: []string{"*"}, NodePool: "default"}
	for _, name := range []string{"a", "b", "c"} {
		job.TaskGroups = append(job.TaskGroups, &model.TaskGroup{Name: name, Count: model.MaxCount})
	}
	w.setJob(job)
	plan := w.process(w.newEval("x", model.TriggerJobRegister))
	if plan.Eval.Status != model.EvalFailed || !strings.Contains(plan.Eval.StatusDescription, "add up to 300000") {
		t.Errorf("evaluation: %+v", plan.Eval)
	}
	stopped := *job
	stopped.Stop = true
	w.setJob(&stopped)
	plan = w.process(w.newEval("x", model.TriggerJobDeregister))
	if plan.Eval.Status != model.EvalComplete {
		t.Errorf("evaluation of the stopped job: %+v", plan.Eval)
	}
}

// TestSystemUpdateWaitsForPermission: a version that needs a permission which the nodes lack stops
// the old one only where the job is no longer wanted, and follows once a node allows it.
func TestSystemUpdateWaitsForPermission(t *testing.T) {
	w := newWorld()
	setNode := func(id, datacenter, allows string) {
		n := buildNode(id, nil, 0)
		n.Datacenter = datacenter
		n.Attributes["driver.exec.allows"] = allows
		w.setNode(n)
	}
	setNode("a", "dc1", "nothing")
	setNode("b", "dc2", "nothing")
	register := func(user string, datacenters ...string) *model.Plan {
		job := buildJob("j", map[string]string{"type": "system"}, "")
		job.Confined = true
		job.Datacenters = datacenters
		job.TaskGroups[0].Tasks[0].Driver = "exec"
		job.TaskGroups[0].Tasks[0].User = user
		w.setJob(job)
		plan, _ := w.run(w.newEval("j", model.TriggerJobRegister))
		return plan
	}
	if plan := register("nobody", "dc1", "dc2"); placements(plan) != 2 {
		t.Fatalf("%d instances are placed at first", placements(plan))
	}
	plan := register("root", "dc1")
	if placements(plan) != 0 || len(plan.Stops) != 1 || w.Alloc(plan.Stops[0].ID).NodeID != "b" {
		t.Fatalf("without the permission: %d placed, stopped %+v", placements(plan), plan.Stops)
	}
	setNode("a", "dc1", "allow_root")
	plan, _ = w.run(w.newEval("j", model.TriggerNodeUpdate))
	if placements(plan) != 1 || len(plan.Stops) != 1 {
		t.Errorf("with the permission: %d placed, %d stopped", placements(plan), len(plan.Stops))
	}
}
