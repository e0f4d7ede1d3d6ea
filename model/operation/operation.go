// Package operation has the record of work that takes several steps, such as a restore or a new password. The leader drives it,
// and commands and the console only start and watch it.
package operation

import "strings"

//go:generate go tool msgp -file operation.go -o codec_gen.go -tests=false -io=false

// Status is the state of an operation.
type Status string

// The states. An operation that fails or is cancelled is Undoing until it has cleaned up.
const (
	Running   Status = "running"
	Undoing   Status = "undoing"
	Done      Status = "done"
	Failed    Status = "failed"
	Cancelled Status = "cancelled"
)

// Active reports whether an operation in this state is in progress.
func (s Status) Active() bool { return s == Running || s == Undoing }

// MaxKept is the number of ended operations that each namespace keeps.
const MaxKept = 50

// Operation is one piece of work with its progress. It holds no secret. Times are unix nanoseconds.
type Operation struct {
	ID string
	// Namespace is empty for an operation on machines, which only management tokens see.
	Namespace string
	// Kind is the command that starts such an operation, as in "db password". Subject names what it works on.
	Kind, Subject, Author string
	Status                Status
	// Step names the present step, or the one at which the operation ended.
	Step string
	// Log says in short sentences what has happened so far. It only grows.
	Log []string `msg:",omitempty" json:",omitempty"`
	// Progress says how far the present step is, or what it waits for.
	Progress string `msg:",omitempty" json:",omitempty"`
	// Failure says why the operation has failed or was cancelled.
	Failure string `msg:",omitempty" json:",omitempty"`
	// Cancelled is set once somebody has asked for its end. Final is set once it is too late for that.
	Cancelled, Final bool `msg:",omitempty" json:",omitempty"`

	// Holds names what no other operation may work on meanwhile.
	Holds []string `msg:",omitempty" json:",omitempty"`
	// Apps are those whose data it changes. It does not begin during one of their releases, and none of their release commands begins during it.
	Apps []string `msg:",omitempty" json:",omitempty"`
	// Data is what the steps pass on to each other, as JSON.
	Data []byte `msg:",omitempty" json:"-"`
	// ClusterID tells a cluster that was restored from a backup that the operation is not its own.
	ClusterID string `msg:",omitempty" json:"-"`

	CreateTime, StepTime, EndTime int64
	CreateIndex, ModifyIndex      uint64
}

// ACLScope returns the namespace whose readers may see the operation.
func (o *Operation) ACLScope() string { return o.Namespace }

// Name describes the operation in messages, as in "db password shop-db".
func (o *Operation) Name() string { return strings.TrimSpace(o.Kind + " " + o.Subject) }

// HoldJob returns the name under which an operation holds a job of its namespace, with the job's data.
func HoldJob(id string) string { return "job " + id }

// HoldVolume returns the name under which an operation holds a volume.
func HoldVolume(id string) string { return "volume " + id }
