// Package verify checks a plan against the newest state before it is committed. Plans are made in parallel on
// snapshots that go stale. Whatever no longer fits is removed from the plan, and the evaluation goes back to
// pending in the same log entry.
//
//	plan ──► stops still meaningful? ──► placements, with the scheduler's own
//	                                     feasibility function, on a fork ──► plan
//	              ▲                                  │ refused: its predecessor
//	              └──────────────────────────────────┘ is not stopped after all
//
// Contract and invariants:
//
//   - The remaining plan fits the state it was checked against: nodes exist and are ready, have the resources,
//     ports and cores, and meet the job's constraints; the job still has the plan's version.
//   - An instance grows in place only if its node still has the room.
//   - The placements of a gang (PlanGroup.Together) are all kept or all refused.
//   - A running allocation is not stopped when the placement that was to replace
//     it is refused.
//   - Voluntary stops never take a group below its disruption budget, whether in one plan or across several.
//   - Stops and updates of allocations that have ended or no longer exist are dropped silently, since they would
//     have no effect.
//   - Neither the plan nor the state is changed.
//
// Example:
//
//	kept, result := verify.Check(newest, plan)
//	// kept.Eval.Status is pending when result.RefusedNodes is not empty
package verify

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched"
	"github.com/steppe-project/steppe/sched/disruption"
	"github.com/steppe-project/steppe/sched/place"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// Reasons for refusing a placement, in addition to those of the feasibility check.
const (
	reasonJobGone    = "the job no longer exists"
	reasonJobStopped = "the job was stopped"
	reasonReplaced   = "the allocation has been replaced already"
	reasonReturned   = "the node of the allocation it replaces came back"
	reasonHandedOut  = "the evaluation was decided by another worker"
	reasonVictimGone = "what was to give way has ended, or gave way to another one"
	reasonGang       = "another instance of its gang does not fit"
	reasonPriority   = "what was to give way has a higher priority now"
	reasonBudget     = "what was to leave has to stay: its group's disruption budget cannot spare it any more"
	reasonNewPod     = "a pod that it prefers to avoid has just been placed there"
)

// preferenceAttempts is how often a plan is made again for the sake of a preference.
const preferenceAttempts = 3

// check is the verification of one plan.
type check struct {
	state    sched.State
	plan     *model.Plan
	job      *model.Job
	stale    string // if set, the reason why the whole plan is out of date and nothing may be placed
	stops    []*model.PlanStop
	byNext   map[string][]*model.PlanStop // stops by the placement they depend on
	blocked  map[string]string            // placements whose preemption or stop is no longer allowed, with the reason
	kept     map[*model.PlanStop]bool     // false for stops that were undone
	refused  map[*model.Placement]string
	cramped  map[string]string // allocations that cannot grow in place, with the reason
	returned map[string]bool   // allocations that the plan marks lost although their node is up again
	budgets  *disruption.Ledger
	// newest is the result of place.NewestByIndex, by group.
	newest       map[string]map[int]*model.Allocation
	blockedNodes map[string]bool // nodes where a budget blocked a stop that has no replacement
}

// Check returns the part of a plan that fits the newest state, and the refusals by node. If everything fits, only
// stops without effect are removed. If something is refused, the plan's evaluation is set back to pending; its
// Attempts count only grows if nothing at all was left to commit.
func Check(newest sched.State, plan *model.Plan) (*model.Plan, *model.PlanResult) {
	c := &check{
		state: newest, plan: plan, job: newest.Job(plan.Namespace, plan.JobID),
		byNext: make(map[string][]*model.PlanStop), blocked: make(map[string]string), kept: make(map[*model.PlanStop]bool),
		refused: make(map[*model.Placement]string), returned: make(map[string]bool),
		budgets: disruption.NewLedger(newest, decidedAt(plan)), blockedNodes: make(map[string]bool),
	}
	c.stale = c.outOfDate()
	c.filterStops()
	// Each round undoes the stops of refused replacements. That can only cause more refusals, so the loop ends.
	for c.round() {
		continue
	}
	return c.result()
}

// outOfDate returns why the plan as a whole is stale, or "" if it is not.
func (c *check) outOfDate() string {
	places := false
	for _, g := range c.plan.Groups {
		places = places || len(g.Placements) > 0 || len(g.InPlace) > 0
	}
	for _, s := range c.plan.Stops { // a stop that prepares an update also needs the job version to be current
		places = places || reconcile.IsUpdate(s.Description) && s.NextAllocation == ""
	}
	if !places {
		return ""
	}
	switch {
	case c.job == nil:
		return reasonJobGone
	case c.job.Stop:
		return reasonJobStopped
	case c.job.Version != c.plan.JobVersion || c.job.CreateIndex > c.plan.SnapshotIndex:
		return fmt.Sprintf("the job has version %d now, the plan is for version %d", c.job.Version, c.plan.JobVersion)
	}
	if c.plan.Eval == nil {
		return ""
	}
	for _, e := range c.state.EvalsByJob(c.plan.Namespace, c.plan.JobID) {
		if e.ID == c.plan.EvalID && (e.Terminal() || e.Attempts != c.plan.Eval.Attempts) {
			return reasonHandedOut
		}
	}
	return ""
}

// filterStops keeps the stops that still have an effect and are still allowed.
func (c *check) filterStops() {
	ranks := c.preemptorPriorities()
	c.countForcedStops()
	for _, s := range c.plan.Stops {
		a := c.state.Alloc(s.ID)
		if s.PreemptedBy != "" {
			if why := c.cannotPreempt(a, ranks[s.PreemptedBy]); why != "" {
				c.blocked[s.PreemptedBy] = why
				continue
			}
			c.budgets.Take(a)
			c.keepStop(s, s.PreemptedBy)
			continue
		}
		if a == nil {
			continue
		}
		lost := s.ClientStatus != ""
		switch {
		case lost && a.ClientTerminal():
			continue
		case lost && c.up(a.NodeID):
			c.returned[a.ID] = true
			continue
		case !lost && (a.ServerTerminal() || c.stale != "") || c.blockedByBudget(s, a):
			continue
		}
		c.keepStop(s, s.NextAllocation)
	}
}

// keepStop keeps a stop. placement is the id of the placement it depends on, or "".
func (c *check) keepStop(s *model.PlanStop, placement string) {
	c.stops = append(c.stops, s)
	c.kept[s] = true
	if placement != "" {
		c.byNext[placement] = append(c.byNext[placement], s)
	}
}

// preemptorPriorities returns, by id, the priority of each placement that preempts, taking its job version into
// account.
func (c *check) preemptorPriorities() map[string]int {
	out := make(map[string]int)
	for _, g := range c.plan.Groups {
		for _, p := range g.Placements {
			if len(p.Preempts) == 0 || c.job == nil {
				continue
			}
			out[p.ID] = c.job.Priority
			if version := c.version(g); version != nil {
				out[p.ID] = min(c.job.Priority, version.Priority)
			}
		}
	}
	return out
}

// cannotPreempt returns why a placement with the given priority may not preempt an allocation, or "" if it may.
func (c *check) cannotPreempt(a *model.Allocation, priority int) string {
	switch {
	case a == nil || a.Terminal():
		return reasonVictimGone
	case sched.PriorityOf(c.state, a)+sched.PreemptionDistance > priority:
		return reasonPriority
	case c.budgets.Protects(a):
		return reasonBudget
	}
	return ""
}

// terminal reports whether an allocation is terminal or no longer exists.
func (c *check) terminal(id string) bool {
	a := c.state.Alloc(id)
	return a == nil || a.Terminal()
}

// disconnected reports whether an allocation's status is unknown, or becomes unknown through this plan.
func (c *check) disconnected(a *model.Allocation) bool {
	return a != nil && !a.Terminal() && (a.ClientStatus == model.ClientUnknown || slices.ContainsFunc(c.stops, func(s *model.PlanStop) bool {
		return s.ID == a.ID && s.ClientStatus == model.ClientUnknown
	}))
}

func (c *check) up(nodeID string) bool {
	n := c.state.Node(nodeID)
	return n != nil && n.Status != model.NodeStatusDown
}

// round checks all placements that are not refused yet. It reports whether a stop was undone, which may make other
// placements fail.
func (c *check) round() bool {
	board := place.NewBoard(c.state.Fleet().Fork(), place.Settings{})
	asks := c.asks()
	c.addPeers(board, asks)
	for _, s := range c.stops {
		switch a := c.state.Alloc(s.ID); {
		case !c.kept[s] || s.KeepDesired || a == nil:
		case s.PreemptedBy != "":
			board.FreeOther(a)
		default:
			board.Free(a)
		}
	}
	c.resize(board)
	again := false
	for i, g := range c.plan.Groups {
		if len(g.Placements) == 0 {
			continue
		}
		var k *place.Checker
		if asks[i] != nil {
			k = board.Checker(asks[i])
		}
		shared := place.DemandOf(g.Resources)
		for _, p := range g.Placements {
			if _, done := c.refused[p]; done || c.state.Alloc(p.ID) != nil {
				continue // refused, or committed already: applying it again changes nothing
			}
			if why := c.place(board, k, g, p, &shared); why != "" {
				c.refused[p] = why
				again = c.undoStops(p) || again
			}
		}
	}
	return c.refuseBrokenGangs() || again
}

// refuseBrokenGangs rejects all placements of each all-or-nothing group in which one placement was rejected. It reports whether
// it rejected any new ones.
func (c *check) refuseBrokenGangs() bool {
	broken := map[string]bool{}
	for _, g := range c.plan.Groups {
		for _, p := range g.Placements {
			broken[g.TaskGroup] = broken[g.TaskGroup] || g.Together && c.refused[p] != ""
		}
	}
	more := false
	for _, g := range c.plan.Groups {
		for _, p := range g.Placements {
			if g.Together && broken[g.TaskGroup] && c.refused[p] == "" && c.state.Alloc(p.ID) == nil {
				c.refused[p] = reasonGang
				more = true
				c.undoStops(p)
			}
		}
	}
	return more
}

// asks compiles the requirements of each group of the plan, in the plan's order. An entry is nil if the job no
// longer has the group.
func (c *check) asks() []*place.Ask {
	out := make([]*place.Ask, len(c.plan.Groups))
	for i, g := range c.plan.Groups {
		job := c.version(g)
		if job == nil {
			continue
		}
		for _, tg := range job.TaskGroups {
			if tg.Name == g.TaskGroup {
				out[i] = place.NewAsk(job, tg)
			}
		}
	}
	return out
}

// version returns the job version that a group's placements run, or nil if it no longer exists.
func (c *check) version(g *model.PlanGroup) *model.Job {
	if c.job == nil || !g.OfPrevious || len(g.Placements) == 0 {
		return c.job
	}
	return c.plan.JobVersionFor(c.job, g, g.Placements[0], c.state.Alloc)
}

// addPeers records where the job's existing instances run, if a distinct_hosts or distinct_property constraint needs that.
func (c *check) addPeers(board *place.Board, asks []*place.Ask) {
	for _, a := range asks {
		if a == nil || !a.LimitsPeers() {
			continue
		}
		for _, alloc := range c.state.AllocsByJob(c.plan.Namespace, c.plan.JobID) {
			board.Add(alloc)
		}
		return
	}
}

// place reserves a placement's resources in the verifier's scratch view of the nodes, or returns why it does not fit.
func (c *check) place(board *place.Board, k *place.Checker, g *model.PlanGroup, p *model.Placement, shared *place.Demand) string {
	switch {
	case c.stale != "":
		return c.stale
	case k == nil:
		return "the job has no group " + g.TaskGroup + " any more"
	case c.returned[p.PreviousAllocation]:
		return reasonReturned
	case c.blocked[p.ID] != "":
		return c.blocked[p.ID]
	}
	prev := c.state.Alloc(p.PreviousAllocation)
	away := c.disconnected(prev)
	if away && c.up(prev.NodeID) {
		return reasonReturned
	}
	if c.job.Stateful(g.TaskGroup) != nil {
		allocs := slices.Values(c.state.AllocsByJob(c.plan.Namespace, c.plan.JobID))
		if why := model.OrdinalHolder([]*model.Job{c.job}, g.TaskGroup, p.Index, allocs, c.stops); why != "" {
			return why
		}
	}
	if prev != nil && prev.NextAllocation != "" && prev.NextAllocation != p.ID && !(away && c.terminal(prev.NextAllocation)) {
		return reasonReplaced
	}
	if away {
		board.Free(prev) // free the predecessor: one of the two is stopped on reconnect
		defer board.Restore(prev)
	}
	grant := g.Resources
	need := shared
	if p.Resources != nil {
		own := place.DemandOf(p.Resources)
		grant = p.Resources
		need = &own
	}
	if why := k.CheckNode(p.NodeID, true); why != "" {
		return why
	}
	// Pods that are scheduled at the same moment do not see one another, and would all choose the same node.
	if e := c.plan.Eval; e != nil && e.Attempts < preferenceAttempts && k.AvoidsNewPod(p.NodeID, c.plan.SnapshotIndex) {
		return reasonNewPod
	}
	lack := k.CheckGrant(p.NodeID, grant, need, len(p.Preempts) > 0)
	if lack == place.DimMemory && c.ranThere(g, p) {
		lack = k.CheckGrant(p.NodeID, grant, need, true)
	}
	if lack != "" {
		return "not enough " + lack
	}
	if why := k.Claim(p.NodeID, p.Index); why != "" {
		return why
	}
	board.Book(p.NodeID, g.TaskGroup, grant)
	return ""
}

// undoStops undoes the stops that depend on a refused placement.
func (c *check) undoStops(p *model.Placement) (any bool) {
	for _, s := range c.byNext[p.ID] {
		any = any || c.kept[s]
		c.kept[s] = false
	}
	return any
}

// result builds the plan without the refused parts, and the list of refusals.
func (c *check) result() (*model.Plan, *model.PlanResult) {
	out := *c.plan
	result := &model.PlanResult{}
	out.Stops = make([]*model.PlanStop, 0, len(c.stops))
	for _, s := range c.stops {
		if c.kept[s] {
			out.Stops = append(out.Stops, s)
		}
	}
	out.Groups = make([]*model.PlanGroup, 0, len(c.plan.Groups))
	queued := make(map[string]int)
	for _, g := range c.plan.Groups {
		if kept := c.keep(g, result, queued); kept != nil {
			out.Groups = append(out.Groups, kept)
		}
	}
	if c.stale != "" {
		out.Deployment = nil
	}
	for node := range c.blockedNodes {
		seq.Put(&result.RefusedNodes, node, reasonBudget)
	}
	if len(result.RefusedNodes) > 0 && out.Eval != nil {
		out.Eval = c.pending(&out, queued, len(result.RefusedNodes))
	}
	return &out, result
}

// keep returns a group without its refused placements and updates, or nil if nothing remains.
func (c *check) keep(g *model.PlanGroup, result *model.PlanResult, queued map[string]int) *model.PlanGroup {
	kept := *g
	if len(c.refused) > 0 {
		kept.Placements = nil
		for _, p := range g.Placements {
			why, refused := c.refused[p]
			if !refused {
				kept.Placements = append(kept.Placements, p)
				continue
			}
			queued[g.TaskGroup]++
			seq.Put(&result.RefusedNodes, p.NodeID, why)
		}
	}
	kept.InPlace = nil
	for _, u := range g.InPlace {
		a := c.state.Alloc(u.ID)
		if a == nil || a.Terminal() {
			continue
		}
		why := cmp.Or(c.stale, c.cramped[a.ID])
		if why == "" {
			kept.InPlace = append(kept.InPlace, u)
			continue
		}
		seq.Put(&result.RefusedNodes, a.NodeID, why)
	}
	if len(kept.Placements) == 0 && len(kept.InPlace) == 0 {
		return nil
	}
	return &kept
}

// pending returns a copy of the plan's evaluation, set back to pending so that it is retried.
func (c *check) pending(out *model.Plan, queued map[string]int, nodes int) *model.Evaluation {
	e := *out.Eval
	e.Status = model.EvalPending
	e.StatusDescription = fmt.Sprintf("part of the plan was refused on %d nodes: the state had changed", nodes)
	e.FailedTGAllocs = nil
	e.QueuedAllocations = make(map[string]int, len(out.Eval.QueuedAllocations))
	maps.Copy(e.QueuedAllocations, out.Eval.QueuedAllocations)
	for group, n := range queued {
		e.QueuedAllocations[group] += n
	}
	if len(out.Groups) == 0 && len(out.Stops) == 0 {
		e.Attempts++
	}
	return &e
}
