package watch

import (
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// answering is the longest delay between a server reading its state to answer a node, and the node acting on the answer.
const answering = 10 * time.Second

// Again checks that when an allocation starts after a reboot, the services that its group depends on are really running. The
// result waits is true if it has such dependencies. The result why describes a violation. It is "" if the dependencies are met
// now, or were met in a recent state that the servers may have used.
func (c *Watch) Again(id string, runs func(allocID string) bool) (waits bool, why string) {
	waits, why = missing(c.store.Snapshot(), id, runs)
	since := c.now().Add(-answering).UnixNano()
	for i := len(c.past) - 1; i >= 0 && why != "" && c.past[i].until > since; i-- {
		if _, then := missing(c.past[i].snap, id, runs); then == "" {
			return waits, ""
		}
	}
	return waits, why
}

func missing(s *state.Snapshot, id string, runs func(string) bool) (waits bool, why string) {
	a := s.Alloc(id)
	if a == nil || a.Terminal() || !asks(a) {
		return false, ""
	}
	job := s.Job(a.Namespace, a.JobID)
	if job == nil || job.Stop {
		return false, ""
	}
	g := reconcile.Find(job, a.TaskGroup)
	if g == nil {
		return false, ""
	}
	for _, d := range job.DependenciesOf(g) {
		on := job.DependencyTarget(d)
		target := s.Job(on.Namespace, on.ID)
		if d.Asks() == model.ConditionCompleted || target == nil || target.Stop || target.Type != model.JobTypeService {
			continue
		}
		for _, tg := range target.TaskGroups {
			if name := d.GroupName(); name != "" && name != tg.Name {
				continue
			}
			waits = true
			if n := running(s, target, tg, runs); n < tg.Count {
				return true, fmt.Sprintf("%d of %d of %s/%s run, on which %s depends", n, tg.Count, target.ID, tg.Name, a.Name)
			}
		}
	}
	return waits, ""
}

// asks reports whether an allocation's own job version has a dependency that must be running. Only then does its node ask the
// servers for permission to start after a reboot. They answer based on the newest job version.
func asks(a *model.Allocation) bool {
	g := reconcile.Find(a.Job, a.TaskGroup)
	return g != nil && slices.ContainsFunc(a.Job.DependenciesOf(g), func(d *model.Dependency) bool { return d.Asks() != model.ConditionCompleted })
}

// running counts the instance names of a group that have a running allocation.
func running(s *state.Snapshot, job *model.Job, g *model.TaskGroup, runs func(string) bool) int {
	names := map[int]bool{}
	for a := range s.AllocsByJob(job.Namespace, job.ID) {
		if a.TaskGroup == g.Name && a.Index() < g.Count && !names[a.Index()] && runs(a.ID) {
			names[a.Index()] = true
		}
	}
	return len(names)
}
