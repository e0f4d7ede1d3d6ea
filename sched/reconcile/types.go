package reconcile

import (
	"time"

	"github.com/steppe-project/steppe/model"
)

// Descriptions of why an allocation is stopped. Users see them.
const (
	DescNotNeeded   = "alloc not needed due to job update"
	DescIdle        = "alloc not needed until the group's next request"
	DescStopped     = "alloc not needed as job is stopped"
	DescLost        = "alloc is lost since its node is down"
	DescNodeGone    = "alloc is lost since its node no longer exists"
	DescMigrating   = "alloc is being migrated"
	DescRescheduled = "alloc was rescheduled because it failed"
	DescUpdating    = "alloc is being updated due to job update"
	DescMending     = "alloc is being updated due to job update, which may mend it: it is not healthy"
	DescUnfit       = "alloc not needed as the node no longer suits the job"
	DescDuplicate   = "alloc not needed: another one has its name"
	DescUnknown     = "alloc is unknown since its node is down: it may be back"
	DescBack        = "alloc not needed: the one that it replaced is back"
	DescReplaced    = "alloc not needed: what replaced it goes on"
	DescDone        = "alloc not needed: its work is done"
	DescNotPromoted = "alloc not needed as its deployment ended before the canary was promoted"
	DescGangPartial = "alloc is stopped: its gang had fewer instances than its count for longer than max_partial"
	DescGangBroken  = "alloc is not needed: another instance of its gang has failed for good"
)

// IsUpdate reports whether a stop description means that the allocation is being replaced by the current job
// version.
func IsUpdate(description string) bool {
	return description == DescUpdating || description == DescMending
}

// IsDuplicate reports whether a stop description means that another allocation with the same name was kept instead.
func IsDuplicate(description string) bool {
	return description == DescDuplicate || description == DescBack || description == DescReplaced
}

// Input is everything that the reconciliation of a job reads.
type Input struct {
	Job    *model.Job // nil if the job was purged
	Allocs []*model.Allocation
	Node   func(id string) *model.Node // returns nil if the node does not exist
	Now    time.Time
	Steady model.SteadyClock // accounts for jumps of the clock that Now comes from
	// Restored is when a snapshot last replaced the state. No stateful instance is placed until nodes have had time to stop the
	// allocations that the snapshot does not contain.
	Restored time.Time
	Eval     *model.Evaluation
	// InPlace reports whether a running allocation's node is still feasible for the group in the given job version.
	InPlace func(a *model.Allocation, job *model.Job, g *model.TaskGroup) bool
	// Resizes, if set, reports whether an allocation that the job's version would replace can instead be resized where it runs.
	Resizes func(a *model.Allocation) bool
	// LacksPermission reports whether a missing agent permission is the only thing that keeps an allocation's node
	// from running the current version of a group. It may be nil.
	LacksPermission func(a *model.Allocation, g *model.TaskGroup) bool
	// Targets returns the ids of the nodes that should run a group in the given version of a system job.
	Targets func(job *model.Job, g *model.TaskGroup) []string
	// Deployment is the job's newest one, or nil. NewID returns the id for a new deployment.
	Deployment *model.Deployment
	NewID      func() string
	// StopFirst names the groups that do without the canaries of their deployment.
	StopFirst []string
	// Pulls makes an update wait until nodes have pulled its images.
	Pulls bool
	// ChecksImages extends that to images whose names stay the same, because nodes check them against rules of the namespace.
	ChecksImages bool
	// Waits holds, by name, the groups that are waiting for their dependencies.
	Waits map[string]Wait
	// Dependents are the allocations of other jobs that must end before those of this stopped job.
	Dependents []*model.Allocation
	// Tied, if set, reports whether a volume pins an allocation's replacement to the same node, in a version of the job.
	Tied func(a *model.Allocation, job *model.Job, g *model.TaskGroup) bool
	// Rate scores the nodes of two allocations of the same instance. Higher is better.
	Rate func(a, b *model.Allocation, g *model.TaskGroup) (float64, float64)
	// Free, if set, is called with an allocation that is stopped in favour of another one with the same name. It
	// is called before InPlace is asked about the one that is kept.
	Free func(a *model.Allocation)
}

// Wait says which changes to a group are deferred until its dependencies are met. Zero defers nothing.
type Wait uint8

// Kinds of Wait.
const (
	ToStart  Wait = iota + 1 // no new instances start; failed and lost ones are still replaced
	ToUpdate                 // running instances are not updated
)

// Output lists the changes that a reconciliation asks for.
type Output struct {
	Stops  []Stop // stops that do not depend on a replacement being placed
	Groups []*Group
	Later  []Followup // failed allocations that are replaced later
	// Deployment is the deployment of the current job version, if it is active. NewDeployment is set if it was just
	// created.
	Deployment    *model.Deployment
	NewDeployment bool
	// ReevaluateAt is when the job's stateful groups need another evaluation, or zero for never.
	ReevaluateAt time.Time
}

// Group lists the changes to one group of the job. Output.Groups has them in the job's order.
type Group struct {
	Group   *model.TaskGroup
	InPlace []*model.Allocation
	Places  []Place // most urgent first
	Ignored int
	// Deferred counts the instances that are not placed or replaced because the group is waiting for its dependencies.
	Deferred int
	// Nodes is set for a system job. It counts the nodes that the deployment covers and that have, or had, an
	// instance. Nodes that get their first instance now are not included.
	Nodes int
	// NextStep is when to evaluate the job again to continue the rolling update, or zero for never. NextStepIfPlaced is used
	// instead if at least one placement succeeds now.
	NextStep         time.Time
	NextStepIfPlaced time.Time
	Counts           model.DesiredUpdates
	Waits            []string // why instances of a stateful group are waiting
	Gang             *Gang    // nil unless the group is all-or-nothing (has a gang block)
}

// Gang summarizes the instances of an all-or-nothing group, whose placements succeed together or not at all.
type Gang struct {
	Live []*model.Allocation // instances that are running or pending
	// Want is how many instances the group should have after the placements. If all placements use an older job version, it is
	// that version's count. Stays counts the running or completed instances that are not being replaced. Missing counts those
	// that would still have no allocation.
	Want, Stays, Missing int
	// Size is the count of the newest version among the live instances. Present is how many of that count are running
	// or complete.
	Size, Present int
	// Broken is set if an instance has failed and will not be rescheduled.
	Broken bool
}

// Whole reports whether an all-or-nothing group will have all of its instances if all of its placements succeed.
func (g *Group) Whole() bool { return g.Gang.Missing == 0 }

// Partial reports whether some instances of the all-or-nothing group are running while others are missing.
func (g *Gang) Partial() bool { return len(g.Live) > 0 && g.Present < g.Size }

// Place is one instance to place.
type Place struct {
	Index    int
	NodeID   string            // the required node of a system job's instance, otherwise ""
	Previous *model.Allocation // the allocation that it replaces, or nil
	Tracker  *model.RescheduleTracker
	Avoid    []string // nodes where earlier attempts failed
	// OldVersion is set if the update is halted, so that the instance runs the job version of Template, or of Previous if
	// Template is nil. Canary is set if it tries out the new version until promotion. A canary runs next to the regular
	// instance of its name or, in a system job, instead of it.
	OldVersion bool
	Template   *model.Allocation
	Canary     bool
	// Stop stops Previous if and only if the instance can be placed. It is nil if Previous has ended or is stopped
	// regardless. FreesPrevious is set if the replacement may use the resources of Previous.
	Stop          *Stop
	FreesPrevious bool
	// StopFirst means that, if the instance fits, only Stop is carried out, and a later evaluation
	// places it once Previous has ended. Prefer is the id of the node to use if possible, or "".
	StopFirst bool
	Prefer    string
	// StartFirst means that Stop is left to a later evaluation, once the new instance serves.
	StartFirst bool
	// Optional means that Previous simply keeps running if the instance cannot be placed, and that it preempts nothing.
	Optional bool
	// OnlyIfBetter restricts an optional placement to nodes that score better than the node of Previous.
	OnlyIfBetter bool
	// SpareAfter marks an extra replacement of an outdated instance, which is only made if at least this many
	// placements of missing instances have failed. Instances that cannot be placed thus do not use up max_parallel
	// and block the update.
	SpareAfter int
	// KeepsPrevious is set if Previous is disconnected: its resources count as used again once the instance is placed.
	KeepsPrevious bool
}

// Stop ends one allocation.
type Stop struct {
	Alloc        *model.Allocation
	Description  string
	ClientStatus string // "lost" if the node is gone; "unknown" if it may come back
	Since        int64  // for status unknown: when the node was lost, in Unix nanoseconds
	Next         string // id of the allocation that is kept instead; "" if the plan places the replacement
	Freed        bool   // Input.Free was already called for the allocation
}

// MarksUnknown reports whether the Stop only marks the allocation as unknown and leaves it running.
func (s *Stop) MarksUnknown() bool { return s.ClientStatus == model.ClientUnknown }

// Descriptions of why an evaluation is scheduled for later.
const (
	DescDelayed      = "created for delayed rescheduling"
	DescFenced       = "waits until the lost node has stopped its tasks, as stop_on_client_after asks"
	DescNeeded       = "runs on until what depends on it has stopped"
	DescDisconnected = "is lost if its node is not back by then, as lost_after says"
)

// Followup is an allocation that needs another evaluation at a given time, such as a failed one with a reschedule
// delay, or one that its lost node will stop by itself.
type Followup struct {
	Alloc       *model.Allocation
	At          time.Time
	Description string
}
