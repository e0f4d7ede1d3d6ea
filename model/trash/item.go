// Package trash describes deleted apps, jobs, variables, volumes, namespaces and Kubernetes objects, which can be brought back.
//
// Contract and invariants:
//
//   - Each namespace has a trash of its own, so that a deletion never displaces another namespace's items. Namespaces
//     and objects of the whole cluster are in the trash of the namespace "".
//   - A variable stays encrypted.
package trash

import (
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

//go:generate go tool msgp -file item.go -o codec_gen.go -tests=false -io=false

// Ref names something that was deleted.
type Ref struct {
	Namespace string
	// Kind is App, Job, Variable, HostVolume, Namespace, or the kind of a Kubernetes object.
	Kind string
	Name string
	// Index is the log index of the deletion, which distinguishes items with the same name. In a request, 0 means the newest.
	Index uint64
}

// Entry describes an item in the trash, without its content. Times are Unix nanoseconds.
type Entry struct {
	Ref
	// ObjectKey names the item's Kubernetes object, such as the Deployment of a job.
	ObjectKey *kube.Key `msg:",omitempty" json:",omitempty"`
	// NodeName is the node that has a volume's data.
	NodeName string `msg:",omitempty" json:",omitempty"`
	// Collected is set for a finished batch job that the garbage collector has removed.
	Collected  bool `msg:",omitempty" json:",omitempty"`
	Versions   int
	Bytes      int
	DeleteTime int64
	// ExpireTime is when the item will be erased. It is only set in list responses.
	ExpireTime int64 `msg:",omitempty"`
	// PartOf names the deleted app that would bring the item back with it. It too is only set in list responses.
	PartOf string `msg:",omitempty" json:",omitempty"`
}

// Item is a deleted object in the trash: its Entry together with its content.
type Item struct {
	Entry
	// NamespaceID is that of the namespace which it was deleted from.
	NamespaceID string `msg:",omitempty"`
	// NameReused is set for a namespace whose name another one has had since.
	NameReused bool `msg:",omitempty"`
	// Jobs are the versions of a job, newest first.
	Jobs []JobVersion `msg:",omitempty"`
	// Policies are the network policies that named the job. Without them, the restored job would be unprotected.
	Policies []policy.Policy `msg:",omitempty"`
	// Origins are the counts that the job's groups had before they were scaled.
	Origins  map[string]model.CountOrigin `msg:",omitempty"`
	Variable *model.SealedVariable        `msg:",omitempty"`
	Tenant   *tenancy.Namespace           `msg:",omitempty"`
	Object   *kube.Object                 `msg:",omitempty"`
	// Set is the NAMESPACE/NAME of the `steppe apply` set (files applied together) that pruned the item. A restored item
	// belongs to that set again.
	Set string `msg:",omitempty"`
	// Attachments and Bindings gave rights to a namespace's tasks and accounts until it was deleted. A binding has only its key and manifest.
	Attachments []Attachment  `msg:",omitempty"`
	Bindings    []kube.Object `msg:",omitempty"`
	// Record is the encoded apps.Definition of an app. It is in the app's own item, or else in that of its last job.
	Record []byte `msg:",omitempty"`
	// Source is an app's repository.
	Source *repos.Source `msg:",omitempty"`
	// Parts are the items that were deleted with an app. Volumes has the IDs of its volumes, which follow once it has stopped.
	Parts   []Ref    `msg:",omitempty"`
	Volumes []string `msg:",omitempty"`
}

// Attachment says to which tasks an ACL policy was attached.
type Attachment struct {
	Policy string
	Tasks  acl.Workload
}

// JobVersion is a version of a job with its source text, which may be nil.
type JobVersion struct {
	Job    *model.Job
	Source *model.JobSubmission `msg:",omitempty"`
}

// Volume is a deleted host volume, whose data is still on its node. The row outlasts its item, until the node has removed the data.
type Volume struct {
	Volume model.HostVolume
	// Of is the item of the volume itself, of its claim or of its namespace.
	Of Ref
	// Siblings are the IDs of the volumes that had its name on other nodes. They alone do not keep it from coming back.
	Siblings []string `msg:",omitempty"`
}
