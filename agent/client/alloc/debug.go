package alloc

import (
	"context"
	"errors"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// errUnsaved makes the start of a debug task write its record, which was not saved with an assignment.
var errUnsaved = errors.New("the task has no record yet")

// debugRun is a debug task. It has a Runner of its own, which shares the allocation's ID, directory and network, and reports
// through the allocation's Runner. So the allocation's list of tasks never changes, and its status ignores the debug task.
type debugRun struct {
	runner           *Runner
	launched, ending bool // only the parent's loop uses these
}

// addDebugRuns makes a runner for each debug task that has none. records are those of a restarted agent, or nil.
func (r *Runner) addDebugRuns(records map[string]*db.TaskRecord) {
	a := r.Assigned()
	for _, d := range a.Alloc.Debug {
		if r.debugRunner(d.Task.Name) != nil {
			continue
		}
		deps := *r.deps
		deps.Attacher, deps.Gate = borrowedNetwork{r}, openGate{}
		deps.digestOf = func(build, string) string { return "" }
		child, err := newRunner(&deps, debugAssignment(a, d.Task), records)
		if err != nil {
			r.log.Error("cannot run a debug task", "task", d.Task.Name, "error", err)
			continue
		}
		child.parent, child.dir, child.saveErr = r, r.dir, errUnsaved
		child.hard = child.haveState && deps.Boot || !child.haveState && d.State != nil // it never runs twice
		close(child.saved)
		r.mu.Lock()
		r.debug = append(r.debug, &debugRun{runner: child})
		r.mu.Unlock()
	}
}

// debugAssignment describes a debug task as a batch allocation with nothing else in it.
func debugAssignment(of *msg.AssignedAlloc, t *model.Task) *msg.AssignedAlloc {
	a, job := of.Alloc, *of.Job
	job.Type = model.JobTypeBatch
	job.TaskGroups = []*model.TaskGroup{{Name: a.TaskGroup, Tasks: []*model.Task{t}}}
	return &msg.AssignedAlloc{Job: &job, MapsUsers: of.MapsUsers, Trust: of.Trust, NamespaceIndex: of.NamespaceIndex, Alloc: &model.Allocation{
		ID: a.ID, Namespace: a.Namespace, Name: a.Name, JobID: a.JobID, TaskGroup: a.TaskGroup, NodeID: a.NodeID,
		DesiredStatus: model.DesiredRun, ClientStatus: model.ClientPending, AllocatedResources: &model.AllocatedResources{},
	}}
}

// syncDebugRuns starts new debug tasks, and stops all once the allocation's own tasks have ended. It is called on the loop.
func (r *Runner) syncDebugRuns(ctx context.Context) {
	r.addDebugRuns(nil)
	for _, d := range r.debug {
		forgotten := r.Assigned().Alloc.DebugTask(d.runner.tasks[0].recorder.key) == nil // the servers were restored from a snapshot
		if (forgotten || r.core.Dead()) && !d.ending {
			d.ending = true
			r.wg.Go(d.runner.end) // in the background, because its loop may be waiting for this one
		}
		if !d.launched {
			d.launched = true
			r.wg.Go(func() {
				d.runner.run(ctx)
				r.post(event{task: -1})
			})
		}
	}
}

// debugRunner returns the runner of a debug task, or nil.
func (r *Runner) debugRunner(name string) *Runner {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range r.debug {
		if d.runner.tasks[0].recorder.key == name {
			return d.runner
		}
	}
	return nil
}

// debugStates returns the last reported states of the debug tasks.
func (r *Runner) debugStates() map[string]*model.TaskState {
	if len(r.debug) == 0 {
		return nil
	}
	states := map[string]*model.TaskState{}
	for _, d := range r.debug {
		name := d.runner.tasks[0].recorder.key
		if u := d.runner.Status(); u != nil {
			states[name] = u.TaskStates[name]
		}
	}
	return states
}

// borrowedNetwork gives a debug task the network of its allocation's first task. It implements attach.Provider.
type borrowedNetwork struct{ from *Runner }

func (n borrowedNetwork) Attach(ctx context.Context, a attach.Alloc) (*attach.Result, error) {
	of, given, err := n.from.Attachments(ctx)
	if err == nil && given == nil {
		err = errors.New("the instance has no network yet: add a debug container once it has started")
	}
	if err != nil {
		return nil, err
	}
	own := *given.Task(of.Group.Tasks[0].Name)
	own.Mounts, own.Devices = nil, nil
	return &attach.Result{Tasks: map[string]*attach.Task{a.Group.Tasks[0].Name: &own}}, nil
}

func (borrowedNetwork) Detach(context.Context, string) error       { return nil }
func (borrowedNetwork) Attached(context.Context) ([]string, error) { return nil, nil }
