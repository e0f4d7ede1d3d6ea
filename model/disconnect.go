// This file is what a group says of its instances when their node is lost: their
// disconnect block, in both of its spellings. It is part of the model: pure data and rules.
//
//	              ┌─ node back, reports ──► running, or ended; of two of a name one stays
//	running ─down─► unknown
//	              └─ lost_after is over, or the node is removed ──► lost
//
// Contract: an instance is unknown only by a decision of the servers and only while its
// node is down, or back and has not reported yet; its node's report ends that. It holds
// its resources on its node. What the newest version of the job says counts.
//
// Example:
//
//	if p := DisconnectPolicy(g); p.Keeps() { /* its instances become unknown, not lost */ }

package model

import (
	"cmp"
	"slices"
	"time"
)

// Which instance of a name goes on when one is back and its replacement runs.
const (
	ReconcileBestScore       = "best_score"       // whose node the scheduler would choose
	ReconcileLongestRunning  = "longest_running"  // which has run for longer
	ReconcileKeepOriginal    = "keep_original"    // the one that is back
	ReconcileKeepReplacement = "keep_replacement" // the one that took its place
)

// AttrUnknown is the attribute of nodes whose agents report again what is unknown. What others
// run is lost with them: nobody would ever hear of it.
const AttrUnknown = "steppe.unknown"

// DisconnectPolicy is what a group asks for.
type DisconnectPolicy struct {
	LostAfter time.Duration // how long instances may be unknown; 0 without Replace: without an end
	Replace   bool          // they are replaced while they are
	Reconcile string
}

// DisconnectPolicy is a group's policy.
func (g *TaskGroup) DisconnectPolicy() DisconnectPolicy {
	p := DisconnectPolicy{Replace: true, Reconcile: ReconcileBestScore}
	if g == nil {
		return p
	}
	if d := g.Disconnect; d != nil {
		p = DisconnectPolicy{LostAfter: d.LostAfter, Replace: d.Replace, Reconcile: cmp.Or(d.Reconcile, ReconcileBestScore)}
	}
	if p.LostAfter == 0 {
		p.LostAfter = g.MaxClientDisconnect
	}
	p.Replace = p.Replace && !g.PreventRescheduleOnLost
	return p
}

// Keeps tells whether instances become unknown when their node is lost.
func (p DisconnectPolicy) Keeps() bool { return p.LostAfter > 0 || !p.Replace }

// UsesDisconnect tells whether a group of a job asks for any of it: servers before it would refuse
// the job, or not act on it.
func (j *Job) UsesDisconnect() bool {
	return slices.ContainsFunc(j.TaskGroups, func(g *TaskGroup) bool {
		p := g.DisconnectPolicy()
		return p.Keeps() || p.Reconcile != ReconcileBestScore
	})
}

// MarksUnknown tells whether a plan makes something unknown.
func (p *Plan) MarksUnknown() bool {
	return slices.ContainsFunc(p.Stops, func(s *PlanStop) bool { return s != nil && s.ClientStatus == ClientUnknown })
}

// Stands tells whether what a plan says of an allocation's status still holds: it is
// unknown only while its node is down, and while the servers want it. What was told to
// give way meanwhile is lost, when its job is looked at for that.
func (s *PlanStop) Stands(a *Allocation, node *Node) bool {
	return s.ClientStatus != ClientUnknown || nodeDown(node) && !a.ServerTerminal()
}

// OriginalIsBack tells whether what a placement of a plan is to replace is not to be replaced after
// all: it is unknown, or was to be, and its node is back.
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

// LostInText says of an instance that is unknown since a time (unix ns) how long it may be: "in 5m0s" or,
// if nobody gives it up, "never".
func (g *TaskGroup) LostInText(since int64, now time.Time) string {
	p := g.DisconnectPolicy()
	if p.LostAfter <= 0 {
		return "never: it waits for its node"
	}
	return "in " + max(0, time.Unix(0, since).Add(p.LostAfter).Sub(now)).Round(time.Second).String()
}

func nodeDown(n *Node) bool { return n != nil && n.Status == NodeStatusDown }

// ClearUnknown ends that an allocation was unknown, in next, by a report on it. What waited for
// its return is not of it any more; one that runs is not replaced, whatever is beside it.
func ClearUnknown(was, next *Allocation) {
	if was.ClientStatus != ClientUnknown {
		return
	}
	next.UnknownSince, next.FollowupEvalID = 0, ""
	if !next.ClientTerminal() {
		next.NextAllocation = ""
	}
}

// Reconnects tells whether a report is on an allocation that was unknown, so that somebody has
// to look at its job.
func (was *Allocation) Reconnects(up *AllocUpdate) bool {
	return was.ClientStatus == ClientUnknown && up.ClientStatus != ClientPending
}
