package sched

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/place"
)

// PreemptionDistance is how much higher a job's priority must be to preempt another job's instances. It keeps jobs
// of similar priority from preempting one another in turn.
const PreemptionDistance = 10

// Preempts reports whether jobs of a type may preempt others. A nil configuration means the defaults.
func Preempts(c *model.SchedulerConfiguration, jobType string) bool {
	if c == nil {
		return jobType == model.JobTypeSystem
	}
	switch jobType {
	case model.JobTypeSystem:
		return c.PreemptionConfig.SystemSchedulerEnabled
	case model.JobTypeSysbatch:
		return c.PreemptionConfig.SysBatchSchedulerEnabled
	case model.JobTypeBatch:
		return c.PreemptionConfig.BatchSchedulerEnabled
	}
	return c.PreemptionConfig.ServiceSchedulerEnabled
}

// preemptor returns the search for preemption victims of a group, or nil if the job may not preempt. Instances of
// an older job version preempt with the lower of that version's priority and the current one.
func (p *process) preemptor(a *ask, k *place.Checker) *place.Preemptor {
	if !Preempts(p.env.Config, p.job.Type) {
		return nil
	}
	p.blockingJobs = make(map[model.NamespacedID]bool)
	priority := min(p.job.Priority, a.Job.Priority)
	return place.NewPreemptor(k, func(nodeID string) []place.Victim { return p.victims(nodeID, priority) })
}

// victims returns the allocations on a node that an instance with the given priority may preempt.
func (p *process) victims(nodeID string, of int) []place.Victim {
	var out []place.Victim
	for _, a := range p.state.AllocsByNode(nodeID) {
		if a.Terminal() || p.evicted[a.ID] || a.Namespace == p.job.Namespace && a.JobID == p.job.ID {
			continue
		}
		if priority := PriorityOf(p.state, a); priority+PreemptionDistance <= of {
			out = append(out, place.Victim{Alloc: a, Priority: priority, Limit: preemptionLimit(a)})
		}
	}
	return p.withinBudgets(out)
}

// PriorityOf returns the priority that protects an allocation from preemption: the higher of its own job version's
// and the newest version's. An allocation preempts with the lower of the two (see preemptor). The preemptor
// therefore always outranks its victim by at least PreemptionDistance, and the victim can never preempt it in
// return.
func PriorityOf(state State, a *model.Allocation) int {
	priority := 0
	if a.Job != nil {
		priority = a.Job.Priority
	}
	if j := state.Job(a.Namespace, a.JobID); j != nil {
		priority = max(priority, j.Priority)
	}
	return priority
}

// preemptionLimit returns how many instances of an allocation's group a drain would move at once. It is 0 for an all-or-nothing
// group (a gang), because losing one instance ends them all.
func preemptionLimit(a *model.Allocation) int {
	if a.Job != nil {
		for _, g := range a.Job.TaskGroups {
			switch {
			case g.Name != a.TaskGroup:
			case g.Gang != nil && g.Count > 1:
				return 0
			case g.Migrate != nil:
				return max(1, g.Migrate.MaxParallel)
			}
		}
	}
	return 1
}

// preempt adds the stops of a placement's victims to the plan.
func (p *process) preempt(placement *model.Placement, victims []place.Victim) {
	for i := range victims {
		a := victims[i].Alloc
		placement.Preempts = append(placement.Preempts, a.ID)
		by := fmt.Sprintf("job %q", p.job.ID)
		if a.Namespace != p.job.Namespace {
			by = "a job in another namespace" // the victim's owners may not be allowed to see the job's name
		}
		p.plan.Stops = append(p.plan.Stops, &model.PlanStop{
			ID: a.ID, PreemptedBy: placement.ID,
			Description: fmt.Sprintf("preempted by allocation %s of %s, which has a higher priority", placement.ID, by),
		})
		p.evicted[a.ID] = true
		p.budgets.Take(a)
		p.displaced[[2]string{a.Namespace, a.JobID}] = true
	}
}

// reevaluateDisplaced creates an evaluation for each job that had an allocation preempted.
func (p *process) reevaluateDisplaced() {
	keys := slices.SortedFunc(maps.Keys(p.displaced), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) })
	for _, key := range keys {
		job := p.state.Job(key[0], key[1])
		if job == nil {
			continue // the job was purged, so nothing needs replacing
		}
		e := p.newEval(model.TriggerPreemption, time.Time{})
		e.Namespace = key[0]
		e.JobID = key[1]
		e.JobModifyIndex = job.JobModifyIndex
		e.Priority = job.Priority
		e.Type = job.Type
	}
}
