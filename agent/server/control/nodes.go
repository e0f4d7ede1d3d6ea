package control

import (
	"cmp"
	"reflect"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// NodeEvals creates the evaluations that changes of nodes require:
//
//   - When a node becomes ready or its placement attributes change, each system and sysbatch job of
//     its pool gets one. Simultaneous changes share that evaluation.
//   - When an allocation is placed on a down node, its job gets one. The plan was in flight when
//     the node was lost, so the evaluations for the loss did not see it.
//   - When a node returns, jobs that wait out a timeout for its allocations get one at once.
//   - When leadership begins, jobs get one for node changes that no leader observed.
//
// Package liveness creates the evaluations for the loss of a node itself.
type NodeEvals struct {
	// pools maps each node pool with changed nodes to the index of the newest change.
	pools map[string]uint64
	// down holds the nodes that are down. late holds nodes that went down or returned, and whose
	// allocations may still need an evaluation.
	down, late map[string]bool
}

// NewNodeEvals makes the component.
func NewNodeEvals() *NodeEvals {
	return &NodeEvals{pools: make(map[string]uint64), down: make(map[string]bool), late: make(map[string]bool)}
}

// Name implements loop.Component.
func (c *NodeEvals) Name() string { return "nodeevals" }

// Reads implements loop.Component.
func (c *NodeEvals) Reads() []state.Table {
	return []state.Table{state.TableNodes, state.TableEvals, state.TableAllocs}
}

// Reset implements loop.Component.
func (c *NodeEvals) Reset(snap *state.Snapshot) {
	clear(c.pools)
	clear(c.down)
	clear(c.late)
	for n := range snap.Nodes(state.Range{}) {
		c.follow(n.ID, n)
		if n.Ready() {
			c.note(n, n.ModifyIndex)
			c.late[n.ID] = true // the node may have come back while there was no leader
		}
	}
}

func (c *NodeEvals) note(n *model.Node, index uint64) {
	c.pools[n.NodePool] = max(c.pools[n.NodePool], index)
}

// Observe implements loop.Component.
func (c *NodeEvals) Observe(changes []state.Change) {
	for i := range changes {
		switch changes[i].Table {
		case state.TableAllocs:
			if a, _ := changes[i].After.(*model.Allocation); a != nil && changes[i].Before == nil && c.down[a.NodeID] {
				c.late[a.NodeID] = true
			}
			continue
		case state.TableNodes:
			n, _ := changes[i].After.(*model.Node)
			c.follow(changes[i].Key, n)
		}
		before, after := state.Rows[model.Node](&changes[i])
		if after != nil && after.Ready() && (before == nil || !before.Ready() || placementDiffers(before, after)) {
			c.note(after, changes[i].Index)
		}
	}
}

// follow notes whether a node is down.
func (c *NodeEvals) follow(id string, n *model.Node) {
	is := n != nil && n.Status == model.NodeStatusDown
	if is == c.down[id] {
		return
	}
	c.late[id] = true
	setMember(c.down, id, is)
}

// placementDiffers tells whether a node changed in a way that affects placement.
func placementDiffers(a, b *model.Node) bool {
	return a.ComputedClass != b.ComputedClass || a.NodePool != b.NodePool ||
		!reflect.DeepEqual(a.NodeResources, b.NodeResources) ||
		!reflect.DeepEqual(a.ReservedResources, b.ReservedResources)
}

// Step implements loop.Component. A node pool stays marked as changed until all its jobs have an evaluation, so a failed proposal is retried.
func (c *NodeEvals) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	evals := append(c.forLate(now, snap), c.forPools(now, snap)...)
	if len(evals) == 0 {
		clear(c.pools)
	}
	return proposal.UpsertEvals(evals, maxEvals), time.Time{}
}

// forPools returns evaluations for system jobs that have not seen their pool's changes.
func (c *NodeEvals) forPools(now time.Time, snap *state.Snapshot) []*model.Evaluation {
	if len(c.pools) == 0 {
		return nil
	}
	var evals []*model.Evaluation
	for job := range snap.JobsWith(state.OnEveryNode, "") {
		if job.Stop || job.IsFinishedChild() {
			continue
		}
		if at := c.changedFor(job); at > 0 && !evaluatedSince(snap, job, at) {
			evals = append(evals, newNodeEval(now, job, at))
		}
	}
	return evals
}

// forLate returns evaluations for the jobs whose allocations need the scheduler's attention because their node went down or
// came back (c.late).
func (c *NodeEvals) forLate(now time.Time, snap *state.Snapshot) []*model.Evaluation {
	var evals []*model.Evaluation
	seen := make(map[model.NamespacedID]bool)
	for _, id := range seq.SortedKeys(c.late) {
		n := snap.Node(id)
		open := false
		for a := range snap.AllocsByNode(id) {
			key := model.NamespacedID{Namespace: a.Namespace, ID: a.JobID}
			if n == nil || seen[key] || !needsDecision(snap, n, a) {
				continue
			}
			job := cmp.Or(snap.Job(a.Namespace, a.JobID), a.Job)
			at := max(a.CreateIndex, n.ModifyIndex)
			if job == nil || decidedSince(snap, a, at) {
				continue
			}
			open, seen[key] = true, true
			evals = append(evals, newNodeEval(now, job, at))
		}
		if !open {
			delete(c.late, id)
		}
	}
	return evals
}

// needsDecision reports whether an allocation needs an evaluation after its node went down or came back. On a down node, it
// must be marked lost, even if it was stopping. On a node that is back, it needs one only if its follow-up evaluation is still
// pending.
func needsDecision(snap *state.Snapshot, n *model.Node, a *model.Allocation) bool {
	if n.Status == model.NodeStatusDown {
		return !a.ClientTerminal()
	}
	return !a.Terminal() && followupPending(snap, a)
}

// followupPending tells whether the allocation's follow-up evaluation is pending.
func followupPending(snap *state.Snapshot, a *model.Allocation) bool {
	if a.FollowupEvalID == "" {
		return false
	}
	e := snap.Eval(a.FollowupEvalID)
	return e != nil && e.Status == model.EvalPending
}

// decidedSince reports whether the scheduler has evaluated the allocation's job on a state at or after an index, or
// is about to.
func decidedSince(snap *state.Snapshot, a *model.Allocation, at uint64) bool {
	return seq.Any(snap.EvalsByJob(a.Namespace, a.JobID), func(e *model.Evaluation) bool {
		return e.SnapshotIndex >= at || e.Status == model.EvalPending && e.WaitUntil.IsZero() && e.ModifyIndex >= at
	})
}

// changedFor is the index of the newest change of a node the job may run on.
func (c *NodeEvals) changedFor(job *model.Job) uint64 {
	if job.NodePool != model.AllNodePool {
		return c.pools[job.NodePool]
	}
	var newest uint64
	for _, at := range c.pools {
		newest = max(newest, at)
	}
	return newest
}

// evaluatedSince tells whether an evaluation of the job has seen the change at an index, or will
// see it.
func evaluatedSince(snap *state.Snapshot, job *model.Job, at uint64) bool {
	return seq.Any(snap.EvalsByJob(job.Namespace, job.ID), func(e *model.Evaluation) bool {
		return e.CreateIndex > at || e.SnapshotIndex >= at
	})
}

func newNodeEval(now time.Time, job *model.Job, at uint64) *model.Evaluation {
	id := proposal.ID("nodes changed", job.Namespace, job.ID, strconv.FormatUint(at, 10))
	e := proposal.Eval(id, model.TriggerNodeUpdate, model.NamespacedID{Namespace: job.Namespace, ID: job.ID}, job, now)
	e.NodeModifyIndex = at
	return e
}
