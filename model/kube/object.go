// Package kube has the stored form of Kubernetes objects, which kubectl and steppe apply share.
//
// Contract and invariants:
//
//   - An object is what was applied. Whatever the cluster observes of it, such as a Deployment's status, is derived
//     from its job and is not stored.
//   - The values of a ConfigMap or Secret are in its variable, never in its manifest.
package kube

import (
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

//go:generate go tool msgp -file object.go -o codec_gen.go -tests=false -io=false

// MaxObjectBytes is the largest manifest, and also Kubernetes' limit.
const MaxObjectBytes = 3 << 19

// Key identifies an object. Namespace is empty for a cluster-scoped object, and Group is empty for Kubernetes' core group.
type Key struct{ Namespace, Group, Kind, Name string }

// String is the key of the object's row.
func (k Key) String() string { return k.Namespace + "/" + k.Group + "/" + k.Kind + "/" + k.Name }

// Compare orders keys by namespace, group, kind and name.
func (k Key) Compare(other Key) int {
	a, b := [...]string{k.Namespace, k.Group, k.Kind, k.Name}, [...]string{other.Namespace, other.Group, other.Kind, other.Name}
	return slices.CompareFunc(a[:], b[:], strings.Compare)
}

// Object is a stored Kubernetes object.
type Object struct {
	Key Key
	UID string
	// Manifest is the object's JSON. Of the metadata it has only the name, generateName, labels and annotations. In a
	// manifest from steppe apply, numbers and booleans may be strings, and the apiVersion may be missing.
	Manifest []byte
	// Managers is the JSON of metadata.managedFields.
	Managers   []byte   `msg:",omitempty"`
	Owners     []Owner  `msg:",omitempty"`
	Finalizers []string `msg:",omitempty"`
	// Sealed is the encrypted annotation in which kubectl keeps a copy of a ConfigMap or Secret.
	Sealed string `msg:",omitempty"`
	// Status is the JSON of what controllers have added to a status that is otherwise derived.
	Status []byte `msg:",omitempty"`

	// Ceiling has the rights of the author of a role or binding. Without one, the object has no effect.
	Ceiling *acl.Ceiling `msg:",omitempty" json:"-"`

	// Job is the ID of a workload's job.
	Job string `msg:",omitempty"`
	// Memo caches facts that the converter looked up for the object, such as the ports of its images.
	Memo map[string]string `msg:",omitempty"`
	// Waiting says why a workload's job has not been registered from this manifest yet. For a namespace or
	// CustomResourceDefinition, it says what blocks its deletion. It is empty if nothing is blocked.
	Waiting string `msg:",omitempty"`
	// Revisions are the pod templates that a workload has had, oldest first. The last is the current one.
	Revisions []Revision `msg:",omitempty"`
	// Ending is set for a deleted Pod, whose job is gone.
	Ending *Ending `msg:",omitempty"`

	// DeletesVolumes says that somebody who may delete host volumes has written a StatefulSet's retention policy, or has deleted a
	// claim. Only then do volumes go to the trash.
	DeletesVolumes bool `msg:",omitempty"`

	// Generation counts the changes of everything but metadata and status.
	Generation int64
	// CreateTime and DeleteTime are in Unix nanoseconds. An object with a DeleteTime waits for its finalizers.
	CreateTime  int64
	DeleteTime  int64 `msg:",omitempty"`
	CreateIndex uint64
	ModifyIndex uint64
}

// Owner is an entry of metadata.ownerReferences.
type Owner struct {
	APIVersion, Kind, Name, UID string
	Controller                  *bool `msg:",omitempty"`
	BlockDeletion               *bool `msg:",omitempty"`
}

// Revision is one pod template of a workload.
type Revision struct {
	Number int64
	// Hash identifies the pod template. After a rollback, two revisions have the same hash.
	Hash     string
	Template []byte
	// Cause is the workload's annotation kubernetes.io/change-cause.
	Cause string `msg:",omitempty"`
	// Time and Index are those of the log entry that wrote the revision.
	Time  int64
	Index uint64
}

// Basis is a fingerprint of the objects from which a namespace's jobs were converted. It changes whenever one of them does.
type Basis struct {
	Namespace string
	Count     int
	Index     uint64
}

// Ref names one version of an object.
type Ref struct {
	Key         Key
	ModifyIndex uint64
	// Ending, in the deletion of a Pod, keeps its row until its processes have ended.
	Ending *Ending `msg:",omitempty" json:"-"`
	// Volume, in the deletion of a StatefulSet's claim, names the host volume that goes to the trash.
	Volume string `msg:",omitempty" json:"-"`
}

// Ending is the deletion of a Pod.
type Ending struct {
	// Grace is the time that the processes have. If it is 0, the row does not wait for them.
	Grace time.Duration
	// Job is set in the row, and is the job that the Pod had. Finalizers is set in the deletion, and replaces the row's.
	Job        string   `msg:",omitempty"`
	Finalizers []string `msg:",omitempty"`
}

// PodEdit sets the grace period or the added status of a pod. If it has neither, it replaces the pod's labels and annotations.
type PodEdit struct {
	Namespace, AllocID string
	Grace              *time.Duration `msg:",omitempty"`
	// Status is as in model.AllocPod.
	Status *string `msg:",omitempty"`
	// EditIndex must be that of the pod.
	EditIndex   uint64
	Labels      map[string]string `msg:",omitempty"`
	Annotations map[string]string `msg:",omitempty"`
}

// Service is what apply derives from a Kubernetes Service and the endpoints that were written for it.
type Service struct {
	Namespace, Name, Type string
	Traffic               model.ServiceTraffic
	Selector              map[string]string `msg:",omitempty"`
	Labels                map[string]string `msg:",omitempty"`
	Ports                 []ServicePort     `msg:",omitempty"`
	Backends              []Backend         `msg:",omitempty"`
	// Alias is the host of an ExternalName.
	Alias string `msg:",omitempty"`
	// Sources are the tags of its source ranges.
	Sources []string `msg:",omitempty"`
}

// ServicePort is a port of a Service. Target is the name or the number of a pod's port.
type ServicePort struct {
	Name, Target string
	Port         int
	NodePorts    []int `msg:",omitempty"`
	// Protocol is tcp, udp or sctp. Without it the port takes TCP and UDP.
	Protocol string `msg:",omitempty" json:",omitempty"`
}

// Backend is a written address at which a Service's Port leads to Target. If it is not Outside the cluster, it stands for the pod
// of the namespace that has the address.
type Backend struct {
	Address, Hostname string
	Port, Target      int
	Ready, Outside    bool
}

// Kubernetes chooses node ports from this range.
const (
	FirstNodePort = 30000
	NodePortCount = 2768
)

// RevisionAt returns the revision that was current for a job version written at index, or nil if there are no revisions. For an
// index before the oldest revision, it returns the oldest.
func (o *Object) RevisionAt(index uint64) *Revision {
	for i := len(o.Revisions) - 1; i >= 0; i-- {
		if i == 0 || o.Revisions[i].Index <= index {
			return &o.Revisions[i]
		}
	}
	return nil
}
