package kubeapi

import (
	"encoding/json"
	"fmt"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/kube"
)

// definitionOf returns the CustomResourceDefinition of a resource, or nil.
func definitionOf(snap *state.Snapshot, r *kinds.Resource) *kube.Object {
	if r.Custom == nil {
		return nil
	}
	return snap.Object(kube.Key{Group: kinds.Extensions, Kind: kinds.DefinitionKind, Name: r.Plural + "." + r.Group})
}

// checkDefinition refuses a CRD for a kind that already exists in its API group, because objects are stored by kind.
func (q *request) checkDefinition(row *kube.Object) error {
	defined, err := kinds.Defined(row)
	if err != nil || len(defined) == 0 {
		return err
	}
	own := defined[0]
	if other := q.resourceOf(q.snap, own.Group, own.Kind); other != nil && other.Plural != own.Plural {
		return translate.Refusal{{Field: "spec.names.kind", Text: fmt.Sprintf("%s.%s has the kind %s already", other.Plural, other.Group, own.Kind)}}
	}
	return nil
}

// definedKind returns the kind of a stored CustomResourceDefinition, even if none of its versions is served.
func definedKind(row *kube.Object) (group, kind string, ok bool) {
	var definition struct {
		Spec struct {
			Group string
			Names struct{ Kind string }
		}
	}
	ok = row.Key.Group == kinds.Extensions && json.Unmarshal(row.Manifest, &definition) == nil
	return definition.Spec.Group, definition.Spec.Names.Kind, ok
}
