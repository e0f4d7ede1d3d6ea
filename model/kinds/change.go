package kinds

import (
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/jobdiff"
)

const (
	// MaxObjects limits the objects and jobs of one change.
	MaxObjects = 10_000
	// MaxFileName limits the bytes in the Name of a File.
	MaxFileName = 1024
)

// Options say how objects are applied.
type Options struct {
	// Set is the set that the files name, if any.
	Set Key `json:",omitzero"`
	// SetFrom is the file and line of its block.
	SetFrom string `json:",omitempty"`
	// Converted are the jobs, variables and network policies of the files that the sender has planned itself.
	Converted []Key `json:",omitempty"`
	// Prune removes the set's objects that are not among these. Reset drops the settings of the apps that have no block.
	Prune, Reset bool `json:",omitempty"`
	// Force takes objects from other sets, and goes on where data would be left behind.
	Force bool `json:",omitempty"`
	// Forecast adds to a plan what follows from it.
	Forecast bool `json:",omitempty"`
	// Digest, if set, is that of the plan which the change must still have.
	Digest string `json:",omitempty"`
	// Reason describes the releases.
	Reason string `json:",omitempty"`
	// Edit is set for a change by hand.
	Edit *Edit `json:",omitempty"`
}

// Edit changes one object as its command would, so that stays in its set.
type Edit struct {
	Key Key
	// Version is the one that was read, or "" for a new object.
	Version string
	Remove  bool `json:",omitempty"`
}

// Stored is an object as it is now. Its secrets are sealed.
type Stored struct {
	Object
	// Version changes with its attributes. It is "" for settings that were never made.
	Version string
	// Set has applied it, from the file From.
	Set Key `json:",omitzero"`
}

// Form describes a kind to a program that edits its objects.
type Form struct {
	Name, About string
	// Named and Namespaced say which parts its keys have. Removable is false if an Edit cannot remove its objects.
	Named, Namespaced, Removable bool
	Attributes                   []*Attribute
	Defaults                     Tree
	// Keys are those of the objects that the caller may read.
	Keys []Key
}

// Verb says what happens to an object.
type Verb string

// The verbs.
const (
	Create    Verb = "create"
	Update    Verb = "update"
	Remove    Verb = "remove"
	Unchanged Verb = "unchanged"
	// Keep is for a member of the set that no file has, and that stays.
	Keep Verb = "keep"
	// Differs is for an object that stays unlike its file.
	Differs Verb = "differs"
)

// Changes reports whether a step with the verb writes something.
func (v Verb) Changes() bool { return v == Create || v == Update || v == Remove }

// Step is what a change does to one object.
type Step struct {
	Key
	Verb Verb
	// Joins is set if the object becomes a member of the set, so that a later -prune may remove it.
	Joins  bool         `json:",omitempty"`
	Note   string       `json:",omitempty"`
	Fields []Field      `json:",omitempty"`
	Job    *jobdiff.Job `json:",omitempty"`
}

// Evicted is the Reason of an instance in Effects that makes room for one of higher priority.
const Evicted = "evicted"

// Effects are what follows from a change.
type Effects struct {
	// Groups counts what happens to the instances of each group, and Instances lists them.
	Groups    []*insight.Outcome
	Instances []*insight.Fate
	// Evicted counts the instances that make room in the namespaces which the caller may not read.
	Evicted int `json:",omitempty"`
	// Rereads are the jobs whose templates read a variable that changes.
	Rereads []string `json:",omitempty"`
	// Opens has the hosts and ports that become reachable, and Left the volumes that no job mounts any more.
	Opens []string `json:",omitempty"`
	Left  []string `json:",omitempty"`
	// AtRisk says which apps would no longer survive the loss of a machine.
	AtRisk []string `json:",omitempty"`
	// Incomplete says why the forecast has stopped early.
	Incomplete string `json:",omitempty"`
}

// Started is a job that a change has registered.
type Started struct{ Namespace, App, ID, EvalID string }

// Result describes a change, planned or made.
type Result struct {
	// Digest identifies the steps that change something.
	Digest   string
	Steps    []Step
	Effects  *Effects `json:",omitempty"`
	Warnings []string `json:",omitempty"`
	// Notes are what the commands for the same steps would say once they are done.
	Notes []string `json:",omitempty"`
	// Unmet says what the files ask for that the change cannot bring about.
	Unmet []string `json:",omitempty"`
	// Writes is set if there is anything to store, even if that is only which set an object belongs to.
	Writes bool
	// The remaining fields say what a change that was made has begun. Jobs are those that it registers at once, and Deploys
	// the apps whose repository is fetched.
	Releases []*apps.Release      `json:",omitempty"`
	Jobs     []Started            `json:",omitempty"`
	Deploys  []model.NamespacedID `json:",omitempty"`
	// Unfinished is set if settings wait for the first release of an app. Applying the same files then makes them.
	Unfinished bool `json:",omitempty"`
}

// ExportedJob is a job as its file would have it.
type ExportedJob struct {
	Job *model.Job
	// Source is the text that it was submitted with, if the caller may read that.
	Source string `json:",omitempty"`
	// From is as in an Object.
	From string `json:",omitempty"`
}

// Export is all that a caller may read of what was set up. Its secrets are sealed.
type Export struct {
	Objects []Object
	Jobs    []ExportedJob
	// Manifests are the Kubernetes objects.
	Manifests []Manifest `json:",omitempty"`
	// Projects have the files of Compose projects, whose jobs and variables are among the above too. They may be out of date.
	Projects []Source `json:",omitempty"`
	// Files are those that were applied, if all of their blocks are among the above. They may be out of date.
	Files []File `json:",omitempty"`
	// Warnings name what is left out, or would not work in another cluster.
	Warnings []string `json:",omitempty"`
}
