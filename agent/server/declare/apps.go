package declare

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"path"
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/agent/mask"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
)

var appRules = rules[kinds.App]{
	reads: readsJobs, writes: writesJobs, list: listApps, read: readApp,
	remove: func(ctx context.Context, s *stage, key kinds.Key) error {
		return s.Objects.RemoveKeepingData(ctx, key.Namespace, key.Name)
	},
}

var jobRules = rules[model.Job]{
	reads: readsJobs, writes: needs(msg.JobRegister.Needs),
	read: func(_ context.Context, s *stage, key kinds.Key) (*model.Job, error) {
		return s.snapshot().Job(key.Namespace, key.Name), nil
	},
	remove: func(ctx context.Context, s *stage, key kinds.Key) error {
		if verdict.IsDatabase(s.snapshot().Job(key.Namespace, key.Name)) {
			return byCommand("it has become a database: steppe db delete removes it")
		}
		return s.writeObjects(ctx, &msg.ObjectsWriteRequest{Purge: []msg.JobDeregisterRequest{{WriteOptions: in(key), JobID: key.Name, Purge: true}}})
	},
}

func appKey(namespace, name string) kinds.Key {
	return kinds.Key{Kind: kinds.KindApp, Namespace: namespace, Name: name}
}

func jobKey(job *model.Job) kinds.Key {
	return kinds.Key{Kind: kinds.KindJob, Namespace: job.Namespace, Name: job.ID}
}

// isOfItsBlock reports whether an app would not exist without its block. Otherwise that only had its settings.
func (s *stage) isOfItsBlock(key kinds.Key) bool {
	jobs := s.snapshot().Target(key.Namespace, key.Name).Jobs
	return len(jobs) == 0 || jobs[0].Meta[apps.MetaImageApp] != "" || s.snapshot().Source(key.Namespace, key.Name) != nil
}

// appFiles is what the files say of one app.
type appFiles struct {
	// block has no spec if the app has none.
	block *declaration
	jobs  []*jobBlock
	// converted is the sender's own plan for the app, or nil.
	converted *msg.ObjectsWriteRequest
	// before is the app as the first pass has found it.
	before *kinds.App
	isRead bool
	// isUnchanged is set if findUnchanged has found nothing to write. steps are then the app's.
	isUnchanged bool
	steps       []kinds.Step
}

type jobBlock struct {
	*declaration
	request msg.JobRegisterRequest
}

func (c *change) app(key kinds.Key) *appFiles {
	if c.apps[key] == nil {
		c.apps[key] = &appFiles{block: cmp.Or(c.declared[key], &declaration{Key: key})}
	}
	return c.apps[key]
}

// readJobs sorts the jobs of the files into their apps.
func (c *change) readJobs() error {
	var blocks []*jobBlock
	for _, sent := range c.request.Jobs {
		if sent.Register.Job == nil {
			return invalid("a job is missing")
		}
		b := &jobBlock{request: sent.Register}
		b.request.Job = sent.Register.Job.Copy()
		b.declaration = &declaration{Key: jobKey(b.request.Job), from: sent.From, spec: b.request.Job, sent: sent.Register.Job}
		if err := c.add(b.declaration); err != nil {
			return err
		}
		blocks = append(blocks, b)
	}
	for _, key := range seq.SortedKeysFunc(c.declared, kinds.Compare) {
		if block, isApp := c.declared[key].spec.(*kinds.App); isApp {
			if err := c.gather(c.app(key).block, block.Jobs); err != nil {
				return err
			}
		}
	}
	for _, b := range blocks {
		job := b.request.Job
		if stored := c.base.Job(job.Namespace, job.ID); stored != nil && c.mayReadJobs(job.Namespace) {
			keepApp(job, stored)
		}
		files := c.app(appKey(job.Namespace, apps.NameOf(job)))
		files.jobs = append(files.jobs, b)
	}
	for _, key := range c.Converted {
		job := c.base.Job(key.Namespace, key.Name)
		if key.Kind == kinds.KindJob && job != nil && c.mayReadJobs(job.Namespace) && c.base.ObjectOfJob(job.Namespace, job.ID) == nil {
			c.app(appKey(job.Namespace, apps.NameOf(job)))
		}
	}
	for _, w := range c.request.Converted {
		if err := c.checkConverted(w); err != nil {
			return err
		}
		if w.Release == nil {
			continue
		}
		files := c.app(appKey(w.Release.Namespace, w.Release.App))
		if files.converted != nil {
			return files.block.explain(invalid("two of the converted plans release it"))
		}
		files.converted = w
	}
	return nil
}

// checkConverted keeps files without a set block from moving a set's job into an app of theirs.
func (c *change) checkConverted(w *msg.ObjectsWriteRequest) error {
	for _, r := range w.Jobs {
		if r.Job == nil || c.Force || !c.mayReadJobs(r.Job.Namespace) {
			continue
		}
		d := &declaration{Key: jobKey(r.Job)}
		stored, set := c.base.Job(d.Namespace, d.Name), cmp.Or(c.base.Declared(d.Key), &kinds.Record{}).Set
		isOfOtherSet := stored != nil && set != kinds.Key{} && set != c.Set
		if isOfOtherSet && stored.Meta[model.MetaSet] != r.Job.Meta[model.MetaSet] {
			return d.explain(c.ownedBy(set))
		}
	}
	return nil
}

// gather marks the jobs that an app's block names as its own.
func (c *change) gather(app *declaration, names []string) error {
	for _, name := range names {
		d := c.declared[kinds.Key{Kind: kinds.KindJob, Namespace: app.Namespace, Name: name}]
		if d == nil || d.spec == nil {
			return app.explain(invalid("no job block of its namespace is named %.80q. Job files count if the directory has a set block", name))
		}
		job := d.spec.(*model.Job)
		if other := job.Meta[model.MetaSet]; other != "" && path.Base(other) != app.Name {
			return app.explain(invalid("the job %q belongs to the app %q", name, path.Base(other)))
		}
		seq.Put(&job.Meta, model.MetaSet, sets.Label(app.Namespace, app.Name))
	}
	return nil
}

// keepApp leaves a job in the app that it is in, unless the files name another. The mark is part of what its tasks see, so
// another would restart them.
func keepApp(job, stored *model.Job) {
	if job.Meta[model.MetaSet] != "" && apps.NameOf(job) != apps.NameOf(stored) {
		return
	}
	delete(job.Meta, model.MetaSet)
	if label := stored.Meta[model.MetaSet]; label != "" {
		seq.Put(&job.Meta, model.MetaSet, label)
	}
}

func (c *change) appTasks() (tasks []*task) {
	for _, w := range seq.Select(c.request.Converted, func(w *msg.ObjectsWriteRequest) bool { return w.Release == nil }) {
		tasks = append(tasks, &task{about: &declaration{}, run: func(ctx context.Context) error { return c.writeObjects(ctx, new(*w)) }})
	}
	tasks = append(tasks, &task{about: &declaration{}, run: c.findUnchanged})
	for _, key := range seq.SortedKeysFunc(c.apps, kinds.Compare) {
		files := c.apps[key]
		about := files.block
		if about.spec == nil && len(files.jobs) == 1 {
			about = files.jobs[0].declaration
		}
		tasks = append(tasks, &task{about: about, run: func(ctx context.Context) error { return c.writeApp(ctx, files) }})
	}
	return tasks
}

// writeApp makes one release of an app's jobs and its block, if either differs.
func (c *change) writeApp(ctx context.Context, f *appFiles) error {
	key := f.block.Key
	if f.isUnchanged {
		c.result.Steps = append(c.result.Steps, f.steps...)
		return nil
	}
	if err := readsJobs(c.who, key); err != nil {
		return err
	}
	r, err := c.releaseOf(f)
	if err != nil {
		return err
	}
	var block *kinds.App
	switch {
	case f.block.spec != nil:
		if err := c.open(f.block); err != nil {
			return err
		}
		block = new(*f.block.spec.(*kinds.App))
		if block.Stopped && !c.canBeginStopped(f, block) {
			return c.stopApp(ctx, f, r, block)
		}
	case c.Reset:
		block = &kinds.App{}
	}
	mark, jobSteps, starts := len(c.steps), map[kinds.Key]kinds.Step{}, false
	out, err := c.Settings.Declare(ctx, r, block, c.Force, func(ctx context.Context, r *msg.ObjectsWriteRequest) error {
		if block != nil && block.Stopped {
			return c.writeStopped(ctx, f, r, jobSteps)
		}
		starts = f.block.spec != nil && c.startApp(r, key, block)
		return c.writeChanged(ctx, f, r, jobSteps)
	})
	if err != nil {
		return err
	}
	if !f.isRead {
		f.before, f.isRead = out.Before, true
	}
	out.After.Stopped = block != nil && block.Stopped
	if starts && f.before != nil {
		f.before.Stopped = true
	}
	step, err := c.appStep(ctx, f, block, out)
	if err != nil {
		return err
	}
	if len(c.steps) > mark {
		c.remark(out.Warnings, out.Notes)
	}
	own, isChanged := jobSteps[kinds.Key{Kind: kinds.KindJob, Namespace: key.Namespace, Name: key.Name}]
	isOfBlock := len(f.jobs) == 0 && f.converted == nil
	if isChanged && isOfBlock && step.Verb == kinds.Unchanged {
		step.Verb, step.Note, step.Job = kinds.Update, own.Note, own.Job
	}
	return c.concludeApp(f, step, jobSteps)
}

func (c *change) concludeApp(f *appFiles, step kinds.Step, jobSteps map[kinds.Key]kinds.Step) error {
	for _, b := range f.jobs {
		own, isChanged := jobSteps[b.Key]
		if onlySettings := own.Verb == kinds.Update && own.Job == nil && own.Note == ""; !isChanged || onlySettings {
			own = kinds.Step{Key: b.Key, Verb: kinds.Unchanged}
		}
		if err := c.conclude(b.declaration, own); err != nil {
			return err
		}
	}
	if f.block.spec != nil {
		return c.conclude(f.block, step)
	}
	if step.Verb != kinds.Unchanged {
		c.result.Steps = append(c.result.Steps, step)
	}
	return nil
}

// releaseOf returns the write of an app's files.
func (c *change) releaseOf(f *appFiles) (*msg.ObjectsWriteRequest, error) {
	r := &msg.ObjectsWriteRequest{WriteOptions: c.request.WriteOptions, Plan: true}
	intent := apps.Intent{Namespace: f.block.Namespace, App: f.block.Name, Reason: c.Reason, Guarded: true, Supersede: true}
	if f.converted != nil {
		*r, intent = *f.converted, *f.converted.Release
	}
	r.Release, r.Jobs, r.Namespace, r.RequestID, intent.Gates = &intent, slices.Clone(r.Jobs), f.block.Namespace, "", slices.Clone(intent.Gates)
	for _, b := range f.jobs {
		if err := c.open(b.declaration); err != nil {
			return nil, fmt.Errorf("job %q: %w", b.Name, err)
		}
		part, job := b.request, b.request.Job
		part.EnforceIndex, part.JobModifyIndex = true, cmp.Or(c.snapshot().Job(job.Namespace, job.ID), &model.Job{}).JobModifyIndex
		part.KeepSettings, part.Force = &model.KeepSettings{}, c.Force
		r.Jobs = append(r.Jobs, part)
		intent.Guarded = intent.Guarded && verdict.IsCompose(job) // a job file alone says itself what happens after a failure
		if job.Type == model.JobTypeService {
			seq.Put(&intent.Commands, job.ID, apps.ReleaseCommand(job))
		}
		if verdict.IsCompose(job) && apps.RunsOnce(job) {
			intent.Gates = append(intent.Gates, job.ID)
		}
	}
	// Settings are released as their commands do it. Only such a release replaces the instances for a new secret.
	intent.Guarded = intent.Guarded || f.block.spec != nil || c.Reset
	return r, nil
}

// writeChanged writes a release without the jobs that would stay as they are, and adds the steps of the others.
func (c *change) writeChanged(ctx context.Context, f *appFiles, r *msg.ObjectsWriteRequest, steps map[kinds.Key]kinds.Step) error {
	var changed []msg.JobRegisterRequest
	for _, part := range r.Jobs {
		key := jobKey(part.Job)
		isConverted := f.converted != nil && c.declared[key] != nil && c.declared[key].spec == nil
		step, err := c.jobStep(ctx, &part)
		if err != nil {
			return model.Errorf(model.CodeOf(err), "job %q: %w", key.Name, err)
		}
		if step.Verb.Changes() || isConverted {
			steps[key], changed = step, append(changed, part)
		}
	}
	r.Jobs = changed
	if f.converted == nil && len(changed) == 0 && !writesBesideJobs(r) {
		return nil
	}
	if c.isFrozen {
		return errDiffers
	}
	return c.writeObjects(ctx, r)
}

func writesBesideJobs(r *msg.ObjectsWriteRequest) bool {
	return len(r.Variables)+len(r.Purge) > 0 || r.App != nil
}

// jobStep compares a registration with the stored job. It makes that of a service which has failed for good a new version.
func (c *change) jobStep(ctx context.Context, part *msg.JobRegisterRequest) (kinds.Step, error) {
	snap, key := c.snapshot(), jobKey(part.Job)
	step, stored, d := kinds.Step{Key: key, Verb: kinds.Update}, snap.Job(key.Namespace, key.Name), cmp.Or(c.declared[key], &declaration{Key: key})
	if stored == nil {
		step.Verb, step.Fields = kinds.Create, outline(part.Job)
		return step, nil
	}
	next, err := c.Admission.NextVersion(ctx, part)
	if err != nil {
		return step, err
	}
	same, err := message.SameSpec(stored, next)
	switch {
	case err != nil:
	case same && c.hasFailed(stored):
		part.Job, step.Note = part.Job.Copy(), "it has failed, and starts again"
		apps.SetRevision(part.Job, strconv.FormatUint(c.base.Index(), 10))
	case same:
		step.Verb = kinds.Unchanged
	default:
		known := c.secretsOf(d)
		if app := c.declared[appKey(key.Namespace, apps.NameOf(stored))]; app != nil {
			known = append(known, c.secretsOf(app)...)
		}
		before, after := hiddenJobs(settings.FileJob(snap, stored), settings.FileJob(snap, next), known)
		if diff := jobdiff.Of(before, after, false); diff.Type != jobdiff.None {
			step.Job = diff
		}
	}
	return step, err
}

func (c *change) hasFailed(job *model.Job) bool {
	if job.Type != model.JobTypeService || verdict.Works(c.base, job) {
		return false
	}
	var stubs []*model.AllocListStub
	for a := range c.base.AllocsByJob(job.Namespace, job.ID) {
		stubs = append(stubs, a.Stub(false, true))
	}
	return standing.OfJob(job, stubs).Word == standing.Failed
}

// outline describes a new job.
func outline(job *model.Job) (fields []kinds.Field) {
	for _, u := range apps.Units(job) {
		runs := cmp.Or(u.Image(), u.Task.Driver)
		fields = append(fields, kinds.Field{Path: "task " + strconv.Quote(u.Task.Name), New: fmt.Sprintf("%d of %s", u.Group.Count, runs)})
	}
	return fields
}

// appStep brings an app's repository in line with its block, and describes what happens to its settings.
func (c *change) appStep(ctx context.Context, f *appFiles, block *kinds.App, out *settings.Declared) (step kinds.Step, err error) {
	kind, before, after := kinds.Named(kinds.KindApp), new(*cmp.Or(f.before, &kinds.App{})), out.After
	step = kinds.Step{Key: f.block.Key, Verb: kinds.Unchanged}
	if block == nil {
		if step.Fields = c.shown(f.block, kind.Diff(nil, after)); len(step.Fields) > 0 {
			step.Verb, step.Note = kinds.Differs, "commands have set these, and no file has them: write them into an app block, or drop them with -reset"
		}
		return step, nil
	}
	if f.block.spec != nil {
		if step.Note, err = c.writeRepository(ctx, f.block.Key, block.Git, before, after); err != nil {
			return step, err
		}
	}
	switch step.Fields = c.shown(f.block, kind.Diff(before, after)); {
	case f.before == nil && len(f.jobs) == 0 && len(c.base.Target(step.Namespace, step.Name).Jobs) > 0:
		step.Verb, step.Note = kinds.Update, "its jobs are removed, and its block's settings wait for new ones"
	case f.before == nil && f.block.spec != nil && (len(step.Fields) > 0 || len(f.jobs) == 0):
		step.Verb = kinds.Create
	case len(step.Fields) > 0:
		step.Verb = kinds.Update
	case step.Note != "" || out.Unfinished:
		step.Verb = kinds.Differs
	}
	if out.Unfinished {
		c.result.Unfinished, step.Note = true, "its services' settings and its cron jobs wait for its first release"
	}
	return step, nil
}

// shown hides the values of variables from a reader who is not shown former secrets, because a rollback may have brought one back.
func (c *change) shown(d *declaration, fields []kinds.Field) []kinds.Field {
	if mask.SeesFormerSecrets(c.who, d.Namespace) {
		return c.hideValues(d, fields, apps.LooksSecret)
	}
	return c.hideValues(d, fields, func(string, string) bool { return true })
}

// writeRepository connects, changes or disconnects an app's repository, and adds it to the descriptions of the app.
func (c *change) writeRepository(ctx context.Context, key kinds.Key, want *kinds.Git, before, after *kinds.App) (note string, err error) {
	if before.Git, err = c.Git.Block(ctx, key.Namespace, key.Name); err != nil {
		return "", err
	}
	after.Git = before.Git
	if have := before.Git; want != nil && have != nil {
		want = new(*want)
		want.Token, want.HostKey = cmp.Or(want.Token, have.Token), cmp.Or(want.HostKey, have.HostKey)
		want.DeployKey, want.HookSecret = cmp.Or(want.DeployKey, have.DeployKey), cmp.Or(want.HookSecret, have.HookSecret)
		if want.Watch == "" {
			want.Branch = cmp.Or(want.Branch, have.Branch)
		}
	}
	switch {
	case len(kinds.Named(kinds.KindApp).Diff(&kinds.App{Git: before.Git}, &kinds.App{Git: want})) == 0:
		return "", nil
	case want == nil && !c.Prune: // that would delete its deploy key and its previews for good
		return "it stays connected to " + before.Git.Repository + ", which its block lacks: -prune disconnects it", nil
	}
	if err := c.Git.Declare(ctx, key.Namespace, key.Name, want); err != nil {
		return "", err
	}
	after.Git, err = c.Git.Block(ctx, key.Namespace, key.Name)
	return "", err
}

// listApps yields the apps that have a job which export writes, a repository or a record.
func listApps(s *stage) iter.Seq[kinds.Key] {
	all := map[kinds.Key]bool{}
	for job := range seq.Filter(s.base.Jobs(everything), s.isSetUp) {
		all[appKey(job.Namespace, apps.NameOf(job))] = true
	}
	for source := range seq.Filter(s.base.Sources(everything), func(source *repos.Source) bool { return source.Files == nil }) {
		all[appKey(source.Namespace, source.App)] = true
	}
	for record := range seq.Filter(s.base.Apps(everything), func(d *apps.Definition) bool { return d.Waiting != nil }) {
		all[appKey(record.Namespace, record.Name)] = true
	}
	return slices.Values(seq.SortedKeysFunc(all, kinds.Compare))
}

// isSetUp reports whether a job is one that a user has set up to stay. A batch job by itself is a run, and so history.
func (s *stage) isSetUp(job *model.Job) bool {
	isDerived := job.ParentID != "" || job.ActsFor != nil || job.Meta[apps.MetaApp] != "" || s.base.ObjectOfJob(job.Namespace, job.ID) != nil
	isRun := apps.RunsOnce(job) && !job.IsTemplate() && job.Meta[model.MetaSet] == "" && s.base.Declared(jobKey(job)) == nil
	return !isDerived && !isRun && !verdict.IsDatabase(job)
}

func readApp(ctx context.Context, s *stage, key kinds.Key) (*kinds.App, error) {
	snap := s.snapshot()
	if len(snap.Target(key.Namespace, key.Name).Jobs) == 0 && snap.App(key.Namespace, key.Name) == nil && snap.Source(key.Namespace, key.Name) == nil {
		return nil, nil
	}
	block, err := s.Settings.Block(ctx, key.Namespace, key.Name)
	if err != nil {
		return nil, err
	}
	stopped, all := s.stoppedOf(key)
	block.Stopped = stopped > 0 && stopped == all
	if block.Git, err = s.Git.Block(ctx, key.Namespace, key.Name); block.Git != nil {
		block.Image = "" // the next commit replaces it
		if !s.who.Management {
			block.Git.Token, block.Git.DeployKey, block.Git.HookSecret = "", "", ""
		}
	}
	return block, err
}
