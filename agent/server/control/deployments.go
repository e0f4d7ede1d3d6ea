// This file leads the updates of services and system jobs to their end: a pure component.
//
//	health changed ──► an evaluation, that the scheduler makes the next step
//	canaries healthy ──► promoted, where auto_promote says so
//	all instances new and healthy ──► successful, and the version stable
//	unhealthy, or no progress within progress_deadline ──► failed, and back to the
//	                               newest stable version where auto_revert says so
//	the job has another version, or is stopped ──► cancelled
//
// Contract and invariants:
//
//   - Every deployment ends: progress_deadline runs as long as it is neither paused nor
//     waits for an operator's promotion of healthy canaries, and begins anew with each
//     instance that becomes healthy.
//   - An end is decided on a deployment as it is in the state: if its counts change
//     before, it is decided anew.
//   - Whether an allocation is healthy is its node's word; of nodes whose agents say
//     nothing of health (see model.ReportsHealth), what they say of its tasks counts.
//   - A node that takes no new work keeps what it runs of a system job: that has no part in
//     the deployment, and the scheduler looks again when there is such a node.
//   - Everything follows from the state: a new leader goes on where the last one was.
//
// Example:
//
//	c := NewDeployments()
//	c.Reset(snap)
//	cmds, wake := c.Step(now, snap)

package control

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/agent/server/fleet"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/readiness"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// Deployments is the component.
type Deployments struct {
	active map[string]bool
	says   map[string]string // what nodes say of health, of those that do not say all
	spoken map[string]time.Time
	closed uint64 // the index of the newest change of a node that takes no new work
}

// NewDeployments makes the component.
func NewDeployments() *Deployments {
	return &Deployments{active: make(map[string]bool), says: make(map[string]string), spoken: make(map[string]time.Time)}
}

// Name implements loop.Component.
func (w *Deployments) Name() string { return "deployments" }

// Reads implements loop.Component: counts are in the deployments, and what was looked at
// in the evaluations.
func (w *Deployments) Reads() []state.Table {
	return []state.Table{state.TableDeployments, state.TableEvals, state.TableNodes}
}

// Reset implements loop.Component.
func (w *Deployments) Reset(snap *state.Snapshot) {
	clear(w.active)
	clear(w.says)
	clear(w.spoken)
	for n := range snap.Nodes(state.Range{}) {
		w.hear(n.ID, n, n.ModifyIndex)
	}
	for d := range snap.Deployments(state.Range{}) {
		w.note(d.ID, d)
	}
}

// Observe implements loop.Component.
func (w *Deployments) Observe(changes []state.Change) {
	for i := range changes {
		switch changes[i].Table {
		case state.TableDeployments:
			d, _ := changes[i].After.(*model.Deployment)
			w.note(changes[i].Key, d)
		case state.TableNodes:
			n, _ := changes[i].After.(*model.Node)
			w.hear(changes[i].Key, n, changes[i].Index)
		}
	}
}

// hear notes what a node's agent says of health, and whether it takes new work.
func (w *Deployments) hear(id string, n *model.Node, index uint64) {
	if n != nil && !n.Ready() {
		w.closed = max(w.closed, index)
	}
	if n != nil && n.Attributes[model.AttrHealth] != model.HealthOfAllJobs {
		w.says[id] = n.Attributes[model.AttrHealth]
	} else {
		delete(w.says, id)
	}
}

// mute tells whether the agent of a node says nothing of the health of a job's instances.
func (w *Deployments) mute(node string, job *model.Job) bool {
	says, some := w.says[node]
	return some && !model.ReportsHealth(says, job)
}

func (w *Deployments) note(id string, d *model.Deployment) {
	if d.Active() {
		w.active[id] = true
	} else {
		delete(w.active, id)
		delete(w.spoken, id)
	}
}

// Step implements loop.Component.
func (w *Deployments) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	p := &deploymentPass{now: now, snap: snap, Deployments: w}
	for _, id := range slices.Sorted(maps.Keys(w.active)) {
		if d := snap.Deployment(id); d.Active() {
			p.deployment(d)
		}
	}
	return p.cmds, p.wake
}

// deploymentPass is one step.
type deploymentPass struct {
	now  time.Time
	snap *state.Snapshot
	*Deployments
	cmds []fsm.Command
	wake time.Time
}

func (p *deploymentPass) deployment(d *model.Deployment) {
	job := p.snap.Job(d.Namespace, d.JobID)
	switch {
	case !d.IsOf(job):
		p.end(d, model.DeploymentCancelled, model.DeploymentDescNewer)
	case job.Stop:
		p.end(d, model.DeploymentCancelled, model.DeploymentDescStopped)
	case d.Status == model.DeploymentPaused:
	default:
		if !p.speak(d, job) {
			p.running(d, job)
		}
	}
}

const (
	// maxWords bounds the allocations that one command speaks of.
	maxWords = 1024
	// betweenWords is the least time between two looks at all of a deployment's
	// allocations for those that nobody else speaks of.
	betweenWords = time.Second
)

// speak says for nodes that do not how their allocations do, and tells whether it did.
func (p *deploymentPass) speak(d *model.Deployment, job *model.Job) bool {
	if len(p.says) == 0 {
		return false
	}
	if next := p.spoken[d.ID].Add(betweenWords); p.now.Before(next) {
		p.wakeAt(next)
		return false
	}
	p.spoken[d.ID] = p.now
	c := &fsm.AllocHealth{ID: d.ID}
	for a := range p.snap.AllocsByDeployment(d.ID) {
		if a.Terminal() || a.Healthy() || a.Unhealthy() || !p.mute(a.NodeID, job) || len(c.Healthy)+len(c.Unhealthy) >= maxWords {
			continue
		}
		g := reconcile.Find(job, a.TaskGroup)
		u := job.DeploymentStrategy(g)
		if u == nil || u.HealthCheck == model.HealthCheckManual {
			continue
		}
		due := time.Unix(0, max(a.CreateTime, d.CreateTime)).Add(u.HealthyDeadline)
		since, runs := reconcile.StartedAt(a)
		switch well := since.Add(u.MinHealthyTime); {
		case runs && !well.After(p.now):
			c.Healthy = append(c.Healthy, a.ID)
		case !due.After(p.now):
			c.Unhealthy = append(c.Unhealthy, a.ID)
		case runs && well.Before(due):
			p.wakeAt(well)
		default:
			p.wakeAt(due)
		}
	}
	if len(c.Healthy)+len(c.Unhealthy) == 0 {
		return false
	}
	p.cmds = append(p.cmds, proposal.Of(c))
	return true
}

// running looks at a deployment that goes on.
func (p *deploymentPass) running(d *model.Deployment, job *model.Job) {
	complete := d.OrdinalsComplete(job, p.snap.AllocsByJob(d.Namespace, d.JobID))
	if why := p.failure(d, complete); why != "" {
		p.end(d, model.DeploymentFailed, why)
		return
	}
	if groups := p.promotable(d); len(groups) > 0 {
		p.cmds = append(p.cmds, proposal.Of(&fsm.PromoteDeployment{ID: d.ID, Groups: groups, Eval: p.eval(d)}))
		return
	}
	done, rolled := !d.Idle(), true
	for _, s := range d.TaskGroups {
		done, rolled = done && s.Done(), rolled && s.RolledOut()
	}
	if done && !p.older(d, job) && complete {
		p.end(d, model.DeploymentSuccessful, model.DeploymentDescSuccessful)
		return
	}
	if (done || !rolled) && p.unseen(d) {
		p.cmds = append(p.cmds, proposal.Of(&fsm.UpsertEvals{Evals: []*model.Evaluation{p.eval(d)}}))
	}
}

// failure is why a deployment has failed, "" if it has not; complete tells that of its
// stateful groups all ordinals are there that it brings.
func (p *deploymentPass) failure(d *model.Deployment, complete bool) string {
	waits := p.waits(d)
	for _, name := range d.GroupNames() {
		s := d.TaskGroups[name]
		switch by := p.deadline(d, name, s); {
		case s.ProgressDeadline <= 0:
			if s.UnhealthyAllocs > 0 {
				return model.DeploymentDescUnhealthy
			}
		case s.Done() && complete && !d.Idle() || s.NeedsPromotion() && p.ripe(s):
		case waits[name] != nil: // its turn comes after what it depends on
		case !p.now.Before(by):
			if by = p.setBack(d, name, s); !p.now.Before(by) {
				return model.DeploymentDescDeadline
			}
			p.wakeAt(by)
		default:
			p.wakeAt(by)
		}
	}
	return ""
}

// waits are the groups of a deployment that wait for what they depend on.
func (p *deploymentPass) waits(d *model.Deployment) map[string]*readiness.Wait {
	job := p.snap.Job(d.Namespace, d.JobID)
	if !job.HasDependencies() {
		return nil
	}
	return readiness.Of(&fleet.Basis{Snapshot: p.snap}, job, p.now)
}

// deadline is until when a group has to make progress. One that had to wait has its time
// from the last change of what it waited for, or from its own first instance.
func (p *deploymentPass) deadline(d *model.Deployment, name string, s *model.DeploymentState) time.Time {
	job := p.snap.Job(d.Namespace, d.JobID)
	g := reconcile.Find(job, name)
	if g == nil || !job.HasDependencies() {
		return s.RequireProgressBy
	}
	since := readiness.Since(&fleet.Basis{Snapshot: p.snap}, job, g, s.PlacedAllocs > 0)
	var first time.Time
	for a := range p.snap.AllocsByDeployment(d.ID) {
		if at := time.Unix(0, a.CreateTime).UTC(); a.TaskGroup == name && (first.IsZero() || at.Before(first)) {
			first = at
		}
	}
	if first.After(since) {
		since = first
	}
	if by := since.Add(s.ProgressDeadline); by.After(s.RequireProgressBy) {
		return by
	}
	return s.RequireProgressBy
}

// setBack is until when a group has to make progress that has lost healthy instances: since the
// last of them went, however long all was well before.
func (p *deploymentPass) setBack(d *model.Deployment, name string, s *model.DeploymentState) time.Time {
	var last time.Time
	for a := range p.snap.AllocsByDeployment(d.ID) {
		if a.TaskGroup != name || !a.Healthy() || !a.Terminal() && a.ClientStatus != model.ClientUnknown {
			continue
		}
		if at := time.Unix(0, a.ModifyTime).UTC(); at.After(last) {
			last = at
		}
	}
	return last.Add(s.ProgressDeadline)
}

// wakeAt has the next step come no later than at.
func (p *deploymentPass) wakeAt(at time.Time) {
	if p.wake.IsZero() || at.Before(p.wake) {
		p.wake = at
	}
}

// ripe tells whether the canaries of a group can be promoted.
func (p *deploymentPass) ripe(s *model.DeploymentState) bool {
	return s.HealthyCanaries(p.snap.Alloc) >= s.DesiredCanaries
}

// promotable are the groups that promote themselves, when all of them can.
func (p *deploymentPass) promotable(d *model.Deployment) []string {
	var groups []string
	for _, name := range d.UnpromotedGroups() {
		s := d.TaskGroups[name]
		if !s.AutoPromote {
			continue
		}
		if !p.ripe(s) {
			return nil
		}
		groups = append(groups, name)
	}
	return groups
}

// older tells whether an instance of another version is still to run that the deployment
// is to replace. What is unknown has been replaced where all are healthy, and is stopped
// when it is heard of; of a system job it may be back and not healthy, before the scheduler
// has counted its node.
func (p *deploymentPass) older(d *model.Deployment, job *model.Job) bool {
	system := job.Type == model.JobTypeSystem
	for a := range p.snap.AllocsByJob(d.Namespace, d.JobID) {
		switch {
		case d.TaskGroups[a.TaskGroup] == nil || a.Terminal() || a.ClientStatus == model.ClientUnknown || job.PartitionSpares(a):
		case a.DeploymentID == d.ID:
			if system && !a.Healthy() {
				return true
			}
		case system && !p.takesWork(a.NodeID):
		default:
			return true
		}
	}
	return false
}

func (p *deploymentPass) takesWork(node string) bool {
	n := p.snap.Node(node)
	return n != nil && n.Ready()
}

// unseen tells whether the scheduler has yet to look at what has changed.
func (p *deploymentPass) unseen(d *model.Deployment) bool {
	newest := d.HealthIndex
	if job := p.snap.Job(d.Namespace, d.JobID); job != nil && job.Type == model.JobTypeSystem {
		newest = max(newest, p.closed)
	}
	if newest == 0 {
		return false
	}
	for e := range p.snap.EvalsByJob(d.Namespace, d.JobID) {
		if e.SnapshotIndex >= newest || e.Status == model.EvalPending && !e.WaitUntil.After(p.now) {
			return false
		}
	}
	return true
}

// end ends a deployment as it is now.
func (p *deploymentPass) end(d *model.Deployment, status, why string) {
	c := &fsm.DeploymentStatus{ID: d.ID, Status: status, Description: why}
	if status == model.DeploymentFailed {
		c = proposal.Fail(p.snap, d, why, p.eval(d))
	}
	c.IfIndex = d.ModifyIndex
	p.cmds = append(p.cmds, proposal.Of(c))
}

// eval has the scheduler look at a deployment's job.
func (p *deploymentPass) eval(d *model.Deployment) *model.Evaluation {
	id := proposal.ID("deployment", d.ID, strconv.FormatUint(p.snap.Index(), 10))
	of := model.NamespacedID{Namespace: d.Namespace, ID: d.JobID}
	e := proposal.Eval(id, model.TriggerDeployment, of, p.snap.Job(d.Namespace, d.JobID), p.now)
	e.DeploymentID = d.ID
	return e
}
