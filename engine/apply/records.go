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
	"github.com/steppe-project/steppe/api/convert/manifest"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// addRecords adds the steps that store the Kubernetes objects. A workload is stored together with its job. Other objects are
// stored after the jobs, so that a retry after a partial failure still sees them as changed.
func (s *Set) addRecords(ctx context.Context) error {
	for _, v := range slices.Concat(s.records, s.affected) {
		d := s.decided[keyOf(v.Namespace, v.Items[kube.RecordJob])]
		if d.Waiting != "" && !d.affected {
			v.Items[setMeta] = s.name() // remember the set, for the later write that creates the job
		}
		o, err := kube.FromRecord(v)
		if err != nil {
			return err
		}
		stored := s.recorded[keyOf(v.Namespace, v.Path)]
		if _, _, shown := recordName(v.Path); shown && stored != nil && !sameObject(stored, v.Items) {
			if err := s.claimMember(ctx, v.Namespace, v.Path); err != nil { // the others are claimed through their job, variable or policy
				return err
			}
		}
		put := []api.Object{{
			Namespace: v.Namespace, Kind: o.Key.Kind, Name: o.Key.Name, Manifest: string(o.Manifest), Job: o.Job, Memo: o.Memo, WaitsFor: d.Waiting,
		}}
		switch st, job := s.record(v, d.Waiting), s.stepOf("job", v.Namespace, o.Job); {
		case st.Verb == VerbUnchanged:
		case o.Job != "" && d.Waiting == "" && (job == nil || job.source == nil): // its job was refused, and -force continues without it
		case job != nil && job.request != nil:
			job.part.Put = put
		default:
			st.part = &api.ObjectsWrite{Put: put}
		}
	}
	return nil
}

// record adds the step that stores a Kubernetes object.
func (s *Set) record(v *model.Variable, waiting string) *Step {
	key := keyOf(v.Namespace, v.Path)
	kind, name, shown := recordName(v.Path)
	st := s.add(VerbUnchanged, kind, v.Namespace, name, nil)
	st.hidden = !shown && waiting == ""
	if waiting != "" {
		st.What += ": " + waiting
		v.Items[kubernetes.RecordWaiting] = waiting
	}
	if sameRecord(s.recorded[key], v.Items) {
		return st
	}
	st.Verb = VerbUpdate
	if s.recorded[key] == nil {
		st.Verb = VerbCreate
	} else if waiting == "" && sameObject(s.recorded[key], v.Items) {
		st.hidden = true
	}
	return st
}

// sameObject reports whether two records have the same manifest, whether or not it names its namespace.
func sameObject(stored, next map[string]string) bool {
	return manifest.Same([]byte(stored[kube.RecordManifest]), []byte(next[kube.RecordManifest]))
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

// recordName returns the kind and name under which a variable's step is shown. Records of workloads, ConfigMaps, Secrets and
// policies are hidden, because the resulting job, variable or policy is shown instead.
func recordName(variable string) (kind, name string, shown bool) {
	rest, is := strings.CutPrefix(variable, kubernetes.Records)
	if !is {
		return "variable", variable, true
	}
	kind = path.Dir(rest)
	ownStep := strings.Fields(
		"Service ServiceAccount PodDisruptionBudget HorizontalPodAutoscaler PersistentVolume PersistentVolumeClaim Ingress Gateway HTTPRoute")
	return kind, path.Base(rest), slices.Contains(ownStep, kind) || strings.Contains(kind, ".")
}

// leftVariables adds the steps for the set's variables and Kubernetes objects that are no longer in the files.
func (s *Set) leftVariables(gone []string) {
	for _, key := range gone {
		namespace, path, _ := strings.Cut(key, "/")
		kind, name, shown := recordName(path)
		stored := s.objects.find(namespace, path)
		switch st := s.left(kind, namespace, name, shown || stored != nil && stored.Waiting != "", nil); {
		case st == nil:
		case kind == "variable":
			st.part = variableWrite(namespace, path, nil, nil)
		case strings.Contains(kind, "."):
			st.part = &api.ObjectsWrite{Custom: []kube.Custom{{Namespace: namespace, Kind: kind, Name: name}}}
		default:
			s.removeObject(st, stored)
		}
	}
}

// removeObject makes a step delete an object, which is nil if it is already gone. If another step removes or replaces the
// object's job, variable or policy, the deletion joins that step.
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
	if other := s.stepOf(kind, o.Namespace, name); other != nil && other.Verb == VerbRemove {
		st = other
	}
	st.part = cmp.Or(st.part, &api.ObjectsWrite{})
	st.part.Delete = []api.ObjectRef{{Namespace: o.Namespace, Kind: o.Kind, Name: o.Name, ModifyIndex: o.ModifyIndex}}
}

// leftWorkloads reads the listed objects that are no longer in the files. It returns the keys of their jobs that lack the set's label,
// because they were created through kubectl or adopted by a set block.
func (s *Set) leftWorkloads(ctx context.Context, gone []string) (map[string]bool, error) {
	jobs := map[string]bool{}
	for _, key := range gone {
		namespace, path, _ := strings.Cut(key, "/")
		if namespace == "" || !strings.HasPrefix(path, kubernetes.Records) {
			continue
		}
		if _, err := s.objects.list(ctx, namespace); err != nil {
			return nil, err
		}
		if o := s.objects.find(namespace, path); o != nil && o.Job != "" && (o.Managed || s.bundle.set != nil) {
			jobs[keyOf(namespace, o.Job)] = true
		}
	}
	return jobs, nil
}
