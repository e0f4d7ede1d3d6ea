package view

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/agent/kubeapi/webhook"
)

// InjectedAnnotation records on a stored workload what webhooks and LimitRanges have changed in its template; see webhook.Changes.
// Its job and its pods have those changes. The workload is shown without them, as in Kubernetes.
const InjectedAnnotation = "steppe.io/injected"

// WithoutInjected returns a workload as its author wrote it, and any other object as it is. The object may be nil.
func WithoutInjected(o kinds.Object) kinds.Object {
	if kinds.PodTemplate(o) == nil || o.GetAnnotations()[InjectedAnnotation] == "" {
		return o
	}
	o = kinds.Copy(o)
	template, annotations := kinds.PodTemplate(o), o.GetAnnotations()
	*template = *undone(template, annotations[InjectedAnnotation])
	delete(annotations, InjectedAnnotation)
	o.SetAnnotations(choose(len(annotations) > 0, annotations, nil))
	return o
}

// undone returns a template without some changes, and does not modify it.
func undone(t *corev1.PodTemplateSpec, changes string) *corev1.PodTemplateSpec {
	clean := new(corev1.PodTemplateSpec)
	if changes == "" || jsontree.Into(webhook.Undo(jsontree.Of(t), changes), clean) != nil {
		return t
	}
	return clean
}
