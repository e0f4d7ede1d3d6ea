package reconcile

import (
	"cmp"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/claims"
	"github.com/steppe-project/steppe/model/verdict"
)

// disconnected reports whether an allocation's state is unknown but it is not yet considered lost. Either its node
// is down and the group's disconnect policy still gives it time, or the node has reconnected and has not reported
// on it yet. An allocation that an operator wants moved is never waited for.
func (r *reconciler) disconnected(g *model.TaskGroup, a *model.Allocation) bool {
	n := r.in.Node(a.NodeID)
	switch {
	case a.Terminal() || moving(a) && !a.Rebalancing() || n == nil:
		return false
	case n.Status != model.NodeStatusDown:
		return a.ClientStatus == model.ClientUnknown
	case !g.DisconnectPolicy().Keeps():
		return r.irreplaceable(g, a)
	}
	at := r.lostAt(g, n)
	return at.IsZero() || at.After(r.in.Now)
}

// irreplaceable reports whether an instance can only run on its current node. Marking it lost would gain nothing, and would
// restart it when the node returns, or repeat work that it has finished meanwhile. What runs at most once is never repeated.
func (r *reconciler) irreplaceable(g *model.TaskGroup, a *model.Allocation) bool {
	hasOwnRule := r.in.Job.Type == model.JobTypeSystem || apps.AtMostOnce(r.in.Job) || g.Gang != nil
	stopsByItself := g.StopAfter() > 0 || groupOf(a, g).StopAfter() > 0
	if hasOwnRule || stopsByItself || a.NextAllocation != "" {
		return false
	}
	return r.in.Job.Type == model.JobTypeSysbatch || r.in.Tied != nil && r.in.Tied(a, r.in.Job, g)
}

// runsOn reports whether a stateful instance is presumed to run although its node is down, or has not reported since it
// came back. Its volume allows no other node, so marking it lost would only restart it.
func (r *reconciler) runsOn(g *model.TaskGroup, a *model.Allocation) bool {
	n := r.in.Node(a.NodeID)
	if n == nil || n.Status != model.NodeStatusDown && a.ClientStatus != model.ClientUnknown {
		return false
	}
	wanted := !a.Terminal() && !moving(a) && a.Index() < g.Count
	// Use the allocation's own job version. A newer version without the volume could start elsewhere, but this allocation has
	// not been stopped.
	own := groupOf(a, g)
	return wanted && claims.NeedsNoFence(a, own) && r.in.Tied != nil && r.in.Tied(a, cmp.Or(a.Job, r.in.Job), own)
}

// lostAt returns when a group's allocations on a down node are marked lost, or zero for never.
func (r *reconciler) lostAt(g *model.TaskGroup, n *model.Node) time.Time {
	after := g.DisconnectPolicy().LostAfter
	if after <= 0 {
		return time.Time{}
	}
	return r.in.Steady.After(time.Unix(n.StatusUpdatedAt, 0), after)
}

// markUnknown sets the status of an allocation on a down node to unknown, and schedules an evaluation for the time
// when it counts as lost.
func (r *reconciler) markUnknown(out *Group, a *model.Allocation) {
	n := r.in.Node(a.NodeID)
	if n.Status != model.NodeStatusDown {
		return
	}
	if since := time.Unix(n.StatusUpdatedAt, 0).UnixNano(); a.ClientStatus != model.ClientUnknown || a.UnknownSince != since {
		r.stop(Stop{Alloc: a, Description: DescUnknown, ClientStatus: model.ClientUnknown, Since: since})
		out.Counts.Disconnect++
	}
	if at := r.lostAt(out.Group, n); !at.IsZero() {
		r.out.Later = append(r.out.Later, Followup{Alloc: a, At: at, Description: DescDisconnected})
	}
}

// setDisconnected records that this instance has a disconnected allocation, which supersedes its earlier failed or lost allocations.
func (s *slot) setDisconnected(a *model.Allocation) {
	s.disconnected = a
	s.failed = nil
	s.gone = nil
}

// waitsFor reports whether to wait for a disconnected allocation instead of replacing it: either its group forbids
// a replacement, or its node has reconnected.
func (r *reconciler) waitsFor(g *model.TaskGroup, a *model.Allocation) bool {
	n := r.in.Node(a.NodeID)
	return !g.DisconnectPolicy().Replace || n != nil && n.Status != model.NodeStatusDown
}

// reconcileDisconnected handles an instance whose only allocation is disconnected: it either waits or places a replacement.
func (r *reconciler) reconcileDisconnected(out *Group, roll *rollout, i int, a *model.Allocation) {
	if r.waitsFor(out.Group, a) {
		if r.current(a) {
			roll.unhealthy++ // counts like an instance that has not started yet
		}
		out.Ignored++
		return
	}
	p := Place{Index: i, Previous: a, OldVersion: roll.keepsOldVersion(a), FreesPrevious: true, KeepsPrevious: true}
	if p.OldVersion || !r.outdated(a) {
		p.Tracker = a.RescheduleTracker
	}
	out.Places = append(out.Places, p)
}

// replacementWins chooses between a reconnected allocation b and its replacement a, and reports whether a is kept.
// If only one of them is outdated, the other one wins whatever the reconcile policy says.
func (r *reconciler) replacementWins(g *model.TaskGroup, a, b *model.Allocation) bool {
	if x, y := r.outdated(a), r.outdated(b); x != y {
		return y
	}
	how := g.DisconnectPolicy().Reconcile
	switch how {
	case model.ReconcileKeepOriginal:
		return false
	case model.ReconcileKeepReplacement:
		return true
	}
	if x, y := a.ClientStatus == model.ClientRunning, b.ClientStatus == model.ClientRunning; x != y {
		return x
	}
	if how == model.ReconcileLongestRunning {
		x, _ := verdict.StartedAt(a)
		y, _ := verdict.StartedAt(b)
		return !x.IsZero() && (y.IsZero() || x.Before(y))
	}
	if r.in.Rate == nil {
		return false
	}
	x, y := r.in.Rate(a, b, g)
	return x > y
}

// resolveReconnect keeps either the reconnected allocation b or its replacement a, and stops the other.
func (r *reconciler) resolveReconnect(out *Group, s *slot, a, b *model.Allocation) {
	loser, description := a, DescBack
	s.live = b
	if r.replacementWins(out.Group, a, b) {
		loser = b
		description = DescReplaced
		s.live = a
	} else {
		out.Counts.Reconnect++
	}
	r.stop(Stop{Alloc: loser, Description: description, Next: s.live.ID, Freed: r.in.Free != nil})
	if r.in.Free != nil {
		r.in.Free(loser)
	}
	out.Counts.Stop++
}
