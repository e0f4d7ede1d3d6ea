package sched

import (
	"cmp"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// setDeployment records the job's active deployment in the evaluation.
func (p *process) setDeployment(out *reconcile.Output) {
	if p.deployment = out.Deployment; p.deployment != nil {
		p.eval.DeploymentID = p.deployment.ID
	}
}

// attachDeployment adds the deployment to the plan if it is new, has changed size, or gains instances: placements
// and in-place updates of the current job version belong to it.
func (p *process) attachDeployment(out *reconcile.Output) {
	if p.deployment == nil {
		return
	}
	adds := p.sizeDeployment(out) || out.NewDeployment || len(p.stopFirst) > 0
	if out.NewDeployment && p.deployment.HasNoNodes() {
		p.deployment, p.eval.DeploymentID = nil, "" // the deployment is created later, with its first instance
		return
	}
	for _, g := range p.plan.Groups {
		adds = adds || !g.OfPrevious
	}
	if adds {
		p.plan.Deployment = p.deployment.Copy()
	}
}

// sizeDeployment sets how many nodes the deployment of a system job covers, and reports whether that changed. A
// node that has no room for its first instance does not count, so that an update does not fail over an instance
// that never existed.
func (p *process) sizeDeployment(out *reconcile.Output) bool {
	if p.job.Type != model.JobTypeSystem {
		return false
	}
	nodes := make(map[string]int, len(out.Groups))
	for _, g := range out.Groups {
		nodes[g.Group.Name] = g.Nodes
	}
	for _, g := range p.plan.Groups {
		for _, placement := range g.Placements {
			if placement.PreviousAllocation == "" {
				nodes[g.TaskGroup]++
			}
		}
	}
	next := p.deployment.Copy()
	news := false
	for _, g := range p.job.TaskGroups {
		if s := next.TaskGroups[g.Name]; s != nil {
			news = s.SetSize(nodes[g.Name], p.job.DeploymentStrategy(g).Canary) || news
		}
	}
	p.deployment = next
	return news
}

// placeOldVersions places the instances of a group that keep an older job version, and returns the group with the
// remaining placements.
func (p *process) placeOldVersions(g *reconcile.Group) *reconcile.Group {
	var order []*reconcile.Group
	byVersion := map[uint64]*reconcile.Group{}
	rest := *g
	rest.Places = nil
	for _, want := range g.Places {
		if !want.OldVersion {
			rest.Places = append(rest.Places, want)
			continue
		}
		job := cmp.Or(want.Template, want.Previous).Job
		old := byVersion[job.Version]
		if old == nil {
			old = &reconcile.Group{Group: reconcile.Find(job, g.Group.Name)}
			byVersion[job.Version] = old
			order = append(order, old)
		}
		old.Places = append(old.Places, want)
	}
	for _, old := range order {
		var like *model.Allocation
		for _, want := range old.Places {
			like = cmp.Or(like, want.Template)
		}
		a := p.askOf(cmp.Or(like, old.Places[0].Previous).Job, old.Group)
		out := &model.PlanGroup{TaskGroup: g.Group.Name, OfPrevious: true, Resources: p.board.Shared(a.Ask)}
		if like != nil {
			out.Like = like.ID
		}
		p.placeInstances(old, a, out)
		if len(out.Placements) > 0 {
			p.plan.Groups = append(p.plan.Groups, out)
		}
	}
	return &rest
}

// noteCramped takes a placement that has failed. If it is the first canary of an automatic order, or of a release that is
// taken back, the old instance may make room.
func (p *process) noteCramped(want *reconcile.Place, g *model.TaskGroup) {
	if p.mayStopFirst(want, g) {
		p.cramped = append(p.cramped, g.Name)
	}
}

// mayStopFirst reports whether a placement is a canary that its deployment can do without.
func (p *process) mayStopFirst(want *reconcile.Place, g *model.TaskGroup) bool {
	isAutomatic := g.Order() == model.OrderAuto || p.env.TakingBack
	return want.Canary && isAutomatic && p.deployment.TaskGroups[g.Name].PlacedAllocs == 0
}
