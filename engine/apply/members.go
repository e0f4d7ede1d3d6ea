package apply

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/verdict"
)

// readList reads the stored list of objects that earlier applies of this set wrote, and returns its modify index.
func (s *Set) readList(ctx context.Context) (index uint64) {
	s.listed, s.unlisted = map[string]string{}, nil
	if s.options.Set == "" { // an upload's set may be named after its files are read
		return 0
	}
	if list, _, err := s.o.Client.Variables().Get(ctx, sets.Lists+s.options.Set, &api.Query{Namespace: s.home()}); err == nil {
		s.listed, index = list.Items, list.ModifyIndex
	} else if !notFound(err) {
		s.unlisted = err
	}
	return index
}

func keysOnlyIn(own, other map[string]string) []string {
	return seq.Select(seq.SortedKeys(own), func(key string) bool { return other[key] == "" })
}

// changeList adds the step that updates the stored list of this set's objects. Objects are listed before they are written and
// unlisted after they are deleted, so that an interrupted apply never leaves an object that a later prune would miss.
func (s *Set) changeList(c sets.Change, without string) {
	if len(c.Add)+len(c.Remove) == 0 {
		return
	}
	c.Namespace, c.Name = s.home(), s.options.Set
	st := s.add(VerbUpdate, "set", "", c.Name, &api.ObjectsWrite{Set: &c})
	st.hidden = true
	st.excuse, st.without = model.CodeDenied, without
	s.excused(st, s.unlisted)
}

// readOtherLists fills s.elsewhere, which maps an object's key to another applied set of files that also lists the object.
func (s *Set) readOtherLists(ctx context.Context) error {
	if s.elsewhere != nil {
		return nil
	}
	vars, found := s.o.Client.Variables(), map[string]string{}
	lists, _, err := vars.List(ctx, &api.Query{Namespace: model.AllNamespaces, Prefix: sets.Lists})
	for _, list := range lists {
		if label := sets.Label(list.Namespace, path.Base(list.Path)); label != s.name() {
			if list, _, err = vars.Get(ctx, list.Path, &api.Query{Namespace: list.Namespace}); err != nil {
				return err
			}
			for key := range list.Items {
				found[key] = path.Base(label)
			}
		}
	}
	if err == nil {
		s.elsewhere = found
	}
	return err
}

// unwanted returns the variables that earlier applies of these files stored, that are no longer in the files, and that no other
// applied set lists.
func (s *Set) unwanted(ctx context.Context) ([]string, error) {
	gone := slices.DeleteFunc(keysOnlyIn(s.listed, s.wanted), s.place.isNeighbours)
	if len(gone) == 0 {
		return nil, nil
	}
	err := s.readOtherLists(ctx)
	return seq.Select(gone, func(key string) bool { return s.elsewhere[key] == "" }), err
}

// leftToOthers names the Kubernetes objects that a set block no longer has, and that stay because other files have them too.
func (s *Set) leftToOthers() {
	if s.bundle.set == nil {
		return
	}
	for _, key := range keysOnlyIn(s.listed, s.wanted) {
		namespace, path, _ := strings.Cut(key, "/")
		if other := s.elsewhere[key]; other != "" && strings.HasPrefix(path, kube.Records) {
			kind, name, _ := recordName(path)
			s.add(VerbKeep, kind, namespace, name, nil).What += fmt.Sprintf(": no file has it, but the set %q does: kubectl delete removes it", other)
		}
	}
}

// keepRefused marks the listed objects that the files still have, although the report refuses them. -force goes on without
// these, which must not prune them. It also marks the variables of services whose profile is off.
func (s *Set) keepRefused() {
	refused := map[string]bool{}
	for _, n := range s.bundle.Notes {
		refused[n.Object] = refused[n.Object] || n.Verdict == convert.Refused
	}
	for key, what := range s.listed {
		_, variable, _ := strings.Cut(key, "/")
		kind, name, _ := recordName(variable)
		isDormant := slices.ContainsFunc(s.bundle.Dormant, func(job *model.Job) bool { return apps.Reads(job, variable) })
		if kind, _, _ = strings.Cut(kind, "."); refused[kind+" "+name] || isDormant {
			s.wanted[key] = what
		}
	}
}

// claimMember checks whether a variable or a Kubernetes object that is about to change belongs to another set.
// That is an error, unless this set lists it too.
func (s *Set) claimMember(ctx context.Context, namespace, variable string) error {
	key, err := keyOf(namespace, variable), s.readOtherLists(ctx)
	other := s.elsewhere[key]
	if other == "" {
		if object, is := kube.KeyOfVariable(namespace, variable); is && err == nil && s.unlisted == nil && s.listed[key] == "" {
			s.o.warn("the %s %q exists with other values, which this overwrites: it then belongs to the set %q",
				object.Kind, object.Name, s.options.Set)
		}
		return unlessAbsent(err)
	}
	kind, name, _ := recordName(variable)
	what := strings.TrimSuffix(kind, ".") + " " + name
	if object, is := kube.KeyOfVariable(namespace, variable); is {
		kind, name = object.Kind, object.Name
	}
	if s.listed[key] == "" && !s.options.Force {
		if other == s.options.Set {
			return model.Errorf(model.CodeConflict, "the %s %q belongs to a set %q of another namespace: rename it, update it with that -namespace, "+
				"or overwrite it with -force", strings.TrimSuffix(kind, "."), name, other)
		}
		return model.Errorf(model.CodeConflict, "the %s %q belongs to the set %q, not %q: rename it, update it with steppe apply -set %[3]s, "+
			"or overwrite it with -force", strings.TrimSuffix(kind, "."), name, other, s.options.Set)
	}
	s.o.warn("the %s is in the set %q too, whose values this overwrites", what, other)
	return nil
}

// warnOfReaders warns about jobs that still read a variable which the plan deletes.
func (s *Set) warnOfReaders(ctx context.Context) (err error) {
	jobs := map[string][]*model.Job{}
	for _, st := range s.steps {
		if st.kind != "variable" || st.Verb != VerbRemove {
			continue
		}
		if jobs[st.namespace] == nil {
			if jobs[st.namespace], err = readJobs(ctx, s.o.Client, st.namespace); unlessAbsent(err) != nil {
				return err
			}
		}
		for _, job := range jobs[st.namespace] {
			if own := s.stepOf("job", job.Namespace, job.ID); own != nil && own.part != nil {
				job = own.Job // nil if the plan removes the job
			}
			if job == nil || job.Stop {
				continue
			}
			readsBelow := !verdict.IsCompose(job) && job.TemplatesContain(`"`+st.name+"/")
			if reads(job, st.name) || readsBelow {
				s.o.warn("%s is removed, but the job %q still reads it, and its tasks may not start without it", st.What, job.ID)
			}
		}
	}
	return nil
}

// stepOf returns the step for an object, or nil.
func (s *Set) stepOf(kind, namespace, name string) *Step {
	return seq.Find(slices.Values(s.steps), func(st *Step) bool { return st.kind == kind && st.namespace == namespace && st.name == name })
}

// reads reports whether a template of the job names a variable.
func reads(job *model.Job, variable string) bool {
	return job.TemplatesContain(strconv.Quote(variable))
}

// restartsForVariable reports whether the job reads a variable that gets a new value.
func (s *Set) restartsForVariable(job *model.Job) bool {
	return slices.ContainsFunc(s.rewritten, func(v *model.Variable) bool { return v.Namespace == job.Namespace && reads(job, v.Path) })
}
