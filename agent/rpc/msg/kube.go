package msg

import (
	"cmp"
	"context"
	"fmt"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/tenancy"
)

// Kubernetes objects.
var (
	// ObjectsWrite checks permissions with CheckObject for each object. The request's other parts need the same permissions as
	// their own methods.
	ObjectsWrite = rpc.Method[ObjectsWriteRequest, ObjectsWriteResponse]{Name: "Objects.Write",
		Forward: rpc.Leader, Keyed: true, Needs: rpc.HandlerDecides.Undoable()}
	// ObjectsList lists the Kubernetes objects that the caller may read, of the kinds that Steppe converts to jobs, variables
	// or policies.
	ObjectsList = rpc.Method[StatusRequest, ObjectsListResponse]{Name: "Objects.List", Forward: rpc.LeaderOrStale, Needs: rows(acl.ReadJob)}
	// ObjectRows lists the objects of all kinds but Event that the caller may read, for the console.
	ObjectRows = rpc.Method[ObjectRowsQuery, ObjectRowsResponse]{Name: "Standing.Objects", Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob)}
	// ObjectsIndex returns the log index that a server must have applied in order to see every acknowledged write.
	ObjectsIndex = rpc.Method[Empty, WriteMeta]{Name: "Objects.Index", Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
)

// ObjectsListResponse has a namespace's Kubernetes objects and the cluster-scoped ones, oldest first. Their fields Revisions
// and Sealed are left empty.
type ObjectsListResponse struct {
	QueryMeta
	// Basis is a fingerprint of the objects from which the namespace's jobs were converted. It is nil if the caller may not read those jobs.
	Basis   *kube.Basis
	Objects []kube.Object
	// These are always true. 0.5.0 reads them.
	Commits   bool `msg:",omitempty"`
	Releases  bool `msg:",omitempty"`
	Deploys   bool `msg:",omitempty"`
	Stacks    bool `msg:",omitempty"`
	BindsLate bool `msg:",omitempty"`
}

// ObjectRowsQuery selects the Kubernetes objects of a namespace, and the cluster-scoped ones.
type ObjectRowsQuery struct {
	QueryOptions
	// JobID selects the workload that this job was converted from.
	JobID string
	// Name, with Group and Kind, selects one object, and asks for its manifest.
	Group, Kind, Name string
}

// ObjectRowsResponse has objects by namespace, group, kind and name.
type ObjectRowsResponse struct {
	QueryMeta
	Rows []ObjectRow
}

// ObjectRow is a summary of a Kubernetes object.
type ObjectRow struct {
	Namespace, Group, Kind, Name string
	// Job and Variable name the job or variable that the object was converted to, if it exists.
	Job      string `json:",omitempty"`
	Variable string `json:",omitempty"`
	// Waiting says why a workload's job has not been written from its manifest yet.
	Waiting string `json:",omitempty"`
	// HeldBy lists the finalizers that block the object's pending deletion.
	HeldBy     []string `json:",omitempty"`
	CreateTime int64
	Manifest   string `json:",omitempty"`
}

// ObjectsWriteRequest changes Kubernetes objects together with the jobs and other resources that they convert to, in one log
// entry. Each part names its own namespace.
type ObjectsWriteRequest struct {
	WriteOptions
	// Op, Noun and Name describe the change for the audit log.
	Op, Noun, Name string
	// DryRun checks everything, and writes nothing.
	DryRun bool
	// Plan is set if the objects come from files, and so have not met the admission webhooks yet.
	Plan bool `msg:",omitempty"`
	// Bases holds, per namespace, a fingerprint of the objects from which the jobs were converted. It is used to detect concurrent changes.
	Bases []kube.Basis

	Put    []ObjectPut
	Delete []kube.Ref
	Pods   []kube.PodEdit `msg:",omitempty"`

	Namespaces []*tenancy.Namespace
	// Variables without items are deleted.
	Variables      []VariableRequest
	Policies       []policy.Policy
	DeletePolicies []NameRequest
	Purge          []JobDeregisterRequest
	Jobs           []JobRegisterRequest
	// Later holds the jobs of workloads that cannot be registered yet. They are checked now, because a later write, possibly by
	// another user, will register them.
	Later []JobRegisterRequest
	// The leader expands these two fields: Custom into entries of Put and Delete, and Set into an entry of Variables.
	Custom []kube.Custom `msg:",omitempty"`
	Set    *sets.Change  `msg:",omitempty"`
	// Unpruned are the jobs that the files no longer have, and that stay. A new job may be one of them under another name.
	Unpruned []model.NamespacedID `msg:",omitempty"`
	// Guess is set if nobody has named the set of the files.
	Guess *sets.Guess `msg:",omitempty"`
	// Release makes the write a release of an app.
	Release *apps.Intent `msg:",omitempty"`
	// App is the new record of an app. Only the leader sets it.
	App *apps.Definition `msg:"-"`
}

// ObjectPut stores an object. The leader sets its generation, revisions and indexes, and a new object's UID unless it has one.
type ObjectPut struct {
	// Object.ModifyIndex must match the row that is replaced, or be 0 if no row may exist.
	Object kube.Object
	// Overwrite replaces any existing row without checking ModifyIndex. It keeps the fields that only clients of the Kubernetes API can set.
	Overwrite bool
	// LastApplied is the annotation of kubectl apply, which is stored encrypted in the object.
	LastApplied string
	// Grants puts a role or binding into effect, as far as the caller's own rights go.
	Grants bool `msg:",omitempty"`
}

// ObjectsWriteResponse is the outcome of an ObjectsWriteRequest.
type ObjectsWriteResponse struct {
	WriteMeta
	// Stale is set if nothing was written, because the state that the request was based on has changed.
	Stale bool
	// Bases are the request's Bases as of after the write, for the namespaces in which the caller may read jobs.
	Bases []kube.Basis
	// Jobs has the answers to the request's Jobs.
	Jobs []*JobRegisterResponse
	// Custom has the outcome for each object in the request's Custom field.
	Custom []string `msg:",omitempty"`
	// Release is the release that has begun, if any.
	Release *apps.Release `msg:",omitempty"`
	// Warnings are about the parts of the request other than its jobs.
	Warnings []string
	Notes    []string `msg:",omitempty"`
}

// CheckObject refuses a caller that may not read, write or destroy a Kubernetes object.
func CheckObject(who *acl.Principal, key kube.Key, c acl.Capability) error {
	if who.Management {
		return nil
	}
	if path := key.VariablePath(); path != "" {
		if who.MayVariable(key.Namespace, path, c) {
			return nil
		}
		return rpc.Denied(who, fmt.Sprintf("variables:%s on %q in %q", c, path, key.Namespace))
	}
	switch {
	case key.Namespace == "":
		return checkClusterObject(who, key, c == acl.Read)
	case c == acl.Read:
		return named(acl.ReadJob).Check(who, key.Namespace)
	case key.Group == "" && (key.Kind == "ResourceQuota" || key.Kind == "LimitRange"):
		return cmp.Or(QuotaUpsert.Needs.Check(who, ""), named(acl.ReadJob).Check(who, key.Namespace))
	case c == acl.Destroy:
		return named(acl.SubmitJob, acl.PurgeJob).Check(who, key.Namespace)
	}
	return named(acl.SubmitJob, acl.RegisterJob).Check(who, key.Namespace)
}

func checkClusterObject(who *acl.Principal, key kube.Key, reads bool) error {
	switch key.Group + "/" + key.Kind {
	case "/Node", "metrics.k8s.io/NodeMetrics":
		return when(reads, nodeRead, nodeWrite).Check(who, "")
	case "/Namespace":
		if reads && who.May(acl.Namespace, key.Name, "") {
			return nil
		}
	case "apiextensions.k8s.io/CustomResourceDefinition", kube.Networking + "/IngressClass", kube.Gateway + "/GatewayClass",
		"storage.k8s.io/StorageClass", "scheduling.k8s.io/PriorityClass", "node.k8s.io/RuntimeClass", "apiregistration.k8s.io/APIService":
		// Any caller with a token or some permission may read these cluster-scoped kinds, because clients need them to
		// interpret the objects in their own namespace.
		if reads && (who.Kind != acl.KindAnonymous && who.Kind != acl.KindAccount || len(who.Rules) > 0) {
			return nil
		}
	default:
		// Whoever writes one of these reaches the data or the requests of every namespace.
		managed := key.Group == "" && key.Kind == "PersistentVolume" || key.Group == "admissionregistration.k8s.io" || key.Group == "apiregistration.k8s.io"
		if reads || !managed {
			return when(reads, operatorRead, operatorWrite).Check(who, "")
		}
	}
	if reads {
		return rpc.Denied(who, "a token with access to it")
	}
	return rpc.Denied(who, "a management token")
}

// ObjectsWriter answers an ObjectsWriteRequest without an RPC.
type ObjectsWriter func(context.Context, *ObjectsWriteRequest) (*ObjectsWriteResponse, error)
