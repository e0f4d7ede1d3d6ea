package control

import (
	"maps"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Corrections is the control loop that speeds up recovery from a bad variable. If an allocation failed after a variable
// changed, it is rescheduled as soon as that variable is written again. Otherwise the rest of its group would have to wait for
// its reschedule delay, which may be an hour.
type Corrections struct {
	failed map[string]bool
}

// NewCorrections makes the component.
func NewCorrections() *Corrections { return &Corrections{failed: map[string]bool{}} }

// Name implements loop.Component.
func (c *Corrections) Name() string { return "corrections" }

// Reads implements loop.Component.
func (c *Corrections) Reads() []state.Table {
	return []state.Table{state.TableAllocs, state.TableVariables}
}

// Reset implements loop.Component.
func (c *Corrections) Reset(snap *state.Snapshot) {
	clear(c.failed)
	for a := range snap.Allocs(state.Range{}) {
		c.note(a.ID, a)
	}
}

// Observe implements loop.Component.
func (c *Corrections) Observe(changes []state.Change) {
	observe(changes, state.TableAllocs, c.note)
}

func (c *Corrections) note(id string, a *model.Allocation) {
	setMember(c.failed, id, awaitsCorrection(a))
}

func awaitsCorrection(a *model.Allocation) bool {
	if a == nil || a.ClientStatus != model.ClientFailed || a.ServerTerminal() || a.NextAllocation != "" {
		return false
	}
	if forced := a.DesiredTransition.ForceReschedule; forced != nil && *forced {
		return false
	}
	return seq.Any(maps.Values(a.TaskStates), func(t *model.TaskState) bool { return t != nil && t.TemplateChange != nil })
}

// Step implements loop.Component.
func (c *Corrections) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	var cmds []fsm.Command
	for _, id := range seq.SortedKeys(c.failed) {
		a := snap.Alloc(id)
		if !awaitsCorrection(a) || !corrected(snap, a) {
			continue
		}
		job := snap.Job(a.Namespace, a.JobID)
		if job == nil || job.Stop {
			continue
		}
		of := model.NamespacedID{Namespace: a.Namespace, ID: a.JobID}
		cmds = append(cmds, proposal.Of(&fsm.TransitionAllocs{
			Transitions: []fsm.AllocTransition{{ID: id, Transition: model.DesiredTransition{ForceReschedule: new(true)}}},
			Evals:       []*model.Evaluation{proposal.Eval(proposal.ID("correction", id), model.TriggerAllocStop, of, job, now)},
		}))
	}
	return cmds, time.Time{}
}

// corrected reports whether a variable has been written since the change that made the allocation fail. If the
// allocation inherited the change from a predecessor, only writes after its own creation count, because it started
// with the values of that time.
func corrected(snap *state.Snapshot, a *model.Allocation) bool {
	for _, change := range a.TemplateChanges(snap.Alloc) {
		for _, v := range change.Variables {
			if now := snap.Variable(v.Namespace, v.Path); now != nil && now.ModifyIndex > max(v.ModifyIndex, a.CreateIndex) {
				return true
			}
		}
	}
	return false
}
