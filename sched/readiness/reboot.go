package readiness

import (
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// Nodes is a State that can also look up nodes.
type Nodes interface {
	State
	Node(id string) *model.Node
}

// WaitAfterReboot describes the dependencies that a group waits for after its machine has rebooted, or returns nil
// if there are none. The group ran before, so its dependencies were met once: a "completed" condition stays met,
// and jobs that were stopped or removed since are not waited for. All other dependencies must be running again.
// The function heard reports whether the leader is in contact with a node.
//
// An instance's stored status is only trusted if it was reported by the agent that currently runs on its node,
// that is, after the node's ReportsFrom. An agent sends no report until it knows the state of its tasks.
func WaitAfterReboot(s Nodes, job *model.Job, group string, heard func(nodeID string) bool, now time.Time) []string {
	g := reconcile.Find(job, group)
	if g == nil || job.Stop || job.IsTemplate() {
		return nil
	}
	r := &reader{state: s, job: job, now: now, confirmed: func(a *model.Allocation) bool {
		n := s.Node(a.NodeID)
		return n != nil && n.Status == model.NodeStatusReady && heard(n.ID) && (n.ReportsFrom == 0 || a.ReportOrder > n.ReportsFrom)
	}}
	w := &Wait{}
	for _, l := range links.Before(s, job, g) {
		if l.Lasts() {
			r.link(w, l)
		}
	}
	return w.For
}

// runsAgain reports whether an instance meets a dependency condition after a reboot. Unlike meets, it ignores the health that a
// deployment recorded before the reboot, and requires the tasks to have run for min_healthy_time.
func (r *reader) runsAgain(a *model.Allocation, job *model.Job, g *model.TaskGroup, condition string) (bool, time.Time) {
	if job.RunsToCompletion() && a.ClientTerminal() || a.Completed() {
		return true, time.Time{} // it did start, which is all that the condition requires
	}
	u := verdict.UpdateOf(a, job, g)
	since, runs := verdict.PassingSince(a, u.HealthCheck)
	if condition == model.ConditionStarted {
		_, runs = verdict.StartedAt(a)
	}
	if !runs || !r.confirmed(a) {
		return false, time.Time{}
	}
	if condition == model.ConditionStarted {
		return true, time.Time{}
	}
	at := since.Add(u.MinHealthyTime)
	return !at.After(r.now), at
}
