package fsm

import (
	"cmp"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/claims"
)

// Why a placement of a plan was refused.
const (
	refusedJobGone    = "the job or its version no longer exists"
	refusedNodeGone   = "the node no longer exists"
	refusedVictimGone = "what was to give way has ended, or gave way to another one"
	refusedReturned   = "the node of the allocation it replaces came back"

	refusedNoDeployment = "the deployment of the canary is over"
)

// ApplyPlan commits a scheduler's plan: placements, in-place updates, stops, the deployment, new evaluations and
// the status of the processed evaluation. The planner has already verified that the plan fits. Here a placement is
// refused only if something it depends on has changed, such as its job version, node or volumes, and the rest of
// its gang is refused with it. In that case an evaluation that was to become complete or blocked stays pending, so
// that it is processed again; nothing else would wake a blocked one for this. A placement whose allocation already
// exists is skipped. Value: *model.PlanResult.
type ApplyPlan struct{ Plan *model.Plan }

// planApply holds the state of applying one plan.
type planApply struct {
	tx       *tx
	plan     *model.Plan
	job      *model.Job   // the plan's job version; nil if it is gone
	versions []*model.Job // the plan's job version, and the current one
	deploy   string       // the deployment's id, or ""
	replaced map[string]string
	order    []string // keys of replaced, in insertion order
	tally    *tally
	out      *model.PlanResult
	refused  map[string]string      // reasons for refusal, by placement ID
	nodes    map[string]*model.Node // nodes of the accepted placements, by placement ID
	spared   map[string]bool        // refused all-or-nothing placements; the old allocations keep running
	volumes  *claims.Ledger         // nil until a placement requests a volume
}

func (c *ApplyPlan) apply(x *tx) (result, error) {
	if c.Plan == nil || c.Plan.EvalID == "" {
		return nil, model.Errorf(model.CodeInvalid, "a plan needs an evaluation")
	}
	if err := c.Plan.CheckCurrent(x.Eval(c.Plan.EvalID), x.follows(outdatedPlansAreRefused)); err != nil {
		return nil, err
	}
	p := &planApply{tx: x, plan: c.Plan, tally: &tally{tx: x}, out: &model.PlanResult{Index: x.index}}
	p.job = x.JobVersion(c.Plan.Namespace, c.Plan.JobID, c.Plan.JobVersion)
	p.versions = []*model.Job{p.job}
	if p.tx.follows(plansSeeNewestVersion) {
		p.versions = append(p.versions, x.Job(c.Plan.Namespace, c.Plan.JobID))
	}
	p.putDeployment()
	p.refused = p.plan.RefusedPlacements(p.refusal, p.tx.follows(placementsNeedTheirPreemption))
	for _, g := range c.Plan.Groups {
		if g == nil {
			return nil, model.Errorf(model.CodeInvalid, "plan of evaluation %s has an empty group", c.Plan.EvalID)
		}
		if err := p.group(g); err != nil {
			return nil, err
		}
	}
	for _, s := range c.Plan.Stops {
		if s == nil {
			return nil, model.Errorf(model.CodeInvalid, "plan of evaluation %s has an empty stop", c.Plan.EvalID)
		}
		p.stop(s)
	}
	for _, id := range p.order {
		p.link(id)
	}
	p.tally.put()
	return p.out, p.evals()
}

// evals writes the processed evaluation and the new ones.
func (p *planApply) evals() error {
	evals := p.plan.NewEvals
	if e := p.plan.Eval; e != nil {
		if len(p.out.RefusedNodes) > 0 && (e.Status == model.EvalComplete || e.Status == model.EvalBlocked && p.tx.follows(blockedEvalsAreRetried)) {
			e.Status = model.EvalPending
			e.StatusDescription = "part of the plan was refused"
		}
		e.PlanAnnotations = cmp.Or(e.PlanAnnotations, p.plan.Annotations)
		evals = append([]*model.Evaluation{e}, evals...)
	}
	return p.tx.putEvals(evals, nil)
}

// putDeployment creates the plan's deployment. If it already exists, only its desired counts are updated, and
// placements are counted as they are made. A deployment that has ended, or whose job version is no longer current,
// is ignored.
func (p *planApply) putDeployment() {
	d := p.plan.Deployment
	if d == nil || p.job == nil {
		return
	}
	if now := p.tx.Deployment(d.ID); now != nil {
		if now.Active() {
			p.deploy = now.ID
			model.ResizeDeployment(now, d, p.job, p.tally.row)
			p.skipCanaries(now)
		}
		return
	}
	now := p.tx.Job(p.job.Namespace, p.job.ID)
	if now == nil || now.Stop || !d.IsOf(now) || p.tx.currentDeployment(now) != nil {
		return
	}
	if p.tx.shrinkDeployment(d, now) && !d.Active() { // the plan was made for a higher count
		return
	}
	d.CreateIndex = p.tx.index
	d.ModifyIndex = p.tx.index
	d.ModifyTime = p.tx.time
	d.CreateTime = cmp.Or(d.CreateTime, p.tx.time)
	p.tx.Put(d)
	p.deploy = d.ID
}

// skipCanaries takes those canaries out of a deployment that the plan does without.
func (p *planApply) skipCanaries(now *model.Deployment) {
	if p.job.Type != model.JobTypeService || !p.tx.follows(plansSkipCanaries) {
		return
	}
	for _, group := range now.UnpromotedGroups() {
		if planned := p.plan.Deployment.TaskGroups[group]; planned != nil && planned.DesiredCanaries == 0 {
			p.tally.row(now.ID).SkipCanaries(group)
		}
	}
}

// group applies the placements and in-place updates of one group. To save memory, its allocations share the job,
// resources, metrics and name strings.
func (p *planApply) group(g *model.PlanGroup) error {
	if tg := p.job.Group(g.TaskGroup); tg != nil {
		g.TaskGroup = tg.Name // the job's own string, to share its memory
	}
	for _, pl := range g.Placements {
		if pl == nil || pl.ID == "" {
			return model.Errorf(model.CodeInvalid, "plan of evaluation %s has a placement without id", p.plan.EvalID)
		}
		p.place(g, pl)
	}
	p.growDeployment(g)
	for _, up := range g.InPlace {
		if up == nil {
			return model.Errorf(model.CodeInvalid, "plan of evaluation %s has an empty update", p.plan.EvalID)
		}
		if err := p.update(g, up); err != nil {
			return err
		}
	}
	return nil
}

func (p *planApply) refuse(node, reason string) {
	seq.Put(&p.out.RefusedNodes, node, reason)
}

// refusal returns the reason to refuse a placement, or "" if it can be made or already exists.
func (p *planApply) refusal(g *model.PlanGroup, pl *model.Placement) string {
	node := p.tx.Node(pl.NodeID)
	switch {
	case p.job == nil || p.plan.JobVersionFor(p.job, g, pl, p.tx.Alloc) == nil:
		return refusedJobGone
	case pl.Canary && p.deploymentOf(g) == "":
		return refusedNoDeployment
	case node == nil:
		return refusedNodeGone
	case p.tx.Alloc(pl.ID) != nil:
		return ""
	case p.plan.OriginalIsBack(p.tx.Alloc(pl.PreviousAllocation), p.tx.Node):
		return refusedReturned
	}
	for _, id := range pl.Preempts {
		if victim := p.tx.Alloc(id); victim == nil || victim.ServerTerminal() {
			return refusedVictimGone // another placement may have taken the resources to be preempted
		}
	}
	if why := p.volumeRefusal(g, pl, node); why != "" {
		return why
	}
	seq.Put(&p.nodes, pl.ID, node)
	// The iterator is created lazily, because that allocates and only stateful groups need it.
	allocs := func(yield func(*model.Allocation) bool) { p.tx.AllocsByJob(p.job.Namespace, p.job.ID)(yield) }
	return model.OrdinalHolder(p.versions, g.TaskGroup, pl.Index, allocs, p.plan.Stops)
}

func (p *planApply) place(g *model.PlanGroup, pl *model.Placement) {
	if why := p.refused[pl.ID]; why != "" {
		if g.Together {
			seq.Put(&p.spared, pl.ID, true)
		}
		p.refuse(pl.NodeID, why)
		return
	}
	node := p.nodes[pl.ID]
	if node == nil { // the allocation already exists
		return
	}
	delete(p.nodes, pl.ID)
	job := p.plan.JobVersionFor(p.job, g, pl, p.tx.Alloc)
	a := &model.Allocation{
		ID: pl.ID, Namespace: job.Namespace, EvalID: p.plan.EvalID,
		Name: model.AllocName(job.ID, g.TaskGroup, pl.Index), NodeID: node.ID, NodeName: node.Name,
		JobID: job.ID, JobVersion: job.Version, Job: job, TaskGroup: g.TaskGroup,
		AllocatedResources: cmp.Or(pl.Resources, g.Resources), Metrics: g.Metrics,
		DesiredStatus: model.DesiredRun, ClientStatus: model.ClientPending,
		DeploymentID: p.deploymentOf(g), PreviousAllocation: pl.PreviousAllocation, RescheduleTracker: pl.RescheduleTracker,
		PreemptedAllocations: pl.Preempts,
		CreateIndex:          p.tx.index, ModifyIndex: p.tx.index, AllocModifyIndex: p.tx.index, CreateTime: p.tx.time, ModifyTime: p.tx.time,
	}

	if pl.Canary {
		a.DeploymentStatus = &model.AllocDeploymentStatus{Canary: true, ModifyIndex: p.tx.index}
	}
	a.Volumes, a.DiskFrom = p.claim(g, pl, node), p.diskSources(a)
	p.tx.Put(a)
	p.tally.count(nil, a)
	if a.PreviousAllocation != "" {
		seq.Put(&p.replaced, a.PreviousAllocation, a.ID)
		p.order = append(p.order, a.PreviousAllocation)
	}
}

// update moves a running allocation to the plan's job version in place. An allocation that has ended since is left
// alone.
func (p *planApply) update(g *model.PlanGroup, up *model.InPlaceUpdate) error {
	now := p.tx.Alloc(up.ID)
	if now == nil || p.job == nil || now.Terminal() {
		return nil
	}
	if now.JobID != p.job.ID || now.Namespace != p.job.Namespace {
		return model.Errorf(model.CodeInvalid, "plan of evaluation %s updates allocation %s of another job", p.plan.EvalID, now.ID)
	}
	next := *now
	next.EvalID = p.plan.EvalID
	next.Job = p.job
	next.JobVersion = p.job.Version
	switch {
	case up.Resources != nil:
		next.AllocatedResources = up.Resources
	case g.Resources != nil:
		next.AllocatedResources = model.KeepPorts(g.Resources, now.AllocatedResources)
	}
	next.Volumes = p.growVolumes(&next)
	if id := p.deploymentOf(g); id != "" && now.DeploymentID != id {
		// From now on the node's health reports count for this deployment; see HealthAfterReport.
		next.DeploymentID, next.DeploymentStatus = id, &model.AllocDeploymentStatus{ModifyIndex: p.tx.index}
	}
	p.tx.touch(&next)
	p.tx.Put(&next)
	p.tally.count(now, &next)
	return nil
}

// deploymentOf returns the ID of the deployment that a group's instances join, or "". They all share one string.
func (p *planApply) deploymentOf(g *model.PlanGroup) string {
	if p.deploy == "" || g.OfPrevious || p.plan.Deployment.TaskGroups[g.TaskGroup] == nil {
		return ""
	}
	return p.deploy
}

// touch updates an allocation's indexes for a change that its node must act on.
func (x *tx) touch(a *model.Allocation) {
	a.ModifyIndex = x.index
	a.AllocModifyIndex = x.index
	a.ModifyTime = x.time
}

// stop ends one allocation, or records its follow-up.
func (p *planApply) stop(s *model.PlanStop) {
	now := p.tx.Alloc(s.ID)
	if now == nil || p.spared[s.NextAllocation] {
		return
	}
	next := *now
	switch {
	case s.KeepDesired:
	case s.PreemptedBy == "":
		next.DesiredStatus, next.DesiredDescription = model.DesiredStop, s.Description
	case p.tx.Alloc(s.PreemptedBy) == nil || now.ClientTerminal():
		return // the preempting placement was refused, or the victim ended by itself and must not run again
	default:
		next.DesiredStatus = model.DesiredEvict
		next.DesiredDescription = s.Description
		next.PreemptedByAllocation = s.PreemptedBy
	}
	if s.ClientStatus != "" && model.ClientStatusCanAdvance(now.ClientStatus, s.ClientStatus) && s.StillHolds(now, p.tx.Node(now.NodeID)) {
		next.ClientStatus = s.ClientStatus
		next.ClientDescription = s.Description
		next.UnknownSince = s.Since
	}
	if next.ClientTerminal() {
		next.Services = nil
	}
	if s.FollowupEvalID != "" {
		next.FollowupEvalID = s.FollowupEvalID
	}
	if s.PullOn != "" {
		next.DesiredTransition.Pull = &model.MovePull{NodeID: s.PullOn}
	}
	switch id, ok := p.replaced[s.ID]; {
	case ok:
		next.NextAllocation = id
		delete(p.replaced, s.ID)
	case s.NextAllocation != "" && p.tx.Alloc(s.NextAllocation) != nil:
		next.NextAllocation = s.NextAllocation
	}
	if s.KeepDesired {
		next.ModifyIndex, next.ModifyTime = p.tx.index, p.tx.time // nothing to do for the node
	} else {
		p.tx.touch(&next)
	}
	p.tx.Put(&next)
	p.tally.count(now, &next)
}

// link sets NextAllocation on a replaced allocation that the plan did not stop.
func (p *planApply) link(id string) {
	replacement, ok := p.replaced[id]
	now := p.tx.Alloc(id)
	if !ok || now == nil {
		return
	}
	// One that runs on beside its successor is linked when it stops, because the move may yet be called off.
	runsOn := now.DesiredTransition.Migrate != nil && !now.Terminal() && now.ClientStatus != model.ClientUnknown
	if runsOn && p.tx.follows(predecessorRunsOn) {
		return
	}
	next := *now
	next.NextAllocation = replacement
	next.ModifyIndex, next.ModifyTime = p.tx.index, p.tx.time
	p.tx.Put(&next)
}
