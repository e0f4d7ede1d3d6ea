// Package liveness is the leader component that decides which nodes are down. It has no I/O or clock of its own.
//
//	renewal ──► lease until renewal + TTL
//	                │ over
//	                ▼
//	            suspected ── gossip says dead ──────────► down, with an evaluation
//	                │                                     for each job concerned
//	                └─ another TTL without renewal ─────► down
//
// Contract and invariants:
//
//   - A node is marked down only after a whole TTL without renewal, and then only if gossip reports it dead or
//     silentLeases more TTLs pass. Neither a slow session nor a lost gossip message alone takes a node down
//     after one TTL.
//   - During a surge of registrations, a node that gossip considers alive gets another 30 seconds, because it
//     may be queued for its handshake (surge.go).
//   - A new leader gives every node a full TTL, because no renewals were received during the election. Nodes
//     need not register again.
//   - Time during which this server was paused does not count against any lease.
//   - A lease counts from the receipt of a renewal (model.HeldLease). Between the decision to mark a node down
//     and its commit, no renewal of that node is confirmed.
//   - The nodes found down in one step are marked in one command, with one evaluation for each affected job.
//   - A node that is away gets its restart grace period before its lease starts to run. A new leader restarts
//     that period. It ends early if the node registers, or its machine is powered off (off.go).
//   - A node that tries a new binary gets the time to return to its old one, unless its machine is off (trial.go).
//   - When many nodes vanish together, the brake holds them as disconnected (brake.go).
//   - A node whose agent is too old has no lease, and is away until that has been upgraded (outdated.go).
//   - Only nodes in the state have leases. A node gets one when it becomes ready.
//
// Example:
//
//	l := liveness.New(liveness.DefaultTTL, members)
//	l.Reset(snap)
//	l.Renew(now, ids...)
//	cmds, wake := l.Step(now, snap)
package liveness

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

const (
	// DefaultTTL is how long a lease lasts.
	DefaultTTL = model.LeaseTTL
	// grain is the resolution at which leases are checked, so that ten thousand leases do not cause ten thousand
	// wake-ups.
	grain = 100 * time.Millisecond
	// maxLate is how late a step may run before this server assumes that it was paused.
	maxLate = time.Second
	// silentLeases is how many more lease periods a node gets if gossip still considers it alive. Such a node is
	// probably looking for a server that can reach the leader, and each server that it tries may take a whole
	// lease period.
	silentLeases = 2
	// maxDown bounds the nodes in one command. The next step handles the rest.
	maxDown = 512
)

// Members gives gossip's view of which nodes are dead.
type Members interface {
	// Dead tells whether gossip is sure that the agent is gone; false when it
	// is alive or not known.
	Dead(nodeID string) bool
}

// Liveness is the leader component that tracks node leases and marks nodes down when they expire.
type Liveness struct {
	ttl      time.Duration
	members  Members
	leases   map[string]time.Time // lease expiry of each node that is not down; zero until the next step starts the lease
	due      time.Time            // when the next step is expected; zero if unknown
	decided  map[string]bool      // nodes that the last step marked down
	away     map[string]bool      // nodes whose agent announced a restart; true if the machine is powered off
	off      func(nodeID string) bool
	onTrial  func(nodeID string) bool
	trials   map[string]bool // nodes whose lease has expired during the trial of a new binary
	outdated []string        // nodes to be marked away because their agents are too old
	brake    brake
	surge    surge
	ahead    time.Duration // how far the cluster's clock, used for timestamps in the state, is ahead of this machine's
}

// New makes the component.
func New(ttl time.Duration, members Members) *Liveness {
	return &Liveness{ttl: ttl, members: members, leases: make(map[string]time.Time), away: make(map[string]bool), brake: newBrake()}
}

// Name implements loop.Component.
func (l *Liveness) Name() string { return "liveness" }

// Reads implements loop.Component.
func (l *Liveness) Reads() []state.Table {
	return []state.Table{state.TableNodes, state.TableConfig}
}

// Reset implements loop.Component.
func (l *Liveness) Reset(snap *state.Snapshot) {
	clear(l.leases)
	clear(l.away)
	l.outdated = nil
	l.due = time.Time{}
	l.brake, l.surge = newBrake(), surge{}
	for n := range snap.Nodes(state.Range{}) {
		l.brake.note(n)
		l.noteAway(n.ID, n)
		l.noteOutdated(n)
		if hasLease(n) {
			l.leases[n.ID] = time.Time{}
		}
	}
}

// Observe implements loop.Component.
func (l *Liveness) Observe(changes []state.Change) {
	for i := range changes {
		if changes[i].Table != state.TableNodes {
			continue // ignore configuration changes: each step reads the settings anew
		}
		before, n := state.Rows[model.Node](&changes[i])
		if n == nil {
			l.brake.forget(changes[i].Key)
		} else {
			l.brake.note(n)
			l.noteOutdated(n)
		}
		if n == nil || !hasLease(n) {
			delete(l.leases, changes[i].Key)
		} else if _, known := l.leases[n.ID]; !known || returned(before, n) || before.RestartGrace() != n.RestartGrace() {
			l.leases[n.ID] = time.Time{}
		}
		l.noteAway(changes[i].Key, n)
	}
}

// returned reports whether a node has become ready again by registering. That proves that it is alive, even if no lease renewal
// arrives before the next step.
func returned(before, after *model.Node) bool {
	return before != nil && before.Status != model.NodeStatusReady && after.Status == model.NodeStatusReady
}

// LeaseDuration returns the duration of a lease that is renewed now. It depends on the number of nodes.
func (l *Liveness) LeaseDuration() time.Duration { return model.LeaseDuration(l.ttl, len(l.leases)) }

// Renew extends the leases of the nodes to until.
func (l *Liveness) Renew(until time.Time, ids ...string) {
	for _, id := range ids {
		// A zero expiry means that the next step will start the lease, which then outlasts any renewal made so far.
		if old, known := l.leases[id]; known && !old.IsZero() && until.After(old) {
			l.leases[id] = until
		}
	}
}

// Arrived records that n nodes have registered, for example after moving to another server.
func (l *Liveness) Arrived(at time.Time, n int) { l.surge.note(at, n, len(l.leases), l.ttl) }

// Step implements loop.Component.
func (l *Liveness) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	l.forgive(now)
	again := l.endGraces(now, snap)
	cmds, wake := l.judge(now, snap)
	if !again.IsZero() && (wake.IsZero() || again.Before(wake)) {
		wake = again
	}
	l.due = wake
	return append(cmds, l.setAside(snap)...), wake
}

// forgive restarts all leases if this server's process or machine was paused, because no node could renew during
// that time.
func (l *Liveness) forgive(now time.Time) {
	if l.due.IsZero() || now.Sub(l.due) < maxLate {
		return
	}
	for id := range l.leases {
		l.leases[id] = time.Time{}
	}
}

// judge finds the nodes whose leases have expired, and decides which to mark down. If many were lost at once, some are only
// marked disconnected (see brake).
func (l *Liveness) judge(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	var c census
	var wake time.Time
	lasts, longest := l.LeaseDuration(), model.LongestLease(l.ttl, len(l.leases))
	silent := silentLeases*l.ttl + l.surge.patience(now) // extra wait after expiry if gossip does not report the node dead
	for id, until := range l.leases {
		if until.IsZero() {
			until = now.Add(longest + snap.Node(id).RestartGrace())
			l.leases[id] = until
		}
		c.count(until.Sub(now), lasts)
		switch {
		case l.awaitsReturn(id, until, now):
			until = now.Add(offInterval)
		case until.After(now):
		case !until.Add(silent).After(now), l.members.Dead(id):
			c.gone = append(c.gone, id)
			continue
		default:
			until = now // check again soon: gossip may report it dead at any moment
		}
		if wake.IsZero() || until.Before(wake) {
			wake = until
		}
	}
	l.decided = nil
	slices.Sort(c.gone)
	v := l.brake.judge(now.Add(l.ahead), &c, snap.SchedulerConfig())
	if !v.look.IsZero() {
		if at := v.look.Add(-l.ahead); wake.IsZero() || at.Before(wake) {
			wake = at
		}
	}
	if soonest := now.Add(grain); !wake.IsZero() && wake.Before(soonest) {
		wake = soonest
	}
	if len(v.down)+len(v.hold) == 0 {
		return nil, wake
	}
	v.down, v.hold = v.down[:min(len(v.down), maxDown)], v.hold[:min(len(v.hold), maxDown)]
	return []fsm.Command{l.declare(now, snap, v)}, now.Add(grain)
}

// declare returns the command that marks the verdict's nodes as down or disconnected.
func (l *Liveness) declare(now time.Time, snap *state.Snapshot, v verdict) fsm.Command {
	cmd := &fsm.NodeStatus{}
	for _, id := range v.hold {
		cmd.Updates = append(cmd.Updates, fsm.NodeStatusUpdate{NodeID: id, Status: model.NodeStatusDisconnected, Reason: v.why})
	}
	concerned := map[model.NamespacedID]*model.Evaluation{}
	l.decided = make(map[string]bool, len(v.down))
	for _, id := range v.down {
		l.decided[id] = true
		reason := "its lease ended " + l.LeaseDuration().String() + " after the last sign of life"
		if l.away[id] {
			reason = "its agent was told to end, and its machine no longer answers"
		} else if grace := snap.Node(id).RestartGrace(); grace > 0 {
			reason = "its agent was told to end, and was not back within " + grace.String()
		} else if l.members.Dead(id) {
			reason += ", and the other agents cannot reach it"
		}
		cmd.Updates = append(cmd.Updates, fsm.NodeStatusUpdate{NodeID: id, Status: model.NodeStatusDown, Reason: reason})
		evaluate(concerned, now, snap, id)
	}
	cmd.Evals = proposal.InJobOrder(concerned)
	return proposal.Of(cmd)
}

// evaluate adds an evaluation for each job with an allocation on the node. That includes allocations that were
// already stopping, because only the scheduler can mark them lost.
func evaluate(concerned map[model.NamespacedID]*model.Evaluation, now time.Time, snap *state.Snapshot, id string) {
	for a := range snap.AllocsByNode(id) {
		key := model.NamespacedID{Namespace: a.Namespace, ID: a.JobID}
		if a.ClientTerminal() || concerned[key] != nil {
			continue
		}
		e := proposal.Eval(
			proposal.ID("node down", a.Namespace, a.JobID, id, strconv.FormatUint(snap.Index(), 10)), model.TriggerNodeUpdate,
			key, cmp.Or(snap.Job(a.Namespace, a.JobID), a.Job), now)
		e.NodeID = id
		if n := snap.Node(id); n != nil {
			e.NodeModifyIndex = n.ModifyIndex
		}
		concerned[key] = e
	}
}
