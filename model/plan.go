package model

import (
	"cmp"
	"slices"
)

// Plan is one decision of the scheduler on one job. It is applied as a single log entry, together with the new
// status of its evaluation. To keep it small, data shared by the instances of a group is stored once.
type Plan struct {
	EvalID        string
	Namespace     string
	JobID         string
	JobVersion    uint64
	Priority      int
	SnapshotIndex uint64
	Groups        []*PlanGroup
	Stops         []*PlanStop
	// Eval is the evaluation as it stands after this plan (status, failed
	// groups, queued counts).
	Eval        *Evaluation
	NewEvals    []*Evaluation // created with the plan: blocked, delayed follow-ups
	Deployment  *Deployment   // created or updated with the plan; nil for none
	Annotations *PlanAnnotations
}

// PlanGroup places and updates instances of one group.
type PlanGroup struct {
	TaskGroup string
	// Resources is shared by all placements of the group, except that a Placement with ports or reserved cores has
	// its own.
	Resources  *AllocatedResources
	Metrics    *AllocationMetric
	Placements []*Placement
	// InPlace lists the allocations that are updated to the plan's job version without a restart.
	InPlace    []*InPlaceUpdate
	OfPrevious bool   // use the job version of allocation Like or, if unset, of the replaced one
	Like       string `msg:",omitempty"` // the id of an allocation, or ""
	Together   bool   `msg:",omitempty"` // all placements of PlanGroups with this name succeed or fail together
}

// Placement is one new allocation.
type Placement struct {
	ID                 string
	Index              int // the index in the allocation's name
	NodeID             string
	PreviousAllocation string
	RescheduleTracker  *RescheduleTracker
	Resources          *AllocatedResources // nil to use the PlanGroup's Resources
	Canary             bool
	Preempts           []string // ids of the allocations that it preempts
}

// InPlaceUpdate moves a running allocation to the plan's job version.
type InPlaceUpdate struct {
	ID        string
	Resources *AllocatedResources // nil means the group's resources; set to keep its own ports or cores
}

// PlanStop ends one allocation. ClientStatus is set (to lost or unknown) only
// when its node is gone.
type PlanStop struct {
	ID             string
	Description    string
	ClientStatus   string
	FollowupEvalID string
	NextAllocation string
	PreemptedBy    string // id of the placement that preempts it, or ""
	// KeepDesired leaves DesiredStatus unchanged, so that the stop only records FollowupEvalID, PullOn or a client status.
	KeepDesired bool
	Since       int64 `msg:",omitempty"` // for status unknown: the allocation's UnknownSince
	// PullOn, with KeepDesired, is the node that has to pull the allocation's images before it moves there.
	PullOn string `msg:",omitempty"`
}

// Empty reports whether applying the plan would change no allocation.
func (p *Plan) Empty() bool {
	if len(p.Stops) > 0 || p.Deployment != nil {
		return false
	}
	return !slices.ContainsFunc(p.Groups, func(g *PlanGroup) bool { return len(g.Placements) > 0 || len(g.InPlace) > 0 })
}

// PlanResult reports the outcome of committing a plan.
type PlanResult struct {
	Index uint64
	// RefusedNodes maps the nodes whose placements no longer fit to the reason.
	RefusedNodes map[string]string
}

// CheckCurrent returns a conflict if the plan's evaluation was deleted or is terminal. now is the evaluation as it
// is stored, or nil. If supersedes is true, it also returns a conflict if the evaluation changed after it was
// handed to the worker. A plan without a snapshot index always passes.
func (plan *Plan) CheckCurrent(now *Evaluation, supersedes bool) error {
	switch {
	case plan.SnapshotIndex == 0:
		return nil
	case now == nil || now.Terminal():
		// A restore or a purge has replaced the state that the plan was made on.
		return Errorf(CodeConflict, "evaluation %s of the plan is gone or final", plan.EvalID)
	case supersedes && plan.Eval != nil && plan.Eval.ModifyIndex != now.ModifyIndex:
		// The evaluation was given to a scheduler worker again, and that run may not see this plan. Reject the plan, so that
		// the work is not done twice.
		return Errorf(CodeConflict, "evaluation %s was changed after it was handed out", plan.EvalID)
	}
	return nil
}

// JobVersionFor returns the job version that a placement runs. That is job, or with
// PlanGroup.OfPrevious the version of another allocation. It returns nil if the job has no such
// allocation.
func (plan *Plan) JobVersionFor(job *Job, g *PlanGroup, p *Placement, alloc func(id string) *Allocation) *Job {
	if !g.OfPrevious {
		return job
	}
	previous := alloc(cmp.Or(g.Like, p.PreviousAllocation))
	if previous == nil || previous.JobID != plan.JobID || previous.Namespace != plan.Namespace {
		return nil
	}
	return previous.Job
}

// RefusedPlacements returns the reason for each rejected placement, by ID. The callback fault returns the reason for a single
// placement, or "". If one placement of an all-or-nothing group (a gang) is rejected, all are. If wide is true, rejecting a
// placement that preempts also rejects the others on its node, because they may need the resources that it would have freed.
func (plan *Plan) RefusedPlacements(fault func(g *PlanGroup, p *Placement) string, wide bool) map[string]string {
	r := &planRefusals{why: make(map[string]string), nodes: make(map[string]string), gangs: make(map[string]string)}
	eachPlacement(plan, func(g *PlanGroup, p *Placement) {
		if why := fault(g, p); why != "" {
			r.refuse(g, p, why)
		}
	})
	for before := 0; len(r.why) > before; {
		before = len(r.why)
		eachPlacement(plan, func(g *PlanGroup, p *Placement) {
			switch why := r.gangs[g.TaskGroup]; {
			case r.why[p.ID] != "":
			case g.Together && why != "":
				r.refuse(g, p, why)
			case wide && r.nodes[p.NodeID] != "":
				r.refuse(g, p, r.nodes[p.NodeID])
			}
		})
	}
	return r.why
}

// planRefusals holds the reasons for rejection found so far, by placement, by node and by all-or-nothing group (gang).
type planRefusals struct{ why, nodes, gangs map[string]string }

func (r *planRefusals) refuse(g *PlanGroup, p *Placement, why string) {
	r.why[p.ID] = why
	if len(p.Preempts) > 0 {
		r.nodes[p.NodeID] = why
	}
	if g.Together {
		r.gangs[g.TaskGroup] = why
	}
}

func eachPlacement(plan *Plan, visit func(g *PlanGroup, p *Placement)) {
	for _, g := range plan.Groups {
		for i := 0; g != nil && i < len(g.Placements); i++ {
			if p := g.Placements[i]; p != nil {
				visit(g, p)
			}
		}
	}
}
