// This file is what allocations are given of their nodes. It is part of the model:
// pure rules.
//
// Example:
//
//	next.AllocatedResources = KeepPorts(shared, now.AllocatedResources)

package model

import (
	"cmp"
)

// KeepPorts returns what an update in place grants, with the ports that the allocation
// holds already. Neither argument is changed.
func KeepPorts(grant, held *AllocatedResources) *AllocatedResources {
	if held == nil || len(held.Shared.Ports) == 0 || len(grant.Shared.Ports) > 0 {
		return grant
	}
	own := *grant
	own.Shared.Ports, own.Shared.Networks = held.Shared.Ports, held.Shared.Networks
	return &own
}

// JobVersionFor is the job version that a placement runs: the plan's, or that of another
// allocation, as PlanGroup.OfPrevious says; nil for none.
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

// Refused are the placements of a plan that cannot be made, by id, with why: those with a
// fault of their own and, of a gang, all if one is. With wide, so are all others on the
// node where what was to give way to a refused one stays: they may count on its room.
func (plan *Plan) Refused(fault func(g *PlanGroup, p *Placement) string, wide bool) map[string]string {
	r := &grantRefusal{why: make(map[string]string), nodes: make(map[string]string), gangs: make(map[string]string)}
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

// grantRefusal is what is refused so far: placements, nodes on which room is not made, gangs.
type grantRefusal struct{ why, nodes, gangs map[string]string }

func (r *grantRefusal) refuse(g *PlanGroup, p *Placement, why string) {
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
