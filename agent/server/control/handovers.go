package control

import (
	"strconv"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched/disruption"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// Handovers watches the instances that move and run on beside their successors. It has the scheduler end one of the two when the
// successor is steady, the old one no longer serves, or the move is called off.
type Handovers struct {
	// moving has the IDs of the allocations that may have a successor beside them. Step drops those that cannot.
	moving map[string]bool
}

// NewHandovers makes the component.
func NewHandovers() *Handovers { return &Handovers{moving: map[string]bool{}} }

// Name implements loop.Component.
func (h *Handovers) Name() string { return "handovers" }

// Reads implements loop.Component.
func (h *Handovers) Reads() []state.Table { return []state.Table{state.TableAllocs} }

// Reset implements loop.Component.
func (h *Handovers) Reset(snap *state.Snapshot) {
	clear(h.moving)
	for a := range snap.Allocs(state.Range{}) {
		h.note(a.ID, a)
	}
}

// Observe implements loop.Component.
func (h *Handovers) Observe(changes []state.Change) { observe(changes, state.TableAllocs, h.note) }

func (h *Handovers) note(id string, a *model.Allocation) {
	mayHaveTwin := a != nil && !a.Terminal() && a.MovesStartFirst(a.Job)
	setMember(h.moving, id, mayHaveTwin && a.DesiredTransition.Migrate != nil)
	if mayHaveTwin && a.PreviousAllocation != "" { // a successor can be placed just after its move was called off
		h.moving[a.PreviousAllocation] = true
	}
}

// Step implements loop.Component.
func (h *Handovers) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	if len(h.moving) == 0 {
		return nil, time.Time{}
	}
	p := &handoverPass{now: now, snap: snap, budgets: disruption.NewLedger(&fleet.Basis{Snapshot: snap}, now)}
	evals := map[model.NamespacedID]*model.Evaluation{}
	for _, id := range seq.SortedKeys(h.moving) {
		old := snap.Alloc(id)
		if old == nil || old.Terminal() || old.DesiredTransition.Migrate == nil {
			delete(h.moving, id)
			continue
		}
		successor := p.successorOf(old)
		if successor == nil {
			setMember(h.moving, id, old.Migrating())
			continue
		}
		if !p.isOver(old, successor) {
			continue
		}
		p.wakeAt(now.Add(time.Second)) // an evaluation that has begun too early changes nothing that would wake this loop
		key := model.NamespacedID{Namespace: old.Namespace, ID: old.JobID}
		if len(evals) < maxEvals && !hasEvalDue(snap, old, now) {
			id := proposal.ID("handover", key.Namespace, key.ID, strconv.FormatUint(snap.Index(), 10))
			evals[key] = proposal.Eval(id, old.MoveTrigger(), key, snap.Job(key.Namespace, key.ID), now)
		}
	}
	if len(evals) == 0 {
		return nil, p.wake
	}
	return []fsm.Command{proposal.Of(&fsm.TransitionAllocs{Evals: proposal.InJobOrder(evals)})}, p.wake
}

// handoverPass holds the working state of one Step.
type handoverPass struct {
	now        time.Time
	snap       *state.Snapshot
	budgets    *disruption.Ledger
	successors successors
	alarm
}

func (p *handoverPass) successorOf(old *model.Allocation) *model.Allocation {
	if job := p.snap.Job(old.Namespace, old.JobID); job == nil || job.Stop || old.IsCanary() || old.ClientStatus == model.ClientUnknown {
		return nil
	}
	return p.successors.of(p.snap, old)
}

// isOver reports whether the scheduler would now stop one of the two.
func (p *handoverPass) isOver(old, successor *model.Allocation) bool {
	if p.budgets.Protects(old) && (old.Migrating() || p.budgets.Protects(successor)) {
		if again := p.budgets.Of(old.Namespace, old.JobID, old.TaskGroup).Again; !again.IsZero() {
			p.wakeAt(again)
		}
		return false
	}
	if !old.Migrating() || !reconcile.StartsFirst(old, p.snap.Job(old.Namespace, old.JobID)) {
		return true
	}
	serving := verdict.Successor(p.snap, successor, p.now)
	if serving.Code == verdict.Unproven {
		p.wakeAt(serving.SteadyAt)
	}
	return serving.Reaches(verdict.Steady)
}
