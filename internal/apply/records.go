package apply

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert/kubernetes"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// addRecords adds the steps that store the Kubernetes objects. A workload goes with its job. The others follow the
// jobs, so that a second try after a failure in between still sees the changes.
func (s *Set) addRecords() error {
	jobs := map[string]*Step{}
	for _, st := range s.steps {
		if st.source != nil && st.source.converted && !isProjectJob(st.source.Job) {
			jobs[keyOf(st.namespace, st.name)] = st
			if st.request != nil {
				st.part = &api.ObjectsWrite{Jobs: []api.ObjectJob{{Job: st.Job, Register: *st.request}}}
			}
		}
	}
	for _, v := range slices.Concat(s.records, s.released) {
		o, err := kube.FromRecord(v)
		if err != nil {
			return err
		}
		st, job := s.record(v), jobs[keyOf(v.Namespace, o.Job)]
		if st.do == nil || !s.objects.inTable {
			continue
		}
		put := []api.Object{{Namespace: v.Namespace, Kind: o.Key.Kind, Name: o.Key.Name, Manifest: string(o.Manifest), Job: o.Job, Memo: o.Memo}}
		st.do = nil
		switch {
		case o.Job != "" && job == nil: // its job is refused, and -force goes on without
		case job != nil && job.part != nil:
			job.part.Put = put
		default:
			st.part = &api.ObjectsWrite{Put: put}
		}
	}
	return nil
}

// record adds the step that stores a Kubernetes object.
func (s *Set) record(v *model.Variable) *Step {
	key := keyOf(v.Namespace, v.Path)
	kind, name, shown := recordName(v.Path)
	st := s.add(VerbUnchanged, kind, v.Namespace, name, nil)
	st.listed = true
	st.record = true
	st.hidden = !shown
	if sameRecord(s.recorded[key], v.Items) {
		return st
	}
	st.Verb = VerbUpdate
	if s.recorded[key] == nil {
		st.Verb = VerbCreate
	}
	st.do = func(ctx context.Context) error {
		_, _, err := s.o.Client.Variables().Put(ctx, v, nil, &api.Query{Namespace: v.Namespace})
		return err
	}
	return st
}

// sameRecord reports whether storing a record's items would change nothing. stored may be nil.
func sameRecord(stored, next map[string]string) bool {
	if !kube.SameManifest([]byte(stored[kube.RecordManifest]), []byte(next[kube.RecordManifest])) {
		return false
	}
	stored = maps.Clone(stored)
	stored[kube.RecordManifest] = next[kube.RecordManifest]
	delete(stored, kubernetes.RecordManaged)
	return maps.Equal(stored, next)
}

// recordName returns the kind and name under which a variable's step is shown. Records of workloads, ConfigMaps,
// Secrets and policies are not shown, because what they stand for is.
func recordName(variable string) (kind, name string, shown bool) {
	rest, is := strings.CutPrefix(variable, kubernetes.Records)
	if !is {
		return "variable", variable, true
	}
	kind = path.Dir(rest)
	ownStep := strings.Fields(
		"Service ServiceAccount PodDisruptionBudget HorizontalPodAutoscaler PersistentVolume PersistentVolumeClaim Ingress Gateway HTTPRoute")
	return kind, path.Base(rest), slices.Contains(ownStep, kind)
}

// leftVariables adds the steps for the set's variables and Kubernetes objects that are no longer in the files.
func (s *Set) leftVariables(gone map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(gone)) {
		namespace, path, _ := strings.Cut(key, "/")
		kind, name, shown := recordName(path)
		st := s.left(kind, namespace, name, shown, func(ctx context.Context) error {
			if _, err := s.o.Client.Variables().Delete(ctx, path, nil, &api.Query{Namespace: namespace}); !notFound(err) {
				return err
			}
			return nil
		})
		if st == nil {
			continue
		}
		if _, ofObject := kube.KeyOfVariable(namespace, path); ofObject {
			st.part = &api.ObjectsWrite{Variables: []api.ObjectVariable{{Namespace: namespace, Path: path}}}
		} else if s.objects.inTable && kind != "variable" {
			st.do = nil
			s.removeObject(st, s.objects.find(namespace, path))
		}
	}
}

// removeObject has a step delete an object, which is nil if it is gone already. If another step removes or replaces what
// the object stands for, it goes with that.
func (s *Set) removeObject(st *Step, o *api.StoredObject) {
	if o == nil {
		return
	}
	takesJob := func(v *model.Variable) bool {
		return v.Namespace == o.Namespace && v.Items[kubernetes.RecordJob] == o.Job
	}
	kind, name := "variable", kube.Key{Kind: o.Kind, Name: o.Name}.VariablePath()
	switch {
	case o.Job != "" && slices.ContainsFunc(s.records, takesJob):
		return
	case o.Job != "":
		kind, name = "job", o.Job
	case o.Kind == "NetworkPolicy":
		kind, name = policyKind, o.Name
	}
	st = cmp.Or(seq.Find(slices.Values(s.steps), func(other *Step) bool {
		return other.Verb == VerbRemove && other.part != nil && other.kind == kind && other.namespace == o.Namespace && other.name == name
	}), st)
	st.part = cmp.Or(st.part, &api.ObjectsWrite{})
	st.part.Delete = []api.ObjectRef{{Namespace: o.Namespace, Kind: o.Kind, Name: o.Name, ModifyIndex: o.ModifyIndex}}
}

// leftWorkloads reads the objects among the listed keys that are no longer in the files. It returns the keys of their
// jobs where kubectl has made those, since such a job does not name its set.
func (s *Set) leftWorkloads(ctx context.Context, gone map[string]string) (map[string]bool, error) {
	jobs := map[string]bool{}
	for key := range gone {
		namespace, path, _ := strings.Cut(key, "/")
		if !strings.HasPrefix(path, kubernetes.Records) {
			continue
		}
		if _, err := s.objects.list(ctx, namespace); err != nil {
			return nil, err
		}
		if o := s.objects.find(namespace, path); o != nil && o.Managed && o.Job != "" {
			jobs[keyOf(namespace, o.Job)] = true
		}
	}
	return jobs, nil
}
