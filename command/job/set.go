package job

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
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/tenancy"
)

const (
	// setMeta names a job's set.
	setMeta = base.SetMeta
	// setLists is the path prefix of the variables that list each set's variables, which have no labels of their
	// own.
	setLists = "steppe/sets/"
)

type verb string

const (
	verbCreate    verb = "create"
	verbUpdate    verb = "update"
	verbStart     verb = "start"
	verbRemove    verb = "remove"
	verbUnchanged verb = "unchanged"
	verbKeep      verb = "keep"
)

// step is the planned action for one object.
type step struct {
	verb       verb
	what, diff string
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

	io         *base.IO // for the job's region
	job        *model.Job
	plan       *api.JobPlan // of an update
	registered *api.Registered

	source  *loaded       // the job to register, if any
	request *api.Register // the options to register it with
	purges  model.NamespacedID
}

// set plans and carries out the steps of `steppe apply`, which bring the cluster's jobs and variables in line with
// the files.
type set struct {
	options *apply
	o       *base.IO
	steps   []*step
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

	images     *imageIndex
	place      *projectPlace     // the Compose project, if the files have one
	endangered []string          // paths at which an update would lose data
	detached   []string          // paths at which an update would detach an anonymous volume
	rewritten  []*model.Variable // variables whose items change
	doubted    []*policy.Policy  // written policies that the servers had warnings for
}

func notFound(err error) bool { return model.CodeOf(err) == model.CodeNotFound }

func (s *set) add(v verb, kind, namespace, name string, do func(context.Context) error) *step {
	st := &step{verb: v, what: kind + " " + name, kind: kind, namespace: namespace, name: name, do: do, listed: kind == "variable"}
	if namespace != "" && namespace != namespaceOf(s.o) {
		st.what += " in " + namespace
	}
	s.steps = append(s.steps, st)
	return st
}

// note returns the remark that follows the object's name in what.
func (st *step) note() string {
	_, note, _ := strings.Cut(strings.TrimPrefix(st.what, st.kind+" "+st.name), ": ")
	return note
}

func (a *apply) openSet(ctx context.Context, o *base.IO) *set {
	s := &set{options: a, o: o, wanted: map[string]string{}, reached: map[string]bool{}, objects: newObjectIndex(o)}
	s.readList(ctx)
	return s
}

func (s *set) readList(ctx context.Context) {
	s.listed, s.unlisted = map[string]string{}, nil
	if s.options.set == "" { // an upload's set may be named after its files are read
		return
	}
	if list, _, err := s.o.Client.Variables().Get(ctx, setLists+s.options.set, &api.Query{Namespace: namespaceOf(s.o)}); err == nil {
		s.listed = list.Items
	} else if !notFound(err) {
		s.unlisted = err
	}
}

// compare finds the steps, and changes nothing.
func (s *set) compare(ctx context.Context, b *bundle) error {
	if err := s.namespaces(ctx, b); err != nil {
		return err
	}
	s.images = b.images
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

func (s *set) namespaces(ctx context.Context, b *bundle) error {
	names := append([]string{namespaceOf(s.o)}, b.Namespaces...)
	for _, v := range b.Variables {
		names = append(names, v.Namespace)
	}
	for _, l := range b.jobs {
		names = append(names, l.job.Namespace)
	}
	for _, p := range b.Policies {
		names = append(names, p.Namespace)
	}
	names = append(names, base.Keys(b.NamespaceLabels)...)
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		labels := b.NamespaceLabels[name]
		have, _, err := s.o.Client.Namespaces().Get(ctx, name, nil)
		switch {
		case notFound(err):
			s.created = append(s.created, name)
			meta := map[string]string{setMeta: s.options.set}
			maps.Copy(meta, labels)
			s.add(verbCreate, "namespace", "", name, func(ctx context.Context) error {
				return s.o.Client.Namespaces().Apply(ctx, &tenancy.Namespace{Name: name, Meta: meta})
			})
		case err == nil:
			s.label(have, labels)
		case model.CodeOf(err) != model.CodeDenied:
			return err
		case labels != nil:
			warn(s.o, fmt.Sprintf("namespace %q does not get its labels: %v", name, err))
		}
	}
	return nil
}

// variable adds the step for a variable. Its diff names the changed keys, never their values.
func (s *set) variable(ctx context.Context, v *model.Variable) error {
	q := &api.Query{Namespace: v.Namespace}
	action := verbUpdate
	s.wanted[keyOf(v.Namespace, v.Path)] = "variable"
	have, _, err := s.o.Client.Variables().Get(ctx, v.Path, q)
	switch {
	case notFound(err):
		have = &model.Variable{}
		action = verbCreate
	case err != nil:
		return err
	case maps.Equal(have.Items, v.Items):
		s.add(verbUnchanged, "variable", v.Namespace, v.Path, nil)
		return nil
	}
	s.rewritten = append(s.rewritten, v)
	var lines []string
	for _, key := range base.Keys(have.Items) {
		if _, stays := v.Items[key]; !stays {
			lines = append(lines, "- "+base.Clean(key))
		}
	}
	for _, key := range base.Keys(v.Items) {
		if old, was := have.Items[key]; !was {
			lines = append(lines, "+ "+base.Clean(key))
		} else if old != v.Items[key] {
			lines = append(lines, "+/- "+base.Clean(key))
		}
	}
	st := s.add(action, "variable", v.Namespace, v.Path, func(ctx context.Context) error {
		_, _, err := s.o.Client.Variables().Put(ctx, v, &have.ModifyIndex, q)
		return err
	})
	st.diff, st.index = strings.Join(lines, "\n"), have.ModifyIndex
	if _, ofObject := kube.KeyOfVariable(v.Namespace, v.Path); ofObject {
		st.part = &api.ObjectsWrite{Variables: []api.ObjectVariable{{Namespace: v.Namespace, Path: v.Path, Items: v.Items, CAS: &have.ModifyIndex}}}
	}
	return nil
}

func (s *set) job(ctx context.Context, l *loaded) error {
	job := l.job
	o := *s.o
	req, err := s.options.keep.request()
	if err != nil {
		return err
	}
	if l.region != "" {
		o.Client = o.Client.WithRegion(l.region)
	}
	jobs := o.Client.Jobs()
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
	st := s.add(verbCreate, "job", job.Namespace, job.ID, nil)
	st.io = &o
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
			job = l.job
		}
		if plan.Diff.Type == jobdiff.None && !have.Stop {
			return unchanged(ctx, &o, st, have)
		}
		if !isProjectJob(job) { // checkData speaks for Compose projects
			warn(s.o, strings.Join(plan.DataLoss, "\n"))
		}
		st.verb = verbUpdate
		st.unguards = unguards(have, job)
		st.diff = diffText(s.o, plan.Diff, false)
		st.plan, st.index = plan, plan.JobModifyIndex
		req.JobModifyIndex = plan.JobModifyIndex
	}
	req.EnforceIndex = true
	req.Submission = l.submission
	st.job = job
	st.request = req
	if st.verb == verbCreate {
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
func (s *set) registered(st *step, out *api.Registered) {
	st.registered = out
	warn(s.o, out.Warnings)
	note(s.o.Say, out.Note)
}

// claim marks a job as a member of the set, unless the job that exists (have, or nil) belongs to another. A single job
// that is uploaded joins no set.
func (s *set) claim(l *loaded, have *model.Job) error {
	a, job := s.options, l.job
	if a.set == "" {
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
	if other != "" && other != s.name() && !have.Stop && !a.force {
		return model.Errorf(model.CodeConflict, "the job %q belongs to the set %q, not %q: -namespace NAME runs both, "+
			"steppe apply -set %[2]s updates it, and -force takes it over", job.ID, path.Base(other), a.set)
	}
	if isProjectJob(have) && !isProjectJob(job) && s.place == nil && !have.Stop && !a.force && !a.setGiven {
		return model.Errorf(model.CodeConflict, "the job %q belongs to the Compose project %q: -namespace NAME runs both, and -force takes it over",
			job.ID, a.set)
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
func unchanged(ctx context.Context, o *base.IO, st *step, job *model.Job) error {
	current, err := o.JobStanding(ctx, job.Namespace, job.ID)
	switch st.verb = verbUnchanged; {
	case err != nil || current.Word != standing.Failed:
	case job.Type == model.JobTypeService:
		st.verb, st.job = verbStart, job
		st.do = func(ctx context.Context) (err error) {
			st.registered, err = startJob(ctx, o, job)
			return err
		}
	default:
		st.what += ": it has failed, and steppe job start runs it again"
	}
	return err
}

// left adds the step for an object that is no longer in the files, and returns it if it removes the object.
func (s *set) left(kind, namespace, name string, shown bool, remove func(context.Context) error) *step {
	if !s.options.prune {
		if s.options.whole && shown {
			s.add(verbKeep, kind, namespace, name, nil).what += ": no file has it, and -prune removes it"
		}
		return nil
	}
	st := s.add(verbRemove, kind, namespace, name, remove)
	st.hidden = !shown
	if kind == "PersistentVolumeClaim" {
		st.what += ": its volume stays"
	}
	return st
}

// name returns the set's label. It includes the command's namespace, so that a directory forms a separate set in
// each namespace.
func (s *set) name() string { return setLabel(namespaceOf(s.o), s.options.set) }

func setLabel(namespace, set string) string {
	return strings.TrimPrefix(keyOf(namespace, set), model.DefaultNamespace+"/")
}

// unwanted returns the set's listed variables that are no longer in the files and that no other set lists.
func (s *set) unwanted(ctx context.Context) (map[string]string, error) {
	vars, gone := s.o.Client.Variables(), maps.Clone(s.listed)
	maps.DeleteFunc(gone, func(key, _ string) bool { return s.wanted[key] != "" || s.place.isNeighbours(key) })
	if len(gone) == 0 {
		return nil, nil
	}
	lists, _, err := vars.List(ctx, &api.Query{Namespace: model.AllNamespaces, Prefix: setLists})
	for _, list := range lists {
		if list.Path != setLists+s.options.set || list.Namespace != namespaceOf(s.o) {
			if list, _, err = vars.Get(ctx, list.Path, &api.Query{Namespace: list.Namespace}); err != nil {
				return nil, err
			}
			maps.DeleteFunc(gone, func(key, _ string) bool { return list.Items[key] != "" })
		}
	}
	return gone, err
}
