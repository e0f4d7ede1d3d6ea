package releases

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/verdict"
)

// Change is a rehearsed write that is to become a release.
type Change struct {
	apps.Intent
	Author string
	// ByAgent is set if the author may do only what can be undone.
	ByAgent bool
	// NoBackup runs the release commands without a backup before them.
	NoBackup bool
	// NoWatch lets the release go live and stay live whatever it answers.
	NoWatch bool
	// Revision is the value of apps.MetaRevision for the jobs that Renewed and CommandJobs return.
	Revision string
	// Before and After are the states around the whole write.
	Before, After *state.Snapshot
	// Base is the last index of the real log in Before, if that is a fork with further writes.
	Base uint64
	// Deployed are the jobs whose image names are looked up anew. The others keep their digests.
	Deployed []string
	// Target is the release that a rollback returns to.
	Target *apps.Record
	// Kept are the volumes that the release adds, for data which the instances have outside of any.
	Kept []Kept

	jobs   []*model.Job // of the app, after the write
	priors []apps.Prior
	paths  []string // of the changed variables that the app reads
	first  bool     // none of the app's jobs exists yet
	// Of the volumes that a release command may change, unsaved names one that is excluded from backups, and uncopied one that
	// Steppe cannot copy.
	unsaved, uncopied string
}

// Compare notes what the write changes.
func (c *Change) Compare(before, after *state.Snapshot) {
	c.Before, c.After, c.priors, c.paths = before, after, nil, nil
	c.jobs = after.Target(c.Namespace, c.App).Jobs
	c.first = len(before.Target(c.Namespace, c.App).Jobs) == 0 && !slices.ContainsFunc(c.jobs, func(j *model.Job) bool { return c.was(j) != nil })
	for _, table := range []state.Table{state.TableVariables, state.TableJobs, state.TableNetworkPolicies} {
		for _, change := range state.Diff(before, after, table) {
			if prior, matters := c.priorOf(change); matters {
				c.priors = append(c.priors, prior)
			}
		}
	}
	for _, prior := range c.priors {
		if prior.Table == string(state.TableVariables) && prior.Namespace == c.Namespace && c.isRead(prior.Name) {
			c.paths = append(c.paths, prior.Name)
		}
	}
}

// priorOf describes a changed row. Those of Kubernetes objects are left to their own rules, as they must match their manifests.
func (c *Change) priorOf(change state.Change) (prior apps.Prior, matters bool) {
	prior.Table = string(change.Table)
	switch row := cmp.Or(change.Before, change.After).(type) {
	case *model.Job:
		after, _ := change.After.(*model.Job)
		prior.Namespace, prior.Name, prior.Counts = row.Namespace, row.ID, after.Counts()
		if change.Before != nil {
			prior.Job = new(c.Before.WithSource(row))
			prior.Job.Job = c.WithKept(prior.Job.Job) // a release that is taken back may have moved the data already
		}
		return prior, (after == nil || c.writes(after)) && !c.ofObject(row.Namespace, row.ID)
	case *model.SealedVariable:
		prior.Namespace, prior.Name, prior.Data = row.Namespace, row.Path, dataOf(c.After.Variable(row.Namespace, row.Path))
		if change.Before != nil {
			prior.Variable = withoutHistory(row)
		}
		_, ofObject := kube.KeyOfVariable(row.Namespace, row.Path)
		return prior, !ofObject
	case *policy.Policy:
		prior.Namespace, prior.Name = row.Namespace, row.Name
		prior.Policy, _ = change.Before.(*policy.Policy)
		key := kube.Key{Namespace: row.Namespace, Group: kube.Networking, Kind: "NetworkPolicy", Name: row.Name}
		return prior, !row.Derived() && cmp.Or(c.Before.Object(key), c.After.Object(key)) == nil
	}
	return prior, false
}

func withoutHistory(v *model.SealedVariable) *model.SealedVariable {
	return &model.SealedVariable{Variable: v.Variable, KeyID: v.KeyID, Data: v.Data}
}

func (c *Change) was(job *model.Job) *model.Job { return c.Before.Job(job.Namespace, job.ID) }

func (c *Change) writes(job *model.Job) bool { return job.JobModifyIndex > c.Before.Index() }

func (c *Change) ofObject(namespace, id string) bool {
	return cmp.Or(c.Before.ObjectOfJob(namespace, id), c.After.ObjectOfJob(namespace, id)) != nil
}

func (c *Change) reads(job *model.Job, path string) bool {
	return apps.Reads(job, path) || apps.Reads(c.was(job), path)
}

func (c *Change) isRead(path string) bool {
	return slices.ContainsFunc(c.jobs, func(job *model.Job) bool { return c.reads(job, path) })
}

// Empty reports whether the write leaves the app without jobs, or changes no job, no Compose network, and no variable that the app reads.
func (c *Change) Empty() bool {
	isReleased := func(prior apps.Prior) bool {
		ofNetworks := prior.Table == string(state.TableNetworkPolicies) && strings.HasPrefix(prior.Name, policy.ServicePrefix)
		return ofNetworks || prior.Table == string(state.TableJobs)
	}
	if len(c.jobs) == 0 {
		return true
	}
	changesJobs := slices.ContainsFunc(c.priors, isReleased) || slices.ContainsFunc(c.jobs, c.writes)
	return len(c.paths) == 0 && !changesJobs && !c.rebuilds()
}

// isGate reports whether the other jobs wait for one that runs once. That also holds for a migration that a setting changes.
func (c *Change) isGate(job *model.Job) bool {
	awaits := func(other *model.Job) bool { return slices.Contains(dependencies(c.After, other), job) }
	return apps.RunsOnce(job) && !c.ofObject(job.Namespace, job.ID) &&
		(slices.Contains(c.Gates, job.ID) || c.Guarded && c.writes(job) && slices.ContainsFunc(c.jobs, awaits))
}

// Renewed returns the jobs that need new instances, whether or not their files have changed: those that read a changed variable,
// the gates that have to run, and those that get another image of the same name. The processes of source code have the app's
// hosts as variables.
func (c *Change) Renewed() []*model.Job {
	otherHosts := !slices.Equal(HostsOf(c.Before, c.jobs), HostsOf(c.After, c.jobs))
	return seq.Select(c.jobs, func(job *model.Job) bool {
		readsHosts := otherHosts && job.Meta[apps.MetaProcess] != ""
		reads := c.Guarded && (readsHosts || slices.ContainsFunc(c.paths, func(path string) bool { return c.reads(job, path) }))
		moved := len(MovedTags(c.Before, c.was(job), c.Digests)) > 0
		switch {
		case c.first || c.ofObject(job.Namespace, job.ID):
			return false
		case c.isGate(job):
			done, f := completion(c.After, job)
			return reads || moved || f != nil || !done && job.Status == model.JobStatusDead || Replaces(c.was(job), job)
		case job.Stop || apps.RunsOnce(job):
			return false
		}
		return moved || reads && !job.IsTemplate() || c.Target != nil && OtherImages(c.Before, c.was(job), c.Target)
	})
}

// OtherImages reports whether a release had another digest for one of a job's image names.
func OtherImages(snap *state.Snapshot, job *model.Job, r *apps.Record) bool {
	for name, digest := range Digests(snap, job) {
		if then := r.Digests(job.ID)[name]; then != "" && then != digest {
			return true
		}
	}
	return false
}

func commandID(job string) string { return job + "-release" }

// CommandJobs returns the jobs that run the release commands. A job has none to run unless its code or its variables change.
func (c *Change) CommandJobs() (jobs []*model.Job, err error) {
	renewed := c.Renewed()
	for _, job := range c.jobs {
		text, asked := c.Commands[job.ID]
		text = cmp.Or(apps.ReleaseCommand(job), text)
		fresh := Replaces(c.was(job), job) || c.was(job).Stop && neverLive(c.Before, c.Namespace, c.App)
		if !asked || text == "" || !fresh && !slices.Contains(renewed, job) {
			continue
		}
		id := commandID(job.ID)
		if other := c.After.Job(c.Namespace, id); other != nil && other.Principal() != job.ID {
			return nil, model.Errorf(model.CodeConflict, "the release command of %q runs as the job %q, and another job has that name: rename one", job.ID, id)
		}
		unshared := slices.DeleteFunc(apps.UnsharedVolumes(commandGroup(job)), apps.IsKeptLabel) // the command has never had those
		if len(unshared) > 0 && !links.HasStated(job) {
			return nil, model.Errorf(model.CodeInvalid, "the release command of %q would run without the volume %s, which only one instance may use: "+
				"run it when the service starts instead", job.ID, listed(unshared))
		}
		command := CommandJob(job, text)
		apps.SetRevision(command, c.Revision)
		jobs = append(jobs, command)
	}
	return jobs, nil
}

func commandGroup(job *model.Job) *model.TaskGroup {
	return job.TaskGroups[max(0, slices.IndexFunc(job.TaskGroups, (*model.TaskGroup).HasRoutes))]
}

// CommandJob returns the job that runs a release command for another.
func CommandJob(job *model.Job, text string) *model.Job {
	g := commandGroup(job)
	command := apps.Derive(job, g.Name, apps.MainTask(g).Name, commandID(job.ID), []string{"/bin/sh", "-c", text})
	command.TaskGroups[0].PreventRescheduleOnLost = true // on a node that is only cut off, it would run twice
	command.TaskGroups[0].MaxRunDuration = StageLimit
	return command
}

// Begin returns the new release, and the steps that take the place of the write's own. It refuses if another release is in the way.
func (c *Change) Begin(steps []fsm.Step, now time.Time) (*apps.Release, []fsm.Step, error) {
	h := HistoryOf(c.Before, c.Namespace, c.App)
	p := &pass{Record: apps.Record{
		Release: apps.Release{Namespace: c.Namespace, App: c.App, Number: h.next(), Author: c.Author, ByAgent: c.ByAgent,
			Reason: cmp.Or(c.Reason, c.summary()), CreateTime: now.UnixNano()},
		Work: &apps.Work{Guarded: c.Guarded, Rollback: c.Target != nil, Revision: c.Revision, Since: cmp.Or(c.Base, c.Before.Index()), Began: now.UnixNano()},
	}}
	p.Work.Watch = c.Guarded && !c.NoWatch
	if c.Target != nil {
		p.Restores = c.Target.Number
	}
	c.identify(&p.Release, h)
	if err := c.takeOver(h, p); err != nil {
		return nil, nil, err
	}
	if len(c.Before.App(c.Namespace, c.App).WaitingJobs()) > 0 && h.Live() == nil {
		p.Work.Working = nil // taking it back would delete the jobs to which it moves the record's settings
	}
	known := slices.Concat(c.paths, seq.SortedKeys(apps.FirstValues(h.Records)))
	p.Work.Paths = seq.Select(slices.Compact(slices.Sorted(slices.Values(known))), c.isRead)
	for _, r := range h.Records {
		record := put(r)
		if r == h.Present {
			record.Release.Parts, record.Capture, record.Paths = partsOf(c.Before, h.Jobs, r), true, p.Work.Paths
		} else if r.ModifyIndex == 0 {
			record.Capture, record.Past = true, true
		}
		if record.Capture || r.Status != c.Before.Release(r.Namespace, r.App, r.Number).Status {
			p.add(record)
		}
	}
	c.describe(p)
	steps = c.schedule(p, steps)
	if err := c.checkBackedUp(); err != nil {
		return nil, nil, err
	}
	if err := fsm.CheckDataIsFree(c.Before, &p.Record); err != nil { // the commit would only say that the state has changed
		return nil, nil, err
	}
	if c.Sourced {
		p.Work.Priors = nil
	} else if c.Guarded || len(p.Work.Stages) > 0 {
		p.Work.Priors = append(p.Work.Priors, c.priors...)
	}
	p.add(&fsm.PutRelease{Release: p.Release, Work: p.Work, Capture: p.Status == apps.Starting, Paths: p.Work.Paths})
	records, err := fsm.Steps(p.commands)
	if err != nil {
		return nil, nil, err
	}
	return View(&p.Record), slices.Insert(records, len(records)-1, steps...), nil
}

// takeOver ends the release that is in progress, if it may, and notes what the new one has to fall back on.
func (c *Change) takeOver(h *History, p *pass) error {
	running := func(job *model.Job) bool { return job != nil && verdict.Works(c.Before, job) }
	switch active := h.Active(); {
	case active == nil:
	case active.Status == apps.TakingBack:
		active.Status, p.Work.Working = ending(active.Work), slices.Clone(active.Work.Working)
	case active.Status != apps.Starting || RunsCommand(c.Before, active) || active.Serving > 0 && !c.Supersede:
		return model.Errorf(model.CodeConflict, "v%d of %q is still %s, and an app has one release at a time: "+
			"wait for it, or end it with steppe rollback %[2]s", active.Number, c.App, Doing(c.Before, active))
	case active.Serving == 0 && h.all(running) && h.all(c.passesChecks):
		h.makeLive(active)
	default:
		p.Serving, p.Work.Since, p.Work.Working = active.Serving, active.Work.Since, active.Work.Working
		p.Work.Awaited = seq.Select(active.Work.Awaited, func(id string) bool { return c.After.Job(c.Namespace, id) != nil })
		for _, prior := range active.Work.Priors {
			prior.Inherited = true
			p.Work.Priors = append(p.Work.Priors, prior)
		}
		if !active.Work.Guarded { // it has kept nothing to go back to
			p.Serving = 0
		}
		active.Status, active.Serving, active.Failure = apps.Cancelled, 0, fmt.Sprintf("v%d took its place", p.Number)
		return nil
	}
	for _, job := range slices.Concat(h.Jobs, seq.Map(c.jobs, c.was)) {
		if running(job) && !slices.Contains(p.Work.Working, job.ID) {
			p.Work.Working = append(p.Work.Working, job.ID)
		}
	}
	if h.Present != nil && h.Present.Status == apps.Live && len(p.Work.Working) > 0 {
		p.Serving = h.Present.Number
	}
	return nil
}

func (c *Change) passesChecks(job *model.Job) bool {
	return !seq.Any(c.Before.AllocsByJob(job.Namespace, job.ID), func(a *model.Allocation) bool { return failsCheck(a) })
}

// RunsCommand reports whether a release's command, or another job that it waits for, is at work or about to be.
func RunsCommand(snap *state.Snapshot, r *apps.Record) bool {
	atWork := func(a *model.Allocation) bool { return !a.Terminal() && a.Job != nil && apps.RunsOnce(a.Job) }
	return Doing(snap, r) == string(apps.Migrating) ||
		slices.ContainsFunc(r.Work.Awaited, func(id string) bool { return seq.Any(snap.AllocsByJob(r.Namespace, id), atWork) })
}

// describe lists the parts of the release, and those that must start for it to be live.
func (c *Change) describe(p *pass) {
	for _, job := range c.jobs {
		var digests map[string]string
		switch was := c.was(job); {
		case c.Target != nil && c.writes(job):
			digests = c.Target.Digests(job.ID)
		case was != nil && !(c.writes(job) && slices.Contains(c.Deployed, job.ID)):
			digests = Digests(c.Before, was)
		}
		if c.writes(job) {
			digests = imagesOf(job, digests)
			maps.Copy(digests, c.Digests)
		}
		p.Parts = append(p.Parts, apps.Part{Job: job.ID, Version: job.Version, Changed: c.writes(job), Images: imagesOf(job, digests)})
		if c.writes(job) && !job.Stop && (!apps.RunsOnce(job) || c.isGate(job)) && !slices.Contains(p.Work.Awaited, job.ID) {
			p.Work.Awaited = append(p.Work.Awaited, job.ID)
		}
	}
}

// summary describes a change whose author has given no reason.
func (c *Change) summary() string {
	var fresh, changed []string
	had := map[string]string{}
	for _, job := range c.jobs {
		maps.Copy(had, imagesOf(cmp.Or(c.was(job), &model.Job{}), nil))
	}
	for _, job := range seq.Select(c.jobs, c.writes) {
		changed = append(changed, job.ID)
		for _, name := range seq.SortedKeys(imagesOf(job, nil)) {
			moved := slices.Contains(MovedTags(c.Before, c.was(job), c.Digests), name)
			if _, old := had[name]; (!old || moved) && !slices.Contains(fresh, name) {
				fresh = append(fresh, name)
			}
		}
	}
	switch {
	case c.first:
		return "first release"
	case len(fresh) == 1 && strings.Contains(fresh[0], "@"): // a digest tells a reader nothing
		return "new image of " + listed(changed)
	case len(fresh) > 0:
		return "image " + listed(fresh)
	case len(changed) > 0 && len(c.paths) > 0:
		return listed(changed) + " changed, with new variables"
	case len(changed) > 0:
		return listed(changed) + " changed"
	case len(c.paths) > 0:
		return "new variables"
	case c.rebuilds() && len(c.priors) == 0:
		return "built again, with the same result"
	}
	return "services removed"
}
