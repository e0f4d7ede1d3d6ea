package defaults

//lint:file-ignore SA1019 Clients still write Endpoints.

import (
	registrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// stored handles the kinds that are not converted.
func (d direction) stored(object any) {
	switch o := object.(type) {
	case *storagev1.StorageClass:
		pointer(d, &o.ReclaimPolicy, corev1.PersistentVolumeReclaimDelete)
		pointer(d, &o.VolumeBindingMode, storagev1.VolumeBindingImmediate)
	case *networkingv1.IngressClass:
		if p := o.Spec.Parameters; p != nil {
			pointer(d, &p.Scope, networkingv1.IngressClassParametersReferenceScopeCluster)
		}
	case *schedulingv1.PriorityClass:
		pointer(d, &o.PreemptionPolicy, corev1.PreemptLowerPriority)
	case *rbacv1.RoleBinding:
		d.binding(&o.RoleRef, o.Subjects)
	case *rbacv1.ClusterRoleBinding:
		d.binding(&o.RoleRef, o.Subjects)
	case *corev1.Endpoints:
		for _, s := range o.Subsets {
			for i := range s.Ports {
				value(d, &s.Ports[i].Protocol, corev1.ProtocolTCP)
			}
		}
	case *discoveryv1.EndpointSlice:
		for i := range o.Ports {
			pointer(d, &o.Ports[i].Name, "")
			pointer(d, &o.Ports[i].Protocol, corev1.ProtocolTCP)
		}
	case *corev1.LimitRange:
		for i := range o.Spec.Limits {
			d.limits(&o.Spec.Limits[i])
		}
	case *registrationv1.MutatingWebhookConfiguration:
		for i := range o.Webhooks {
			h := &o.Webhooks[i]
			d.webhook(&h.ClientConfig, &h.FailurePolicy, &h.TimeoutSeconds, h.Rules)
			d.matching(&h.MatchPolicy, &h.NamespaceSelector, &h.ObjectSelector)
			pointer(d, &h.ReinvocationPolicy, registrationv1.NeverReinvocationPolicy)
		}
	case *registrationv1.ValidatingWebhookConfiguration:
		for i := range o.Webhooks {
			h := &o.Webhooks[i]
			d.webhook(&h.ClientConfig, &h.FailurePolicy, &h.TimeoutSeconds, h.Rules)
			d.matching(&h.MatchPolicy, &h.NamespaceSelector, &h.ObjectSelector)
		}
	case *registrationv1.ValidatingAdmissionPolicy:
		pointer(d, &o.Spec.FailurePolicy, registrationv1.Fail)
		nested(d, &o.Spec.MatchConstraints, false, d.matchResources)
	case *registrationv1.ValidatingAdmissionPolicyBinding:
		nested(d, &o.Spec.MatchResources, false, d.matchResources)
	}
}

func (d direction) binding(role *rbacv1.RoleRef, subjects []rbacv1.Subject) {
	value(d, &role.APIGroup, rbacv1.GroupName)
	for i, s := range subjects {
		if s.Kind == rbacv1.UserKind || s.Kind == rbacv1.GroupKind {
			value(d, &subjects[i].APIGroup, rbacv1.GroupName)
		}
	}
}

// limits gives containers their maximum as a limit, and their limit or else their minimum as a request.
func (d direction) limits(item *corev1.LimitRangeItem) {
	inherit := func(list *corev1.ResourceList, from corev1.ResourceList) {
		for name, amount := range from {
			if _, has := (*list)[name]; has {
				continue
			}
			if *list == nil {
				*list = corev1.ResourceList{}
			}
			(*list)[name] = amount.DeepCopy()
		}
	}
	if d == fill && item.Type == corev1.LimitTypeContainer {
		inherit(&item.Default, item.Max)
		inherit(&item.DefaultRequest, item.Default)
		inherit(&item.DefaultRequest, item.Min)
	}
}

func (d direction) webhook(client *registrationv1.WebhookClientConfig, failure **registrationv1.FailurePolicyType, timeout **int32,
	rules []registrationv1.RuleWithOperations,
) {
	pointer(d, failure, registrationv1.Fail)
	pointer(d, timeout, 10)
	if client.Service != nil {
		pointer(d, &client.Service.Port, 443)
	}
	for i := range rules {
		pointer(d, &rules[i].Scope, registrationv1.AllScopes)
	}
}

func (d direction) matching(policy **registrationv1.MatchPolicyType, namespaces, objects **metav1.LabelSelector) {
	pointer(d, policy, registrationv1.Equivalent)
	nested(d, namespaces, true, func(*metav1.LabelSelector) {})
	nested(d, objects, true, func(*metav1.LabelSelector) {})
}

func (d direction) matchResources(m *registrationv1.MatchResources) {
	d.matching(&m.MatchPolicy, &m.NamespaceSelector, &m.ObjectSelector)
	for _, rules := range [][]registrationv1.NamedRuleWithOperations{m.ResourceRules, m.ExcludeResourceRules} {
		for i := range rules {
			pointer(d, &rules[i].Scope, registrationv1.AllScopes)
		}
	}
}
