package sched

import (
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/claims"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched/explain"
	"github.com/steppe-project/steppe/sched/place"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// group turns the reconciler's result for one group into placements and in-place updates.
func (p *process) group(g *reconcile.Group) {
	p.recordDependencyWait(g)
	if slices.ContainsFunc(g.Places, func(want reconcile.Place) bool { return want.OldVersion }) {
		if g = p.placeOldVersions(g); len(g.InPlace) == 0 && len(g.Places) == 0 {
			return
		}
	}
	if len(g.InPlace) == 0 && len(g.Places) == 0 {
		if g.Deferred == 0 {
			p.recordNoFeasibleNode(g)
		}
		return
	}
	a := p.ask(g.Group)
	out := &model.PlanGroup{TaskGroup: g.Group.Name, Resources: p.board.Shared(a.Ask)}
	for _, alloc := range g.InPlace {
		update := &model.InPlaceUpdate{ID: alloc.ID}
		if grant := p.resizing.grants[alloc.ID]; grant != nil {
			update.Resources = grant
		} else if out.Resources == nil {
			update.Resources = alloc.AllocatedResources // its ports and cores are kept
		}
		out.InPlace = append(out.InPlace, update)
	}
	if len(g.Places) > 0 {
		out.Placements = make([]*model.Placement, 0, len(g.Places))
		p.placeInstances(g, a, out)
	}
	if len(out.InPlace) > 0 || len(out.Placements) > 0 {
		p.plan.Groups = append(p.plan.Groups, out)
	}
}

// placeInstances places the instances of a group, on fixed nodes for a system job and otherwise on the best ones.
func (p *process) placeInstances(g *reconcile.Group, a *ask, out *model.PlanGroup) {
	if g.Places[0].NodeID != "" {
		p.placeOnNodes(g, a, out)
	} else {
		p.placeAnywhere(g, a, out)
	}
}

// placeAnywhere gives each instance the best node.
func (p *process) placeAnywhere(g *reconcile.Group, a *ask, out *model.PlanGroup) {
	s := p.board.Select(a.Ask)
	defer s.Close()
	out.Metrics = s.Metrics()
	yield := p.preemptor(a, s.Checker)
	failures := 0
	kept := 0
	missing := 0 // failed placements of instances that have no allocation at present
	failed := 0  // the index of the first failure
	for i := range g.Places {
		want := &g.Places[i]
		if want.SpareAfter > missing {
			continue
		}
		if want.Stop != nil && p.budgets.Protects(want.Previous) {
			if !want.Optional {
				kept++
			}
			continue
		}
		if p.isMove(want) && want.Previous.AwaitedPull() != nil {
			continue
		}
		if want.FreesPrevious {
			s.Free(want.Previous)
		}
		if s.SetInstance(want.Index) && yield != nil {
			yield.Forget()
		}
		p.setPreference(want, a.Group)
		choice := p.chooseOrReturn(s, want, a.Group)
		victims := []place.Victim(nil)
		mayPreempt := yield != nil && !want.StopFirst && !want.Optional
		if choice == nil && mayPreempt {
			choice, victims = s.Preempt(yield)
		}
		want.StartFirst = want.StartFirst && !a.LimitsAcrossNodes()
		pullsFirst := choice != nil && p.pullsFirst(want, a.Group, choice.NodeID)
		previousRunsOn := choice == nil || want.KeepsPrevious || want.StartFirst || pullsFirst
		if want.FreesPrevious && previousRunsOn {
			s.Restore(want.Previous)
		}
		switch {
		case pullsFirst:
			p.plan.Stops = append(p.plan.Stops, &model.PlanStop{ID: want.Previous.ID, KeepDesired: true, PullOn: choice.NodeID})
		case choice != nil:
			p.addPlacement(want, choice, victims, out)
			if want.SpareAfter > 0 {
				p.sparesUsed[g.Group.Name]++
			}
		case want.SpareAfter > 0 || want.Optional: // the old instance keeps running, so this is not reported as a failure
		default:
			p.noteCramped(want, g.Group)
			failures++
			if failures == 1 {
				failed = want.Index
			}
			if want.Stop == nil {
				missing++
			}
		}
	}
	if failures > 0 && s.SetInstance(failed) {
		a = &ask{Ask: a.ForIndex(failed)}
	}
	p.recordUnplaced(g.Group.Name, a, s.Checker, failures, explain.Remedies)
	p.blockedByBudget(g.Group.Name, kept)
}

// setPreference has a placement prefer the node that has pulled its images, or else the one with its data, even if it failed there.
func (p *process) setPreference(want *reconcile.Place, g *model.TaskGroup) {
	if p.isMove(want) && want.Previous.DesiredTransition.Pull != nil {
		want.Prefer = want.Previous.DesiredTransition.Pull.NodeID
	}
	if want.Prefer != "" || want.Previous == nil {
		return
	}
	if g.KeepsDisk() || want.Previous.HasAnonymousVolumes() || slices.ContainsFunc(want.Previous.Volumes, writesLocally) {
		want.Prefer, want.Avoid = want.Previous.NodeID, nil
	}
}

// isMove reports whether a placement takes over from an instance that runs on until then, and that may wait for a pull.
func (p *process) isMove(want *reconcile.Place) bool {
	migrates := want.Stop != nil && want.Stop.Description == reconcile.DescMigrating && want.Previous.Migrating()
	return migrates && p.env.Pulls
}

// pullsFirst reports whether a move waits until its destination has the images, because it stops an instance that works. The images
// of a newer version are the business of its deployment.
func (p *process) pullsFirst(want *reconcile.Place, g *model.TaskGroup, nodeID string) bool {
	old := want.Previous
	if !p.isMove(want) || want.StartFirst {
		return false
	}
	hasPulled := old.DesiredTransition.Pull != nil || old.NodeID == nodeID
	sameImages := (want.OldVersion || old.JobVersion == p.job.Version) && len(reconcile.PulledTasks(g)) > 0
	return sameImages && !hasPulled && verdict.Reported(old).Reaches(verdict.Started)
}

func writesLocally(c *model.VolumeClaim) bool { return !c.ReadOnly && !c.IsCSI() }

// chooseNode returns the instance's preferred node if it fits there, and otherwise the best node.
func (p *process) chooseNode(s *place.Selector, want *reconcile.Place) *place.Choice {
	if want.OnlyIfBetter {
		return p.rebalanceTarget(s, want.Previous)
	}
	if want.Prefer != "" && !slices.Contains(want.Avoid, want.Prefer) {
		if choice := s.Prefer(want.Prefer); choice != nil {
			return choice
		}
	}
	return s.Next(want.Avoid)
}

// chooseOrReturn falls back on the node of the instance's last allocation, if only what is used beyond reservations stands in the way.
// One that would run beside the old one goes there only if that cannot be stopped first.
func (p *process) chooseOrReturn(s *place.Selector, want *reconcile.Place, g *model.TaskGroup) *place.Choice {
	if choice := p.chooseNode(s, want); choice != nil {
		return choice
	}
	if want.Optional || want.OnlyIfBetter || want.SpareAfter > 0 || p.mayStopFirst(want, g) {
		return nil
	}
	if p.newest[g.Name] == nil {
		seq.Put(&p.newest, g.Name, place.NewestByIndex(p.allocs, g.Name))
	}
	if last := p.newest[g.Name][want.Index]; last != nil {
		return s.PreferByReservation(last.NodeID)
	}
	return nil
}

// rebalanceTarget returns a better node for an instance that is being rebalanced, or nil if it should stay.
func (p *process) rebalanceTarget(s *place.Selector, a *model.Allocation) *place.Choice {
	if p.env.Config == nil {
		return nil
	}
	set := p.env.Config.Rebalance.WithDefaults()
	if !set.Enabled {
		return nil // rebalancing was disabled after the move was requested
	}
	choice, _, _ := s.NextIfBetter(a.NodeID, model.RebalanceGain(set, a, p.state.Alloc))
	return choice
}

// placeOnNodes places the instances of a system job, each on its node.
func (p *process) placeOnNodes(g *reconcile.Group, a *ask, out *model.PlanGroup) {
	yield := p.preemptor(a, a.check)
	failures := 0
	taken := 0 // the failures on nodes where a volume has another writer
	for i := range g.Places {
		want := &g.Places[i]
		if want.FreesPrevious {
			p.board.Free(want.Previous)
		}
		choice, reason := a.check.PlaceOn(want.NodeID)
		var victims []place.Victim
		if choice == nil && yield != nil {
			choice, victims = yield.PlaceOn(want.NodeID)
		}
		if choice != nil {
			p.addPlacement(want, choice, victims, out)
			continue
		}
		if want.FreesPrevious {
			p.board.Restore(want.Previous)
		}
		failures++
		if claims.IsTaken(reason) {
			taken++
		}
	}
	out.Metrics = a.check.Metrics()
	p.recordUnplaced(g.Group.Name, a, a.check, failures, func(b *place.Board, ask *place.Ask) (remedies []string) {
		if taken < failures {
			remedies = explain.OnNodes(b, ask)
		}
		if taken > 0 {
			remedies = append(remedies, "stop the volume's present writer, or mount the volume read-only")
		}
		return remedies
	})
}

// addPlacement adds a placement to the plan, with the stops of its predecessor and its preemption victims. If the
// predecessor must end first (Place.StopFirst), it adds only that stop.
func (p *process) addPlacement(want *reconcile.Place, choice *place.Choice, victims []place.Victim, out *model.PlanGroup) {
	if want.StopFirst {
		p.stop(want.Stop, "")
		return
	}
	placement := &model.Placement{
		ID: p.ids.next(), Index: want.Index, NodeID: choice.NodeID,
		RescheduleTracker: want.Tracker, Resources: choice.Resources, Canary: want.Canary,
	}
	if want.Previous != nil {
		placement.PreviousAllocation = want.Previous.ID
	}
	if want.Stop != nil && !want.StartFirst {
		p.stop(want.Stop, placement.ID)
	}
	p.filled[out.TaskGroup] = true
	p.preempt(placement, victims)
	out.Placements = append(out.Placements, placement)
}

// recordUnplaced records why instances of a group could not be placed, and what would help.
func (p *process) recordUnplaced(group string, a *ask, k *place.Checker, failures int, remedies func(*place.Board, *place.Ask) []string) {
	if failures == 0 {
		return
	}
	m := k.Metrics()
	m.CoalescedFailures = failures - 1
	if !p.env.Terse {
		m.Remedies = remedies(p.board, a.Ask)
	}
	m.Kept = p.blockingJobIDs()
	p.recordFailure(group, m)
	p.eval.QueuedAllocations[group] += failures
	p.failed = append(p.failed, k)
}

// recordFailure adds a metric to the evaluation's failed groups, merging it with an earlier one for the same group.
func (p *process) recordFailure(group string, m *model.AllocationMetric) {
	if p.eval.FailedTGAllocs == nil {
		p.eval.FailedTGAllocs = make(map[string]*model.AllocationMetric)
	}
	if before := p.eval.FailedTGAllocs[group]; before != nil {
		both := *m
		if m.NodePool == "" {
			both = *before // only the earlier metric has results for nodes
		}
		both.Waits, both.Kept = slices.Concat(before.Waits, m.Waits), slices.Concat(before.Kept, m.Kept)
		both.CoalescedFailures = m.CoalescedFailures + 1 + before.CoalescedFailures
		m = &both
	}
	p.eval.FailedTGAllocs[group] = m
}

// recordDependencyWait records the instances of a group that are deferred until its dependencies are met.
func (p *process) recordDependencyWait(g *reconcile.Group) {
	w := p.waits[g.Group.Name]
	if g.Deferred == 0 || w == nil {
		return
	}
	p.deferred = true
	p.recordFailure(g.Group.Name, &model.AllocationMetric{CoalescedFailures: g.Deferred - 1, Waits: w.For})
	if w.Kind == reconcile.ToStart {
		p.eval.QueuedAllocations[g.Group.Name] += g.Deferred
	}
}

// recordNoFeasibleNode reports a system job's group for which no node is feasible. There is nothing to place, but
// the user expects an explanation.
func (p *process) recordNoFeasibleNode(g *reconcile.Group) {
	system := p.job.Type == model.JobTypeSystem || p.job.Type == model.JobTypeSysbatch
	if !system || g.Group.Count == 0 || g.Ignored > 0 {
		return
	}
	a := p.ask(g.Group)
	p.recordUnplaced(g.Group.Name, a, a.check, 1, explain.Remedies)
	if w := p.waits[g.Group.Name]; w != nil && w.Kind == reconcile.ToStart {
		// Record the dependency wait, so that the job is evaluated again when it ends. A deployment may then begin, and lost
		// instances of an older version may be replaced.
		p.eval.FailedTGAllocs[g.Group.Name].Waits = w.For
	}
	p.eval.QueuedAllocations[g.Group.Name] = 0
}
