package kinds

import (
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	nodev1 "k8s.io/api/node/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// This file has the validation rules that Kubernetes enforces and Steppe's converter does not.

// selection returns the selector and the template of a workload of the group apps, and otherwise nil.
func selection(o Object) (*metav1.LabelSelector, *corev1.PodTemplateSpec) {
	switch o := o.(type) {
	case *appsv1.Deployment:
		return o.Spec.Selector, &o.Spec.Template
	case *appsv1.StatefulSet:
		return o.Spec.Selector, &o.Spec.Template
	case *appsv1.DaemonSet:
		return o.Spec.Selector, &o.Spec.Template
	case *appsv1.ReplicaSet:
		return o.Spec.Selector, &o.Spec.Template
	}
	return nil, nil
}

func faultsOf(o Object) field.ErrorList {
	spec := field.NewPath("spec")
	switch o := o.(type) {
	case *corev1.ConfigMap:
		return configMapFaults(o)
	case *corev1.Secret:
		return secretFaults(o)
	case *batchv1.Job:
		return templateFaults(spec, &o.Spec.Template)
	case *batchv1.CronJob:
		return templateFaults(spec.Child("jobTemplate", "spec"), &o.Spec.JobTemplate.Spec.Template)
	}
	selector, template := selection(o)
	if template == nil {
		return nil
	}
	errs := metav1validation.ValidateLabelSelector(selector, metav1validation.LabelSelectorValidationOptions{}, spec.Child("selector"))
	if selector == nil || len(selector.MatchLabels)+len(selector.MatchExpressions) == 0 {
		errs = append(errs, field.Required(spec.Child("selector"), "write matchLabels with labels of the template"))
	}
	if d, ok := o.(*appsv1.Deployment); ok && d.Spec.Strategy.Type == appsv1.RecreateDeploymentStrategyType && d.Spec.Strategy.RollingUpdate != nil {
		errs = append(errs, field.Forbidden(spec.Child("strategy", "rollingUpdate"), "it does not go with the type Recreate: set it to null"))
	}
	return append(errs, templateFaults(spec, template)...)
}

func templateFaults(spec *field.Path, t *corev1.PodTemplateSpec) field.ErrorList {
	path := spec.Child("template", "metadata")
	return append(metav1validation.ValidateLabels(t.Labels, path.Child("labels")), validation.ValidateAnnotations(t.Annotations, path.Child("annotations"))...)
}

// forbiddenChanges reports changes to immutable fields between two defaulted objects. It may modify both, and its errors quote no value.
func forbiddenChanges(next, current Object) (errs field.ErrorList) {
	spec := field.NewPath("spec")
	fixed := func(path *field.Path, a, b any, detail string) {
		if !equality.Semantic.DeepEqual(a, b) {
			errs = append(errs, field.Invalid(path, field.OmitValueType{}, detail))
		}
	}
	const immutable, frozen = "field is immutable: delete the object and create it again", "field is immutable when `immutable` is set"
	switch o := next.(type) {
	case *batchv1.Job:
		old := current.(*batchv1.Job)
		fixed(spec.Child("selector"), o.Spec.Selector, old.Spec.Selector, immutable)
		fixed(spec.Child("template"), o.Spec.Template, old.Spec.Template, immutable)
	case *appsv1.StatefulSet:
		old := current.(*appsv1.StatefulSet)
		fixed(spec.Child("serviceName"), o.Spec.ServiceName, old.Spec.ServiceName, fixedInSet)
		fixed(spec.Child("podManagementPolicy"), o.Spec.PodManagementPolicy, old.Spec.PodManagementPolicy, fixedInSet)
		fixed(spec.Child("volumeClaimTemplates"), claimTemplates(o), claimTemplates(old), fixedInSet)
	case *corev1.Pod:
		old := current.(*corev1.Pod)
		takeImages(&old.Spec, &o.Spec)
		keepAssigned(&o.Spec.NodeName, old.Spec.NodeName)
		if o.Spec.EphemeralContainers == nil {
			o.Spec.EphemeralContainers = old.Spec.EphemeralContainers
		}
		fixed(spec, o.Spec, old.Spec, "only the images of a pod can change: delete it and create it again")
	case *corev1.PersistentVolumeClaim:
		old := current.(*corev1.PersistentVolumeClaim)
		old.Spec.Resources.Requests = o.Spec.Resources.Requests
		keepAssigned(&o.Spec.VolumeName, old.Spec.VolumeName)
		keepAssigned(&o.Spec.StorageClassName, old.Spec.StorageClassName)
		fixed(spec, o.Spec, old.Spec, "only resources.requests of a claim can change: create another claim")
	case *nodev1.RuntimeClass:
		fixed(field.NewPath("handler"), o.Handler, current.(*nodev1.RuntimeClass).Handler, immutable)
	case *schedulingv1.PriorityClass:
		fixed(field.NewPath("value"), o.Value, current.(*schedulingv1.PriorityClass).Value, immutable)
	case *corev1.ConfigMap:
		if old := current.(*corev1.ConfigMap); old.Immutable != nil && *old.Immutable {
			fixed(field.NewPath("immutable"), o.Immutable, old.Immutable, frozen)
			fixed(field.NewPath("data"), valuesOf(o), valuesOf(old), frozen)
		}
	case *corev1.Secret:
		old := current.(*corev1.Secret)
		fixed(field.NewPath("type"), o.Type, old.Type, immutable)
		if old.Immutable != nil && *old.Immutable {
			fixed(field.NewPath("immutable"), o.Immutable, old.Immutable, frozen)
			fixed(field.NewPath("data"), o.Data, old.Data, frozen)
		}
	}
	if old, _ := selection(current); old != nil {
		selector, _ := selection(next)
		fixed(spec.Child("selector"), selector, old, immutable)
	}
	return errs
}

// fixedInSet begins like the message of Kubernetes, which some tools look for.
const fixedInSet = "updates to statefulset spec for fields other than replicas, ordinals, template, updateStrategy, revisionHistoryLimit, " +
	"persistentVolumeClaimRetentionPolicy and minReadySeconds are forbidden: delete the StatefulSet and create it again, which keeps its volumes"

// claimTemplates returns a StatefulSet's templates without the fields that clients send or leave out at will.
func claimTemplates(set *appsv1.StatefulSet) (list []corev1.PersistentVolumeClaim) {
	for _, c := range set.Spec.VolumeClaimTemplates {
		meta := metav1.ObjectMeta{Name: c.Name, Labels: c.Labels, Annotations: c.Annotations}
		list = append(list, corev1.PersistentVolumeClaim{ObjectMeta: meta, Spec: c.Spec})
	}
	return list
}

// CheckChange returns an error if Kubernetes would not let an object of a built-in kind become next.
func (r *Resource) CheckChange(next, current Object) error {
	return forbiddenChanges(r.Effective(next), r.Effective(current)).ToAggregate()
}

// keepAssigned restores a value that the cluster assigned if the client has left the field empty.
func keepAssigned[T comparable](field *T, assigned T) {
	var zero T
	if *field == zero {
		*field = assigned
	}
}

func takeImages(to, from *corev1.PodSpec) {
	for i := range min(len(to.Containers), len(from.Containers)) {
		to.Containers[i].Image = from.Containers[i].Image
	}
	for i := range min(len(to.InitContainers), len(from.InitContainers)) {
		to.InitContainers[i].Image = from.InitContainers[i].Image
	}
}

// PodTemplate returns the template of a workload's pods, and nil for any other object.
func PodTemplate(o Object) *corev1.PodTemplateSpec {
	switch o := o.(type) {
	case *batchv1.Job:
		return &o.Spec.Template
	case *batchv1.CronJob:
		return &o.Spec.JobTemplate.Spec.Template
	case *corev1.ReplicationController:
		return o.Spec.Template
	}
	_, template := selection(o)
	return template
}
