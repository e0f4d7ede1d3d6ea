package apply

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/engine/apply/workload"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/verdict"
)

// setMeta is the job meta key that records which set (group of files applied together) a job came from.
const setMeta = model.MetaSet

// Verb says what a step does.
type Verb string

// The verbs.
const (
	VerbCreate    Verb = "create"
	VerbUpdate    Verb = "update"
	VerbStart     Verb = "start"
	VerbRemove    Verb = "remove"
	VerbUnchanged Verb = "unchanged"
	VerbKeep      Verb = "keep"
	VerbDiffers   Verb = "differs"
)

// Step is the planned action for one object.
type Step struct {
	Verb       Verb
	What, Diff string
	// Declared is set if the servers have planned the step.
	Declared bool
	OfMany   bool         // it belongs to a set with so many that the unchanged ones are only counted
	Joins    bool         // the object becomes a member of the set
	JobDiff  *jobdiff.Job // what changes in a job, or nil
	fields   []kinds.Field

	unguards bool // the step removes an access-restricted route
	hidden   bool
	done     bool

	part  *api.ObjectsWrite           // this step's share of the write request, or nil
	first func(context.Context) error // runs before the write, for calls that cannot be in a transaction
	// excuse is an error code that makes the apply skip this step instead of failing. The field without holds the warning to
	// print in that case, if any.
	excuse  model.Code
	without string

	kind, namespace, name string
	index                 uint64 // the object's modify index, if the step changes one that exists

	Client     *api.Client // for the job's region
	Job        *model.Job
	Plan       *api.JobPlan // set only if the step updates a job
	Registered *api.Registered

	source  *JobFile      // the job to register, if any
	request *api.Register // the options to register it with
}

// Set plans and carries out the steps of `steppe apply`, which bring the cluster's jobs and variables in line with
// the files.
type Set struct {
	options *Options
	bundle  *Bundle
	shown   []*Step // the steps that users see, once the plan is complete
	digest  string
	applied bool
	release *apps.Release
	// planned and begun are the servers' answers for the whole change, or nil.
	planned, begun *kinds.Result
	mayDiffer      bool // commands have changed one of the jobs, or it is new in the set
	isLarge        bool // the leader has to stage the steps
	o              *Session
	steps          []*Step
	purged         []model.NamespacedID // the jobs that the steps remove
	unpruned       []model.NamespacedID // the jobs that a directory no longer has, and that stay
	created        []string             // the namespaces that are missing
	// The field listed has the keys of the variables that earlier applies of this set stored. The field wanted has
	// those in the files.
	listed, wanted map[string]string
	elsewhere      map[string]string // maps a key to another set that lists it; loaded lazily
	unlisted       error             // error from reading the stored list of the set's objects

	objects         *objectIndex
	conversion      *conversion       // the conversion of the Kubernetes manifests, or nil
	affected        []*model.Variable // workloads from other files that this apply blocks or unblocks
	custom          []kube.Custom
	clusterWide     map[string]bool              // by the Kind of a kube.Custom
	earlierPolicies map[*convert.Policy]bool     // policies of other files that these objects change
	records         []*model.Variable            // records of the Kubernetes objects in the files
	recorded        map[string]map[string]string // the items of those records as stored in the cluster
	decided         map[string]decision          // planned change for each Kubernetes workload, by job key

	// projects are those in the folders of a set, which is their parent.
	projects []*Set
	parent   *Set
	survey   *survey
	isMadeUp bool // no user has written the Compose file
	// opensNothing puts a stand-in in the place of sealed values.
	opensNothing bool

	place     *projectPlace     // the Compose project, if the files have one
	rewritten []*model.Variable // variables whose items change
	replaced  []*model.Variable // the same variables as the cluster has them
}

func notFound(err error) bool { return model.CodeOf(err) == model.CodeNotFound }

func (s *Set) add(v Verb, kind, namespace, name string, part *api.ObjectsWrite) *Step {
	st := &Step{Verb: v, What: kind + " " + name, kind: kind, namespace: namespace, name: name, part: part}
	if namespace != "" && namespace != namespaceOf(s.root().o) {
		st.What += " in " + namespace
	}
	s.steps = append(s.steps, st)
	return st
}

// changes reports whether a step writes something that users are shown.
func (st *Step) changes() bool { return !st.hidden && kinds.Verb(st.Verb).Changes() }

// note returns the remark that follows the object's name in the field "what".
func (st *Step) note() string {
	_, note, _ := strings.Cut(strings.TrimPrefix(st.What, strings.TrimSpace(st.kind+" "+st.name)), ": ")
	return note
}

// compare computes the steps by comparing the files with the cluster. It changes nothing.
func (s *Set) compare(ctx context.Context, b *Bundle) error {
	if s.options.Set == "" { // an upload of a single job has no set name
		for _, v := range b.Variables {
			if err := s.variable(ctx, v); err != nil {
				return err
			}
		}
		return s.job(ctx, b.jobs[0])
	}
	if err := s.namespaces(ctx, b); err != nil {
		return err
	}
	if err := unlessAbsent(s.unlisted); err != nil {
		return err
	}
	if err := s.addCustom(ctx); err != nil {
		return err
	}
	s.recordProject(b)
	for _, v := range slices.Concat(b.Variables, s.records) {
		s.wanted[keyOf(v.Namespace, v.Path)] = "variable"
	}
	for _, o := range seq.Select(b.Objects, func(o kinds.Object) bool { return o.Kind == kinds.KindVariable }) {
		if key := keyOf(o.Namespace, o.Name); s.listed[key] != "" { // it has moved into a block
			s.wanted[key] = "variable"
		}
	}
	s.keepRefused()
	s.changeList(sets.Change{Add: keysOnlyIn(s.wanted, s.listed)}, "the new variables and objects do not join the set, so -prune will not remove them")
	if err := s.policies(b); err != nil { // before the jobs, so that no job starts without its network policy
		return err
	}
	for _, v := range b.Variables {
		if err := s.variable(ctx, v); err != nil {
			return err
		}
	}
	gone, err := s.unwanted(ctx)
	if err != nil {
		return err
	}
	if err := s.leftJobs(ctx, b, gone); err != nil { // remove old jobs first, because they may hold ports and volumes
		return err
	}
	for _, l := range b.jobs {
		if err := s.localize(ctx, l); err != nil {
			return fmt.Errorf("%s: %w", l.from, err)
		}
		if err := s.job(ctx, l); err != nil {
			return fmt.Errorf("%s: %w%s", l.from, err, b.portAdvice(err.Error()))
		}
	}
	s.steps = unguardingLast(s.steps)
	if err := s.addRecords(ctx); err != nil {
		return err
	}
	if err := s.leftPolicies(b); err != nil {
		return err
	}
	s.leftVariables(gone)
	s.leftToOthers()
	if s.options.Prune {
		s.changeList(sets.Change{Remove: keysOnlyIn(s.listed, s.wanted)}, "the set's list keeps the names of what is removed")
	}
	return s.warnOfReaders(ctx)
}

func (s *Set) namespaces(ctx context.Context, b *Bundle) error {
	if s.parent != nil { // a set says which there are
		return nil
	}
	names := append([]string{s.home()}, b.Namespaces...)
	for _, v := range b.Variables {
		names = append(names, v.Namespace)
	}
	for _, l := range b.jobs {
		names = append(names, l.Job.Namespace)
	}
	for _, p := range b.Policies {
		names = append(names, p.Namespace)
	}
	names = append(names, seq.SortedKeys(b.NamespaceLabels)...)
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		labels := b.NamespaceLabels[name]
		if b.declares(kinds.Key{Kind: kinds.KindNamespace, Name: name}) {
			if len(labels) > 0 {
				s.o.warn("namespace %q does not get the labels of its manifest, because its block says what its meta is", name)
			}
			continue
		}
		have, _, err := s.o.Client.Namespaces().Get(ctx, name, nil)
		switch {
		case notFound(err):
			s.created = append(s.created, name)
			meta := map[string]string{setMeta: s.options.Set}
			maps.Copy(meta, labels)
			s.add(VerbCreate, "namespace", "", name, &api.ObjectsWrite{Namespaces: []*tenancy.Namespace{{Name: name, Meta: meta}}})
		case err == nil:
			s.label(have, labels)
		case model.CodeOf(err) != model.CodeDenied:
			return err
		case labels != nil:
			s.o.warn("namespace %q does not get its labels: %v", name, err)
		}
	}
	return nil
}

// variable adds the step for a variable. Its diff names the changed keys, never their values.
func (s *Set) variable(ctx context.Context, v *model.Variable) error {
	q := &api.Query{Namespace: v.Namespace}
	action := VerbUpdate
	have, _, err := s.o.Client.Variables().Get(ctx, v.Path, q)
	switch {
	case notFound(err):
		have = &model.Variable{}
		action = VerbCreate
	case model.CodeOf(err) == model.CodeDenied: // a token may write secrets that it may not read, and then cannot tell what changes
		s.rewritten, s.replaced = append(s.rewritten, v), append(s.replaced, v)
		s.add(action, "variable", v.Namespace, v.Path, variableWrite(v.Namespace, v.Path, v.Items, nil))
		return nil
	case err != nil:
		return err
	case maps.Equal(have.Items, v.Items):
		s.add(VerbUnchanged, "variable", v.Namespace, v.Path, nil)
		return nil
	default:
		if err := s.claimMember(ctx, v.Namespace, v.Path); err != nil {
			return err
		}
	}
	s.rewritten = append(s.rewritten, v)
	s.replaced = append(s.replaced, have)
	st := s.add(action, "variable", v.Namespace, v.Path, variableWrite(v.Namespace, v.Path, v.Items, &have.ModifyIndex))
	st.Diff, st.index = keysDiff(have.Items, v.Items), have.ModifyIndex
	for _, key := range seq.SortedKeys(have.Items) {
		if _, stays := v.Items[key]; !stays {
			s.o.warn("%s loses its key %q, which the files do not have; steppe var revert brings it back", st.What, key)
		}
	}
	return nil
}

// variableWrite returns a request that writes a variable. If there are no items, the request deletes the variable.
func variableWrite(namespace, path string, items map[string]string, cas *uint64) *api.ObjectsWrite {
	return &api.ObjectsWrite{Variables: []api.ObjectVariable{{Namespace: namespace, Path: path, Items: items, CAS: cas}}}
}

func (s *Set) job(ctx context.Context, l *JobFile) error {
	job := l.Job
	client := s.o.Client
	if l.Region != "" {
		client = client.WithRegion(l.Region)
	}
	req := new(s.options.Register)
	jobs := client.Jobs()
	have, _, err := jobs.Get(ctx, job.ID, &api.Query{Namespace: job.Namespace})
	if err != nil && !notFound(err) {
		return err
	}
	if err != nil || slices.Contains(s.purged, model.NamespacedID{Namespace: job.Namespace, ID: job.ID}) {
		have = nil
	}
	var d decision
	if l.converted {
		d = s.decided[keyOf(job.Namespace, job.ID)]
	}
	if d.affected {
		workload.JoinSet(job, d.Set)
		req = &api.Register{PreserveCounts: d.KeepCount, KeepScaled: true}
	} else if err := s.takeOver(l, have); err != nil || d.Waiting != "" {
		return err
	}
	st := s.add(VerbCreate, "job", job.Namespace, job.ID, nil)
	st.Client, st.source = client, l
	if have != nil {
		s.mayDiffer = s.mayDiffer || len(have.Settings) > 0 || have.Meta[setMeta] != job.Meta[setMeta]
		req.KeepSettings = apps.KeepUnchanged(job, s.replaced, s.rewritten)
		s.retryRelease(ctx, client, job, have)
		plan, err := jobs.PlanWith(ctx, job, req, true, nil)
		if err != nil {
			return err
		}
		if l.converted && plan.Diff.Type != jobdiff.None {
			if err := (&upgrade{set: s, step: st, have: have}).protect(ctx, job); err != nil {
				return err
			}
		}
		if plan.Diff.Type == jobdiff.None && !have.Stop {
			s.noteSettings(have, plan)
			return s.unchanged(ctx, st, have)
		}
		if !verdict.IsCompose(job) { // the report of a Compose project says the same
			s.o.warn("%s", strings.Join(plan.DataLoss, "\n"))
		}
		s.o.Spread.Differs(have)
		st.Verb = VerbUpdate
		st.unguards = unguards(have, job)
		st.Plan, st.JobDiff, st.index = plan, plan.Diff, plan.JobModifyIndex
		req.JobModifyIndex = plan.JobModifyIndex
	}
	req.EnforceIndex, req.Force = true, s.options.Force
	req.Submission = l.Submission
	st.Job = job
	st.request = req
	st.part = &api.ObjectsWrite{Jobs: []api.ObjectJob{{Job: job, Register: *req}}}
	return nil
}

// noteSettings says which values of an unchanged job are not those of its file.
func (s *Set) noteSettings(job *model.Job, plan *api.JobPlan) {
	if s.bundle.declares(kinds.Key{Kind: kinds.KindApp, Namespace: job.Namespace, Name: apps.NameOf(job)}) {
		return
	}
	if first, _, _ := strings.Cut(plan.Note, "\n"); len(job.Settings) > 0 && job.Meta[apps.MetaProcess] == "" && first != "" {
		s.o.note("%s", first)
	}
}

// registered handles the servers' response to a step's job registration.
func (s *Set) registered(st *Step, out *api.Registered) {
	st.Registered = out
	s.o.warn("%s", out.Warnings)
	for line := range strings.Lines(out.Note) {
		s.o.note("%s", strings.TrimSpace(line))
	}
}

// claim labels a job as belonging to this set of files, unless the existing job (have, which may be nil) belongs to another
// set. A job that is uploaded on its own gets no label.
func (s *Set) claim(l *JobFile, have *model.Job) error {
	a, job := s.options, l.Job
	if a.Set == "" {
		return nil
	}
	if have == nil {
		workload.JoinSet(job, s.name())
		return nil
	}
	other := have.Meta[setMeta]
	// Adding the set's meta key would replace the instances of a job created through kubectl. The set's list tracks the workload instead.
	if other == "" && l.converted && !verdict.IsCompose(job) && s.objects.managed(have) {
		return nil
	}
	if isAdopted := other != "" && s.bundle.set != nil && l.converted && !verdict.IsCompose(job); isAdopted { // the same goes for another label
		workload.JoinSet(job, other)
		return nil
	}
	workload.JoinSet(job, s.name())
	if other != "" && other != s.name() && !have.Stop && !a.Force {
		return model.Errorf(model.CodeConflict, "the job %q belongs to the set %q, not %q: -namespace NAME runs both, "+
			"steppe apply -set %[2]s updates it, and -force takes it over", job.ID, path.Base(other), a.Set)
	}
	leavesProject := verdict.IsCompose(have) && !verdict.IsCompose(job) && s.place == nil
	intended := a.Force || a.setGiven
	if leavesProject && !have.Stop && !intended {
		return model.Errorf(model.CodeConflict, "the job %q belongs to the Compose project %q: -namespace NAME runs both, and -force takes it over",
			job.ID, a.Set)
	}
	return nil
}

// unchanged handles a job whose file has not changed. A service that has failed permanently is started again,
// since its image may be available by now. A batch job is not, because it may be unsafe to repeat.
func (s *Set) unchanged(ctx context.Context, st *Step, job *model.Job) error {
	st.Verb = VerbUnchanged
	if s.options.compares {
		return nil
	}
	allocs, _, err := st.Client.Jobs().Allocations(ctx, job.ID, false, &api.Query{Namespace: job.Namespace})
	switch {
	case err != nil || standing.OfJob(job, allocs).Word != standing.Failed:
	case job.Type == model.JobTypeService:
		st.Verb, st.Job = VerbStart, job
	case s.isGate(job): // the release runs it again
		st.Verb, st.part = VerbUpdate, &api.ObjectsWrite{}
		st.What += ": it has failed, and runs again"
	default:
		st.What += ": it has failed, and steppe job start runs it again"
	}
	return err
}

// left adds the step for an object that is no longer in the files. It returns the step only if the object is to be deleted.
func (s *Set) left(kind, namespace, name string, shown bool, remove *api.ObjectsWrite) *Step {
	if !s.options.Prune {
		if s.options.whole && shown {
			s.add(VerbKeep, kind, namespace, name, nil).What += ": no file has it, and -prune removes it"
		}
		return nil
	}
	st := s.add(VerbRemove, kind, namespace, name, remove)
	st.hidden = !shown
	if kind == "PersistentVolumeClaim" {
		st.What += ": its volume stays"
	}
	return st
}

// name returns the set's label. It includes a namespace, so that a directory forms a separate set in each.
func (s *Set) name() string { return sets.Label(s.home(), s.options.Set) }

// home returns the namespace of the set's block, or else the command's. A Compose project is always in that.
func (s *Set) home() string {
	if b := s.bundle; b.set != nil && len(b.Sources[convert.Compose]) == 0 {
		return b.set.Namespace
	}
	return namespaceOf(s.o)
}

// keysDiff lists the keys that are removed, added or changed, each after -, + or +/-. It never shows a value.
func keysDiff[V comparable](before, after map[string]V) string {
	var lines []string
	for _, key := range seq.SortedKeys(before) {
		if _, stays := after[key]; !stays {
			lines = append(lines, "- "+key)
		}
	}
	for _, key := range seq.SortedKeys(after) {
		if old, was := before[key]; !was {
			lines = append(lines, "+ "+key)
		} else if old != after[key] {
			lines = append(lines, "+/- "+key)
		}
	}
	return strings.Join(lines, "\n")
}

// takeOver labels a job for this set, if the set may write it.
func (s *Set) takeOver(l *JobFile, have *model.Job) error {
	if err := s.checkRegions(l, have); err != nil {
		return err
	}
	return s.claim(l, have)
}
