package kinds

import (
	"encoding/json"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/defaults"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/validate"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/kube"
)

// revisionAnnotation is the annotation with a Deployment's revision number. It is computed from the Deployment's revisions rather than stored.
const revisionAnnotation = "deployment.kubernetes.io/revision"

// Record is the stored form of an object.
type Record struct {
	// Row is the record for the state store. Only its Key, Manifest, Managers, Owners and Finalizers are set.
	Row kube.Object
	// Values holds the data of a ConfigMap or Secret, which is stored in a Steppe variable. LastApplied is its
	// last-applied-configuration annotation. Both are kept out of the manifest.
	Values      map[string]string
	LastApplied string
}

// Row returns the record to store for a prepared object, without modifying the object. old is the stored row, or nil.
//
// It is the inverse of Show. Fields that the client has not changed keep their stored form, and fields that equal their
// defaults are not added. A new object keeps the defaults that it sets explicitly.
func (r *Resource) Row(next Object, old *kube.Object) (s Record, err error) {
	s.Row = kube.Object{Key: r.Key(next.GetNamespace(), next.GetName()), Finalizers: slices.Clone(next.GetFinalizers())}
	if owners := next.GetOwnerReferences(); len(owners) > 0 {
		s.Row.Owners = seq.Map(owners, owner)
	}
	if managers := next.GetManagedFields(); len(managers) > 0 {
		if s.Row.Managers, err = json.Marshal(managers); err != nil {
			return Record{}, err
		}
	}
	manifest, err := r.newest().manifest(next, old)
	if err != nil {
		return Record{}, err
	}
	if s.Row.Key.VariablePath() != "" {
		s.LastApplied = next.GetAnnotations()[corev1.LastAppliedConfigAnnotation]
		s.Values = r.markValues(manifest, next)
	}
	s.Row.Manifest = jsontree.Encode(manifest)
	if size := max(len(s.Row.Manifest), len(s.Row.Managers)); size > kube.MaxObjectBytes {
		return Record{}, tooLarge("the %s %q has %d bytes, and the limit is %d", r.Kind, next.GetName(), size, kube.MaxObjectBytes)
	}
	return s, nil
}

func owner(o metav1.OwnerReference) kube.Owner {
	return kube.Owner{APIVersion: o.APIVersion, Kind: o.Kind, Name: o.Name, UID: string(o.UID), Controller: o.Controller, BlockDeletion: o.BlockOwnerDeletion}
}

// newest returns the version in which a built-in kind is stored.
func (r *Resource) newest() *Resource {
	if r.isNewerEvent() {
		return Lookup("", "Event")
	}
	if r.Custom == nil && len(r.versions) > 0 {
		return r.versions[0]
	}
	return r
}

// markValues records the keys of a ConfigMap or Secret in its manifest, without their values. It returns the values, to be
// stored in a Steppe variable.
func (r *Resource) markValues(manifest jsontree.Map, o Object) map[string]string {
	key := "data"
	if r.is("ConfigMap") {
		key = "binaryData"
	}
	items, marks := splitValues(o)
	if len(marks) > 0 || manifest[key] != nil {
		manifest[key] = marks
	}
	return items
}

// content returns the part of an object's tree that belongs in its manifest.
func (r *Resource) content(o Object) jsontree.Map {
	object := treeOf(o)
	meta := jsontree.Only(jsontree.At(object, "metadata"), "name", "generateName", "labels", "annotations")
	object["metadata"] = meta
	if r.derivesStatus() {
		delete(object, "status")
	}
	switch {
	case r.is("Deployment"):
		delete(jsontree.At(meta, "annotations"), revisionAnnotation)
	case r.is("Namespace"):
		delete(jsontree.At(meta, "labels"), corev1.LabelMetadataName)
	case r.is("ConfigMap"), r.is("Secret"):
		delete(jsontree.At(meta, "annotations"), corev1.LastAppliedConfigAnnotation)
		object = jsontree.Only(object, "apiVersion", "kind", "metadata", "type", "immutable")
	}
	for _, key := range []string{"labels", "annotations"} {
		if len(jsontree.At(meta, key)) == 0 {
			delete(meta, key)
		}
	}
	return object
}

func (r *Resource) manifest(next Object, old *kube.Object) (jsontree.Map, error) {
	if _, ok := next.(*unstructured.Unstructured); !ok {
		next = Copy(next)
	}
	var err error
	if r.is(autoscalerKind) || r.is("Event") {
		if next, err = r.Convert(next); err != nil {
			return nil, err
		}
	}
	if r.Role != Converted { // so that writing back what was read changes nothing
		defaults.Fill(next)
	}
	if old == nil || r.Role != Converted {
		return r.content(next), nil
	}
	shown, unshown := r.Show(old)
	written, unread := jsontree.Stored(old.Manifest)
	if unshown != nil || unread != nil {
		return r.content(next), nil // the stored manifest is unreadable, so replace it entirely
	}
	keepFixedSpec(next, shown)
	before, after := r.content(shown), r.content(next)
	// An older API version may keep fields in annotations, so upgrade the manifest before its annotations are removed.
	lostAnnotations := jsontree.At(before, "metadata", "annotations") != nil && jsontree.At(after, "metadata", "annotations") == nil
	if upgrade := r.upgrade(); upgrade != nil && (lostAnnotations || !reflect.DeepEqual(before["spec"], after["spec"])) {
		upgrade(written)
	}
	if r.empty != nil {
		next.SetUID(shown.GetUID())
		defaults.Strip(next)
	}
	manifest := jsontree.At(jsontree.Edit{Written: written, Shown: before, Next: after, Bare: r.content(next)}.Result(r.goType()))
	if template := jsontree.At(after, "spec", "template"); !reflect.DeepEqual(template, jsontree.At(before, "spec", "template")) {
		restoreTemplate(manifest, template, old.Revisions)
	}
	return manifest, nil
}

// keepFixedSpec copies the immutable fields from the stored object. Clients see derived values in them, such as a pod's node,
// which must not be saved in the manifest.
func keepFixedSpec(next, stored Object) {
	switch o := next.(type) {
	case *corev1.Pod:
		spec := stored.(*corev1.Pod).Spec.DeepCopy()
		validate.TakeChanges(spec, &o.Spec)
		o.Spec = *spec
	case *corev1.PersistentVolumeClaim:
		spec := stored.(*corev1.PersistentVolumeClaim).Spec.DeepCopy()
		spec.Resources.Requests = o.Spec.Resources.Requests
		o.Spec = *spec
	}
}

// restoreTemplate makes a rollback use the pod template exactly as it was first written, so that its hash matches the earlier revision.
func restoreTemplate(manifest, template jsontree.Map, revisions []kube.Revision) {
	for _, revision := range slices.Backward(revisions) {
		if shown, err := Template(&revision); err == nil && reflect.DeepEqual(jsontree.Of(shown), template) {
			jsontree.Ensure(manifest, "spec")["template"] = json.RawMessage(revision.Template)
			return
		}
	}
}
