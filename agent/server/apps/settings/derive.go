package settings

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/rules"
	"github.com/steppe-project/steppe/model/verdict"
)

// derivation makes an app's next jobs from those of its files, and from its settings.
type derivation struct {
	*draft
	asked *apps.Deploy
	// present has the app's jobs as they are stored.
	present *apps.Target
	// plain has each job as it would be without the derivation, and notes what its file has done to its settings.
	plain map[string]*model.Job
	notes map[string][]string
	// detached has the databases that the app no longer uses.
	detached []string
}

// Derive completes a user's write of a release, and hands it to write. It is the one place where jobs get the settings that they
// have not had before: those in the app's record, those of its other processes, and those that come with the deploy.
func (h *Handlers) Derive(ctx context.Context, r *msg.ObjectsWriteRequest, write msg.ObjectsWriter) (*msg.ObjectsWriteResponse, error) {
	v, err := h.derive(ctx, r)
	if err != nil {
		return nil, err
	}
	if !r.DryRun {
		if wrote, err := v.keepAsked(ctx); err != nil {
			return nil, err
		} else if wrote {
			if v, err = h.derive(ctx, r); err != nil {
				return nil, err
			}
		}
		if err := v.openDatabases(ctx); err != nil {
			return nil, err
		}
		v.followTags(ctx)
	}
	out, err := write(ctx, &v.write)
	if err != nil || out.Stale {
		return out, err
	}
	out.Jobs = out.Jobs[len(out.Jobs)-len(r.Jobs):]
	out.Warnings, out.Notes = append(out.Warnings, v.result.Warnings...), append(out.Notes, v.result.Notes...)
	return out, nil
}

func (h *Handlers) derive(ctx context.Context, r *msg.ObjectsWriteRequest) (*derivation, error) {
	v, err := h.inherit(ctx, r)
	if err != nil {
		return nil, err
	}
	return v, v.registerEdited(ctx)
}

// inherit returns the app's next jobs with all the settings that they get, but has not put them into the write yet.
func (h *Handlers) inherit(ctx context.Context, r *msg.ObjectsWriteRequest) (*derivation, error) {
	d, err := h.newDraft(ctx, msg.WriteOptions{Namespace: r.Release.Namespace})
	if err != nil {
		return nil, err
	}
	v := &derivation{draft: d, asked: cmp.Or(r.Release.Deploy, &apps.Deploy{}), plain: map[string]*model.Job{}, notes: map[string][]string{}}
	d.write, d.intent, d.deploys, d.force = *r, *r.Release, true, v.asked.Force
	d.write.Release, d.write.Jobs, d.write.Variables = &d.intent, slices.Clone(r.Jobs), slices.Clone(r.Variables)
	d.intent.Commands, d.intent.Gates = map[string]string{}, slices.Clone(d.intent.Gates)
	maps.Copy(d.intent.Commands, r.Release.Commands)
	if err := checkDeploy(v.asked); err != nil {
		return nil, err
	}
	if err := v.gather(); err != nil || len(d.app.Jobs) == 0 {
		return v, err
	}
	record := recordOf(d.snap, d.namespace, d.app.App)
	if err := v.equipNewServices(ctx); err != nil {
		return nil, err
	}
	for _, u := range apps.Units(record.WaitingJobs()...) {
		if err := d.takeWaiting(ctx, u); err != nil {
			return nil, err
		}
	}
	if err := d.followParent(ctx); err != nil {
		return nil, err
	}
	if err := v.attachStated(ctx); err != nil {
		return nil, err
	}
	v.warnOfLosses()
	d.reasons = nil
	if err := d.applyAsked(ctx, v.asked); err != nil {
		return nil, err
	}
	if len(r.Jobs) == 0 {
		d.intent.Reason = cmp.Or(d.intent.Reason, d.reason())
	}
	if record.Waiting != nil || r.Release.Deploy != nil && !slices.Equal(record.BuildArgs, v.asked.BuildArgs) {
		record.Waiting, record.BuildArgs, d.write.App = nil, v.asked.BuildArgs, record
	}
	return v, nil
}

func (v *derivation) followTags(ctx context.Context) {
	followsTags := func(job *model.Job) bool { return v.intent.Deploy != nil || slices.Contains(v.intent.LookUp, job.ID) }
	if jobs := seq.Select(v.app.Jobs, followsTags); len(jobs) > 0 {
		v.lookUpTags(ctx, apps.Units(jobs...))
	}
}

// warnOfLosses names the settings that go with a process.
func (v *derivation) warnOfLosses() {
	for _, u := range seq.Select(apps.Units(v.present.Jobs...), func(u apps.Unit) bool { return u.Process() != "" }) {
		if v.stored(u.Job.ID) == nil {
			own := seq.Map(seq.Select(u.Settings(), func(s *model.Setting) bool { return s.Own || !isShared(s.Kind) }), apps.Describe)
			for _, cron := range seq.Select(v.present.Crons, func(cron *model.Job) bool { return cron.ActsFor.Job == u.Job.ID }) {
				own = append(own, "cron job "+cronName(cron))
			}
			if len(own) > 0 {
				v.warn("the process %s goes to the trash with its %s. If you have renamed it, set these again; steppe undo %s brings it back",
					u.Process(), strings.Join(seq.Abridge(own, 10), ", "), hint.InNamespace(v.namespace, "job "+u.Job.ID))
			}
		}
	}
}

func checkDeploy(asked *apps.Deploy) error {
	long := func(text string) bool { return len(text) > maxNameBytes }
	if len(asked.BuildArgs)+len(asked.Databases) > apps.MaxSettings || slices.ContainsFunc(asked.BuildArgs, long) {
		return invalid("a deploy has at most %d build arguments and databases, with names of up to %d bytes", apps.MaxSettings, maxNameBytes)
	}
	if !commitID().MatchString(asked.Commit) {
		return invalid("%.80q is not the ID of a commit", asked.Commit)
	}
	return checkSize(changeOf(asked))
}

func changeOf(asked *apps.Deploy) *apps.Change {
	return &apps.Change{Env: asked.Env, Secrets: asked.Secrets, AddDomains: asked.Domains, Start: asked.Start, AddVolumes: asked.Volumes}
}

// gather fills the draft with the jobs that the app has after the write, each with the settings that it keeps.
func (v *derivation) gather() error {
	v.present, v.app = v.snap.Target(v.namespace, v.intent.App), &apps.Target{App: v.intent.App}
	for _, r := range v.write.Jobs {
		if r.Job == nil || r.Job.Namespace != v.namespace || apps.NameOf(r.Job) != v.app.App || r.Job.Principal() != "" || v.ofObject(r.Job.ID) {
			continue
		}
		job := r.Job.Copy()
		job.Canonicalize()
		if err := model.ProblemsError(rules.Problems(job)); err != nil {
			return invalid("job %q: %w", job.ID, err)
		}
		if len(job.Settings) > apps.MaxSettings || slices.Contains(job.Settings, nil) || v.plain[job.ID] != nil {
			return invalid("job %q is sent twice, or has an empty setting, or more than %d", job.ID, apps.MaxSettings)
		}
		if ns := v.snap.Namespace(v.namespace); repos.OwnerOf(ns) != "" { // its settings name the hosts that admission gives it
			repos.ForPreview(job, ns, cmp.Or(v.snap.IngressSettings().Domain, "localhost"))
		}
		now := v.stored(job.ID)
		v.notes[job.ID] = apps.Merge(job, now, r.Keep(now))
		v.add(job)
	}
	for _, job := range v.present.Jobs {
		if v.plain[job.ID] == nil && v.stored(job.ID) != nil && !v.ofObject(job.ID) && v.sent(job.ID) == nil {
			v.add(job.Copy())
		}
	}
	if len(v.app.Jobs) == 0 && v.asked.HasSettings() {
		return invalid("the write has no job of the app %q that could take its settings", v.app.App)
	}
	return nil
}

func (v *derivation) add(job *model.Job) {
	v.app.Jobs, v.plain[job.ID] = append(v.app.Jobs, job), job.Copy()
}

func (v *derivation) ofObject(id string) bool { return v.snap.ObjectOfJob(v.namespace, id) != nil }

// stored returns the present version of a job, or nil if there is none or the write purges it.
func (v *derivation) stored(id string) *model.Job {
	if slices.ContainsFunc(v.write.Purge, func(r msg.JobDeregisterRequest) bool { return r.RequestNamespace() == v.namespace && r.JobID == id }) {
		return nil
	}
	return v.snap.Job(v.namespace, id)
}

// sent returns the write's registration of a job, or nil.
func (v *derivation) sent(id string) *msg.JobRegisterRequest {
	for i, r := range v.write.Jobs {
		if r.Job != nil && r.Job.Namespace == v.namespace && r.Job.ID == id {
			return &v.write.Jobs[i]
		}
	}
	return nil
}

// applyAsked makes the settings that come with a deploy.
func (d *draft) applyAsked(ctx context.Context, asked *apps.Deploy) error {
	if !asked.HasSettings() {
		return nil
	}
	units, err := d.services()
	if err != nil {
		return err
	}
	if err := d.env(ctx, units, changeOf(asked)); err != nil {
		return err
	}
	for _, name := range seq.SortedKeys(asked.Databases) {
		engine, err := d.engineOf(name)
		if err != nil {
			return err
		}
		if err := d.attach(ctx, &apps.NewDatabase{Engine: engine, Name: name, Attachment: asked.Databases[name]}); err != nil {
			return err
		}
	}
	if err := d.process(units, changeOf(asked)); err != nil {
		return err
	}
	if err := d.volumes(ctx, units, changeOf(asked)); err != nil {
		return err
	}
	return d.domains(ctx, units[0], changeOf(asked))
}

// keepAsked stores the settings of a first deploy in the app's record, where they outlast a release command that fails.
func (v *derivation) keepAsked(ctx context.Context) (wrote bool, err error) {
	if !v.asked.HasSettings() || len(v.present.Jobs) > 0 && waitingJob(v.snap, v.namespace, v.app.App) == nil {
		return false, nil
	}
	_, err = v.commit(ctx, msg.WriteOptions{Namespace: v.namespace}, v.app.App, func(d *draft) error {
		d.openStandIn(v.app.App, roleWaiting)
		d.deploys = true
		if err := d.applyAsked(ctx, v.asked); err != nil {
			return err
		}
		return d.storeStandIn(ctx)
	})
	return true, err
}

// registerEdited puts the jobs whose settings have changed into the write. Those that it lacks come first, as its answer is cut there.
func (v *derivation) registerEdited(ctx context.Context) error {
	for _, job := range v.app.Jobs {
		changed, err := v.settle(ctx, job, v.plain[job.ID])
		if err != nil {
			return err
		}
		if !changed {
			continue
		}
		if job.Type == model.JobTypeService || v.sent(job.ID) != nil {
			v.intent.Commands[job.ID] = cmp.Or(v.intent.Commands[job.ID], apps.ReleaseCommand(job))
		}
		if r := v.sent(job.ID); r != nil {
			job.NodePool, job.Stop = r.Job.NodePool, false // the namespace chooses the default
			if !r.EnforceIndex {
				r.EnforceIndex, r.JobModifyIndex = true, cmp.Or(v.stored(job.ID), &model.Job{}).JobModifyIndex
			}
			r.Job, r.Settled, v.result.Notes = job, true, append(v.result.Notes, v.notes[job.ID]...)
			continue
		}
		v.write.Jobs = slices.Insert(v.write.Jobs, 0, v.registration(job))
	}
	return nil
}

// openDatabases has the databases that the release awaits admit its jobs. That is a write of its own, because a release command needs it.
func (v *derivation) openDatabases(ctx context.Context) error {
	_, err := v.commit(ctx, msg.WriteOptions{Namespace: v.namespace}, "", func(d *draft) error {
		for _, id := range slices.Concat(apps.DatabasesOf(v.app.Jobs...), v.detached) {
			now := d.snap.Job(d.namespace, id)
			isLiveDatabase := now != nil && !now.Stop && verdict.IsDatabase(now)
			if !isLiveDatabase || !slices.Contains(v.intent.Gates, id) && !slices.Contains(v.detached, id) {
				continue
			}
			job := now.Copy()
			concerns := func(user *model.Job) bool {
				return slices.Contains(v.detached, id) || slices.Contains(apps.DatabasesOf(user), id)
			}
			d.admit(job, seq.Select(v.app.Jobs, concerns))
			same, err := message.SameSpec(job, now)
			if err != nil {
				return err
			}
			if !same {
				d.register(job)
			}
		}
		return nil
	})
	return err
}
