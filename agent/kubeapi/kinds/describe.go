package kinds

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/custom"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/openapi"
	"github.com/steppe-project/steppe/model/kube"
)

// OpenAPIV3 returns the JSON that describes the resources of one group and version.
func OpenAPIV3(resources []*Resource) ([]byte, error) {
	schemas := openapi.Schemas{}
	var described []openapi.Resource
	for _, r := range resources {
		described = append(described, openapi.Resource{
			Kind: r.GroupVersionKind(), Plural: r.Plural, Namespaced: r.Namespaced, Schema: r.describe(schemas), Patches: r.patchTypes(),
		})
	}
	return openapi.V3(described, schemas)
}

// OpenAPIV2 returns the JSON of OpenAPI v2 with the schemas of the resources.
func OpenAPIV2(resources []*Resource) ([]byte, error) {
	schemas := openapi.Schemas{}
	for _, r := range resources {
		// In this version, only an object without properties may have unknown fields.
		if s := schemas[r.describe(schemas)]; r.Custom != nil && s.Extensions[openapi.PreserveUnknown] == true {
			s.Properties, s.Required = nil, nil
			delete(s.Extensions, openapi.PreserveUnknown)
		}
	}
	return openapi.V2JSON(schemas)
}

// describe adds the resource's schema, and returns its name.
func (r *Resource) describe(schemas openapi.Schemas) string {
	if r.empty != nil {
		return schemas.AddType(r.GroupVersionKind(), r.empty())
	}
	return schemas.AddSchema(r.GroupVersionKind(), *r.schema().Written)
}

// schema returns the schema of a kind without a Go type.
func (r *Resource) schema() *custom.Schema {
	if r.declared == nil {
		return custom.NewSchema(openapi.Anything())
	}
	return r.declared()
}

// builtinSchema returns the schema of a built-in kind without a Go type.
func (r *Resource) builtinSchema() *custom.Schema {
	root := openapi.Anything()
	if r.is(DefinitionKind) {
		root = custom.DefinitionSchema()
	} else if r.is(APIServiceKind) {
		root = openapi.Schemas{}.Of(reflect.TypeFor[APIService]())
	} else if r.Group == kube.Gateway { // accept any spec and status; the conversion to jobs checks the fields
		root.Extensions = nil
		root.SetProperty("spec", openapi.Anything()).SetProperty("status", openapi.Anything())
	}
	return custom.NewSchema(root)
}

// Defined returns the served versions of a stored CustomResourceDefinition, the storage version first.
func Defined(crd *kube.Object) ([]*Resource, error) {
	d, err := custom.Read(crd.Manifest)
	if err != nil {
		return nil, fmt.Errorf("reading the stored %s %q: %w", DefinitionKind, crd.Key.Name, err)
	}
	var served []*Resource
	for _, v := range d.Spec.Versions {
		if !v.Served {
			continue
		}
		r, err := define(d.Spec, v)
		if err != nil {
			return nil, fmt.Errorf("reading version %s of the stored %s %q: %w", v.Name, DefinitionKind, crd.Key.Name, err)
		}
		if v.Storage {
			served = slices.Insert(served, 0, r)
		} else {
			served = append(served, r)
		}
	}
	for _, r := range served {
		r.versions = slices.Clone(served)
		r.Custom.Generation = crd.Generation
	}
	return served, nil
}

func define(s custom.Spec, v custom.Version) (*Resource, error) {
	schema, err := custom.ParseSchema(v.Schema.OpenAPIV3Schema)
	if err != nil {
		return nil, err
	}
	n := s.Names
	r := &Resource{
		Group: s.Group, Version: v.Name, Kind: n.Kind, Plural: n.Plural, Singular: n.Singular, ShortNames: n.ShortNames, Categories: n.Categories,
		Namespaced: s.Scope == "Namespaced", Role: Stored, Custom: &Custom{ListKind: n.ListKind, Columns: v.Columns},
		declared: func() *custom.Schema { return schema },
	}
	r.merger = sync.OnceValues(r.newMerger)
	if v.Subresources.Status != nil {
		r.Subresources = []string{"status"}
	}
	if r.Custom.Scale = v.Subresources.Scale; r.Custom.Scale != nil {
		r.Subresources = append(r.Subresources, "scale")
	}
	r.Custom.Webhook = s.Conversion.Webhook
	for _, other := range s.Versions {
		if other.Storage {
			r.Custom.Storage = s.Group + "/" + other.Name
		}
	}
	if v.Deprecated {
		r.Custom.deprecation = cmp.Or(v.DeprecationWarning, r.APIVersion()+" "+r.Kind+" is deprecated")
	}
	for _, f := range v.SelectableFields {
		r.Custom.SelectableFields = append(r.Custom.SelectableFields, strings.TrimPrefix(f.JSONPath, "."))
	}
	return r, nil
}
