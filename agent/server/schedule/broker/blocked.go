package broker

import (
	"maps"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched"
	"github.com/steppe-project/steppe/sched/readiness"
)

// blockedTable holds the blocked evaluations, and tracks the changes that could wake them. Freed capacity is
// tracked per computed class: a set of nodes that no constraint can tell apart.
type blockedTable struct {
	entries map[*entry]struct{}
	nodes   map[string]nodeClass
	// freedAt is, for each class, the index of the last change that freed capacity.
	freedAt map[string]uint64
	// allAt is the index of the last change that could unblock any evaluation.
	allAt uint64
	// freed holds the classes in which capacity was freed since the last step. freeAll is set if allAt changed
	// since then.
	freed   map[string]struct{}
	freeAll bool
	// placedAt is the index of the newest placement, by class and by the placed job's priority. preempts reports
	// whether jobs of a type may preempt others.
	placedAt map[string]map[int]uint64
	preempts func(jobType string) bool
	// labelledAt is, by namespace, the index at which a pod last came or changed its labels, which may satisfy a pod affinity.
	labelledAt map[string]uint64
	labelled   bool // it has changed since the last step
}

type nodeClass struct {
	class string
	ready bool
}

func newBlockedTable() blockedTable {
	return blockedTable{
		entries: make(map[*entry]struct{}),
		nodes:   make(map[string]nodeClass),
		freedAt: make(map[string]uint64),
		freed:   make(map[string]struct{}),

		placedAt: make(map[string]map[int]uint64),
		preempts: func(string) bool { return false },

		labelledAt: make(map[string]uint64),
	}
}

// add adds a blocked evaluation. It is woken at once if capacity was freed after the snapshot that the scheduler
// used for it, or as soon as a hold ends that kept it from room which was free.
func (t *blockedTable) add(e *entry) {
	t.entries[e] = struct{}{}
	if t.allAt > e.eval.SnapshotIndex || t.displaces(e.eval) || t.missedPod(e.eval) || metHold(e.eval) {
		e.wake = true
		return
	}
	for class, index := range t.freedAt {
		if index > e.eval.SnapshotIndex && couldHelp(e.eval, class) {
			e.wake = true
			return
		}
	}
}

// missedPod reports whether an evaluation that may depend on other pods was decided before their last change.
func (t *blockedTable) missedPod(eval *model.Evaluation) bool {
	return eval.EscapedComputedClass && t.labelledAt[eval.Namespace] > eval.SnapshotIndex
}

// displaces reports whether an allocation that the evaluation could preempt was placed after the evaluation's
// snapshot. The scheduler may have seen that capacity as reserved, with no allocation yet to preempt.
func (t *blockedTable) displaces(eval *model.Evaluation) bool {
	if !t.preempts(eval.Type) {
		return false
	}
	for class, by := range t.placedAt {
		for priority, index := range by {
			if index > eval.SnapshotIndex && priority+sched.PreemptionDistance <= eval.Priority && couldHelp(eval, class) {
				return true
			}
		}
	}
	return false
}

// place notes a new allocation.
func (t *blockedTable) place(a *model.Allocation, index uint64) {
	n, ok := t.nodes[a.NodeID]
	if !ok || a.Job == nil || a.Terminal() {
		return
	}
	by := t.placedAt[n.class]
	if by == nil {
		by = make(map[int]uint64)
		t.placedAt[n.class] = by
	}
	by[a.Job.Priority] = max(by[a.Job.Priority], index)
}

func (t *blockedTable) remove(e *entry) { delete(t.entries, e) }

// observeNode records a change of a node at index; n is nil if it was deleted. Any change of a ready node may
// unblock an evaluation, because constraints can refer to any of its attributes.
func (t *blockedTable) observeNode(id string, n *model.Node, index uint64) {
	if n == nil {
		delete(t.nodes, id)
		return
	}
	t.nodes[id] = nodeClass{class: n.ComputedClass, ready: n.Ready()}
	if n.Ready() {
		t.free(n.ComputedClass, index)
	}
}

// observeAll records a change that could unblock any evaluation.
func (t *blockedTable) observeAll(index uint64) {
	t.allAt, t.freeAll = max(t.allAt, index), true
}

// observeAlloc records a change that may have freed resources. A new job version counts too, because it may make
// an allocation preemptible that was not before.
func (t *blockedTable) observeAlloc(before, after *model.Allocation, index uint64) {
	if after != nil && after.Pod != nil && (before == nil || before.Pod == nil || !maps.Equal(before.Pod.Labels, after.Pod.Labels)) {
		t.labelledAt[after.Namespace], t.labelled = index, true
	}
	if before == nil {
		if after != nil {
			t.place(after, index)
		}
		return
	}
	if before.Terminal() {
		return
	}
	if after != nil && !after.Terminal() && after.AllocatedResources == before.AllocatedResources && after.JobVersion == before.JobVersion {
		return
	}
	if n, ok := t.nodes[before.NodeID]; ok && n.ready {
		t.free(n.class, index)
	}
	if hasCSIVolume(before) {
		t.observeAll(index)
	}
}

// hasCSIVolume reports whether an allocation claims a CSI volume. When such an allocation ends, it may unblock placements on
// any node, not only on its own.
func hasCSIVolume(a *model.Allocation) bool {
	return slices.ContainsFunc(a.Volumes, (*model.VolumeClaim).IsCSI)
}

func (t *blockedTable) free(class string, index uint64) {
	t.freedAt[class] = max(t.freedAt[class], index) // Reset reads nodes in ID order, so indexes arrive out of order
	t.freed[class] = struct{}{}
}

// readHistory rebuilds freedAt from the terminal allocations, and placedAt from the live ones.
func (t *blockedTable) readHistory(snap *state.Snapshot) {
	for a := range snap.Allocs(state.Range{}) {
		if a.Pod != nil {
			t.labelledAt[a.Namespace] = max(t.labelledAt[a.Namespace], a.ModifyIndex)
		}
		if !a.Terminal() {
			t.place(a, a.CreateIndex)
			continue
		}
		if hasCSIVolume(a) {
			t.allAt = max(t.allAt, a.ModifyIndex)
		}
		if n, ok := t.nodes[a.NodeID]; ok && n.ready && a.ModifyIndex > t.freedAt[n.class] {
			t.freedAt[n.class] = a.ModifyIndex
		}
	}
	clear(t.freed)
}

// mark flags the evaluations that could use the capacity freed since the last call.
func (t *blockedTable) mark() {
	if len(t.freed) == 0 && !t.freeAll && !t.labelled {
		return
	}
	for e := range t.entries {
		if e.wake {
			continue
		}
		if t.freeAll && t.allAt > e.eval.SnapshotIndex || t.missedPod(e.eval) {
			e.wake = true
			continue
		}
		for class := range t.freed {
			if couldHelp(e.eval, class) && t.freedAt[class] > e.eval.SnapshotIndex {
				e.wake = true
				break
			}
		}
	}
	clear(t.freed)
	t.freeAll, t.labelled = false, false
}

// woken returns the flagged evaluations, in no order.
func (t *blockedTable) woken(idle map[*entry]struct{}) []*entry {
	var list []*entry
	for e := range t.entries {
		if _, over := idle[e]; e.wake && !over {
			list = append(list, e)
		}
	}
	return list
}

// couldHelp reports whether free capacity on a class of nodes could let a blocked evaluation place more allocations. It returns
// false if the evaluation waits only for dependencies.
func couldHelp(eval *model.Evaluation, class string) bool {
	if readiness.OnlyDependenciesBlock(eval) {
		return false
	}
	if eval.EscapedComputedClass {
		return true
	}
	eligible, known := eval.ClassEligibility[class]
	return eligible || !known
}
