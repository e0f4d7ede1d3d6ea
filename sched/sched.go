// Package sched is the scheduler. It turns a state snapshot, an evaluation, a time and a seed into a plan. It is a
// pure function: it reads no clock, has no randomness of its own, does no I/O and starts no goroutines. The same
// input gives the same plan, bit for bit.
//
//	reconcile  compares desired and existing instances → stops, updates, placements, waits
//	place      chooses a node for each instance        → Fleet, filters, scores
//	verify     checks a plan against the newest state  → the part that still fits, and refusals
//	explain    describes why a placement failed        → remedies
package sched

import (
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/sched/place"
	"github.com/steppe-project/steppe/sched/place/rank"
)

// Allocations looks up allocations by job, node and id.
type Allocations interface {
	// AllocsByJob returns all allocations of a job, including terminal ones. Each has Job set to the version it
	// runs.
	AllocsByJob(namespace, id string) []*model.Allocation
	// AllocsByNode returns the allocations on a node. The scheduler only calls it for preemption.
	AllocsByNode(nodeID string) []*model.Allocation
	Alloc(id string) *model.Allocation
	// Leaving reports whether a plan that is not committed yet stops this allocation. It is only tracked for groups
	// with a disruption budget.
	Leaving(id string) bool
	// MayServe is false for the replica of a database.
	MayServe(*model.Allocation) bool
}

// State is the immutable view of the cluster that the scheduler reads. Getters return nil for objects that do not
// exist.
type State interface {
	Allocations
	links.State
	// Index returns the index of the newest log entry that the view includes.
	Index() uint64
	// EvalsByJob returns all evaluations of a job. The scheduler mainly uses it to reuse a delayed or blocked
	// evaluation instead of creating another.
	EvalsByJob(namespace, id string) []*model.Evaluation
	Node(id string) *model.Node
	// LastRun returns the newest child of a periodic job, or nil.
	LastRun(parent *model.Job) *model.Job
	// Fleet returns the columnar index of all nodes and their resource use, at exactly the same log index. The scheduler makes
	// a private copy of it before placing anything.
	Fleet() *place.Fleet
}

// Env holds the scheduler's inputs other than the state.
type Env struct {
	Now    time.Time
	Steady model.SteadyClock // accounts for jumps of the clock that Now comes from
	// Restored is when the state was last restored from a snapshot, or zero for never. Nodes may still run
	// allocations that the snapshot does not contain.
	Restored time.Time
	Seed     uint64
	Config   *model.SchedulerConfiguration // nil = defaults
	// Overrides holds the settings of the job's namespace and node pool that override Config. It may be nil.
	Overrides *model.NodePoolSchedulerConfiguration
	// ChecksImages is set if nodes check the job's images against rules of its namespace, such as signed_images.
	ChecksImages bool
	// MapsUsers is set if the namespace puts the job's containers into user namespaces.
	MapsUsers bool
	// HeldClasses are the node classes that take no new instance of the job, because their free room is kept for other work.
	HeldClasses map[string]bool
	// Dependents are the allocations of other jobs that must end before those of this stopped job.
	Dependents []*model.Allocation
	// Terse skips computing suggested fixes for failed placements. It is meant for dry runs.
	Terse bool
	// Deployment is the job's newest one, or nil.
	Deployment *model.Deployment
	// Pulls makes an update wait until nodes have pulled its images. Dry runs leave it unset, to show what happens after the pull.
	Pulls bool
	// SkipsCanaries is set if a plan can take the canaries out of a deployment, which needs the newest feature level.
	SkipsCanaries bool
	// TakingBack is set while the job returns to its version from before a failed release. That does not wait for room for canaries,
	// also if its file asks for them.
	TakingBack bool
	// Memory holds buffers for reuse by successive calls, never by two at once. If it is nil, new ones are
	// allocated. It does not affect the result.
	Memory *rank.Pool
}

// Result is the outcome of Process. Plan.Eval is the updated evaluation, and is set even if the plan is empty.
type Result struct {
	Plan *model.Plan
	// Waits explains to users why instances of stateful groups are waiting.
	Waits []string
}
