package kinds

import (
	"encoding/json"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/kube"
)

// Show returns a stored object as clients see it, with its metadata and defaults, but without a derived status. The
// caller owns the result.
func (r *Resource) Show(row *kube.Object) (Object, error) {
	o := r.New()
	if err := json.Unmarshal(row.Manifest, o); err != nil {
		return nil, fmt.Errorf("reading the stored %s %q: %w", r.Kind, row.Key.Name, err)
	}
	o.GetObjectKind().SetGroupVersionKind(r.GroupVersionKind())
	o.SetNamespace(row.Key.Namespace)
	o.SetName(row.Key.Name)
	o.SetUID(types.UID(row.UID))
	o.SetResourceVersion(Version(row.ModifyIndex))
	o.SetGeneration(row.Generation)
	o.SetCreationTimestamp(metav1.NewTime(time.Unix(0, row.CreateTime)))
	if row.DeleteTime != 0 {
		o.SetDeletionTimestamp(new(metav1.NewTime(time.Unix(0, row.DeleteTime))))
	}
	o.SetFinalizers(append([]string(nil), row.Finalizers...))
	if len(row.Owners) > 0 {
		o.SetOwnerReferences(seq.Map(row.Owners, ownerReference))
	}
	return o, nil
}

func ownerReference(o kube.Owner) metav1.OwnerReference {
	return metav1.OwnerReference{
		APIVersion: o.APIVersion, Kind: o.Kind, Name: o.Name, UID: types.UID(o.UID), Controller: o.Controller, BlockOwnerDeletion: o.BlockDeletion,
	}
}

// Template returns the pod template of a revision, with the same defaults as Show gives its workload.
func Template(revision *kube.Revision) (*corev1.PodTemplateSpec, error) {
	t := new(corev1.PodTemplateSpec)
	return t, json.Unmarshal(revision.Template, t)
}
