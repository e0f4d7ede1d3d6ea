package sched

import (
	"maps"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// gang schedules an all-or-nothing group: it places either all missing instances or none. If the group has been incomplete for
// longer than max_partial, it stops the remaining instances.
func (p *process) gang(g *reconcile.Group) {
	s := g.Gang
	placed := !s.Broken && g.Whole() && p.placeTogether(g)
	switch {
	case s.Broken:
		p.disband(g, reconcile.DescGangBroken)
		return
	case placed && len(g.Places) == 0:
		p.completeTimers(g.Group.Name)
	case placed:
	case s.Partial() && p.partialFor(g) >= g.Group.Gang.MaxPartial:
		p.disband(g, reconcile.DescGangPartial)
		if p.eval.FailedTGAllocs[g.Group.Name] == nil {
			// The job has no blocked evaluation that would schedule it again, so create an evaluation now. The
			// missing instances could not be placed with the job version of the running ones, but can be placed
			// now that those are stopped.
			p.newEval(model.TriggerMaxPartial, p.env.Now.UTC())
		}
		return
	case s.Partial():
		p.awaitWhole(g)
	}
	if !placed && p.eval.QueuedAllocations[g.Group.Name] == 0 {
		p.eval.QueuedAllocations[g.Group.Name] = len(g.Places) // the placements wait for a gang member that is rescheduled later
	}
	if len(g.InPlace) > 0 {
		rest := *g
		rest.Places = nil
		p.group(&rest)
	}
}

// placeTogether tries all placements of an all-or-nothing group on a scratch copy of the nodes' free resources, and discards
// them unless all succeed. The resources of instances being replaced are freed first, because they all stop at once.
func (p *process) placeTogether(g *reconcile.Group) bool {
	if len(g.Places) == 0 {
		return true
	}
	undo, before := p.attempt(), len(p.plan.Groups)
	try := *g
	try.InPlace, try.Places = nil, append([]reconcile.Place(nil), g.Places...)
	for i := range try.Places {
		if want := &try.Places[i]; want.FreesPrevious {
			p.board.Free(want.Previous)
			want.FreesPrevious = false
		}
	}
	p.group(&try)
	n := 0
	for _, out := range p.plan.Groups[before:] {
		out.Together = true
		n += len(out.Placements)
	}
	if n == len(g.Places) {
		return true
	}
	undo()
	m := p.eval.FailedTGAllocs[g.Group.Name]
	m.CoalescedFailures = len(g.Places) - 1
	m.Gang = model.GangFitsText(g.Gang.Want, g.Gang.Stays+n)
	p.eval.QueuedAllocations[g.Group.Name] = len(g.Places)
	p.gangShortfalls = append(p.gangShortfalls, m.Gang)
	return false
}

// attempt checkpoints the scheduling state. The returned function rolls back all later changes, except for the recorded placement failures.
func (p *process) attempt() (undo func()) {
	was := *p
	stops := len(p.plan.Stops)
	groups := len(p.plan.Groups)
	p.board, p.asks = p.board.Fork(), map[askKey]*ask{}
	p.filled = maps.Clone(p.filled)
	p.evicted = maps.Clone(p.evicted)
	p.displaced = maps.Clone(p.displaced)
	p.budgets = p.budgets.Clone()
	return func() {
		p.board, p.asks = was.board, was.asks
		p.filled = was.filled
		p.evicted = was.evicted
		p.displaced = was.displaced
		p.budgets = was.budgets
		p.plan.Stops, p.plan.Groups = p.plan.Stops[:stops], p.plan.Groups[:groups]
	}
}

// disband stops the remaining instances of an incomplete all-or-nothing group. Freeing their resources wakes the blocked
// evaluation, which places the group again once all of it fits.
func (p *process) disband(g *reconcile.Group, why string) {
	for _, a := range g.Gang.Live {
		p.stop(&reconcile.Stop{Alloc: a, Description: why}, "")
		p.board.Free(a)
	}
	g.Counts.Stop += uint64(len(g.Gang.Live))
	if len(g.Gang.Live) > 0 {
		p.eval.StatusDescription = "gang " + g.Group.Name + ": " + strings.Replace(why, "alloc", "the rest", 1)
	}
}

// partialTimers returns the delayed evaluations that fire when an all-or-nothing group has been incomplete for max_partial.
// They are the only record of when it became incomplete. Those older than the newest placement are ignored, because that
// placement made the group complete. If it became complete without a placement, they were marked as finished instead.
func (p *process) partialTimers(group string) []*model.Evaluation {
	placed := uint64(0)
	for _, a := range p.allocs {
		if a.TaskGroup == group {
			placed = max(placed, a.CreateIndex)
		}
	}
	return seq.Select(p.state.EvalsByJob(p.eval.Namespace, p.eval.JobID), func(e *model.Evaluation) bool {
		return e.Gang == group && e.Status != model.EvalComplete && e.CreateIndex > placed
	})
}

// partialFor returns how long an all-or-nothing group is known to have been running with instances missing.
func (p *process) partialFor(g *reconcile.Group) time.Duration {
	since := p.env.Now
	for _, e := range p.partialTimers(g.Group.Name) {
		if at := time.Unix(0, e.CreateTime); at.Before(since) {
			since = at
		}
	}
	return p.env.Now.Sub(since)
}

// awaitWhole schedules an evaluation for the time when an all-or-nothing group will have been incomplete for max_partial, unless one exists.
func (p *process) awaitWhole(g *reconcile.Group) {
	since := p.env.Now.Add(-p.partialFor(g))
	at := since.Add(g.Group.Gang.MaxPartial)
	for _, e := range p.partialTimers(g.Group.Name) {
		if e.Status == model.EvalPending && e.WaitUntil.After(p.env.Now) && !e.WaitUntil.After(at) {
			return
		}
	}
	e := p.newEval(model.TriggerMaxPartial, at.UTC())
	e.CreateTime = since.UnixNano() // keep the original start, as max_partial may have been raised since
	e.Gang, e.StatusDescription = g.Group.Name, model.GangWaitsText(g.Group.Name, g.Gang.Present, g.Gang.Size)
}

// completeTimers marks the delayed evaluations that enforce an all-or-nothing group's max_partial as complete, once no instance is missing.
func (p *process) completeTimers(group string) {
	for _, e := range p.partialTimers(group) {
		if e.Status == model.EvalPending && e.ID != p.eval.ID {
			done := *e
			done.Status, done.StatusDescription = model.EvalComplete, "the gang is whole again"
			done.ModifyTime = p.env.Now.UnixNano()
			p.plan.NewEvals = append(p.plan.NewEvals, &done)
		}
	}
}
