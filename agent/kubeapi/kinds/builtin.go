package kinds

//lint:file-ignore SA1019 Clients still read Endpoints.

import (
	"slices"
	"strings"
	"sync"

	appsv1 "k8s.io/api/apps/v1"
	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	eventsv1 "k8s.io/api/events/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/internal/seq"
)

// API groups that get special handling.
const (
	Extensions   = "apiextensions.k8s.io"
	Registration = "apiregistration.k8s.io"
	Metrics      = "metrics.k8s.io"
)

// DefinitionKind is the kind that defines custom resources.
const DefinitionKind = "CustomResourceDefinition"

const autoscalerKind = "HorizontalPodAutoscaler"

// Scale, Eviction and TokenRequest are the bodies of subresources, and are not in Builtin.
var (
	Scale    = sync.OnceValue(func() *Resource { return typed[autoscalingv1.Scale]("autoscaling/v1", "Scale", "scales", Derived) })
	Eviction = sync.OnceValue(func() *Resource { return typed[policyv1.Eviction]("policy/v1", "Eviction", "evictions", Review) })

	TokenRequest = sync.OnceValue(func() *Resource {
		return typed[authenticationv1.TokenRequest]("authentication.k8s.io/v1", "TokenRequest", "tokenrequests", Review)
	})
)

// Builtin returns the resources that every cluster has. Of several versions of a kind, the preferred one is first.
var Builtin = sync.OnceValue(func() []*Resource {
	all := slices.Concat(coreResources(), workloadResources(), otherResources(), extensionResources())
	for _, r := range all {
		if r.Role == Converted && (r.empty == nil || jsontree.Fields(r.goType().Elem())["status"].Type != nil) {
			r.Subresources = append(r.Subresources, "status")
		}
	}
	autoscalers := seq.Select(all, func(r *Resource) bool { return r.is(autoscalerKind) })
	for _, r := range autoscalers {
		r.versions = autoscalers
	}
	return all
})

// Lookup returns the preferred version of a built-in kind, or nil.
func Lookup(group, kind string) *Resource {
	return seq.Find(slices.Values(Builtin()), func(r *Resource) bool { return r.Group == group && r.Kind == kind })
}

// typed declares a namespaced resource with a Go type. names are its plural and its short names.
func typed[T any, P interface {
	*T
	Object
}](apiVersion, kind, names string, role Role) *Resource {
	r := untyped(apiVersion, kind, names, role)
	r.empty = func() Object { return P(new(T)) }
	return r
}

func untyped(apiVersion, kind, names string, role Role) *Resource {
	gvk, words := schema.FromAPIVersionAndKind(apiVersion, kind), strings.Fields(names)
	r := &Resource{
		Group: gvk.Group, Version: gvk.Version, Kind: kind, Plural: words[0], Singular: strings.ToLower(kind), ShortNames: words[1:],
		Namespaced: true, Role: role,
	}
	r.declared = sync.OnceValue(r.builtinSchema)
	r.merger = sync.OnceValues(r.newMerger)
	return r
}

func (r *Resource) clusterWide() *Resource {
	r.Namespaced = false
	return r
}

// inAll puts the resource into the category of kubectl get all.
func (r *Resource) inAll() *Resource {
	r.Categories = []string{"all"}
	return r
}

func (r *Resource) with(subresources ...string) *Resource {
	r.Subresources = subresources
	return r
}

func (r *Resource) because(noEffect string) *Resource {
	r.NoEffect = noEffect
	return r
}

func coreResources() []*Resource {
	return []*Resource{
		typed[corev1.ConfigMap]("v1", "ConfigMap", "configmaps cm", Converted),
		typed[corev1.Endpoints]("v1", "Endpoints", "endpoints ep", Stored),
		typed[corev1.Event]("v1", "Event", "events ev", Stored),
		typed[corev1.Namespace]("v1", "Namespace", "namespaces ns", Converted).clusterWide(),
		typed[corev1.Node]("v1", "Node", "nodes no", Derived).clusterWide().with("proxy"),
		typed[corev1.PersistentVolume]("v1", "PersistentVolume", "persistentvolumes pv", Converted).clusterWide(),
		typed[corev1.PersistentVolumeClaim]("v1", "PersistentVolumeClaim", "persistentvolumeclaims pvc", Converted),
		typed[corev1.Pod]("v1", "Pod", "pods po", Converted).inAll().with("attach", "ephemeralcontainers", "eviction", "exec", "log", "portforward", "proxy"),
		typed[corev1.ReplicationController]("v1", "ReplicationController", "replicationcontrollers rc", Converted).inAll().with("scale"),
		typed[corev1.Secret]("v1", "Secret", "secrets", Converted),
		typed[corev1.Service]("v1", "Service", "services svc", Converted).inAll().with("proxy"),
		typed[corev1.ServiceAccount]("v1", "ServiceAccount", "serviceaccounts sa", Converted).with("token"),
	}
}

func workloadResources() []*Resource {
	return []*Resource{
		typed[appsv1.ControllerRevision]("apps/v1", "ControllerRevision", "controllerrevisions", Derived),
		typed[appsv1.DaemonSet]("apps/v1", "DaemonSet", "daemonsets ds", Converted).inAll(),
		typed[appsv1.Deployment]("apps/v1", "Deployment", "deployments deploy", Converted).inAll().with("scale"),
		typed[appsv1.ReplicaSet]("apps/v1", "ReplicaSet", "replicasets rs", Converted).inAll().with("scale"),
		typed[appsv1.StatefulSet]("apps/v1", "StatefulSet", "statefulsets sts", Converted).inAll().with("scale"),
		typed[autoscalingv2.HorizontalPodAutoscaler]("autoscaling/v2", "HorizontalPodAutoscaler", "horizontalpodautoscalers hpa", Converted).inAll(),
		typed[autoscalingv1.HorizontalPodAutoscaler]("autoscaling/v1", "HorizontalPodAutoscaler", "horizontalpodautoscalers hpa", Converted).inAll(),
		typed[batchv1.CronJob]("batch/v1", "CronJob", "cronjobs cj", Converted).inAll(),
		typed[batchv1.Job]("batch/v1", "Job", "jobs", Converted).inAll(),
	}
}

func otherResources() []*Resource {
	const rbac = "rbac.authorization.k8s.io/v1"
	return []*Resource{
		untyped(Extensions+"/v1", "CustomResourceDefinition", "customresourcedefinitions crd crds", Stored).clusterWide().with("status"),
		typed[authenticationv1.SelfSubjectReview]("authentication.k8s.io/v1", "SelfSubjectReview", "selfsubjectreviews", Review).clusterWide(),
		typed[authenticationv1.TokenReview]("authentication.k8s.io/v1", "TokenReview", "tokenreviews", Review).clusterWide(),
		typed[authorizationv1.LocalSubjectAccessReview]("authorization.k8s.io/v1", "LocalSubjectAccessReview", "localsubjectaccessreviews", Review),
		typed[authorizationv1.SubjectAccessReview]("authorization.k8s.io/v1", "SubjectAccessReview", "subjectaccessreviews", Review).clusterWide(),
		typed[authorizationv1.SelfSubjectAccessReview]("authorization.k8s.io/v1", "SelfSubjectAccessReview", "selfsubjectaccessreviews", Review).clusterWide(),
		typed[authorizationv1.SelfSubjectRulesReview]("authorization.k8s.io/v1", "SelfSubjectRulesReview", "selfsubjectrulesreviews", Review).clusterWide(),
		typed[coordinationv1.Lease]("coordination.k8s.io/v1", "Lease", "leases", Stored),
		typed[discoveryv1.EndpointSlice]("discovery.k8s.io/v1", "EndpointSlice", "endpointslices", Stored),
		typed[eventsv1.Event]("events.k8s.io/v1", "Event", "events ev", Stored),
		untyped("gateway.networking.k8s.io/v1", "Gateway", "gateways gtw", Converted),
		untyped("gateway.networking.k8s.io/v1", "HTTPRoute", "httproutes", Converted),
		untyped(Metrics+"/v1beta1", "NodeMetrics", "nodes", Derived).clusterWide(),
		untyped(Metrics+"/v1beta1", "PodMetrics", "pods", Derived),
		typed[networkingv1.Ingress]("networking.k8s.io/v1", "Ingress", "ingresses ing", Converted),
		typed[networkingv1.IngressClass]("networking.k8s.io/v1", "IngressClass", "ingressclasses", Stored).clusterWide(),
		typed[networkingv1.NetworkPolicy]("networking.k8s.io/v1", "NetworkPolicy", "networkpolicies netpol", Converted),
		typed[policyv1.PodDisruptionBudget]("policy/v1", "PodDisruptionBudget", "poddisruptionbudgets pdb", Converted),
		typed[rbacv1.ClusterRole](rbac, "ClusterRole", "clusterroles", Stored).clusterWide(),
		typed[rbacv1.ClusterRoleBinding](rbac, "ClusterRoleBinding", "clusterrolebindings", Stored).clusterWide(),
		typed[rbacv1.Role](rbac, "Role", "roles", Stored),
		typed[rbacv1.RoleBinding](rbac, "RoleBinding", "rolebindings", Stored),
	}
}
