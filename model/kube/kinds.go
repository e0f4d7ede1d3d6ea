package kube

import (
	"slices"
	"strings"
)

// The Kubernetes API groups, other than the core group, whose kinds are used in the conversion to Steppe jobs.
const (
	Apps        = "apps"
	Batch       = "batch"
	Autoscaling = "autoscaling"
	Policy      = "policy"
	Networking  = "networking.k8s.io"
	Gateway     = "gateway.networking.k8s.io"
)

// convertedKinds maps each kind that is converted to a job, variable or network policy to its API group.
var convertedKinds = map[string]string{
	"ConfigMap": "", "Secret": "", "PersistentVolume": "", "PersistentVolumeClaim": "", "Service": "", "Pod": "", "ReplicationController": "",
	"ServiceAccount": "", "Deployment": Apps, "StatefulSet": Apps, "DaemonSet": Apps, "ReplicaSet": Apps, "Job": Batch, "CronJob": Batch,
	"HorizontalPodAutoscaler": Autoscaling, "PodDisruptionBudget": Policy, "Ingress": Networking, "NetworkPolicy": Networking,
	"Gateway": Gateway, "HTTPRoute": Gateway,
}

// KeyOf returns the key of a Kubernetes object whose kind is used in the conversion to jobs. ok is false for other kinds.
func KeyOf(namespace, kind, name string) (key Key, ok bool) {
	group, ok := convertedKinds[kind]
	return Key{namespace, group, kind, name}, ok
}

// Converted reports whether the object's kind is among those that are read when a namespace's Kubernetes objects are converted to jobs.
func (k Key) Converted() bool {
	group, ok := convertedKinds[k.Kind]
	return ok && group == k.Group
}

// Converted is like Key.Converted, but false for an object with MemoDefined.
func (o *Object) Converted() bool { return o.Key.Converted() && o.Memo[MemoDefined] == "" }

// GatewayDefinition returns the key of the CustomResourceDefinition of a kind of Gateway API.
func GatewayDefinition(kind string) Key {
	plural := strings.Replace(strings.ToLower(kind)+"s", "classs", "classes", 1)
	return Key{Group: "apiextensions.k8s.io", Kind: "CustomResourceDefinition", Name: plural + "." + Gateway}
}

// IsLease reports whether the object is a Lease, with which controllers elect a leader.
func (k Key) IsLease() bool { return k.Group == "coordination.k8s.io" && k.Kind == "Lease" }

// Scalable reports whether the object's replicas are the count of its job.
func (k Key) Scalable() bool {
	return k.Converted() && slices.Contains([]string{"Deployment", "StatefulSet", "ReplicaSet", "ReplicationController"}, k.Kind)
}

// VariablePath returns the path of the variable that has the values of a ConfigMap or Secret, and "" for other kinds.
func (k Key) VariablePath() string {
	if k.Group == "" && (k.Kind == "ConfigMap" || k.Kind == "Secret") {
		return strings.ToLower(k.Kind) + "s/" + k.Name
	}
	return ""
}

// KeyOfVariable is the inverse of VariablePath.
func KeyOfVariable(namespace, path string) (key Key, ok bool) {
	dir, name, _ := strings.Cut(path, "/")
	kind := map[string]string{"configmaps": "ConfigMap", "secrets": "Secret"}[dir]
	return Key{Namespace: namespace, Kind: kind, Name: name}, kind != "" && name != "" && !strings.Contains(name, "/")
}

// DefinitionKind is the Kind of a Custom that is a CustomResourceDefinition.
const DefinitionKind = "CustomResourceDefinition.apiextensions.k8s.io"

// Custom is a CustomResourceDefinition or a custom resource, as read from a file.
type Custom struct {
	// Kind includes the API group, as in Website.example.com. Namespace is ignored for cluster-scoped kinds.
	Namespace, Kind, Version, Name string
	// Manifest is the object's JSON. An empty Manifest means that the object is to be deleted.
	Manifest string
}
