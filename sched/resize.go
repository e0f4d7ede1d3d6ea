package sched

import (
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/replace"
	"github.com/steppe-project/steppe/sched/place"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// resizing holds the decisions on which instances change their size where they run. It is empty until the first is made.
type resizing struct {
	// grants has the new resources by allocation, and nil for one that has to be replaced.
	grants map[string]*model.AllocatedResources
	// changes says how each earlier version of a group differs from the present one.
	changes map[askKey]sizeChange
	// trial has the growth that was promised. It lacks what instances give back, because the reconciler may leave those as they are.
	trial *place.Board
}

type sizeChange struct {
	onlySizes bool
	tasks     []*model.Task
}

// resizes reports whether an instance of an earlier version can be given the job's sizes while it runs. Its answer never changes.
func (p *process) resizes(a *model.Allocation) bool {
	if !runsWell(a) || p.job.Group(a.TaskGroup) == nil {
		return false
	}
	r := &p.resizing
	if r.grants == nil {
		*r = resizing{grants: map[string]*model.AllocatedResources{}, changes: map[askKey]sizeChange{}, trial: p.board.Fork()}
	}
	grant, decided := r.grants[a.ID]
	if !decided {
		grant = p.resized(a)
		r.grants[a.ID] = grant
	}
	return grant != nil
}

// runsWell reports whether an instance's main tasks are running. One that is down has no process to keep, and a replacement starts sooner.
func runsWell(a *model.Allocation) bool {
	g := a.Job.Group(a.TaskGroup)
	if g == nil || a.Terminal() || a.Unhealthy() {
		return false
	}
	return a.ClientStatus == model.ClientRunning && !slices.ContainsFunc(g.Tasks, func(t *model.Task) bool {
		state := a.TaskStates[t.Name]
		return t.Lifecycle == nil && state != nil && state.State == model.TaskPending
	})
}

// resized returns the resources that an instance would have at the job's sizes, or nil if it cannot get them without a restart.
func (p *process) resized(a *model.Allocation) *model.AllocatedResources {
	g, node, change := p.job.Group(a.TaskGroup), p.board.Node(a.NodeID), p.sizeChange(a)
	if !change.onlySizes || node == nil || node.Attributes[model.AttrResizes] == "" {
		return nil
	}
	grant := p.board.Resized(a.AllocatedResources, p.ask(g).Ask)
	if grant == nil || !p.stillFeasible(a, p.job, g) {
		return nil
	}
	for _, t := range change.tasks {
		old, _ := apps.UnitOf(a.Job, g.Name, t.Name) // only sizes differ, so it has the task
		was := old.Task.MemoryLimitMB(a.AllocatedResources.Tasks[t.Name].Memory)
		limit := t.MemoryLimitMB(grant.Tasks[t.Name].Memory)
		lowered := limit != model.UnlimitedMemory && (limit < was || was == model.UnlimitedMemory) // the kernel would kill what does not fit
		if lowered || !node.Resizes(t) {
			return nil
		}
	}
	if p.resizing.trial.Lacks(a, grant) != "" {
		return nil
	}
	p.resizing.trial.Grow(a, grant)
	return grant
}

func (p *process) sizeChange(a *model.Allocation) sizeChange {
	key := askKey{a.JobVersion, a.TaskGroup}
	change, known := p.resizing.changes[key]
	if !known {
		resized, tasks := replace.WithSizes(a.Job, p.job, a.TaskGroup)
		change = sizeChange{onlySizes: !reconcile.Changed(resized, p.job, a.TaskGroup), tasks: tasks}
		p.resizing.changes[key] = change
	}
	return change
}

// bookResizes books the new sizes of the instances that the reconciler updates, before any placement can take their room.
func (p *process) bookResizes(out *reconcile.Output) {
	for _, g := range out.Groups {
		for _, a := range g.InPlace {
			if grant := p.resizing.grants[a.ID]; grant != nil {
				p.board.Resize(a, grant)
			}
		}
	}
}
