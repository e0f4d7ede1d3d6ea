package apply

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// isDefined reports whether the cluster's API serves a Kubernetes kind.
func (s *Set) isDefined(ctx context.Context, apiVersion, kind string) bool {
	type resource struct{ Kind string }
	var served struct{ Resources []resource }
	path := "/apis/" + apiVersion
	if apiVersion == "v1" {
		path = "/api/v1"
	}
	if _, err := s.o.Client.Get(ctx, path, nil, &served); err != nil && !notFound(err) {
		s.o.warn("the cluster's kinds of %s cannot be read: %v", apiVersion, err)
	}
	return slices.Contains(served.Resources, resource{kind})
}

// clusterObjects returns a function for convert.Options.ClusterObjects, which reads each kind once.
func (s *Set) clusterObjects(ctx context.Context) func(group, kind string) [][]byte {
	known := map[string][][]byte{}
	return func(group, kind string) [][]byte {
		if _, read := known[kind]; !read {
			var list struct{ Items []json.RawMessage }
			plural := map[string]string{"StorageClass": "storageclasses", "APIService": "apiservices", "RuntimeClass": "runtimeclasses"}[kind]
			if _, err := s.o.Client.Get(ctx, "/apis/"+group+"/v1/"+plural, nil, &list); err != nil && !notFound(err) {
				s.o.warn("the cluster's %s cannot be read: %v", plural, err)
			}
			known[kind] = seq.Map(list.Items, func(item json.RawMessage) []byte { return item })
		}
		return known[kind]
	}
}

// addCustom adds the steps for CustomResourceDefinitions and custom resources. Only the leader knows their schemas, so a dry
// run there determines what changes.
func (s *Set) addCustom(ctx context.Context) error {
	if len(s.custom) == 0 {
		return nil
	}
	check := requestOf(seq.Select(s.steps, func(st *Step) bool { return st.Verb == VerbCreate })) // include the new namespaces that the objects may be in
	check.Custom = s.custom
	out, err := s.rehearse(ctx, check)
	for i, o := range s.custom {
		key := keyOf(o.Namespace, kube.Records+o.Kind+"/"+o.Name)
		if s.wanted[key] != "" {
			return model.Errorf(model.CodeInvalid, "the files have the %s %q twice: rename or delete one", o.Kind, o.Name)
		}
		if o.Kind != kube.DefinitionKind { // never prune a CRD: that would also delete objects applied by others
			s.wanted[key] = "variable"
		}
		if err == nil {
			if st := s.add(Verb(out.Custom[i]), strings.TrimSuffix(o.Kind, "."), o.Namespace, o.Name, nil); st.Verb != VerbUnchanged {
				st.part = &api.ObjectsWrite{Custom: []kube.Custom{o}}
			}
		}
	}
	if code := model.CodeOf(err); code == model.CodeDenied && (s.options.Force || s.options.DryRun) || code == model.CodeInvalid && s.options.Force {
		s.o.warn("the CustomResourceDefinitions and their objects are left out: %v", err)
		return nil
	}
	return err
}
