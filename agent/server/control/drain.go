package control

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/copies"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched/disruption"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// maxTransitions bounds the allocations of one command, so that it stays far below
// the size limit of a log entry.
const maxTransitions = 1024

// unmountTime is how long after a drain's deadline the node may still take to unmount its CSI volumes.
const unmountTime = 2 * time.Minute

// Drainer empties draining nodes. Services migrate a few at a time, batch and sysbatch jobs finish, then system
// jobs leave, and CSI plugins last. At the deadline all remaining allocations are stopped.
//
// Invariants:
//
//   - Before the deadline, a service instance stops only once its replacement is placed and has its images or, if two may run,
//     is steady.
//   - Before the deadline, a drain completes only when the replacements serve, and so have their disks.
//   - Drains take at most migrate.max_parallel healthy instances from a group, however many nodes
//     drain at once.
//   - A drain completes only when the node reports that every task has ended. It never completes
//     while the node is down.
//   - Plugins stay, and the drain goes on, until the node's CSI volumes are detached or unmountTime is over.
//   - A drain that moves host volumes goes on until they have left, even after its deadline.
type Drainer struct {
	draining map[string]bool
}

// NewDrainer makes the component.
func NewDrainer() *Drainer { return &Drainer{draining: make(map[string]bool)} }

// Name implements loop.Component.
func (d *Drainer) Name() string { return "drain" }

// Reads implements loop.Component.
func (d *Drainer) Reads() []state.Table {
	return []state.Table{
		state.TableNodes, state.TableAllocs, state.TableJobs, state.TableAttachments, state.TableVolumeCopies, state.TableVolumes, state.TablePairs,
	}
}

// Reset implements loop.Component.
func (d *Drainer) Reset(snap *state.Snapshot) {
	clear(d.draining)
	for n := range snap.Nodes(state.Range{}) {
		d.note(n.ID, n)
	}
}

// Observe implements loop.Component.
func (d *Drainer) Observe(changes []state.Change) {
	observe(changes, state.TableNodes, d.note)
}

func (d *Drainer) note(id string, n *model.Node) {
	setMember(d.draining, id, n != nil && n.DrainStrategy != nil)
}

// Step implements loop.Component.
func (d *Drainer) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	if len(d.draining) == 0 {
		return nil, time.Time{}
	}
	p := &drainPass{now: now, snap: snap, groups: make(map[groupKey][]*model.Allocation), evals: make(map[model.NamespacedID]*model.Evaluation)}
	for _, id := range seq.SortedKeys(d.draining) {
		if n := snap.Node(id); n != nil && n.DrainStrategy != nil {
			p.node(n)
		}
	}
	for _, key := range slices.SortedFunc(maps.Keys(p.groups), groupKey.compare) {
		p.group(key, p.groups[key])
	}
	return p.commands(), p.wake
}

// drainPass holds the working state of one Step.
type drainPass struct {
	now    time.Time
	snap   *state.Snapshot
	groups map[groupKey][]*model.Allocation // service allocations to migrate, subject to their group's limit
	moves  []fsm.AllocTransition
	evals  map[model.NamespacedID]*model.Evaluation
	done   []fsm.Command
	alarm
}

// node decides which of a draining node's remaining allocations to migrate or stop.
func (p *drainPass) node(n *model.Node) {
	if n.Status == model.NodeStatusDown {
		return // do not finish the drain: the down node's allocations may still be running
	}
	strategy := n.DrainStrategy
	forced := strategy.Forced(p.now)
	if !forced && strategy.Deadline > 0 {
		p.wakeAt(strategy.ForceDeadline)
	}
	var system, plugins, staying []*model.Allocation
	left := 0
	for a := range p.snap.AllocsByNode(n.ID) {
		switch {
		case a.ClientTerminal():
		case isSystemAlloc(a) && strategy.IgnoreSystemJobs:
			staying = append(staying, a)
		case a.Job.Group(a.TaskGroup).HasCSIPlugin():
			plugins = append(plugins, a)
		case isSystemAlloc(a) && !runsToCompletion(a):
			system = append(system, a)
		default:
			left++
			p.alloc(a, forced)
		}
	}
	if left == 0 || forced {
		for _, a := range system {
			p.move(a, forced)
		}
	}
	if p.awaitsVolumes(n, slices.Concat(staying, plugins)) {
		return
	}
	if left+len(system) == 0 || forced {
		for _, a := range plugins {
			p.move(a, forced)
		}
	}
	if left+len(system)+len(plugins) == 0 && !p.awaitsMoves(n, forced) && (forced || !p.awaitsReplacements(n)) {
		p.done = append(p.done, proposal.Of(&fsm.NodeDrain{NodeID: n.ID, Complete: true, StartedAt: strategy.StartedAt}))
	}
}

// awaitsReplacements reports whether an instance that has left a draining node has no replacement that serves.
func (p *drainPass) awaitsReplacements(n *model.Node) bool {
	return seq.Any(p.snap.AllocsByNode(n.ID), func(a *model.Allocation) bool {
		return verdict.NeedsReplacement(a, n.DrainStrategy.StartedAt) && verdict.Replacement(p.snap, a, p.now).Code != ""
	})
}

// awaitsMoves reports whether a drain must still wait for host volumes to move off the node. It ignores volumes that can never
// move. After the drain's deadline, it also ignores those whose move has failed.
func (p *drainPass) awaitsMoves(n *model.Node, forced bool) bool {
	if !n.DrainStrategy.MoveVolumes {
		return false
	}
	return seq.Any(p.snap.Volumes(state.Range{}), func(v *model.HostVolume) bool {
		if v.NodeID != n.ID || !v.Managed() {
			return false
		}
		move := p.snap.VolumeCopies(v.ID).Move
		failed := move != nil && move.Phase == model.MoveFailed && move.StartedAt >= n.DrainStrategy.StartedAt.UnixNano()
		return !failed || !forced && copies.Together(p.snap, v).Obstacle == ""
	})
}

// awaitsVolumes reports whether a draining node has yet to release a CSI volume that none of the given allocations uses.
func (p *drainPass) awaitsVolumes(n *model.Node, users []*model.Allocation) bool {
	attached := seq.Any(p.snap.NodeAttachments(n.ID), func(at *model.CSIAttachment) bool {
		return !slices.ContainsFunc(users, func(a *model.Allocation) bool {
			return a.Namespace == at.Namespace && len(a.CSIClaims(at.VolumeID)) > 0
		})
	})
	if !attached || !n.DrainStrategy.Forced(p.now) {
		return attached
	}
	limit := cmp.Or(n.DrainStrategy.ForceDeadline, n.DrainStrategy.StartedAt).Add(unmountTime)
	if !p.now.Before(limit) {
		return false
	}
	p.wakeAt(limit)
	return true
}

func isSystemAlloc(a *model.Allocation) bool { return a.Job != nil && a.Job.OnEveryNode() }

func runsToCompletion(a *model.Allocation) bool { return a.Job != nil && a.Job.RunsToCompletion() }

// alloc decides whether to move an allocation of a service, batch or sysbatch job off its draining node.
func (p *drainPass) alloc(a *model.Allocation, forced bool) {
	switch {
	case a.ServerTerminal():
	case forced:
		p.move(a, true)
	case runsToCompletion(a):
	case !a.Migrating():
		key := groupKey{a.Namespace, a.JobID, a.TaskGroup}
		p.groups[key] = append(p.groups[key], a)
	}
}

// move marks an allocation for migration. If it is already marked and the drain's deadline has passed, its job gets
// another evaluation, unless one is about to run.
func (p *drainPass) move(a *model.Allocation, forced bool) {
	if a.ServerTerminal() {
		return
	}
	if !a.Migrating() {
		p.moves = append(p.moves, fsm.AllocTransition{ID: a.ID, Transition: model.DesiredTransition{Migrate: new(true)}})
	} else if !forced {
		return
	} else if hasEvalDue(p.snap, a, p.now) {
		// That one may have begun before the deadline. It then changes nothing that would wake the drainer.
		p.wakeAt(p.now.Add(time.Second))
		return
	}
	p.evaluate(a)
}

func (p *drainPass) evaluate(a *model.Allocation) {
	key := model.NamespacedID{Namespace: a.Namespace, ID: a.JobID}
	if p.evals[key] != nil {
		return
	}
	id := proposal.ID("drain", a.Namespace, a.JobID, strconv.FormatUint(p.snap.Index(), 10))
	e := proposal.Eval(id, model.TriggerNodeDrain, key, cmp.Or(p.snap.Job(a.Namespace, a.JobID), a.Job), p.now)
	e.NodeID = a.NodeID
	p.evals[key] = e
}

// group migrates as many of the candidates as the group's migrate block allows.
func (p *drainPass) group(key groupKey, candidates []*model.Allocation) {
	job := p.snap.Job(key.namespace, key.job)
	g := reconcile.Find(job, key.group)
	if g == nil || job.Stop {
		for _, a := range candidates {
			p.move(a, false)
		}
		return
	}
	leave, again := disruption.PickMigrations(g, p.snap.AllocsByJob(key.namespace, key.job), candidates, p.now)
	for _, a := range leave {
		p.move(a, false)
	}
	if !again.IsZero() {
		p.wakeAt(again)
	}
}

// commands turns the decisions of this Step into commands for the Raft log.
func (p *drainPass) commands() []fsm.Command {
	var cmds []fsm.Command
	evals := proposal.InJobOrder(p.evals)
	for len(p.moves) > maxTransitions {
		cmds = append(cmds, proposal.Of(&fsm.TransitionAllocs{Transitions: p.moves[:maxTransitions]}))
		p.moves = p.moves[maxTransitions:]
	}
	if len(p.moves)+len(evals) > 0 {
		cmds = append(cmds, proposal.Of(&fsm.TransitionAllocs{Transitions: p.moves, Evals: evals}))
	}
	return append(cmds, p.done...)
}
