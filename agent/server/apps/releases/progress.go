package releases

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// checkGrace is how long a new instance may fail a check before its release mentions that.
const checkGrace = 10 * time.Second

// failure is why a release cannot go live. Only text is always set.
type failure struct {
	text, job, alloc, task string
	unplaced               bool
}

func failed(job, format string, args ...any) *failure {
	return &failure{job: job, text: fmt.Sprintf("%.1000s", fmt.Sprintf(format, args...))}
}

// failureOf words a failed goal, without the task's last lines, which not every reader of a release may see. It returns nil for any other.
func failureOf(job *model.Job, p verdict.Progress) *failure {
	if !p.Failed {
		return nil
	}
	f := failed(job.ID, "%s", p.Cause)
	if p.Culprit.Kind != 0 {
		f = failed(job.ID, "%s %s", job.ID, standing.EndedWith(p.Culprit.Exit))
	}
	f.alloc, f.task = p.Culprit.Alloc.ID, p.Culprit.Task
	return f
}

func deploymentOf(snap *state.Snapshot, job *model.Job) *model.Deployment {
	return seq.Find(snap.DeploymentsByJob(job.Namespace, job.ID), func(d *model.Deployment) bool { return d.IsOf(job) })
}

// instances returns the allocations that have a job's present code, and reports whether others still run.
func instances(snap *state.Snapshot, job *model.Job) (current []*model.Allocation, outdated bool) {
	replaced := map[string]bool{} // by version and group
	for a := range snap.AllocsByJob(job.Namespace, job.ID) {
		key := fmt.Sprint(a.JobVersion, " ", a.TaskGroup)
		if _, known := replaced[key]; !known {
			replaced[key] = a.Job == nil || a.Job.CreateIndex != job.CreateIndex || reconcile.Changed(a.Job, job, a.TaskGroup)
		}
		if !replaced[key] {
			current = append(current, a)
		} else if !a.Terminal() {
			outdated = true
		}
	}
	return current, outdated
}

// completion reports whether a job that runs once has succeeded, or else why it has failed.
func completion(snap *state.Snapshot, job *model.Job) (bool, *failure) {
	if job.Stop {
		return false, failed(job.ID, "%s was stopped", job.ID)
	}
	current, _ := instances(snap, job)
	p := verdict.Completion(snap, job, current)
	return p.Reached(), failureOf(job, p)
}

// goal is that of a new version whose failures count from a time on.
func goal(since time.Time) verdict.Goal {
	return verdict.Goal{Tolerance: verdict.NewVersion, Since: since, Asked: since}
}

// judge reports whether an awaited job has reached its goal, or else why it will not. It may add commands that help it on.
func (p *pass) judge(id string) (bool, *failure) {
	job := p.snap.Job(p.Namespace, id)
	if job == nil {
		return false, failed(id, "%s was deleted", id)
	}
	current, outdated := instances(p.snap, job)
	live := seq.Select(current, func(a *model.Allocation) bool { return !a.Terminal() })
	if apps.RunsOnce(job) {
		if done, f := completion(p.snap, job); done || f != nil {
			return done, f
		}
		return false, p.placement(job, live)
	}
	kept := seq.Select(live, func(a *model.Allocation) bool { return a.CreateIndex <= p.Work.Since })
	if verdict.Desired(job) == 0 || p.Status == apps.TakingBack && !outdated && len(kept) >= verdict.Desired(job) {
		return true, nil
	}
	if p.Status == apps.TakingBack && len(kept) == 0 && !seq.Any(p.snap.AllocsByJob(job.Namespace, job.ID), verdict.IsProven) {
		p.say("%s is down until its earlier version has started again", id)
	}
	if p.stopsFirst(job) {
		p.say("%s: %s", id, model.EvalDescStopsFirst)
	}
	d, listens := deploymentOf(p.snap, job), p.listening(job, live)
	if d != nil && d.Status == model.DeploymentSuccessful {
		f := p.crashWhileWaiting(job, current, live)
		if f == nil {
			f = p.lateCrash(job, live)
		}
		return f == nil && listens, f
	}
	if f := cmp.Or(p.firstCrash(job, current), p.failedDeployment(id)); f != nil {
		return false, f
	}
	for _, a := range live {
		if at, _ := verdict.StartedAt(a); failsCheck(a) && p.now.Sub(at) > checkGrace {
			p.say("%s", notReady(a))
			break
		}
	}
	p.promote(job, d)
	if f := p.promoteCompared(job, d); f != nil {
		return false, f
	}
	ready := listens && !outdated && !verdict.Evaluating(p.snap, job, p.now) && !slices.ContainsFunc(live, func(a *model.Allocation) bool {
		at, healthy := verdict.HealthyAt(a, job, job.Group(a.TaskGroup))
		return !healthy || at.After(p.now)
	})
	if f := p.placement(job, live); f != nil || !ready {
		return false, f
	}
	if len(live) > 0 && len(verdict.PlacementOf(p.snap, job, p.now).Unplaced) > 0 && hasAllGroups(job, live) {
		p.say("%s has room for only %d of its instances: see steppe explain %[1]s", id, len(live))
		return true, nil
	}
	return !d.Active() && (len(live) >= verdict.Desired(job) || job.Type == model.JobTypeSystem), nil
}

func failsCheck(a *model.Allocation) bool { return verdict.Reported(a).Code == verdict.CheckFails }

// notReady describes an instance that fails a check while it starts, as those of good releases do too.
func notReady(a *model.Allocation) string {
	why := verdict.Reported(a).Cause()
	if at := strings.Index(why, string(errtext.PortClosed)); at >= 0 {
		return fmt.Sprintf("waiting for %s to open its port: %s", a.JobID, why[at:])
	}
	return fmt.Sprintf("waiting for %s to become healthy: so far, %s", a.JobID, why)
}

func hasAllGroups(job *model.Job, live []*model.Allocation) bool {
	return !slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool { return g.Count > 0 && !hasGroup(live, g.Name) })
}

func hasGroup(list []*model.Allocation, group string) bool {
	return slices.ContainsFunc(list, func(a *model.Allocation) bool { return a.TaskGroup == group })
}

// firstCrash returns the failure of a new instance of a guarded release. Restarts are excused while the release also replaces a
// service that the job depends on.
func (p *pass) firstCrash(job *model.Job, current []*model.Allocation) *failure {
	g, isForeign := goal(time.Time{}), p.isForeign(job.ID)
	if isForeign {
		g = goal(time.Unix(0, p.CreateTime))
	}
	g.Jobs = seq.Map(p.Work.Awaited, func(id string) model.NamespacedID { return model.NamespacedID{Namespace: p.Namespace, ID: id} })
	counting := seq.Select(current, func(a *model.Allocation) bool {
		return a.CreateIndex > p.Work.Since || isForeign && a.NextAllocation == "" && !a.ServerTerminal()
	})
	f := failureOf(job, g.Fault(p.snap, counting, p.now))
	if f == nil && !isForeign {
		p.mentionCrash(job, current)
	}
	if !p.Work.Guarded {
		return nil
	}
	return f
}

// lateCrash returns the failure of a process that has been healthy for a moment, in a release that replaces nothing, and so will not
// be watched. A service from files is excused, because many restart until their database is ready.
func (p *pass) lateCrash(job *model.Job, live []*model.Allocation) *failure {
	switch {
	case !p.Work.Watch || len(p.Work.Working) > 0 || p.isForeign(job.ID):
	case job.Meta[apps.MetaProcess] != "":
		return p.firstCrash(job, live)
	default:
		p.mentionCrash(job, live)
	}
	return nil
}

// mentionCrash tells of an excused crash, whose cause may also be what keeps the release waiting.
func (p *pass) mentionCrash(job *model.Job, list []*model.Allocation) {
	fresh := seq.Select(list, func(a *model.Allocation) bool { return a.CreateIndex > p.Work.Since })
	if f := failureOf(job, goal(time.Time{}).Fault(p.snap, fresh, p.now)); f != nil {
		p.say("meanwhile, %s: see steppe logs %s", f.text, hint.InNamespace(p.Namespace, f.job))
	}
}

// isForeign reports whether an awaited job is another app's, such as a database. It has begun to start before the release.
func (p *pass) isForeign(id string) bool {
	return !slices.ContainsFunc(p.Parts, func(part apps.Part) bool { return part.Job == id })
}

func (p *pass) failedDeployment(id string) *failure {
	for d := range p.snap.DeploymentsByJob(p.Namespace, id) {
		if d.CreateIndex <= p.Work.Since && !(d.Active() && p.isForeign(id)) {
			continue
		}
		if d.Status == model.DeploymentFailed {
			return failed(id, "%s: %s", id, d.StatusDescription)
		}
		for _, name := range d.GroupNames() {
			if why := d.TaskGroups[name].PullError; why != "" && d.Active() && p.Work.Guarded && p.Status != apps.TakingBack {
				return failed(id, "the image of %s could not be pulled: %s", id, why)
			}
		}
	}
	return nil
}

// promote deals with healthy canaries that wait for an operator. Code that has been live before does not need one.
func (p *pass) promote(job *model.Job, d *model.Deployment) {
	if !d.Active() {
		return
	}
	for _, group := range d.UnpromotedGroups() {
		switch s := d.TaskGroups[group]; {
		case s.AutoPromote || s.HealthyCanaries(p.snap.Alloc) < s.DesiredCanaries:
		case p.Work.Rollback || p.Status == apps.TakingBack:
			p.add(&fsm.PromoteDeployment{ID: d.ID, Groups: []string{group}, Eval: p.eval(job, model.TriggerDeployment)})
		default:
			p.say("the canaries of %s are healthy: promote them with steppe job promote %[1]s", job.ID)
		}
	}
}

// promoteCompared takes the place of auto_promote. It moves the traffic once all canaries are healthy, and answer as well as the old instances.
func (p *pass) promoteCompared(job *model.Job, d *model.Deployment) *failure {
	if !d.Active() || d.Status == model.DeploymentPaused || !p.snap.ReleasePromotes(job) {
		return nil
	}
	groups := seq.Select(d.UnpromotedGroups(), func(group string) bool { return d.TaskGroups[group].AutoPromote })
	for _, group := range groups {
		if s := d.TaskGroups[group]; s.HealthyCanaries(p.snap.Alloc) < s.DesiredCanaries {
			return nil
		}
		if passed, f := p.compare(job, d, group); !passed {
			return f
		}
	}
	if len(groups) > 0 {
		p.add(&fsm.PromoteDeployment{ID: d.ID, Groups: groups, Eval: p.eval(job, model.TriggerDeployment)})
	}
	return nil
}

// stopsFirst reports whether the scheduler has found no room for a canary of the job's present version, and does without.
func (p *pass) stopsFirst(job *model.Job) bool {
	return seq.Any(p.snap.EvalsByJob(job.Namespace, job.ID), func(e *model.Evaluation) bool {
		return e.ModifyIndex > job.JobModifyIndex && e.StatusDescription == model.EvalDescStopsFirst
	})
}

// placement fails a guarded release if a group has no new instance for lack of a node.
func (p *pass) placement(job *model.Job, live []*model.Allocation) *failure {
	placement := verdict.PlacementOf(p.snap, job, p.now)
	for _, group := range seq.SortedKeys(placement.Unplaced) {
		if why := placement.Of(group); why.Code != "" && p.Work.Guarded && !hasGroup(live, group) {
			f := failed(job.ID, "%s", why.Cause)
			f.unplaced = true
			return f
		}
	}
	return nil
}

// dependencies returns the other jobs of its namespace after which a job starts.
func dependencies(snap *state.Snapshot, job *model.Job) []*model.Job {
	return seq.Select(links.JobsBefore(snap, job), func(other *model.Job) bool { return other.Namespace == job.Namespace })
}
