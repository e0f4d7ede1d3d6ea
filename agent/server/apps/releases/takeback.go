package releases

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/model/trash"
	"github.com/steppe-project/steppe/model/verdict"
)

// fail ends a release, and takes back what it has changed if that brings back something that worked.
func (p *pass) fail(f *failure) {
	p.Failure, p.FailedAlloc, p.FailedTask, p.Unplaced = f.text, f.alloc, f.task, f.unplaced
	p.commands = nil
	gated := len(p.Work.Stages) > 0
	p.Status = ending(p.Work)
	if gated {
		p.stopCommands()
	}
	if len(p.Work.Working) == 0 || !gated && (!p.Work.Guarded || p.wasBroken(f.job)) {
		p.Serving = 0
		p.closePorts()
		p.keepSettings()
		return
	}
	stops := len(p.commands)
	restored := p.restore()
	if err := p.try(append(slices.Clip(p.commands), put(&p.Record))); err != nil { // the failure lets back what newer rules forbid
		p.say("it cannot be taken back: %v", err)
		p.commands, p.Serving = p.commands[:stops], 0
		return
	}
	if live := p.snap.Release(p.Namespace, p.App, p.Serving); live != nil && (len(restored) > 0 || p.Withdrawn) {
		again := put(live) // this gives the restored versions the digests that the live release ran
		again.Capture, again.Paths = true, seq.Map(live.Variables, func(v *model.SealedVariable) string { return v.Path })
		if p.Withdrawn {
			again.Release.Status = apps.Live
		}
		if p.Withdrawn && live.WatchedUntil != 0 { // it was replaced too soon to prove itself
			again.Work = new(*live.Work)
			again.Work.Began, again.Release.WatchedUntil = p.now.UnixNano(), p.now.Add(WatchTime).UnixNano()
		}
		p.add(again)
	}
	p.Dropped = p.dropped()
	if len(restored) > 0 {
		p.say("taking back %s", listed(restored))
		p.Status = apps.TakingBack
		p.Work = &apps.Work{Guarded: true, Since: p.snap.Index(), Working: p.Work.Working, Cancel: p.Work.Cancel}
		p.Work.Awaited = seq.Select(restored, func(id string) bool { return slices.Contains(p.Work.Working, id) })
	}
}

// checkServing keeps a release that has ended from claiming that another serves, if what worked before it has been lost meanwhile.
func (p *pass) checkServing() {
	stillWorks := func(id string) bool {
		job := p.snap.Job(p.Namespace, id)
		return job != nil && verdict.Works(p.snap, job)
	}
	if p.Status == apps.Failed && p.Serving > 0 && !p.Withdrawn && !slices.ContainsFunc(p.Work.Working, stillWorks) {
		p.say("v%d stays live, but none of its instances runs", p.Serving)
		p.Serving = 0
	}
}

// maxDropped bounds the settings that a failed release names.
const maxDropped = 20

// dropped describes the changes of settings that end with the release: those that its commands take back, and those that it has not written yet.
func (p *pass) dropped() (list []string) {
	for _, command := range p.commands {
		if back, ok := command.(*fsm.RegisterJob); ok {
			list = append(list, apps.DroppedSettings(cmp.Or(p.snap.Job(p.Namespace, back.Job.ID), back.Job), back.Job)...)
		}
	}
	for _, stage := range p.Work.Stages {
		for _, next := range registrations(stage) {
			if next.Job.ActsFor == nil {
				list = append(list, apps.DroppedSettings(next.Job, cmp.Or(p.snap.Job(p.Namespace, next.Job.ID), next.Job))...)
			}
		}
	}
	list = seq.Abridge(slices.Compact(slices.Sorted(slices.Values(list))), maxDropped)
	changed := func(prior apps.Prior) bool { return prior.Variable != nil && p.isOwnValue(prior) }
	if slices.ContainsFunc(p.Work.Priors, changed) {
		list = append(list, "any new value of a secret (the earlier values are in use)")
	}
	return list
}

// isOwnValue reports whether a variable is one that a rollback would bring back.
func (p *pass) isOwnValue(prior apps.Prior) bool {
	return slices.Contains(p.Work.Paths, prior.Name) && !apps.FollowsProvider(prior.Name)
}

// closePorts stops a project whose first release has failed, if it is open on the nodes' addresses: its author believes that nothing
// was deployed. All services stop, so that the next deploy starts and awaits them all.
func (p *pass) closePorts() {
	if !p.Work.Guarded || !neverLive(p.snap, p.Namespace, p.App) {
		return
	}
	services := seq.Select(p.snap.Target(p.Namespace, p.App).Jobs, func(job *model.Job) bool {
		return !job.Stop && !apps.RunsOnce(job) && job.Meta[model.MetaSet] != ""
	})
	if !slices.ContainsFunc(services, opensPorts) {
		return
	}
	for _, job := range services {
		p.add(&fsm.DeregisterJob{Namespace: job.Namespace, ID: job.ID, Eval: p.eval(job, model.TriggerJobDeregister)})
	}
	p.say("%s is stopped, so that no port stays open. The next deploy starts it", p.App)
}

func opensPorts(job *model.Job) bool {
	for range state.NodePortsOf(job) {
		return true
	}
	return slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool {
		onHost := func(t *model.Task) bool { return tenancy.Footprint(g, t).Network == footprint.HostNetwork }
		return len(g.Ports()) > 0 || slices.ContainsFunc(g.Tasks, onHost)
	})
}

// keepSettings writes, as stopped, the jobs of a first release that are still waiting and have settings, so that the next attempt finds those.
// That is only for settings that are not in the app's record.
func (p *pass) keepSettings() {
	recorded := len(p.snap.App(p.Namespace, p.App).WaitingJobs()) > 0
	if recorded || len(p.Work.Stages) == 0 || !neverLive(p.snap, p.Namespace, p.App) {
		return
	}
	for _, c := range registrations(p.Work.Stages[len(p.Work.Stages)-1]) {
		if len(c.Job.Settings) > 0 {
			c.Job.Stop = true
			if p.try(append(slices.Clip(p.commands), c)) == nil {
				p.add(c)
				p.say("%s stays stopped, and keeps its settings for the next deploy", c.Job.ID)
			}
		}
	}
}

// wasBroken reports whether a service existed before the release, and did not run. Its repair may take several changes, so none
// of them is taken back.
func (p *pass) wasBroken(id string) bool {
	return p.priorJob(id) != nil && !slices.Contains(p.Work.Working, id)
}

func (p *pass) priorJob(id string) *trash.JobVersion {
	for _, prior := range p.Work.Priors {
		if prior.Table == string(state.TableJobs) && prior.Namespace == p.Namespace && prior.Name == id {
			return prior.Job
		}
	}
	return nil
}

// stopCommands stops the release commands that have not succeeded, so that nothing tries them again. Their output stays. A
// migration of the app's files also gets its earlier code back, which is what starting the app again should run.
func (p *pass) stopCommands() {
	for _, id := range p.Work.Awaited {
		job := p.snap.Job(p.Namespace, id)
		if job == nil || !apps.RunsOnce(job) {
			continue
		}
		if done, _ := completion(p.snap, job); done {
			continue
		}
		p.add(&fsm.DeregisterJob{Namespace: p.Namespace, ID: id, Eval: p.eval(job, model.TriggerJobDeregister)})
		if prior := p.priorJob(id); prior != nil && job.ActsFor == nil && len(p.Work.Working) > 0 {
			earlier := &fsm.RegisterJob{Job: prior.Job.Copy(), Submission: prior.Source}
			earlier.Job.Stop, earlier.Job.SubmitTime = true, 0
			apps.SetRevision(earlier.Job, p.Work.Revision)
			if p.try([]fsm.Body{earlier}) == nil {
				p.add(earlier)
			}
		}
	}
}

// restore adds the commands that undo the release, and returns the jobs that get an earlier version.
func (p *pass) restore() (jobs []string) {
	unwritten := map[string]bool{}
	for _, stage := range p.Work.Stages {
		for _, c := range stage.Commands {
			unwritten[jobOf(fsm.Step(c))] = true
		}
	}
	var changes []apps.Prior
	for _, prior := range slices.Backward(p.Work.Priors) {
		same := func(other apps.Prior) bool {
			return other.Table == prior.Table && other.Namespace == prior.Namespace && other.Name == prior.Name
		}
		switch table := state.Table(prior.Table); {
		case slices.ContainsFunc(changes, same):
		case table == state.TableJobs && unwritten[prior.Name] && !prior.Inherited:
		case table == state.TableVariables && !model.SameSecret(prior.Data, dataOf(p.snap.Variable(prior.Namespace, prior.Name))):
		case table == state.TableVariables && p.Withdrawn && !p.isOwnValue(prior):
		default:
			oldest := p.Work.Priors[slices.IndexFunc(p.Work.Priors, same)]
			oldest.Counts = prior.Counts
			changes = append(changes, oldest)
		}
	}
	for _, prior := range changes { // first, because a new job may hold the route or the port of an earlier one
		job := p.snap.Job(prior.Namespace, prior.Name)
		if prior.Table == string(state.TableJobs) && prior.Job == nil && job != nil && !apps.RunsOnce(job) {
			p.add(&fsm.DeregisterJob{Namespace: job.Namespace, ID: job.ID, Purge: true, Eval: p.eval(job, model.TriggerJobDeregister)})
		}
	}
	for _, prior := range slices.Backward(changes) {
		if p.restoreRow(prior) {
			jobs = append(jobs, prior.Name)
		}
	}
	return jobs
}

// restoreRow adds the command that brings back one row, and reports whether that is a service.
func (p *pass) restoreRow(prior apps.Prior) bool {
	switch table := state.Table(prior.Table); {
	case prior.Job != nil:
		return p.restoreJob(prior)
	case prior.Variable != nil:
		p.add(&fsm.PutVariable{Namespace: prior.Namespace, Path: prior.Name, KeyID: prior.Variable.KeyID, Data: prior.Variable.Data})
	case prior.Policy != nil:
		p.add(&fsm.PutNetworkPolicy{Policy: *prior.Policy})
	case table == state.TableVariables:
		p.add(&fsm.DeleteVariable{Namespace: prior.Namespace, Path: prior.Name})
	case table == state.TableNetworkPolicies && p.snap.NetworkPolicy(prior.Namespace, prior.Name) != nil:
		p.add(&fsm.DeleteNetworkPolicy{Namespace: prior.Namespace, Name: prior.Name})
	}
	return false
}

func (p *pass) restoreJob(prior apps.Prior) bool {
	job, now := prior.Job.Job.Copy(), p.snap.Job(prior.Namespace, prior.Name)
	if p.Withdrawn && now != nil { // its author was told that it is live, so a new domain or its password must not vanish
		job = apps.RolledBack(job, now)
		job.SettleOrder()
	}
	job.SubmitTime = 0
	register := &fsm.RegisterJob{Job: job, Submission: prior.Job.Source, EnforceIndex: true, Eval: p.eval(job, model.TriggerJobRegister)}
	switch {
	case now == nil && len(prior.Counts) > 0, now != nil && (now.Stop && !job.Stop || apps.RunsOnce(job)):
		return false // somebody else has deleted or stopped it, or its work is done
	case now != nil:
		register.JobModifyIndex, job.Stop = now.JobModifyIndex, job.Stop && (now.Stop || !p.wroteStopped(now))
		keepScaling(job, now, prior.Counts)
	case apps.RunsOnce(job): // the release has pruned it
		job.Stop = true
		apps.SetRevision(job, p.Work.Revision)
	}
	p.add(register)
	return !job.Stop
}

// CanCancel reports whether a release that is in progress can take itself back.
func CanCancel(r *apps.Record) bool {
	return r.Status != apps.Starting || r.Work.Guarded && len(r.Work.Working) > 0
}

// wroteStopped reports whether the release has changed a job that was stopped, and left it so. If that runs, a user has started it.
func (p *pass) wroteStopped(job *model.Job) bool { return cmp.Or(p.Job(job.ID), &model.Job{}).Stop }
