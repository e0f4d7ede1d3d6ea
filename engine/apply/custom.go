package apply

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/tenancy"
)

// isDefined reports whether the cluster's API serves a Kubernetes kind.
func (s *Set) isDefined(ctx context.Context, apiVersion, kind string) bool {
	type resource struct {
		Kind       string
		Namespaced bool
	}
	var served struct{ Resources []resource }
	path := "/apis/" + apiVersion
	group, _, _ := strings.Cut(apiVersion, "/")
	if apiVersion == "v1" {
		path, group = "/api/v1", ""
	}
	s.lookUp(ctx, path, "kinds of "+apiVersion, &served)
	i := slices.IndexFunc(served.Resources, func(r resource) bool { return r.Kind == kind })
	if i >= 0 {
		s.clusterWide[kind+"."+group] = !served.Resources[i].Namespaced
	}
	return i >= 0
}

// dropNamespaces clears the namespace of the objects that belong to the whole cluster. All sets then list such an object under
// one key, so none prunes or overwrites it as another.
func (s *Set) dropNamespaces() {
	for i, o := range s.custom { // the definitions come first
		var definition struct {
			Spec struct {
				Group, Scope string
				Names        struct{ Kind string }
			}
		}
		if o.Kind == kube.DefinitionKind && json.Unmarshal([]byte(o.Manifest), &definition) == nil {
			s.clusterWide[definition.Spec.Names.Kind+"."+definition.Spec.Group] = definition.Spec.Scope == "Cluster"
		}
		if s.clusterWide[o.Kind] {
			s.custom[i].Namespace = ""
		}
	}
}

// lookUp reads from the Kubernetes API for a conversion. A failure ends the apply, because a claim whose StorageClass seemed to
// be missing would get a host volume, and keep it.
func (s *Set) lookUp(ctx context.Context, path, what string, into any) {
	switch _, err := s.o.Client.Get(ctx, path, nil, into); {
	case err == nil, notFound(err):
	case model.CodeOf(err) == model.CodeDenied:
		s.o.warn("the cluster's %s cannot be read: %v", what, err)
	default:
		s.conversion.failure = cmp.Or(s.conversion.failure, fmt.Errorf("reading the cluster's %s: %w", what, err))
	}
}

// clusterObjects returns a function for convert.Options.ClusterObjects, which reads each kind once.
func (s *Set) clusterObjects(ctx context.Context) func(group, kind string) [][]byte {
	known := map[string][][]byte{}
	return func(group, kind string) [][]byte {
		if _, read := known[kind]; !read {
			var list struct{ Items []json.RawMessage }
			plural := strings.Replace(strings.ToLower(kind)+"s", "classs", "classes", 1)
			s.lookUp(ctx, "/apis/"+group+"/v1/"+plural, plural, &list)
			known[kind] = seq.Map(list.Items, func(item json.RawMessage) []byte { return item })
		}
		return known[kind]
	}
}

// servedClasses is for convert.Options.ServedClasses. If they cannot be read, the leader opens their Ingresses a little later.
func (s *Set) servedClasses(ctx context.Context) (classes []string, known bool) {
	settings, err := s.o.Client.Ingress().Settings(ctx)
	if err != nil {
		return nil, false
	}
	return settings.ServedClasses(), true
}

// addCustom adds the steps for CustomResourceDefinitions and custom resources. Only the leader knows their schemas, so a dry
// run there determines what changes.
func (s *Set) addCustom(ctx context.Context) error {
	if len(s.custom) == 0 {
		return nil
	}
	s.dropNamespaces()
	check := requestOf(seq.Select(s.steps, func(st *Step) bool { return st.Verb == VerbCreate })) // include the new namespaces that the objects may be in
	check.Custom = s.custom
	for _, o := range seq.Select(s.bundle.Objects, func(o kinds.Object) bool { return o.Kind == kinds.KindNamespace }) {
		if _, _, err := s.o.Client.Namespaces().Get(ctx, o.Name, nil); notFound(err) {
			check.Namespaces = append(check.Namespaces, &tenancy.Namespace{Name: o.Name})
		}
	}
	out, err := s.rehearse(ctx, check)
	for i, o := range s.custom {
		record := kube.Records + o.Kind + "/" + o.Name
		key := keyOf(o.Namespace, record)
		if s.wanted[key] != "" {
			return model.Errorf(model.CodeInvalid, "the files have the %s %q twice: rename or delete one", o.Kind, o.Name)
		}
		if o.Kind != kube.DefinitionKind { // never prune a CRD: that would also delete objects applied by others
			s.wanted[key] = "variable"
		}
		if err != nil {
			continue
		}
		st := s.add(Verb(out.Custom[i]), strings.TrimSuffix(o.Kind, "."), o.Namespace, o.Name, nil)
		if st.Verb != VerbUnchanged {
			st.part = &api.ObjectsWrite{Custom: []kube.Custom{o}}
		}
		if st.Verb == VerbUpdate {
			if err := s.claimMember(ctx, o.Namespace, record); err != nil {
				return err
			}
		}
	}
	if code := model.CodeOf(err); code == model.CodeDenied && (s.options.Force || s.options.DryRun) || code == model.CodeInvalid && s.options.Force {
		s.o.warn("the CustomResourceDefinitions and their objects are left out: %v", err)
		return nil
	}
	return err
}
