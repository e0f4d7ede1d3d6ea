package api

import (
	"context"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/tenancy"
)

// Objects is the API for the Kubernetes objects that jobs are converted from, as steppe apply uses it. The caller does
// the conversion. Programs that want the servers to do it use the Kubernetes API.
type Objects struct{ c *Client }

// Objects returns the API for Kubernetes objects.
func (c *Client) Objects() Objects { return Objects{c} }

// Object is a Kubernetes object of a kind that is converted.
type Object struct {
	Namespace, Kind, Name string
	// Manifest is the object's JSON. For a ConfigMap or Secret it contains the keys, but not the values.
	Manifest string
	// Job is the ID of a workload's job.
	Job string `json:",omitempty"`
	// Memo holds facts about the object that the converter saved for later conversions.
	Memo map[string]string `json:",omitempty"`
	// WaitsFor, in a Commit, names what a workload refers to that does not exist yet. The workload's job is written later, by
	// the request that supplies the missing object.
	WaitsFor string `json:",omitempty"`
}

// StoredObject is an object together with its server-side metadata.
type StoredObject struct {
	Object
	// Waiting says why a workload's job has not been written from its manifest yet.
	Waiting string `json:",omitempty"`
	// Managed is set if the object was written through the Kubernetes API.
	Managed     bool
	ModifyIndex uint64
}

// ObjectList has the objects of a namespace that the caller may read, oldest first. The PersistentVolumes of the whole
// cluster are among them, with an empty Namespace.
type ObjectList struct {
	// Basis is a fingerprint of the namespace's objects, by which a later write detects that they have changed. It is nil if
	// the caller may not read the namespace's jobs.
	Basis   *kube.Basis `json:",omitempty"`
	Objects []StoredObject
	// These are always true. 0.5.0 reads them.
	Commits   bool
	Releases  bool `json:",omitempty"`
	Deploys   bool `json:",omitempty"`
	Stacks    bool `json:",omitempty"`
	BindsLate bool `json:",omitempty"`
}

// ObjectsWrite atomically changes objects together with the jobs, variables and policies derived from them. Each part names its
// namespace, and needs the same permission as a separate write would.
type ObjectsWrite struct {
	// Bases holds the Basis of each ObjectList that was used to convert the jobs.
	Bases []kube.Basis
	// Put lists the objects to create or replace. New objects count as created in this order.
	Put    []Object
	Delete []ObjectRef

	Jobs  []ObjectJob
	Purge []model.NamespacedID
	// Variables lists the variables to write. Write accepts only those of ConfigMaps and Secrets, while Commit accepts any.
	Variables      []ObjectVariable
	Policies       []policy.Policy
	DeletePolicies []model.NamespacedID

	// The other fields are for Commit.

	// Namespaces are created or replaced. If one has a ModifyIndex, it must match that of the stored namespace.
	Namespaces []*tenancy.Namespace `json:",omitempty"`
	// Custom objects are merged as by a server-side apply. A definition must precede the objects of its kind.
	Custom []kube.Custom `json:",omitempty"`
	Set    *sets.Change  `json:",omitempty"`
	// Unpruned are the jobs that the files no longer have, and that stay. The servers check that no new job leaves their data behind.
	Unpruned []model.NamespacedID `json:",omitempty"`
	// Guess has the servers check that the files are not strangers to the set that is named after their directory.
	Guess *sets.Guess `json:",omitempty"`
	// Release makes the write a release of an app. It needs ObjectList.Releases.
	Release *apps.Intent `json:",omitempty"`
	// DryRun checks everything, and writes nothing.
	DryRun bool `json:",omitempty"`
}

// ObjectRef names one version of an object.
type ObjectRef struct {
	Namespace, Kind, Name string
	ModifyIndex           uint64
}

// ObjectJob is the registration of a job.
type ObjectJob struct {
	Job *model.Job
	Register
}

// ObjectVariable writes a variable or, without items, deletes it.
type ObjectVariable struct {
	Namespace, Path string
	Items           map[string]string
	// CAS, if set, is the modify index that the stored variable must have, or 0 if the variable must not exist.
	CAS *uint64 `json:",omitempty"`
}

// ObjectsWritten is the answer to an ObjectsWrite.
type ObjectsWritten struct {
	// Stale is set if nothing was written because the request was based on outdated data: one of its fingerprints (Bases) or
	// modify indexes no longer matches.
	Stale bool
	// Bases holds the request's bases, updated to the state after the write.
	Bases []kube.Basis
	// Jobs has the answers to the request's Jobs.
	Jobs []*Registered
	// Custom holds the outcome for each of the request's Custom objects: create, update, delete or unchanged.
	Custom []string `json:",omitempty"`
	// Release is the release that has begun, if any. A job that waits for a release command has no evaluation yet.
	Release *apps.Release `json:",omitempty"`
	// Warnings are about the parts of the request other than its jobs.
	Warnings []string
	// Notes are about the settings of the release's app.
	Notes []string `json:",omitempty"`
}

// List reads the objects of a namespace. It fails with model.CodeNotFound if the cluster keeps none yet.
func (o Objects) List(ctx context.Context, q *Query) (*ObjectList, Meta, error) {
	return getObject[ObjectList](ctx, o.c, "/v1/objects", q)
}

// Write makes a change in one transaction.
func (o Objects) Write(ctx context.Context, w *ObjectsWrite) (*ObjectsWritten, error) {
	return put[ObjectsWritten](ctx, o.c, "/v1/objects", nil, w)
}

// Commit is like Write, but takes all changes of one steppe apply.
func (o Objects) Commit(ctx context.Context, w *ObjectsWrite) (*ObjectsWritten, error) {
	return put[ObjectsWritten](ctx, o.c, "/v1/apply/commit", nil, w)
}
