package kubeapi

import (
	"encoding/json"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/agent/kubeapi/webhook"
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
		return translate.Unsupported{{Field: "spec.names.kind", Text: fmt.Sprintf("%s.%s has the kind %s already", other.Plural, other.Group, own.Kind)}}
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

// convertRow returns a custom object's row in a resource's version.
func (q *request) convertRow(res *kinds.Resource, row *kube.Object) (_ *kube.Object, err error) {
	converted := *row
	converted.Manifest, err = q.convertManifest(res, row, res.APIVersion())
	return &converted, err
}

// convertManifest has the resource's webhook convert a row's manifest, unless that has the apiVersion already. The collector needs
// only metadata, so a broken webhook does not keep a definition or a namespace from being deleted.
func (q *request) convertManifest(res *kinds.Resource, row *kube.Object, apiVersion string) ([]byte, error) {
	object, err := jsontree.Stored(row.Manifest)
	if err != nil || object["apiVersion"] == apiVersion || !q.byUser() {
		return row.Manifest, err
	}
	jsontree.Ensure(object, "metadata")["namespace"] = row.Key.Namespace
	if object, err = q.callConversion(res, object, apiVersion); err != nil {
		return nil, err
	}
	delete(jsontree.At(object, "metadata"), "namespace")
	return jsontree.Encode(object), nil
}

func (q *request) callConversion(res *kinds.Resource, object jsontree.Map, apiVersion string) (out jsontree.Map, err error) {
	hook := res.Custom.Webhook
	err = q.outside(func() (err error) {
		if out, err = q.hooks.Convert(q.ctx, webhook.ReadClient(hook.ClientConfig), hook.ReviewVersions, object, apiVersion); err != nil {
			return apierrors.NewInternalError(fmt.Errorf("conversion webhook for %s failed: %w", res.GroupResource(), err))
		}
		return nil
	})
	return out, err
}

// inVersion returns an object, which may be nil, in another version of its kind.
func (q *request) inVersion(res *kinds.Resource, o kinds.Object) (kinds.Object, error) {
	if o == nil || o.GetObjectKind().GroupVersionKind() == res.GroupVersionKind() {
		return o, nil
	}
	if res.Custom == nil || res.Custom.Webhook == nil {
		return res.Convert(o)
	}
	object, err := q.callConversion(res, o.(*unstructured.Unstructured).Object, res.APIVersion())
	return &unstructured.Unstructured{Object: object}, err
}
