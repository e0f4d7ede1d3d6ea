package readiness

import (
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// Nodes is State with nodes.
type Nodes interface {
	State
	Node(id string) *model.Node
}

// Again tells for what a group waits whose machine has booted, in words; nil for nothing.
// It ran before, so what it depends on was ready once: a condition on what had completed
// stays met, and what was stopped or removed since is not waited for. Everything else has
// to run again now. heard tells whether the leader hears of a node.
//
// What the state says of an instance is of now only if the agent that runs now on its node
// has said it: its reports are beyond the node's ReportsFrom, and it makes none before it
// knows what has become of the tasks.
func Again(s Nodes, job *model.Job, group string, heard func(nodeID string) bool, now time.Time) []string {
	g := reconcile.Find(job, group)
	if g == nil || job.Stop || job.IsTemplate() {
		return nil
	}
	r := &reader{state: s, job: job, now: now, again: func(a *model.Allocation) bool {
		n := s.Node(a.NodeID)
		return n != nil && n.Status == model.NodeStatusReady && heard(n.ID) && (n.ReportsFrom == 0 || a.ReportOrder > n.ReportsFrom)
	}}
	w := &Wait{}
	for _, d := range job.DependenciesOf(g) {
		if d.Asks() != model.ConditionCompleted {
			r.dependency(w, d)
		}
	}
	return w.For
}

// runsAgain is meets after a boot. What a deployment has once said of an instance is not
// about its tasks of now: that they run for min_healthy_time is.
func (r *reader) runsAgain(a *model.Allocation, job *model.Job, g *model.TaskGroup, condition string) (bool, time.Time) {
	if ends(job) && a.ClientTerminal() {
		return true, time.Time{} // it began, which is what was asked for
	}
	since, runs, u := runsSince(a, job, g)
	if condition == model.ConditionStarted {
		_, runs = reconcile.StartedAt(a)
	}
	if !runs || !r.again(a) {
		return false, time.Time{}
	}
	if condition == model.ConditionStarted {
		return true, time.Time{}
	}
	at := since.Add(u.MinHealthyTime)
	return !at.After(r.now), at
}
