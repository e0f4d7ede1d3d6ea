package control

import (
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched/readiness"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// Deployments drives each deployment to its end:
//
//   - When health changes, it creates an evaluation for the next step.
//   - When the canaries are healthy, it promotes them if auto_promote is set, unless a release does that.
//   - When all instances are new and healthy, the deployment succeeds and the version is stable.
//   - When progress_deadline passes, the deployment fails and auto_revert applies. Without a
//     deadline, one unhealthy allocation fails it.
//   - When the job is stopped or gets a new version, the deployment is cancelled.
//
// Each healthy instance restarts the deadline. The deadline does not apply while the deployment is
// paused, or healthy canaries wait for an operator.
//
// An ineligible node keeps its old instance of a system job, and takes no part in the deployment.
type Deployments struct {
	active map[string]bool
	closed uint64 // index of the latest change to a node that accepts no new work
	// unplaced holds the IDs of deployments that wait for their first allocation, by job. They are kept out of active, so that
	// unschedulable jobs do not slow down every step. firstDeadline is their earliest deadline.
	unplaced      map[model.NamespacedID]string
	firstDeadline alarm
}

// NewDeployments makes the component.
func NewDeployments() *Deployments {
	return &Deployments{active: make(map[string]bool), unplaced: make(map[model.NamespacedID]string)}
}

// Name implements loop.Component.
func (w *Deployments) Name() string { return "deployments" }

// Reads implements loop.Component. Allocations are not needed, because deployments hold the
// counters.
func (w *Deployments) Reads() []state.Table {
	return []state.Table{state.TableDeployments, state.TableEvals, state.TableJobs, state.TableNodes, state.TableReleases}
}

// Reset implements loop.Component.
func (w *Deployments) Reset(snap *state.Snapshot) {
	clear(w.active)
	clear(w.unplaced)
	w.firstDeadline = alarm{}
	for n := range snap.Nodes(state.Range{}) {
		w.noteNode(n, n.ModifyIndex)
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
			if was, _ := changes[i].Before.(*model.Deployment); was != nil {
				w.resume(model.NamespacedID{Namespace: was.Namespace, ID: was.JobID})
			}
			d, _ := changes[i].After.(*model.Deployment)
			w.note(changes[i].Key, d)
		case state.TableJobs:
			if was, _ := changes[i].Before.(*model.Job); was != nil {
				w.resume(model.NamespacedID{Namespace: was.Namespace, ID: was.ID})
			}
		case state.TableNodes:
			n, _ := changes[i].After.(*model.Node)
			w.noteNode(n, changes[i].Index)
		}
	}
}

// noteNode records whether a node takes new work.
func (w *Deployments) noteNode(n *model.Node, index uint64) {
	if n != nil && !n.Ready() {
		w.closed = max(w.closed, index)
	}
}

func (w *Deployments) note(id string, d *model.Deployment) {
	if d.Active() {
		w.active[id] = true
	} else {
		delete(w.active, id)
	}
}

// resume moves a job's deployment from those that wait for their first allocation back to those that are checked at every step.
func (w *Deployments) resume(job model.NamespacedID) {
	if id, ok := w.unplaced[job]; ok {
		w.active[id] = true
		delete(w.unplaced, job)
	}
	if len(w.unplaced) == 0 {
		w.firstDeadline = alarm{}
	}
}

// Step implements loop.Component.
func (w *Deployments) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	if due := w.firstDeadline.wake; !due.IsZero() && !now.Before(due) {
		for job := range w.unplaced {
			w.resume(job)
		}
	}
	p := &deploymentPass{now: now, snap: snap, Deployments: w}
	next := w.firstDeadline
	for _, id := range seq.SortedKeys(w.active) {
		d := snap.Deployment(id)
		if !d.Active() {
			continue
		}
		proposed := len(p.cmds)
		p.alarm = alarm{}
		p.deployment(d)
		next.include(p.alarm)
		job := model.NamespacedID{Namespace: d.Namespace, ID: d.JobID}
		if len(p.cmds) == proposed && w.unplaced[job] == "" && p.isUnplaced(d) {
			delete(w.active, id)
			w.unplaced[job] = id
			w.firstDeadline.include(p.alarm)
		}
	}
	return p.cmds, next.wake
}

// isUnplaced reports whether a deployment has no allocations yet, and depends on neither nodes nor other jobs. Such a
// deployment need not be checked at every step.
func (p *deploymentPass) isUnplaced(d *model.Deployment) bool {
	for range p.snap.AllocsByJob(d.Namespace, d.JobID) {
		return false
	}
	job := p.snap.Job(d.Namespace, d.JobID)
	return d.HealthIndex == 0 && job.Type != model.JobTypeSystem && !links.HasStated(job)
}

// deploymentPass holds the working state of one Step.
type deploymentPass struct {
	now  time.Time
	snap *state.Snapshot
	*Deployments
	cmds []fsm.Command
	alarm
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
		p.running(d, job)
	}
}

// running decides the next step of a running deployment.
func (p *deploymentPass) running(d *model.Deployment, job *model.Job) {
	complete := d.OrdinalsComplete(job, p.snap.AllocsByJob(d.Namespace, d.JobID))
	if why := p.failure(d, complete); why != "" {
		p.end(d, model.DeploymentFailed, why)
		return
	}
	if groups := p.promotable(d); len(groups) > 0 && !p.snap.ReleasePromotes(job) {
		p.cmds = append(p.cmds, proposal.Of(&fsm.PromoteDeployment{ID: d.ID, Groups: groups, Eval: p.eval(d)}))
		return
	}
	done := !d.NoneHealthy()
	rolled := true
	for _, s := range d.TaskGroups {
		done, rolled = done && s.Done(), rolled && s.RolledOut()
	}
	if done && !p.hasOutdated(d, job) && complete {
		p.finish(d)
		return
	}
	if (done || !rolled) && p.needsEval(d) {
		p.cmds = append(p.cmds, proposal.Of(&fsm.UpsertEvals{Evals: []*model.Evaluation{p.eval(d)}}))
	}
}

// finish ends a deployment whose instances have all been healthy. Those that have crashed since have until its deadline to recover.
func (p *deploymentPass) finish(d *model.Deployment) {
	relapsed := seq.Any(p.snap.AllocsByDeployment(d.ID), func(a *model.Allocation) bool {
		s := d.TaskGroups[a.TaskGroup]
		return s != nil && s.ProgressDeadline > 0 && verdict.Relapsed(a, p.now)
	})
	switch {
	case !relapsed:
		p.end(d, model.DeploymentSuccessful, model.DeploymentDescSuccessful)
	case seq.Any(maps.Values(d.TaskGroups), func(s *model.DeploymentState) bool { return p.now.Before(s.RequireProgressBy) }):
		p.wakeAt(p.now.Add(time.Second)) // a recovery changes no table
	default:
		p.end(d, model.DeploymentFailed, model.DeploymentDescDeadline)
	}
}

// failure returns why a deployment has failed, or "". complete is the result of OrdinalsComplete.
func (p *deploymentPass) failure(d *model.Deployment, complete bool) string {
	waits := p.waits(d)
	for _, name := range d.GroupNames() {
		s := d.TaskGroups[name]
		switch by := p.deadline(d, name, s); {
		case s.ProgressDeadline <= 0:
			if s.UnhealthyAllocs > 0 {
				return model.DeploymentDescUnhealthy
			}
		case p.onlyCrashes(d, name) && proposal.WouldRevert(p.snap, d): // to wait for the deadline would only delay the way back
			return model.DeploymentDescUnhealthy
		case s.Done() && complete && !d.NoneHealthy() || s.NeedsPromotion() && p.canariesHealthy(s):
		case waits[name] != nil: // the deadline does not apply while the group waits for a dependency
		case !p.now.Before(by):
			if by = p.extendedDeadline(d, name, s); !p.now.Before(by) {
				return deadlineText(s)
			}
			p.wakeAt(by)
		default:
			p.wakeAt(by)
		}
	}
	return ""
}

// onlyCrashes reports whether a new instance of a group has used up its restarts, and none has been healthy.
func (p *deploymentPass) onlyCrashes(d *model.Deployment, group string) bool {
	hasFailed := func(a *model.Allocation) bool { return a.TaskGroup == group && a.ClientStatus == model.ClientFailed }
	s := d.TaskGroups[group]
	return s.UnhealthyAllocs > 0 && s.HealthyAllocs == 0 && seq.Any(p.snap.AllocsByDeployment(d.ID), hasFailed)
}

func deadlineText(s *model.DeploymentState) string {
	if !s.Pulling() {
		return model.DeploymentDescDeadline
	}
	return strings.TrimSuffix(model.DeploymentDescPullFailed+" within progress_deadline: "+s.PullError, ": ")
}

// waits returns the deployment's groups that wait for dependencies.
func (p *deploymentPass) waits(d *model.Deployment) map[string]*readiness.Wait {
	job := p.snap.Job(d.Namespace, d.JobID)
	if !links.HasStated(job) {
		return nil
	}
	return readiness.WaitingGroups(&fleet.Basis{Snapshot: p.snap}, job, p.now)
}

// deadline returns a group's progress deadline. For a group with dependencies, the time counts from no earlier than their last
// change or the group's first placement.
func (p *deploymentPass) deadline(d *model.Deployment, name string, s *model.DeploymentState) time.Time {
	job := p.snap.Job(d.Namespace, d.JobID)
	g := reconcile.Find(job, name)
	if g == nil || !links.HasStated(job) {
		return s.RequireProgressBy
	}
	since := readiness.LastDependencyChange(&fleet.Basis{Snapshot: p.snap}, job, g, s.PlacedAllocs > 0)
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

// extendedDeadline returns the deadline of a group that has lost healthy instances, or whose new ones have a start allowance.
// It counts from the latest loss, or from the end of that allowance.
func (p *deploymentPass) extendedDeadline(d *model.Deployment, name string, s *model.DeploymentState) time.Time {
	var last time.Time
	for a := range p.snap.AllocsByDeployment(d.ID) {
		isGone := a.Terminal() || a.ClientStatus == model.ClientUnknown
		switch {
		case a.TaskGroup != name || a.Unhealthy():
		case a.Healthy() && isGone:
			last = verdict.Later(last, time.Unix(0, a.ModifyTime).UTC())
		case !a.Healthy() && !isGone && a.StartAllowance() > 0:
			placed := verdict.Later(time.Unix(0, a.CreateTime).UTC(), s.RequireProgressBy.Add(-s.ProgressDeadline))
			last = verdict.Later(last, placed.Add(a.StartAllowance()))
		}
	}
	return last.Add(s.ProgressDeadline)
}

// canariesHealthy tells whether the canaries of a group can be promoted.
func (p *deploymentPass) canariesHealthy(s *model.DeploymentState) bool {
	return s.HealthyCanaries(p.snap.Alloc) >= s.DesiredCanaries
}

// promotable returns the unpromoted groups with auto_promote, once the canaries of all of them are
// healthy.
func (p *deploymentPass) promotable(d *model.Deployment) []string {
	var groups []string
	for _, name := range d.UnpromotedGroups() {
		s := d.TaskGroups[name]
		if !s.AutoPromote {
			continue
		}
		if !p.canariesHealthy(s) {
			return nil
		}
		groups = append(groups, name)
	}
	return groups
}

// hasOutdated reports whether the deployment still has to replace a live allocation. Unknown allocations do not count, because
// they are stopped when they reconnect. For a system job, a new allocation that is not healthy counts too, because its node may
// have returned before the scheduler has counted it.
func (p *deploymentPass) hasOutdated(d *model.Deployment, job *model.Job) bool {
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

// needsEval reports whether the deployment needs a new evaluation. It does if no evaluation has seen its latest change, and
// none is about to run.
func (p *deploymentPass) needsEval(d *model.Deployment) bool {
	newest := d.HealthIndex
	if job := p.snap.Job(d.Namespace, d.JobID); job != nil && job.Type == model.JobTypeSystem {
		newest = max(newest, p.closed)
	}
	if newest == 0 {
		return false
	}
	return !seq.Any(p.snap.EvalsByJob(d.Namespace, d.JobID), func(e *model.Evaluation) bool {
		return e.SnapshotIndex >= newest || evalDue(e, p.now)
	})
}

// end proposes a terminal status. The command applies only if the deployment has not changed
// meanwhile.
func (p *deploymentPass) end(d *model.Deployment, status, why string) {
	c := &fsm.DeploymentStatus{ID: d.ID, Status: status, Description: why}
	if status == model.DeploymentFailed {
		c = proposal.Fail(p.snap, d, why, p.eval(d))
	}
	if status == model.DeploymentSuccessful && p.hasRemovedGroup(d) {
		c.Eval = p.eval(d)
	}
	c.IfIndex = d.ModifyIndex
	p.cmds = append(p.cmds, proposal.Of(c))
}

// hasRemovedGroup reports whether an instance of a group that the job no longer has runs on, waiting for the deployment's success.
func (p *deploymentPass) hasRemovedGroup(d *model.Deployment) bool {
	job := p.snap.Job(d.Namespace, d.JobID)
	return seq.Any(p.snap.AllocsByJob(d.Namespace, d.JobID), func(a *model.Allocation) bool { return !a.Terminal() && job.Group(a.TaskGroup) == nil })
}

// eval returns a new evaluation of the deployment's job.
func (p *deploymentPass) eval(d *model.Deployment) *model.Evaluation {
	id := proposal.ID("deployment", d.ID, strconv.FormatUint(p.snap.Index(), 10))
	of := model.NamespacedID{Namespace: d.Namespace, ID: d.JobID}
	e := proposal.Eval(id, model.TriggerDeployment, of, p.snap.Job(d.Namespace, d.JobID), p.now)
	e.DeploymentID = d.ID
	return e
}
