package model

import (
	"cmp"
	"slices"
	"time"
)

// Values of disconnect.reconcile. They choose between an allocation that has reconnected and its
// replacement.
const (
	ReconcileBestScore       = "best_score"       // keep the allocation whose node scores higher
	ReconcileLongestRunning  = "longest_running"  // keep the allocation that has run longer
	ReconcileKeepOriginal    = "keep_original"    // keep the allocation that has reconnected
	ReconcileKeepReplacement = "keep_replacement" // keep the replacement allocation
)

// DisconnectPolicy says what happens to a group's allocations when their node goes down. The policy
// of the newest job version applies.
//
//	              ┌─ node back, reports ──► pending, running or ended; it or its replacement is kept
//	running ─down─► unknown
//	              └─ lost_after is over, or the node is removed ──► lost
//
// Only the servers mark an allocation unknown. It keeps its resources on the node meanwhile.
type DisconnectPolicy struct {
	LostAfter time.Duration // how long instances may stay unknown; 0 means forever if Replace is false
	Replace   bool          // unknown instances get replacements
	Reconcile string
}

// DisconnectPolicy merges the group's disconnect block, its older attributes and the defaults.
func (g *TaskGroup) DisconnectPolicy() DisconnectPolicy {
	p := DisconnectPolicy{Replace: true, Reconcile: ReconcileBestScore}
	if g == nil {
		return p
	}
	if d := g.Disconnect; d != nil {
		p = DisconnectPolicy{LostAfter: d.LostAfter, Replace: d.Replace, Reconcile: cmp.Or(d.Reconcile, ReconcileBestScore)}
	}
	p.LostAfter = cmp.Or(p.LostAfter, g.MaxClientDisconnect)
	p.Replace = p.Replace && !g.PreventRescheduleOnLost
	return p
}

// Keeps reports whether instances become unknown, rather than lost, when their node goes down.
func (p DisconnectPolicy) Keeps() bool { return p.LostAfter > 0 || !p.Replace }

// StillHolds reports whether the stop's client status is still valid when the plan is applied. An
// allocation becomes unknown only if its node is still down and the servers have not stopped it. An
// allocation that was preempted meanwhile becomes lost at its job's next evaluation.
func (s *PlanStop) StillHolds(a *Allocation, node *Node) bool {
	return s.ClientStatus != ClientUnknown || nodeDown(node) && !a.ServerTerminal()
}

// OriginalIsBack reports whether the allocation previous no longer needs a replacement, because its node is up again. It
// applies only if previous has the status unknown, or this plan would give it that status.
func (p *Plan) OriginalIsBack(previous *Allocation, node func(id string) *Node) bool {
	if previous == nil {
		return false
	}
	if n := node(previous.NodeID); n == nil || nodeDown(n) {
		return false
	}
	return previous.ClientStatus == ClientUnknown || !previous.ClientTerminal() && slices.ContainsFunc(p.Stops, func(s *PlanStop) bool {
		return s != nil && s.ID == previous.ID && s.ClientStatus == ClientUnknown
	})
}

// LostInText tells users when an unknown allocation becomes lost: "in 5m0s", or never. since is its
// UnknownSince.
func (g *TaskGroup) LostInText(since int64, now time.Time) string {
	p := g.DisconnectPolicy()
	if p.LostAfter <= 0 {
		return "never: it waits for its node"
	}
	return "in " + max(0, time.Unix(0, since).Add(p.LostAfter).Sub(now)).Round(time.Second).String()
}

func nodeDown(n *Node) bool { return n != nil && n.Status == NodeStatusDown }

// ClearUnknown updates an allocation whose status was unknown when its node reports again. was is the previous state, and next
// the new one. It drops the link to the evaluation that waited for lost_after. If the allocation has not ended, it also drops
// the link to its replacement.
func ClearUnknown(was, next *Allocation) {
	if was.ClientStatus != ClientUnknown {
		return
	}
	next.UnknownSince, next.FollowupEvalID = 0, ""
	if !next.ClientTerminal() {
		next.NextAllocation = ""
	}
}

// Reconnects reports whether a report ends the allocation's unknown status. Its job then needs an evaluation.
func (was *Allocation) Reconnects(up *AllocUpdate) bool {
	return was.ClientStatus == ClientUnknown && ClientStatusReportable(was.ClientStatus, up.ClientStatus)
}
