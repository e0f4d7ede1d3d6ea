package settings

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/repos"
)

// This file writes the jobs of a fork. Package forks decides which, and when. Its steps have all rights.

// Code is a version of an app, as its own namespace has it or would get it.
type Code struct {
	Jobs []*model.Job
	// Digests maps the names of images to the digests that they stand for.
	Digests map[string]string
	// Release is the number of the release whose variables the jobs read, or 0 for the present ones.
	Release int
	// Added has, by path, the names of the encrypted values that a deploy would add, or that the release had as text.
	Added map[string][]string
	// Commands maps the IDs of jobs to their release commands. Gates are the jobs that must succeed before the others start.
	Commands map[string]string
	Gates    []string
}

// Seal returns an earlier version of a job without the text of the variables that have become secrets since. A fork then gets
// them as it gets any other secret.
func (c *Code) Seal(earlier, now *model.Job) *model.Job {
	job := earlier.Copy()
	for _, name := range apps.Unsealed(earlier, now) {
		for _, u := range seq.Select(apps.Units(job), func(u apps.Unit) bool { return u.HasVariable(name) }) {
			u.SetSecret(name, "")
			u.WriteTemplate()
			c.Added[u.SecretsPath(false)] = append(c.Added[u.SecretsPath(false)], name)
		}
	}
	return job
}

// NextCode returns the code that a write would release. It refuses what the write would refuse, and changes nothing.
func (h *Handlers) NextCode(ctx context.Context, r *msg.ObjectsWriteRequest) (*Code, error) {
	trial := *r
	trial.DryRun, trial.RequestID, trial.Bases = true, "", nil
	if _, err := h.Write(ctx, &trial); err != nil {
		return nil, err
	}
	v, err := h.derive(ctx, &trial)
	if err != nil {
		return nil, err
	}
	code := &Code{Jobs: v.app.Jobs, Digests: map[string]string{}, Added: map[string][]string{}, Commands: map[string]string{}}
	for _, variable := range v.write.Variables {
		if err := h.checkFiles(ctx, v.namespace, variable.Path, variable.Items); err != nil {
			return nil, err
		}
		code.Added[variable.Path] = seq.SortedKeys(variable.Items)
	}
	for _, job := range code.Jobs {
		if text, asked := v.intent.Commands[job.ID]; asked && cmp.Or(apps.ReleaseCommand(job), text) != "" {
			code.Commands[job.ID] = cmp.Or(apps.ReleaseCommand(job), text)
		}
		if apps.RunsOnce(job) && slices.Contains(v.intent.Gates, job.ID) && releases.Replaces(v.stored(job.ID), job) {
			code.Gates = append(code.Gates, job.ID)
		}
		for _, u := range tasksOf(job) {
			if img := images.Resolve(v.snap.Images(), images.Ref(job, u.Group, u.Task), images.NextJob(v.namespace), ""); img != nil {
				code.Digests[images.Written(job, u.Group, u.Task)] = img.Digest
			}
		}
	}
	return code, nil
}

// tasksOf returns all tasks of a job, also its helpers.
func tasksOf(job *model.Job) (all []apps.Unit) {
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			all = append(all, apps.Unit{Job: job, Group: g, Task: t})
		}
	}
	return all
}

// forkedJob returns a copy of a job for a fork. Admission adapts the rest.
func (d *draft) forkedJob(f *repos.Fork, original *model.Job) *model.Job {
	job := original.Copy()
	// The hosts are replaced, so their rules stay as if the file had them.
	job.Settings = slices.DeleteFunc(job.Settings, func(s *model.Setting) bool { return s.Kind == apps.KindDomain || apps.IsRule(s.Kind) })
	if setOf(job) != "" {
		job.Meta[model.MetaSet] = f.Namespace + "/" + f.App
	}
	apps.SetRevision(job, "")
	job.Namespace, job.Stop, job.Stable, job.Version, job.Multiregion = f.Namespace, false, false, 0, nil
	job.CreateIndex, job.ModifyIndex, job.JobModifyIndex = 0, 0, 0
	if ns := d.snap.Namespace(f.Namespace); ns != nil && ns.SchedulerConfiguration != nil {
		job.Priority = min(job.Priority, ns.SchedulerConfiguration.MaxPriority)
	}
	return job
}

// forkImages gives a fork the images of a job, which then names them by their digests.
func (d *draft) forkImages(ctx context.Context, f *repos.Fork, job *model.Job, digests map[string]string) (err error) {
	for _, u := range tasksOf(job) {
		name := images.Written(job, u.Group, u.Task)
		digest := digests[name]
		if pinned := images.Canonical(name); images.IsDigest(pinned) {
			digest = pinned
		}
		if digest == "" {
			continue
		}
		name, _, _ = strings.Cut(name, "@")
		if img := d.snap.ImageIn(f.Parent, digest); img != nil && img.OwnedBy(f.Parent) {
			held := d.Store.Snapshot().ImageIn(f.Namespace, digest)
			if name, err = d.Images.Promote(ctx, img, name, f.Namespace, held != nil && held.OwnedBy(f.Namespace)); err != nil {
				return err
			}
		}
		u.Task.Config["image"] = name + "@" + digest
	}
	return nil
}

func (d *draft) forkedDatabase(f *repos.Fork, like *model.Job) (*model.Job, Clone) {
	// A rehearsal says how long a migration takes, so its database keeps its memory.
	return d.forkedJob(f, like), Clone{Name: like.ID, Mark: f.Operation, Small: f.Name != repos.RehearsalName}
}

// CheckFork fails if the rules or the quota of a fork's namespace refuse its jobs and databases.
func (h *Handlers) CheckFork(ctx context.Context, f *repos.Fork, code *Code, databases []*model.Job) error {
	_, err := h.commit(ctx, msg.WriteOptions{Namespace: f.Namespace}, "", func(d *draft) error {
		d.write.DryRun = true
		for _, like := range databases {
			job := d.cloneJob(d.forkedDatabase(f, like))
			for _, original := range d.snap.VolumesNamed(f.Parent, volumeName(like.ID)) { // its copy does not exist yet
				serverOf(job).Group.Volumes["data"].SizeMB = original.SizeMB
			}
			d.register(job)
		}
		for _, job := range code.Jobs {
			d.register(d.forkedJob(f, job))
		}
		return nil
	})
	return err
}

// ForkDatabase gives a fork a database like one of its app's, with passwords of its own, unless it has that.
func (h *Handlers) ForkDatabase(ctx context.Context, f *repos.Fork, original *model.Job) error {
	_, err := h.commit(ctx, msg.WriteOptions{Namespace: f.Namespace}, "", func(d *draft) error {
		if d.snap.Job(f.Namespace, original.ID) != nil {
			return nil
		}
		like, c := d.forkedDatabase(f, original)
		if err := d.forkImages(ctx, f, like, releases.Digests(d.snap, original)); err != nil {
			return err
		}
		return d.clone(ctx, like, c)
	})
	return err
}

// ForkImages gives a fork the images of some code ahead of FitToFork.
func (h *Handlers) ForkImages(ctx context.Context, f *repos.Fork, code *Code) error {
	d, err := h.newDraft(ctx, msg.WriteOptions{Namespace: f.Namespace})
	for _, job := range code.Jobs {
		if err == nil {
			err = d.forkImages(ctx, f, job.Copy(), code.Digests)
		}
	}
	return err
}

// FitToFork returns the jobs with which a fork runs some code. It gives the fork the images and the variables that they need, and
// changes no value that it has already. replaced names the secrets that are random there.
func (h *Handlers) FitToFork(ctx context.Context, f *repos.Fork, code *Code) (jobs []*model.Job, replaced []string, err error) {
	_, err = h.commit(ctx, msg.WriteOptions{Namespace: f.Namespace}, "", func(d *draft) error {
		jobs = seq.Map(code.Jobs, func(job *model.Job) *model.Job { return d.forkedJob(f, job) })
		d.app = &apps.Target{App: f.App, Jobs: jobs}
		if err := d.linkFork(ctx, f); err != nil {
			return err
		}
		for _, job := range jobs {
			if err := d.forkImages(ctx, f, job, code.Digests); err != nil {
				return err
			}
			apps.Finish(job)
		}
		secrets := &forkSecrets{draft: d, fork: f, code: code, standIns: map[string]string{}, replaced: map[string]bool{}}
		err := secrets.write(ctx)
		replaced = slices.Sorted(maps.Keys(secrets.replaced))
		return err
	})
	return jobs, replaced, err
}

// linkFork leads the jobs to the fork's own databases, and gives them the app's variables for previews.
func (d *draft) linkFork(ctx context.Context, f *repos.Fork) error {
	lead, _ := d.app.Lead() // an app without a main service has no variables for previews
	for _, u := range apps.Units(d.app.Jobs...) {
		if previews := recordOf(d.snap, f.Parent, f.App).Previews; previews != nil {
			from := apps.Units(previews)[0]
			for _, s := range from.EnvSettings() {
				own := cmp.Or(u.Setting(apps.KindEnv, s.Name), &model.Setting{})
				if lead.Task == nil || u.Image() != lead.Image() || own.Database != "" || slices.Contains(f.Secrets, s.Name) {
					continue
				}
				if err := d.adopt(ctx, u, from, s); err != nil {
					return err
				}
			}
		}
		for _, s := range seq.Select(u.EnvSettings(), func(s *model.Setting) bool { return s.Database != "" }) {
			database := d.snap.Job(d.namespace, s.Database)
			if database == nil {
				return conflict("the fork's database %s was deleted", s.Database)
			}
			v, err := d.variable(ctx, passwordPath(s.Database))
			if err != nil {
				return err
			}
			d.secretsOf(u, true)[s.Name] = engines[database.Meta[apps.MetaDatabase]].partOf(database, v.Items[itemPassword], s.Part)
		}
	}
	return nil
}

// WriteInFork writes jobs that FitToFork has returned. With a reason, it makes them a release that runs no release command.
func (h *Handlers) WriteInFork(ctx context.Context, f *repos.Fork, jobs []*model.Job, reason string) error {
	_, err := h.commit(ctx, msg.WriteOptions{Namespace: f.Namespace, NoWatch: true}, f.App, func(d *draft) error {
		for _, job := range jobs {
			if !apps.RunsOnce(job) || releases.Replaces(d.snap.Job(f.Namespace, job.ID), job) { // otherwise it has done its work
				d.register(job.Copy())
			}
		}
		if reason != "" {
			d.write.Release = &apps.Intent{Namespace: f.Namespace, App: f.App, Reason: reason, Guarded: true, Gates: apps.DatabasesOf(jobs...)}
		}
		return nil
	})
	return err
}
