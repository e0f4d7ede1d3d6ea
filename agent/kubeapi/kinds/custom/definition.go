// Package custom reads CustomResourceDefinitions, and validates custom resources against their schemas.
package custom

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"time"

	"k8s.io/kube-openapi/pkg/validation/spec"
	kjson "sigs.k8s.io/json"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/openapi"
)

// Definition is a CustomResourceDefinition without its metadata.
type Definition struct {
	Spec   Spec         `json:"spec"`
	Status jsontree.Map `json:"status,omitempty"`
}

// Spec is the spec of a definition.
type Spec struct {
	Group      string    `json:"group"`
	Names      Names     `json:"names"`
	Scope      string    `json:"scope"`
	Versions   []Version `json:"versions"`
	Conversion struct {
		Strategy string       `json:"strategy,omitempty"`
		Webhook  jsontree.Map `json:"webhook,omitempty"`
	} `json:"conversion,omitzero"`
	PreserveUnknownFields bool `json:"preserveUnknownFields,omitempty"`
}

// Names are the names of a resource.
type Names struct {
	Plural     string   `json:"plural"`
	Singular   string   `json:"singular,omitempty"`
	Kind       string   `json:"kind"`
	ListKind   string   `json:"listKind,omitempty"`
	ShortNames []string `json:"shortNames,omitempty"`
	Categories []string `json:"categories,omitempty"`
}

// Version is one version of a resource.
type Version struct {
	Name               string `json:"name"`
	Served             bool   `json:"served"`
	Storage            bool   `json:"storage"`
	Deprecated         bool   `json:"deprecated,omitempty"`
	DeprecationWarning string `json:"deprecationWarning,omitempty"`
	Schema             struct {
		OpenAPIV3Schema jsontree.Map `json:"openAPIV3Schema"`
	} `json:"schema"`
	Subresources struct {
		Status *struct{}    `json:"status,omitempty"`
		Scale  jsontree.Map `json:"scale,omitempty"`
	} `json:"subresources,omitzero"`
	Columns          []Column `json:"additionalPrinterColumns,omitempty"`
	SelectableFields []struct {
		JSONPath string `json:"jsonPath"`
	} `json:"selectableFields,omitempty"`
}

// Column is an additional printer column.
type Column struct {
	Name        string `json:"name"`
	Type        string `json:"type"`
	Format      string `json:"format,omitempty"`
	Description string `json:"description,omitempty"`
	JSONPath    string `json:"jsonPath"`
	Priority    int32  `json:"priority,omitempty"`
}

// DefinitionSchema returns the schema of definitions themselves.
func DefinitionSchema() spec.Schema {
	s := openapi.Schemas{}.Of(reflect.TypeFor[Definition]())
	s.Description = "A CustomResourceDefinition adds a kind of object, which is stored, validated and watched."
	return s
}

// Read decodes the JSON of a definition, and fills in its defaults.
func Read(data []byte) (*Definition, error) {
	d := new(Definition)
	err := kjson.UnmarshalCaseSensitivePreserveInts(data, d)
	n := &d.Spec.Names
	n.Singular = cmp.Or(n.Singular, strings.ToLower(n.Kind))
	n.ListKind = cmp.Or(n.ListKind, n.Kind+"List")
	d.Spec.Conversion.Strategy = cmp.Or(d.Spec.Conversion.Strategy, "None")
	return d, err
}

// Establish writes the defaults and the status of a valid CRD into its decoded JSON. old may be nil.
func (d *Definition) Establish(object jsontree.Map, old *Definition, now time.Time) {
	spec := jsontree.At(object, "spec")
	spec["names"] = jsontree.Of(&d.Spec.Names)
	spec["conversion"] = jsontree.Map{"strategy": d.Spec.Conversion.Strategy}
	var before jsontree.Map
	if old != nil {
		before = old.Status
	}
	// Drop removed versions from storedVersions. That is safe without a migration, because stored objects are read the same way
	// whichever version wrote them.
	var stored []any
	earlier, _ := before["storedVersions"].([]any)
	for _, v := range d.Spec.Versions {
		if v.Storage || slices.Contains(earlier, any(v.Name)) {
			stored = append(stored, v.Name)
		}
	}
	var since any = now.UTC().Format(time.RFC3339)
	if conditions := jsontree.Items(before["conditions"]); len(conditions) > 0 {
		since = conditions[0]["lastTransitionTime"]
	}
	condition := func(kind, reason, message string) jsontree.Map {
		return jsontree.Map{"type": kind, "status": "True", "reason": reason, "message": message, "lastTransitionTime": since}
	}
	object["status"] = jsontree.Map{"acceptedNames": jsontree.Of(&d.Spec.Names), "storedVersions": stored, "conditions": []any{
		condition("NamesAccepted", "NoConflicts", "the names are free"),
		condition("Established", "InitialNamesAccepted", "the resource is served"),
	}}
}
