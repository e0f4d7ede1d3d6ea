package validate

import (
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	nodev1 "k8s.io/api/node/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/steppe-project/steppe/internal/optional"
)

const (
	immutable = "field is immutable: delete the object and create it again"
	frozen    = "field is immutable when `immutable` is set"
	// fixedInSet begins like the message of Kubernetes, which some tools look for.
	fixedInSet = "updates to statefulset spec for fields other than replicas, ordinals, template, updateStrategy, revisionHistoryLimit, " +
		"persistentVolumeClaimRetentionPolicy and minReadySeconds are forbidden: delete the StatefulSet and create it again, which keeps its volumes"
)

// fixed reports a change of a field. The error quotes no value, which may be a secret.
func (c checker) fixed(next, current any, detail string) {
	c.want(equality.Semantic.DeepEqual(next, current), field.OmitValueType{}, "%s", detail)
}

// Change reports the forbidden changes between two versions of an object, which have their defaults. It may modify both.
func Change(next, current any) field.ErrorList {
	c := checker{errs: new(field.ErrorList)}
	switch spec := c.at("spec"); o := next.(type) {
	case *appsv1.Deployment:
		spec.fixedSelector(o.Spec.Selector, current.(*appsv1.Deployment).Spec.Selector)
	case *appsv1.DaemonSet:
		spec.fixedSelector(o.Spec.Selector, current.(*appsv1.DaemonSet).Spec.Selector)
	case *appsv1.ReplicaSet:
		spec.fixedSelector(o.Spec.Selector, current.(*appsv1.ReplicaSet).Spec.Selector)
	case *appsv1.StatefulSet:
		old := current.(*appsv1.StatefulSet)
		spec.fixedSelector(o.Spec.Selector, old.Spec.Selector)
		spec.at("serviceName").fixed(o.Spec.ServiceName, old.Spec.ServiceName, fixedInSet)
		spec.at("podManagementPolicy").fixed(o.Spec.PodManagementPolicy, old.Spec.PodManagementPolicy, fixedInSet)
		spec.at("volumeClaimTemplates").fixed(claimTemplates(o), claimTemplates(old), fixedInSet)
	case *batchv1.Job:
		spec.jobChange(o, current.(*batchv1.Job))
	case *corev1.Pod:
		old := current.(*corev1.Pod)
		TakeChanges(&old.Spec, &o.Spec)
		keepAssigned(&o.Spec.NodeName, old.Spec.NodeName)
		if o.Spec.EphemeralContainers == nil {
			o.Spec.EphemeralContainers = old.Spec.EphemeralContainers
		}
		spec.fixed(o.Spec, old.Spec, "a pod can only change its images, shorten activeDeadlineSeconds and lose schedulingGates: delete it and create it again")
	case *corev1.PersistentVolumeClaim:
		old := current.(*corev1.PersistentVolumeClaim)
		spec.at("resources", "requests", "storage").forbid(o.Spec.Resources.Requests.Storage().Cmp(*old.Spec.Resources.Requests.Storage()) < 0,
			"a volume cannot shrink")
		delete(o.Spec.Resources.Requests, corev1.ResourceStorage)
		delete(old.Spec.Resources.Requests, corev1.ResourceStorage)
		keepAssigned(&o.Spec.VolumeName, old.Spec.VolumeName)
		keepAssigned(&o.Spec.StorageClassName, old.Spec.StorageClassName)
		spec.fixed(o.Spec, old.Spec, "only the size of a claim can change: create another claim")
	case *corev1.Service:
		spec.serviceChange(&o.Spec, &current.(*corev1.Service).Spec)
	default:
		c.otherChange(next, current)
	}
	return *c.errs
}

func (c checker) otherChange(next, current any) {
	switch o := next.(type) {
	case *corev1.ConfigMap:
		if old := current.(*corev1.ConfigMap); optional.Value(old.Immutable) {
			c.at("immutable").fixed(o.Immutable, old.Immutable, frozen)
			c.at("data").fixed(Values(o), Values(old), frozen)
		}
	case *corev1.Secret:
		old := current.(*corev1.Secret)
		c.at("type").fixed(o.Type, old.Type, immutable)
		if optional.Value(old.Immutable) {
			c.at("immutable").fixed(o.Immutable, old.Immutable, frozen)
			c.at("data").fixed(o.Data, old.Data, frozen)
		}
	case *rbacv1.RoleBinding:
		c.at("roleRef").fixed(o.RoleRef, current.(*rbacv1.RoleBinding).RoleRef, "cannot change roleRef")
	case *rbacv1.ClusterRoleBinding:
		c.at("roleRef").fixed(o.RoleRef, current.(*rbacv1.ClusterRoleBinding).RoleRef, "cannot change roleRef")
	case *storagev1.StorageClass:
		old := current.(*storagev1.StorageClass)
		c.at("provisioner").fixed(o.Provisioner, old.Provisioner, immutable)
		c.at("parameters").fixed(o.Parameters, old.Parameters, immutable)
		c.at("reclaimPolicy").fixed(o.ReclaimPolicy, old.ReclaimPolicy, immutable)
		c.at("volumeBindingMode").fixed(o.VolumeBindingMode, old.VolumeBindingMode, immutable)
	case *networkingv1.IngressClass:
		c.at("spec", "controller").fixed(o.Spec.Controller, current.(*networkingv1.IngressClass).Spec.Controller, immutable)
	case *discoveryv1.EndpointSlice:
		c.at("addressType").fixed(o.AddressType, current.(*discoveryv1.EndpointSlice).AddressType, immutable)
	case *nodev1.RuntimeClass:
		c.at("handler").fixed(o.Handler, current.(*nodev1.RuntimeClass).Handler, immutable)
	case *schedulingv1.PriorityClass:
		old := current.(*schedulingv1.PriorityClass)
		c.at("value").fixed(o.Value, old.Value, immutable)
		c.at("preemptionPolicy").fixed(o.PreemptionPolicy, old.PreemptionPolicy, immutable)
	}
}

// fixedSelector lets a workload of steppe apply, which may have no selector, get one.
func (c checker) fixedSelector(next, current *metav1.LabelSelector) {
	if current != nil {
		c.at("selector").fixed(next, current, immutable)
	}
}

func (c checker) jobChange(o, old *batchv1.Job) {
	s, was := &o.Spec, &old.Spec
	if optional.Value(was.Suspend) && old.Status.StartTime == nil { // a queue chooses its nodes before it lets it begin
		t, pod := &s.Template, &was.Template.Spec
		was.Template.Labels, was.Template.Annotations = t.Labels, t.Annotations
		pod.NodeSelector, pod.Tolerations, pod.SchedulingGates = t.Spec.NodeSelector, t.Spec.Tolerations, t.Spec.SchedulingGates
		if optional.Value(pod.Affinity).PodAffinity == nil && optional.Value(pod.Affinity).PodAntiAffinity == nil {
			pod.Affinity = nil
			if nodes := optional.Value(t.Spec.Affinity).NodeAffinity; nodes != nil {
				pod.Affinity = &corev1.Affinity{NodeAffinity: nodes}
			}
		}
	}
	if optional.Value(s.CompletionMode) != batchv1.IndexedCompletion || optional.Value(s.Completions) != optional.Value(s.Parallelism) {
		c.at("completions").fixed(s.Completions, was.Completions, immutable)
	}
	c.at("selector").fixed(s.Selector, was.Selector, immutable)
	c.at("template").fixed(s.Template, was.Template, immutable)
	c.at("completionMode").fixed(s.CompletionMode, was.CompletionMode, immutable)
	c.at("podFailurePolicy").fixed(s.PodFailurePolicy, was.PodFailurePolicy, immutable)
	c.at("successPolicy").fixed(s.SuccessPolicy, was.SuccessPolicy, immutable)
	c.at("backoffLimitPerIndex").fixed(s.BackoffLimitPerIndex, was.BackoffLimitPerIndex, immutable)
}

// serviceChange lets any address stand for the assigned one, because a manifest's own is not the one that its Service gets.
func (c checker) serviceChange(s, was *corev1.ServiceSpec) {
	if s.ClusterIP != "" && s.Type != corev1.ServiceTypeExternalName && was.Type != corev1.ServiceTypeExternalName {
		c.at("clusterIP").fixed(s.ClusterIP == corev1.ClusterIPNone, was.ClusterIP == corev1.ClusterIPNone, "may not change once set")
	}
	if s.Type == corev1.ServiceTypeLoadBalancer && was.Type == corev1.ServiceTypeLoadBalancer {
		c.at("loadBalancerClass").fixed(s.LoadBalancerClass, was.LoadBalancerClass, "may not change once set")
	}
}

// claimTemplates returns a StatefulSet's templates without the fields that clients send or leave out at will.
func claimTemplates(set *appsv1.StatefulSet) (list []corev1.PersistentVolumeClaim) {
	for _, c := range set.Spec.VolumeClaimTemplates {
		meta := metav1.ObjectMeta{Name: c.Name, Labels: c.Labels, Annotations: c.Annotations}
		list = append(list, corev1.PersistentVolumeClaim{ObjectMeta: meta, Spec: c.Spec})
	}
	return list
}

// keepAssigned restores a value that the cluster assigned if the client has left the field empty.
func keepAssigned[T comparable](field *T, assigned T) {
	var zero T
	if *field == zero {
		*field = assigned
	}
}

// TakeChanges copies what may change in a pod.
func TakeChanges(to, from *corev1.PodSpec) {
	if d := from.ActiveDeadlineSeconds; d != nil && (to.ActiveDeadlineSeconds == nil || *d <= *to.ActiveDeadlineSeconds) {
		to.ActiveDeadlineSeconds = d
	}
	if len(to.SchedulingGates) > 0 { // a queue chooses its nodes before it opens the gate
		if labels.SelectorFromValidatedSet(to.NodeSelector).Matches(labels.Set(from.NodeSelector)) {
			to.NodeSelector = from.NodeSelector
		}
		if !slices.ContainsFunc(from.SchedulingGates, func(g corev1.PodSchedulingGate) bool { return !slices.Contains(to.SchedulingGates, g) }) {
			to.SchedulingGates = from.SchedulingGates
		}
	}
	for i := range min(len(to.Containers), len(from.Containers)) {
		to.Containers[i].Image = from.Containers[i].Image
	}
	for i := range min(len(to.InitContainers), len(from.InitContainers)) {
		to.InitContainers[i].Image = from.InitContainers[i].Image
	}
}
