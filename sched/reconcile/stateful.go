package reconcile

import (
	"cmp"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
)

// statefulGroup reconciles a stateful group, whose instances each have a stable index (ordinal).
//
//   - Ordinals beyond the count are stopped, the highest first.
//   - Free ordinals are placed, the lowest first, once all lower ones are healthy.
//   - An instance that must migrate or be updated is stopped once its replacement would fit and the other instances
//     are healthy. Its ordinal is then free.
//
// Other groups stop and replace an instance in one plan. Here the stop is a separate plan, because two copies of a stateful
// instance must never run at once. The placement follows once the node confirms that the instance has ended, or its lease has
// expired. The state machine also rejects a second allocation for the same index.
type statefulGroup struct {
	*rollout
	out       *Group
	ordered   bool
	partition int // updates only replace instances whose index is at least this
	list      []ordinal
	steps     int // changes in progress, including those that this evaluation starts
}

// ordinal holds the allocations of one index of a stateful group.
type ordinal struct {
	live      *model.Allocation   // should run, and its node is up
	ending    []*model.Allocation // stopped or lost, but may still be running
	last      *model.Allocation   // the last one that ended and has not been replaced
	lost      bool                // the allocation in last was lost with its node
	migrating bool                // the live allocation is marked for migration
	inPlace   bool                // the live allocation is updated in place
	healthy   bool                // the live allocation is healthy
	broken    bool                // the live allocation is unhealthy and not expected to recover
}

// stateful reconciles a stateful group.
func (r *reconciler) stateful(g *model.TaskGroup, allocs []*model.Allocation) *Group {
	out := &Group{Group: g}
	s := &statefulGroup{rollout: r.newRollout(g), out: out, ordered: g.Stateful.Ordered, partition: g.Stateful.FirstUpdated()}
	n := max(0, g.Count)
	for _, a := range allocs {
		n = max(n, a.Index()+1)
	}
	s.list = make([]ordinal, n)
	for _, a := range allocs {
		s.classify(a)
	}
	for i := range s.list {
		if o := &s.list[i]; o.live != nil && i < g.Count {
			o.healthy, o.broken = s.health(o.live)
			s.mixed = s.mixed || r.outdated(o.live)
		}
	}
	s.shrink()
	for i := range s.wanted() {
		s.keep(i)
	}
	for i := range s.wanted() {
		s.start(i)
	}
	s.advance()
	r.deferForDependencies(out)
	out.Counts.InPlaceUpdate = uint64(len(out.InPlace))
	out.Counts.Ignore = uint64(out.Ignored)
	return out
}

// wanted returns the instances that should exist: those whose index is below the group's count.
func (s *statefulGroup) wanted() []ordinal { return s.list[:max(0, s.group.Count)] }

// classify assigns an allocation to its ordinal. It must be called oldest allocation first.
func (s *statefulGroup) classify(a *model.Allocation) {
	i := a.Index()
	if i < 0 {
		s.end(a, DescNotNeeded)
		return
	}
	o := &s.list[i]
	switch {
	case a.ClientTerminal() && !(a.NextAllocation == "" && stopUnconfirmed(a) && s.mayStillRun(a)):
		if a.NextAllocation == "" {
			o.last, o.lost = a, a.ClientStatus == model.ClientLost
		}
	case s.runsOn(s.group, a):
		s.markUnknown(s.out, a)
		o.ending = append(o.ending, a)
	case s.mayStillRun(a) || a.ClientTerminal():
		o.ending = append(o.ending, a)
	case s.lost(a) != "":
		s.end(a, "")
		if a.NextAllocation == "" {
			o.last, o.lost = a, true
		}
	case a.ServerTerminal():
		o.ending = append(o.ending, a)
	case a.IsCanary():
		s.finish(o, a, DescNotPromoted)
	case moving(a) && !s.staysUntilReplaced(a):
		s.finish(o, a, DescMigrating)
	case o.live != nil:
		loser := a
		if s.better(a, o.live) {
			loser = o.live
			o.live = a
		}
		s.finish(o, loser, DescDuplicate)
	default:
		o.live = a
	}
	o.migrating = o.live != nil && moving(o.live)
}

// finish stops an allocation, and blocks a replacement with the same index until it has ended.
func (s *statefulGroup) finish(o *ordinal, a *model.Allocation, description string) {
	s.end(a, description)
	o.ending = append(o.ending, a)
	s.out.Counts.Stop++
}

// health reports whether an instance is healthy and, if it is not, whether it is broken: not expected to become
// healthy.
func (s *statefulGroup) health(a *model.Allocation) (healthy, broken bool) {
	u := s.update()
	if u == nil {
		u = model.NewUpdateStrategy()
	}
	since, runs := verdict.PassingSince(a, u.HealthCheck)
	if s.deployment.Active() && a.DeploymentID == s.deployment.ID {
		return runs && a.Healthy(), a.Unhealthy()
	}
	at := since.Add(u.MinHealthyTime)
	if runs {
		if !at.After(s.in.Now) {
			return true, false
		}
		s.reevaluateAt(at)
	}
	again := a.RescheduleTracker != nil && len(a.RescheduleTracker.Events) > 0
	if a.Unhealthy() || again && s.outdated(a) {
		return false, true
	}
	late := HealthyBy(a, u.MinHealthyTime, u.HealthyDeadline)
	if !late.After(s.in.Now) {
		return false, true
	}
	s.reevaluateAt(late)
	return false, false
}

// reevaluateAt schedules another evaluation of the job at the given time, unless an earlier one is scheduled.
func (r *reconciler) reevaluateAt(at time.Time) {
	if at = verdict.Later(at, r.in.Now.Add(minRollWait)); r.out.ReevaluateAt.IsZero() || at.Before(r.out.ReevaluateAt) {
		r.out.ReevaluateAt = at
	}
}

// shrink stops the ordinals at or above the group's count. An ordered group stops the highest first, and the next
// one only when that has ended.
func (s *statefulGroup) shrink() {
	for i := len(s.list) - 1; i >= max(0, s.group.Count); i-- {
		o := &s.list[i]
		s.trackEnding(o)
		if o.live != nil && s.haltsShrinking(i) {
			return
		}
		if o.live != nil {
			s.out.Counts.Stop++
			s.end(o.live, DescNotNeeded)
			s.steps++
			if s.ordered {
				s.reevaluateAt(s.in.Now.Add(groupOf(o.live, s.group).EndWithin()))
				return
			}
		}
		for _, a := range o.ending {
			if a.ServerTerminal() {
				if s.awaitStop(a) && s.ordered {
					return
				}
			} else { // the allocation's node is lost
				s.end(a, DescNotNeeded)
				if s.ordered {
					return
				}
			}
		}
	}
}

// haltsShrinking reports whether a surplus instance must stay, because the group may not survive its loss while a lower one is unhealthy.
func (s *statefulGroup) haltsShrinking(i int) bool {
	if !s.group.Stateful.ShrinkWhenHealthy {
		return false
	}
	passes := func(a *model.Allocation) bool {
		_, ok := verdict.PassingSince(a, model.HealthCheckChecks)
		return ok
	}
	for below, o := range s.list[:i] {
		// As in Kubernetes, an unhealthy instance that is surplus too holds up only unhealthy ones.
		if below < s.group.Count && (o.live == nil || !passes(o.live)) || o.live != nil && !passes(o.live) && !passes(s.list[i].live) {
			s.wait(i, "with its stop until "+s.name(below)+" is healthy")
			return true
		}
	}
	return false
}

// awaitStop reports whether a stopped allocation is still within its time to shut down. If so, it schedules an
// evaluation for the end of that time.
func (r *reconciler) awaitStop(a *model.Allocation) bool {
	g := Find(a.Job, a.TaskGroup)
	if g == nil {
		return false
	}
	at := a.EndsBy(g)
	if !at.After(r.in.Now) {
		return false
	}
	r.reevaluateAt(at)
	return true
}

// trackEnding counts an instance whose allocations are still stopping as a change in progress. For allocations on lost nodes,
// it schedules an evaluation for when they have certainly stopped.
func (s *statefulGroup) trackEnding(o *ordinal) {
	if len(o.ending) > 0 {
		s.steps++
	}
	for _, a := range o.ending {
		if at := s.goneAt(a); at.After(s.in.Now) {
			s.reevaluateAt(at)
		}
	}
}

// keep leaves an ordinal's live instance alone, or updates it in place.
func (s *statefulGroup) keep(i int) {
	o := &s.list[i]
	s.trackEnding(o)
	if o.live == nil {
		return
	}
	switch a := o.live; {
	case s.current(a) && s.joinsDeployment(a), i >= s.partition && !s.current(a) && !s.outdated(a) && s.in.InPlace(a, s.in.Job, s.group):
		o.inPlace = true
		s.out.InPlace = append(s.out.InPlace, a)
	default:
		s.out.Ignored++
	}
	if !o.healthy && !o.broken {
		s.steps++
	}
}

// needsReplacement reports whether the instance at ordinal i is covered by the update and cannot be updated in
// place.
func (s *statefulGroup) needsReplacement(i int, a *model.Allocation) bool {
	return i >= s.partition && !s.current(a) && (s.outdated(a) || !s.in.InPlace(a, s.in.Job, s.group))
}

// start places an instance for an index that has no running allocation, unless that index has to wait.
func (s *statefulGroup) start(i int) {
	o := &s.list[i]
	if o.live != nil {
		return
	}
	if len(o.ending) > 0 {
		s.wait(i, s.untilEnded(o.ending))
		return
	}
	if at := s.in.Restored.Add(s.group.EndWithin()); at.After(s.in.Now) {
		s.wait(i, "until nodes have stopped what the restored snapshot does not know of: until "+at.UTC().Format(time.RFC3339))
		s.reevaluateAt(at)
		return
	}
	if s.ordered {
		for below := range i {
			if b := &s.list[below]; b.live == nil || !b.healthy {
				s.wait(i, "until "+s.name(below)+" is healthy")
				return
			}
		}
	}
	s.place(i, o)
}

// place adds a placement for a free ordinal, unless the deployment or the reschedule policy of its last allocation
// delays it.
func (s *statefulGroup) place(i int, o *ordinal) {
	p := Place{Index: i}
	if o.last != nil {
		p.Prefer = o.last.NodeID
	}
	switch a := o.last; {
	case a == nil || a.ServerTerminal() && !resumes(a):
		if !s.placesNewVersion() {
			s.wait(i, "for the deployment to go on")
			return
		}
	case a.ServerTerminal() || o.lost:
		p.Previous, p.OldVersion = a, s.keepsVersion(i, a)
		if moving(a) {
			s.out.Counts.Migrate++
		}
		if a.RescheduleTracker != nil && (p.OldVersion || !s.outdated(a)) {
			p.Tracker = a.RescheduleTracker
		}
	case !s.replaceFailed(i, a, &p):
		return
	}
	s.steps++
	s.out.Counts.Place++
	s.out.Places = append(s.out.Places, p)
}

// replaceFailed sets up p to replace a failed instance: at once if the replacement has a newer version, otherwise
// as the reschedule policy says. It returns false if the instance is not replaced now.
func (s *statefulGroup) replaceFailed(i int, a *model.Allocation, p *Place) bool {
	p.Previous, p.OldVersion = a, s.keepsVersion(i, a)
	p.Stop = &Stop{Alloc: a, Description: DescUpdating}
	if s.outdated(a) && !p.OldVersion {
		return true
	}
	policy := policyOf(s.in.Job, s.group)
	if p.OldVersion {
		policy = policyOf(a.Job, Find(a.Job, s.group.Name))
	}
	at, ok := s.reschedule(a, policy)
	switch {
	case !ok:
		s.wait(i, "for an operator: it has failed, and its reschedule policy allows no more")
		return false
	case at.After(s.in.Now):
		s.wait(i, "after its failure, as its reschedule policy says: until "+at.UTC().Format(time.RFC3339))
		s.out.Counts.RescheduleLater++
		s.reconciler.out.Later = append(s.reconciler.out.Later, Followup{Alloc: a, At: at, Description: DescDelayed})
		return false
	}
	p.Tracker, p.Avoid = s.track(a, policy)
	p.Stop.Description = DescRescheduled
	s.out.Counts.RescheduleNow++
	return true
}

// resumes reports whether the next allocation of an ordinal is the replacement of this stopped one, rather than a
// fresh instance.
func resumes(a *model.Allocation) bool {
	return NeedsReplacement(a) || IsUpdate(a.DesiredDescription)
}

// keepsVersion reports whether an instance's replacement stays on the same old job version. It does if its index is below the
// group's partition, or the update has not reached it yet. An instance that failed, or was stopped as unhealthy, gets the new
// version instead, since the old one would keep failing in the same way.
func (s *statefulGroup) keepsVersion(i int, a *model.Allocation) bool {
	switch {
	case s.current(a) || !s.resumable(a) || s.group.Stateful.OnDelete:
		return false
	case i < s.partition:
		return true
	case !s.outdated(a):
		return false
	case s.mode == halted:
		return true
	case !a.ServerTerminal() && a.ClientTerminal() && a.ClientStatus != model.ClientLost:
		return false
	case a.DesiredDescription == DescMending:
		return false
	}
	return s.ordered && !s.isNextToUpdate(i)
}

// isNextToUpdate reports whether all ordinals above i are updated and healthy.
func (s *statefulGroup) isNextToUpdate(i int) bool {
	for above := i + 1; above < s.group.Count; above++ {
		switch o := &s.list[above]; {
		case o.live != nil:
			if s.needsReplacement(above, o.live) || !o.healthy {
				return false
			}
		case len(o.ending) > 0 || o.last != nil && (!o.last.ServerTerminal() || resumes(o.last)):
			return false
		}
	}
	return true
}

// advance stops instances that must migrate or be updated. Unhealthy instances go first, from the lowest ordinal
// up, because they keep higher ordinals from starting. Healthy ones follow, from the highest down.
func (s *statefulGroup) advance() {
	most := 1
	u := s.update()
	if !s.ordered {
		most = max(0, s.group.Count)
		if u != nil {
			most = u.MaxParallel
		}
	}
	n := len(s.wanted())
	for _, k := range []int{0, 1} {
		for j := range n {
			i := j
			if k == 1 {
				i = n - 1 - j
			}
			if o := &s.list[i]; o.live != nil && o.healthy == (k == 1) {
				s.step(i, o, most)
			}
		}
	}
}

// step stops one instance for a migration or an update, if it is next in order and the number of changes in progress is below
// the limit in the parameter most.
func (s *statefulGroup) step(i int, o *ordinal, most int) {
	a := o.live
	older := s.mode != halted && !s.pulling() && s.needsReplacement(i, a)
	renewed := older && (!s.ordered || o.broken || s.isNextToUpdate(i))
	if !o.migrating && !renewed {
		if older {
			s.wait(i, "with its update until all above have it, and are healthy")
		}
		return
	}
	busy := s.steps
	if !o.healthy && !o.broken {
		busy-- // do not count this instance itself
	}
	if busy >= most && (s.ordered || !o.migrating) {
		s.wait(i, "with its replacement until the others are healthy")
		return
	}
	if s.ordered {
		for below := range i {
			if b := &s.list[below]; b.live == nil || !b.healthy {
				s.wait(i, "with its replacement until "+s.name(below)+" is healthy")
				return
			}
		}
	}
	p := Place{Index: i, Previous: a, OldVersion: !renewed && s.keepsVersion(i, a), Prefer: a.NodeID, FreesPrevious: true, StopFirst: true,
		Stop: &Stop{Alloc: a, Description: DescUpdating}}
	if !renewed {
		p.Stop.Description = DescMigrating
		s.out.Counts.Migrate++
	} else {
		s.out.Counts.DestructiveUpdate++
		if o.broken {
			p.Stop.Description = DescMending
		}
	}
	if !o.inPlace {
		s.out.Ignored--
	}
	s.steps++
	s.out.Places = append(s.out.Places, p)
}

func (s *statefulGroup) name(i int) string { return fmt.Sprintf("%s[%d]", s.group.Name, i) }

// wait records, for users, why a stateful instance is waiting.
func (s *statefulGroup) wait(i int, why string) {
	s.out.Waits = append(s.out.Waits, s.name(i)+" waits "+why)
}

// untilEnded describes the still-stopping allocation that blocks a stateful instance's replacement.
func (s *statefulGroup) untilEnded(list []*model.Allocation) string {
	a := list[len(list)-1]
	node := cmp.Or(a.NodeName, a.NodeID)
	if s.runsOn(s.group, a) {
		return "until node " + node + ", which has its volume, is back or purged"
	}
	if at := s.goneAt(a); at.After(s.in.Now) {
		return "until node " + node + " has stopped it, which is lost: until " + at.UTC().Format(time.RFC3339)
	}
	return "until it has ended on node " + node
}
