package apply

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/tenancy"
)

const (
	// setMeta names a job's set.
	setMeta = standing.SetMeta
	// setLists is the path prefix of the variables that list each set's variables, which have no labels of their
	// own.
	setLists = "steppe/sets/"
)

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
)

// Step is the planned action for one object.
type Step struct {
	Verb       Verb
	What, Diff string
	do         func(context.Context) error
	first      func(context.Context) error // done before do
	listed     bool                        // the set's variable list must be written first
	record     bool                        // it writes the record of a Kubernetes object
	unguards   bool                        // see the function of that name
	hidden     bool
	done       bool

	part *api.ObjectsWrite // replaces do, if the cluster keeps Kubernetes objects in a table

	kind, namespace, name string
	index                 uint64 // the object's modify index, if the step changes one that exists

	Client     *api.Client // for the job's region
	Job        *model.Job
	Plan       *api.JobPlan // of an update
	Registered *api.Registered

	source  *JobFile      // the job to register, if any
	request *api.Register // the options to register it with
	purges  model.NamespacedID
}

// Set plans and carries out the steps of `steppe apply`, which bring the cluster's jobs and variables in line with
// the files.
type Set struct {
	options *Options
	bundle  *Bundle
	shown   []*Step // the steps that users see, once the plan is complete
	applied bool
	o       *Session
	steps   []*Step
	created []string // the namespaces that are missing
	// The field listed has the keys of the variables that earlier applies of this set stored. The field wanted has
	// those in the files.
	listed, wanted map[string]string
	unlisted       error // why the list cannot be read

	objects         *objectIndex
	conversion      *conversion                  // of the manifests, or nil
	released        []*model.Variable            // records of other files' workloads that have been waiting for these
	earlierPolicies map[*convert.Policy]bool     // policies of other files that these objects change
	records         []*model.Variable            // records of the Kubernetes objects in the files
	recorded        map[string]map[string]string // the items of those records as stored in the cluster
	reached         map[string]bool              // jobs of other files that these objects change

	place      *projectPlace     // the Compose project, if the files have one
	endangered []string          // paths at which an update would lose data
	detached   []string          // paths at which an update would detach an anonymous volume
	rewritten  []*model.Variable // variables whose items change
	doubted    []*policy.Policy  // written policies that the servers had warnings for
}

func notFound(err error) bool { return model.CodeOf(err) == model.CodeNotFound }

func (s *Set) add(v Verb, kind, namespace, name string, do func(context.Context) error) *Step {
	st := &Step{Verb: v, What: kind + " " + name, kind: kind, namespace: namespace, name: name, do: do, listed: kind == "variable"}
	if namespace != "" && namespace != namespaceOf(s.o) {
		st.What += " in " + namespace
	}
	s.steps = append(s.steps, st)
	return st
}

// note returns the remark that follows the object's name in what.
func (st *Step) note() string {
	_, note, _ := strings.Cut(strings.TrimPrefix(st.What, st.kind+" "+st.name), ": ")
	return note
}

func (s *Set) readList(ctx context.Context) {
	s.listed, s.unlisted = map[string]string{}, nil
	if s.options.Set == "" { // an upload's set may be named after its files are read
		return
	}
	if list, _, err := s.o.Client.Variables().Get(ctx, setLists+s.options.Set, &api.Query{Namespace: namespaceOf(s.o)}); err == nil {
		s.listed = list.Items
	} else if !notFound(err) {
		s.unlisted = err
	}
}

// compare finds the steps, and changes nothing.
func (s *Set) compare(ctx context.Context, b *Bundle) error {
	if s.options.Set == "" { // a single job that is uploaded
		return s.job(ctx, b.jobs[0])
	}
	if err := s.namespaces(ctx, b); err != nil {
		return err
	}
	s.recordProject(b)
	if s.unlisted != nil && len(b.Variables) > 0 { // without variables in the bundle, a token for jobs alone is enough
		return s.unlisted
	}
	if err := s.policies(b); err != nil { // before the jobs, so that none starts unguarded
		return err
	}
	for _, v := range b.Variables {
		if err := s.variable(ctx, v); err != nil {
			return err
		}
	}
	for _, v := range s.records {
		s.wanted[keyOf(v.Namespace, v.Path)] = "variable"
	}
	gone, err := s.unwanted(ctx)
	if err != nil {
		return err
	}
	if err := s.leftJobs(ctx, b, gone); err != nil { // first: they may hold ports and volumes
		return err
	}
	for _, l := range b.jobs {
		if err := s.job(ctx, l); err != nil {
			return fmt.Errorf("%s: %w%s", l.from, err, b.portAdvice(err.Error()))
		}
	}
	s.steps = unguardingLast(s.steps)
	if err := cmp.Or(s.addRecords(), s.leftPolicies(b)); err != nil {
		return err
	}
	s.leftVariables(gone)
	return nil
}

func (s *Set) namespaces(ctx context.Context, b *Bundle) error {
	names := append([]string{namespaceOf(s.o)}, b.Namespaces...)
	for _, v := range b.Variables {
		names = append(names, v.Namespace)
	}
	for _, l := range b.jobs {
		names = append(names, l.Job.Namespace)
	}
	for _, p := range b.Policies {
		names = append(names, p.Namespace)
	}
	names = append(names, sortedKeys(b.NamespaceLabels)...)
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		labels := b.NamespaceLabels[name]
		have, _, err := s.o.Client.Namespaces().Get(ctx, name, nil)
		switch {
		case notFound(err):
			s.created = append(s.created, name)
			meta := map[string]string{setMeta: s.options.Set}
			maps.Copy(meta, labels)
			s.add(VerbCreate, "namespace", "", name, func(ctx context.Context) error {
				return s.o.Client.Namespaces().Apply(ctx, &tenancy.Namespace{Name: name, Meta: meta})
			})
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
	s.wanted[keyOf(v.Namespace, v.Path)] = "variable"
	have, _, err := s.o.Client.Variables().Get(ctx, v.Path, q)
	switch {
	case notFound(err):
		have = &model.Variable{}
		action = VerbCreate
	case err != nil:
		return err
	case maps.Equal(have.Items, v.Items):
		s.add(VerbUnchanged, "variable", v.Namespace, v.Path, nil)
		return nil
	}
	s.rewritten = append(s.rewritten, v)
	var lines []string
	for _, key := range sortedKeys(have.Items) {
		if _, stays := v.Items[key]; !stays {
			lines = append(lines, "- "+key)
		}
	}
	for _, key := range sortedKeys(v.Items) {
		if old, was := have.Items[key]; !was {
			lines = append(lines, "+ "+key)
		} else if old != v.Items[key] {
			lines = append(lines, "+/- "+key)
		}
	}
	st := s.add(action, "variable", v.Namespace, v.Path, func(ctx context.Context) error {
		_, _, err := s.o.Client.Variables().Put(ctx, v, &have.ModifyIndex, q)
		return err
	})
	st.Diff, st.index = strings.Join(lines, "\n"), have.ModifyIndex
	if _, ofObject := kube.KeyOfVariable(v.Namespace, v.Path); ofObject {
		st.part = &api.ObjectsWrite{Variables: []api.ObjectVariable{{Namespace: v.Namespace, Path: v.Path, Items: v.Items, CAS: &have.ModifyIndex}}}
	}
	return nil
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
	if err != nil || slices.Contains(s.purged(), model.NamespacedID{Namespace: job.Namespace, ID: job.ID}) {
		have = nil
	}
	if err := s.claim(l, have); err != nil {
		return err
	}
	st := s.add(VerbCreate, "job", job.Namespace, job.ID, nil)
	st.Client = client
	st.source = l
	if have != nil {
		plan, err := jobs.PlanWith(ctx, job, req, true, nil)
		if err != nil {
			return err
		}
		if l.converted && plan.Diff.Type != jobdiff.None {
			u := &upgrade{set: s, step: st, have: have, request: req}
			if l, plan, err = u.choose(ctx, l, plan); err != nil {
				return err
			}
			job = l.Job
		}
		if plan.Diff.Type == jobdiff.None && !have.Stop {
			return unchanged(ctx, st, have)
		}
		if !isProjectJob(job) { // checkData speaks for Compose projects
			s.o.warn("%s", strings.Join(plan.DataLoss, "\n"))
		}
		st.Verb = VerbUpdate
		st.unguards = unguards(have, job)
		st.Plan, st.index = plan, plan.JobModifyIndex
		req.JobModifyIndex = plan.JobModifyIndex
	}
	req.EnforceIndex = true
	req.Submission = l.Submission
	st.Job = job
	st.request = req
	if st.Verb == VerbCreate {
		s.reserveNames(st, req)
	}
	st.do = func(ctx context.Context) error {
		out, err := jobs.Register(ctx, job, req)
		if err == nil {
			s.registered(st, out)
		}
		return err
	}
	return nil
}

// registered takes the servers' answer to a step's registration.
func (s *Set) registered(st *Step, out *api.Registered) {
	st.Registered = out
	s.o.warn("%s", out.Warnings)
	for line := range strings.Lines(out.Note) {
		s.o.note("%s", strings.TrimSpace(line))
	}
}

// claim marks a job as a member of the set, unless the job that exists (have, or nil) belongs to another. A single job
// that is uploaded joins no set.
func (s *Set) claim(l *JobFile, have *model.Job) error {
	a, job := s.options, l.Job
	if a.Set == "" {
		return nil
	}
	reached := s.reached[keyOf(job.Namespace, job.ID)] && l.converted
	if have == nil {
		if !reached {
			joinSet(job, s.name())
		}
		return nil
	}
	other := have.Meta[setMeta]
	// A new meta key would replace the instances of a job that kubectl has made. The set's list has its workload.
	if reached || other == "" && l.converted && !isProjectJob(job) && s.objects.managed(have) {
		joinSet(job, other)
		return nil
	}
	joinSet(job, s.name())
	if other != "" && other != s.name() && !have.Stop && !a.Force {
		return model.Errorf(model.CodeConflict, "the job %q belongs to the set %q, not %q: -namespace NAME runs both, "+
			"steppe apply -set %[2]s updates it, and -force takes it over", job.ID, path.Base(other), a.Set)
	}
	if isProjectJob(have) && !isProjectJob(job) && s.place == nil && !have.Stop && !a.Force && !a.setGiven {
		return model.Errorf(model.CodeConflict, "the job %q belongs to the Compose project %q: -namespace NAME runs both, and -force takes it over",
			job.ID, a.Set)
	}
	return nil
}

// joinSet gives a job the label of a set, unless that is empty.
func joinSet(job *model.Job, label string) {
	if label == "" {
		return
	}
	if job.Meta == nil {
		job.Meta = map[string]string{}
	}
	job.Meta[setMeta] = label
}

// unchanged handles a job whose file has not changed. A service that has failed permanently is started again,
// since its image may be available by now. A batch job is not, because it may be unsafe to repeat.
func unchanged(ctx context.Context, st *Step, job *model.Job) error {
	allocs, _, err := st.Client.Jobs().Allocations(ctx, job.ID, false, &api.Query{Namespace: job.Namespace})
	switch st.Verb = VerbUnchanged; {
	case err != nil || standing.OfJob(job, allocs).Word != standing.Failed:
	case job.Type == model.JobTypeService:
		st.Verb, st.Job = VerbStart, job
		st.do = func(ctx context.Context) (err error) {
			st.Registered, err = StartAgain(ctx, st.Client, job)
			return err
		}
	default:
		st.What += ": it has failed, and steppe job start runs it again"
	}
	return err
}

// left adds the step for an object that is no longer in the files, and returns it if it removes the object.
func (s *Set) left(kind, namespace, name string, shown bool, remove func(context.Context) error) *Step {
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

// name returns the set's label. It includes the command's namespace, so that a directory forms a separate set in
// each namespace.
func (s *Set) name() string { return setLabel(namespaceOf(s.o), s.options.Set) }

func setLabel(namespace, set string) string {
	return strings.TrimPrefix(keyOf(namespace, set), model.DefaultNamespace+"/")
}

// unwanted returns the set's listed variables that are no longer in the files and that no other set lists.
func (s *Set) unwanted(ctx context.Context) (map[string]string, error) {
	vars, gone := s.o.Client.Variables(), maps.Clone(s.listed)
	maps.DeleteFunc(gone, func(key, _ string) bool { return s.wanted[key] != "" || s.place.isNeighbours(key) })
	if len(gone) == 0 {
		return nil, nil
	}
	lists, _, err := vars.List(ctx, &api.Query{Namespace: model.AllNamespaces, Prefix: setLists})
	for _, list := range lists {
		if list.Path != setLists+s.options.Set || list.Namespace != namespaceOf(s.o) {
			if list, _, err = vars.Get(ctx, list.Path, &api.Query{Namespace: list.Namespace}); err != nil {
				return nil, err
			}
			maps.DeleteFunc(gone, func(key, _ string) bool { return list.Items[key] != "" })
		}
	}
	return gone, err
}
