package reconcile

import (
	"cmp"

	"github.com/steppe-project/steppe/model"
)

// nodeSlot holds the allocations of a system group on one node.
type nodeSlot struct {
	live *model.Allocation
	prev *model.Allocation // ended, to be replaced
	// stopped was stopped on purpose, and has left its sticky disk for the next one.
	stopped *model.Allocation
	skip    bool // do not place here: the last one completed, stays failed, or is disconnected
	// broken is set if an older version has failed on the node, so that trying the new version there risks nothing.
	broken bool
}

// system reconciles a group of a system or sysbatch job, which runs one instance on every feasible node. A failed
// instance is replaced by the next evaluation that the failure itself did not trigger: its restart policy has just
// given up, so starting it again at once would only repeat the failure.
func (r *reconciler) system(g *model.TaskGroup, allocs []*model.Allocation) *Group {
	out := &Group{Group: g}
	f := &systemGroup{rollout: r.newRollout(g), nodes: make(map[string]*nodeSlot)}
	f.onNode = true
	for _, a := range allocs {
		n := f.nodes[a.NodeID]
		if n == nil {
			n = &nodeSlot{}
			f.nodes[a.NodeID] = n
		}
		f.classify(out, n, a)
	}
	var targets []string
	if g.Count > 0 {
		targets = r.in.Targets(r.in.Job, g)
	}
	f.setTargets(targets)
	for _, a := range allocs {
		if f.nodes[a.NodeID].live == a {
			f.keep(out, a)
		}
	}
	for _, id := range targets {
		f.fill(out, id)
	}
	for _, id := range f.onlyOldFeasible {
		f.fill(out, id)
	}
	r.deferForDependencies(out)
	out.Nodes += out.Deferred
	fresh := len(out.Places)
	f.replace(out)
	out.Counts.Place += uint64(fresh)
	out.Counts.InPlaceUpdate = uint64(len(out.InPlace))
	out.Counts.DestructiveUpdate = uint64(len(out.Places) - fresh)
	out.Counts.Ignore = uint64(out.Ignored)
	return out
}

// systemGroup reconciles a group that runs one instance on every feasible node.
type systemGroup struct {
	*rollout
	nodes map[string]*nodeSlot
	// feasible is the set of nodes that can run the current version.
	feasible map[string]bool
	// While the update is halted, nodes that join get the newest older version that is running or about to run
	// again. template is an allocation of that version, or nil. oldFeasible is the set of nodes that can run it,
	// and onlyOldFeasible lists those of them that cannot run the current version.
	template        *model.Allocation
	oldFeasible     map[string]bool
	onlyOldFeasible []string
}

// classify records an allocation under its node according to its state, or stops it. It must be called for the oldest allocation first.
func (f *systemGroup) classify(out *Group, n *nodeSlot, a *model.Allocation) {
	g := f.group
	if f.batch && n.skip && f.outdated(a) && !f.keepsOldVersion(a) {
		n.prev, n.skip = nil, false // another version has run since, so the work must be done again
	}
	n.broken = a.ClientStatus == model.ClientFailed && !a.ServerTerminal() && !f.current(a)
	switch {
	case a.ServerTerminal():
		f.end(a, "")
		if LeavesDisk(a, f.in.Job) {
			n.stopped = a
		}
		if f.mode != halted {
			return
		}
		n.prev = nil
		if a.NextAllocation == "" && NeedsReplacement(a) {
			n.prev = a // the node may have to run this version again
		}
	case a.ClientTerminal():
		if a.NextAllocation != "" || f.outdated(a) && !f.keepsOldVersion(a) {
			return
		}
		n.prev = a
		switch {
		case flag(a.DesiredTransition.ForceReschedule):
		case f.batch && a.ClientStatus != model.ClientLost:
			n.skip = true
		case a.ClientStatus == model.ClientFailed && f.wouldRepeatFailure(a):
			n.skip = true
		}
	case g.Count > 0 && f.disconnected(g, a):
		f.markUnknown(out, a)
		n.skip = true
	case f.lost(a) != "":
		f.end(a, "")
	case g.Count <= 0:
		f.end(a, DescNotNeeded)
		out.Counts.Stop++
	case moving(a):
		f.end(a, DescMigrating)
		n.prev = a
		n.skip = n.skip || flag(a.DesiredTransition.MigrateDisablePlacement)
	case n.live != nil:
		loser := a
		if f.better(a, n.live) {
			loser = n.live
			n.live = a
		}
		f.end(loser, DescDuplicate)
		out.Counts.Stop++
	default:
		n.live = a
	}
}

// wouldRepeatFailure reports whether replacing a failed instance now would only repeat the failure. That is so if
// the evaluation was triggered by the failure itself or by the health of another instance. It is also so for an
// evaluation that was waiting for capacity before the failure, where each new attempt might preempt other
// allocations.
func (f *systemGroup) wouldRepeatFailure(a *model.Allocation) bool {
	e := f.in.Eval
	switch e.TriggeredBy {
	case model.TriggerRetryFailed:
		return true
	case model.TriggerDeployment:
		return f.mode != byTime
	case model.TriggerQueuedAllocs:
		return a.ModifyIndex > e.CreateIndex
	}
	return false
}

// setTargets records which nodes can run which version, and how many canaries are missing.
func (f *systemGroup) setTargets(targets []string) {
	f.feasible = make(map[string]bool, len(targets))
	for _, id := range targets {
		f.feasible[id] = true
	}
	if f.wantsCanaries() {
		f.canaries = f.update().Canary
	}
	for _, n := range f.nodes {
		a := cmp.Or(n.live, n.prev)
		runs := n.live != nil
		switch {
		case a == nil:
		case f.keepsOldVersion(a):
			isNewest := f.template == nil || newer(a, f.template)
			if (runs || !n.skip) && isNewest {
				f.template = a
			}
		case f.isCanary(a) && (runs || n.skip || f.feasible[a.NodeID]):
			f.canaries--
		}
	}
	if f.mixed = f.template != nil; !f.mixed || f.group.Count <= 0 {
		return
	}
	for _, n := range f.nodes {
		if n.live == nil && n.prev != nil && n.prev.ServerTerminal() && n.prev.JobVersion < f.template.JobVersion {
			n.prev = nil // stopped long ago: treat the node as newly joined
		}
	}
	f.oldFeasible = make(map[string]bool)
	for _, id := range f.in.Targets(f.template.Job, Find(f.template.Job, f.group.Name)) {
		f.oldFeasible[id] = true
		if !f.feasible[id] {
			f.onlyOldFeasible = append(f.onlyOldFeasible, id)
		}
	}
}

func (f *systemGroup) wantsCanaries() bool {
	return f.awaitsPromotion() && f.deployment.Status == model.DeploymentRunning
}

// isCanary reports whether an allocation, which may be nil, is a canary of the present deployment.
func (f *systemGroup) isCanary(a *model.Allocation) bool {
	return a != nil && a.IsCanary() && a.DeploymentID == f.deploymentID()
}

// newer reports whether a has a higher job version than b. Ties are broken by id.
func newer(a, b *model.Allocation) bool {
	return a.JobVersion > b.JobVersion || a.JobVersion == b.JobVersion && a.ID < b.ID
}

// keep leaves a live instance alone, updates it, or stops it because its node is no longer feasible. An older
// version keeps running on a node that accepts no new work, and on every node while the update is halted.
func (f *systemGroup) keep(out *Group, a *model.Allocation) {
	target := f.feasible[a.NodeID]
	job, g := f.in.Job, f.group
	if f.keepsOldVersion(a) {
		job, g = a.Job, Find(a.Job, g.Name)
	}
	switch {
	case !target && !f.current(a) && f.in.LacksPermission != nil && f.in.LacksPermission(a, f.group):
		// The job still selects this node, so keep the old version running. Stopping it would cause an outage on
		// every node.
		out.Ignored++
		return
	case !target && !f.in.InPlace(a, job, g):
		f.end(a, DescUnfit)
		out.Counts.Stop++
		return
	case f.current(a) && !f.joinsDeployment(a):
		out.Ignored++
	case !f.outdated(a):
		out.InPlace = append(out.InPlace, a)
	case target && (f.group.Update == nil || !f.group.Update.OnDelete):
		f.old = append(f.old, a)
		out.Nodes++
		return
	default:
		out.Ignored++
		return
	}
	out.Nodes++
	f.observe(a)
}

// fill places an instance on a node that has none.
func (f *systemGroup) fill(out *Group, id string) {
	n := f.nodes[id]
	if n == nil {
		n = &nodeSlot{}
	}
	if n.live != nil {
		return
	}
	if n.prev != nil && f.current(n.prev) && n.prev.ClientStatus == model.ClientFailed {
		f.paused = f.paused || f.mode != byTime
	}
	if n.broken {
		f.unhealthy++ // do not update another node while this one has no working instance
	}
	tries := n.broken && f.canaries > 0 && f.feasible[id] // a canary runs the new version, so it does not repeat the failure
	if n.skip && !tries {
		out.Ignored++
		if n.prev != nil {
			out.Nodes++
		}
		return
	}
	p := Place{NodeID: id, Previous: n.prev}
	switch {
	case n.prev != nil && f.keepsOldVersion(n.prev) && !tries:
		p.OldVersion, p.Template = true, n.prev
	case f.wantsCanaries() && f.isCanary(n.prev) && f.feasible[id]: // it keeps its turn, or the node would be left without an instance
		p.Canary = true
	case f.canaries > 0 && f.feasible[id]:
		f.canaries--
		p.Canary = true
	case f.mode == halted && (n.prev == nil || f.awaitsPromotion()) && f.template != nil:
		if !f.oldFeasible[id] {
			return
		}
		p.OldVersion, p.Template = true, f.template
	case !f.feasible[id] || n.prev == nil && !f.placesNewVersion():
		return
	}
	p.Previous = cmp.Or(p.Previous, n.stopped)
	if p.Previous != nil {
		out.Nodes++
	}
	out.Places = append(out.Places, p)
}
