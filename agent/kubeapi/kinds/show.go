package kinds

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	kjson "sigs.k8s.io/json"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/defaults"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/older"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/kube"
)

// Show returns a stored object as clients see it, with its metadata and defaults, but without a derived status. The
// caller owns the result.
func (r *Resource) Show(row *kube.Object) (Object, error) {
	o, err := r.read(row.Manifest)
	var managers []metav1.ManagedFieldsEntry
	if err == nil && len(row.Managers) > 0 {
		err = json.Unmarshal(row.Managers, &managers)
	}
	if err != nil {
		return nil, fmt.Errorf("reading the stored %s %q: %w", r.Kind, row.Key.Name, err)
	}
	o.SetManagedFields(managers)
	o.GetObjectKind().SetGroupVersionKind(r.GroupVersionKind())
	o.SetNamespace(row.Key.Namespace)
	o.SetName(row.Key.Name)
	o.SetUID(types.UID(row.UID))
	o.SetResourceVersion(Version(row.ModifyIndex))
	if !r.is("Event") { // it has no spec to have generations of
		o.SetGeneration(row.Generation)
	}
	o.SetCreationTimestamp(metav1.NewTime(time.Unix(0, row.CreateTime)))
	if row.DeleteTime != 0 {
		o.SetDeletionTimestamp(new(metav1.NewTime(time.Unix(0, row.DeleteTime))))
	}
	o.SetFinalizers(append([]string(nil), row.Finalizers...))
	if len(row.Owners) > 0 {
		o.SetOwnerReferences(seq.Map(row.Owners, ownerReference))
	}
	r.fill(o) // the defaults fit, because Prepare has checked the size
	return o, nil
}

// fill sets an object's defaults, and reports whether they all fit.
func (r *Resource) fill(o Object) bool {
	if u, ok := o.(*unstructured.Unstructured); ok {
		return r.Custom == nil || r.schema().Fill(u.Object)
	}
	defaults.Fill(o)
	return true
}

// read decodes a manifest of any version, whose scalars may be strings.
func (r *Resource) read(manifest []byte) (Object, error) {
	if r.empty != nil && r.upgrade() == nil {
		if o := r.empty(); readExact(manifest, o) {
			return o, nil
		}
	}
	object, err := jsontree.Stored(manifest)
	if err != nil {
		return nil, err
	}
	return r.from(object)
}

// readExact is the fast path of read. It fails if any of the manifest's values needs converting.
func readExact(manifest []byte, into any) bool {
	// These fields are int-or-string, so a quoted number would be mistaken for a name.
	for _, key := range []string{`ort":"`, `Surge":"`, `vailable":"`} {
		for _, rest, found := bytes.Cut(manifest, []byte(key)); found; _, rest, found = bytes.Cut(rest, []byte(key)) {
			if after := bytes.TrimLeft(rest, "0123456789"); len(after) < len(rest) && bytes.HasPrefix(after, []byte(`"`)) {
				return false
			}
		}
	}
	return kjson.UnmarshalCaseSensitivePreserveInts(manifest, into) == nil
}

// upgrade returns the function that rewrites the kind's older forms, or nil.
func (r *Resource) upgrade() func(jsontree.Map) {
	switch {
	case r.is(autoscalerKind):
		return older.UpgradeAutoscaler
	case r.is("Ingress"):
		return older.UpgradeIngress
	case r.is("Event"):
		return r.renameEventFields
	}
	return nil
}

// from converts a tree of any version to an object in r's version. The tree must not be used afterwards.
func (r *Resource) from(object jsontree.Map) (Object, error) {
	if upgrade := r.upgrade(); upgrade != nil {
		upgrade(object)
	}
	if r.is(autoscalerKind) && r.Version == "v1" {
		// Decode into the Go type first, so that numbers written as strings do not end up in the annotations.
		newest := new(autoscalingv2.HorizontalPodAutoscaler)
		if err := jsontree.Into(object, newest); err != nil {
			return nil, err
		}
		object = jsontree.Of(newest)
		older.DowngradeAutoscaler(object)
	}
	object["apiVersion"], object["kind"] = r.APIVersion(), r.Kind
	if r.empty != nil {
		o := r.empty()
		return o, jsontree.Into(object, o)
	}
	if r.Group == kube.Gateway && (r.Custom == nil || r.Key("", "").Converted()) { // it may be older than its definition
		var meta metav1.ObjectMeta
		if err := jsontree.Into(jsontree.At(object, "metadata"), &meta); err != nil {
			return nil, err
		}
		object["metadata"] = jsontree.Of(&meta)
		tightenGateway(object["spec"])
	}
	if r.Custom != nil {
		r.schema().Prune(object)
	}
	return &unstructured.Unstructured{Object: object}, nil
}

// tightenGateway converts the numeric fields of Gateway API objects from strings to numbers, and removes nulls. That API has no Go types here.
func tightenGateway(value any) {
	for _, item := range jsontree.Items(value) {
		tightenGateway(item)
	}
	object := jsontree.At(value)
	for key, field := range object {
		if field != nil && (key == "labels" || key == "annotations" || key == "matchLabels" || key == "options") { // their keys are the user's
			continue
		}
		text, _ := field.(string)
		if n, ok := jsontree.Integer(text); ok && (key == "port" || key == "weight" || key == "statusCode" || key == "attempts") {
			object[key] = n
		} else if field == nil {
			delete(object, key)
		}
		tightenGateway(field)
	}
}

// Convert returns a copy of an object of another version of the kind in r's version, with its status.
func (r *Resource) Convert(o Object) (Object, error) { return r.from(treeOf(o)) }

// Copy returns a deep copy of an object. For a large custom object it is much faster than DeepCopyObject.
func Copy(o Object) Object {
	if _, custom := o.(*unstructured.Unstructured); custom {
		return &unstructured.Unstructured{Object: treeOf(o)}
	}
	return o.DeepCopyObject().(Object)
}

// treeOf returns the tree of an object, which shares no memory with it.
func treeOf(o Object) jsontree.Map {
	if u, ok := o.(*unstructured.Unstructured); ok {
		return jsontree.At(jsontree.Clone(u.Object))
	}
	return jsontree.Of(o)
}

func ownerReference(o kube.Owner) metav1.OwnerReference {
	return metav1.OwnerReference{
		APIVersion: o.APIVersion, Kind: o.Kind, Name: o.Name, UID: types.UID(o.UID), Controller: o.Controller, BlockOwnerDeletion: o.BlockDeletion,
	}
}

// Template returns the pod template of a revision, with the same defaults as Show gives its workload.
func Template(revision *kube.Revision) (*corev1.PodTemplateSpec, error) {
	t := new(corev1.PodTemplateSpec)
	if !readExact(revision.Template, t) {
		*t = corev1.PodTemplateSpec{}
		object, err := jsontree.Stored(revision.Template)
		if err == nil {
			err = jsontree.Into(object, t)
		}
		if err != nil {
			return nil, fmt.Errorf("reading the template of revision %d: %w", revision.Number, err)
		}
	}
	defaults.Fill(t)
	return t, nil
}
