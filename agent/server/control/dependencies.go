// This file has jobs looked at again when what they depend on has become ready,
// or a disruption budget that was in their way can spare something again, and stopped jobs
// when what depended on the rest has ended: a pure component.
//
//	db healthy ──► the blocked evaluation of web, which waits for it, is due
//	web ended ───► the evaluation that waits to stop db is due
//	web healthy ─► so is what wants to update, drain or displace another instance of it
//
// Contract and invariants:
//
//   - What waits is known from the state: a blocked evaluation says of which group, the
//     job on what. Reset finds all of them, so a new leader goes on where the last was.
//   - A change costs a look only at the jobs that wait for the one that it is about.
//   - An evaluation is woken when a group of it does not wait any more, not before: what
//     is half ready wakes nobody. For a budget it is woken once by each instance that
//     has become available, or is not any more, since its decision.
//
// Example:
//
//	c := NewDependencies()
//	c.Reset(snap)
//	c.Observe(changes)
//	cmds, wake := c.Step(now, snap)

package control

import (
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/server/fleet"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/disruption"
	"github.com/steppe-project/steppe/sched/readiness"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// dependencyMaxEvals bounds the evaluations of one command, so that it stays far below the size
// limit of a log entry.
const dependencyMaxEvals = 1024

// key names a job.
type key = model.NamespacedID

// Dependencies is the component. Its methods must not be called concurrently.
type Dependencies struct {
	// waiting are the evaluations that wait, with their jobs, by id.
	waiting map[string]key
	byJob   map[key]map[string]bool
	// on are the jobs that a waiting job depends on, of those whose evaluation was read;
	// for are the jobs that wait for one.
	on    map[key][]key
	of    map[key]map[key]bool
	dirty map[key]bool
	// due is when time alone may let a waiting job go on.
	due map[key]time.Time
}

// NewDependencies makes the component.
func NewDependencies() *Dependencies {
	w := &Dependencies{}
	w.clear()
	return w
}

func (w *Dependencies) clear() {
	*w = Dependencies{
		waiting: map[string]key{}, byJob: map[key]map[string]bool{}, on: map[key][]key{}, of: map[key]map[key]bool{},
		dirty: map[key]bool{}, due: map[key]time.Time{},
	}
}

// Name implements loop.Component.
func (w *Dependencies) Name() string { return "dependents" }

// Reads implements loop.Component.
func (w *Dependencies) Reads() []state.Table {
	return []state.Table{state.TableEvals, state.TableJobs, state.TableAllocs}
}

// Reset implements loop.Component.
func (w *Dependencies) Reset(snap *state.Snapshot) {
	w.clear()
	for _, status := range []string{model.EvalBlocked, model.EvalPending} {
		for e := range snap.EvalsByStatus(status) {
			w.note(e.ID, e)
		}
	}
}

// Observe implements loop.Component.
func (w *Dependencies) Observe(changes []state.Change) {
	for i := range changes {
		row := changes[i].After
		if row == nil {
			row = changes[i].Before
		}
		switch row := row.(type) {
		case *model.Evaluation:
			after, _ := changes[i].After.(*model.Evaluation)
			w.note(changes[i].Key, after)
		case *model.Job:
			w.touch(key{ID: row.ID, Namespace: row.Namespace})
		case *model.Allocation:
			w.touch(key{ID: row.JobID, Namespace: row.Namespace})
		}
	}
}

// waits tells whether an evaluation waits for what its job depends on, or for the end of
// what depends on it.
func waits(e *model.Evaluation) bool {
	switch e.Status {
	case model.EvalBlocked:
		return readiness.Waits(e) || len(kept(e)) > 0
	case model.EvalPending:
		return e.StatusDescription == reconcile.DescNeeded && !e.WaitUntil.IsZero()
	}
	return false
}

// kept are the jobs whose budgets are in the way of a blocked evaluation.
func kept(e *model.Evaluation) []key {
	var out []key
	for _, m := range e.FailedTGAllocs {
		if m != nil {
			out = append(out, m.Kept...)
		}
	}
	return out
}

// note takes in an evaluation as it is now; nil when it is gone.
func (w *Dependencies) note(id string, e *model.Evaluation) {
	if e != nil && waits(e) {
		k := key{ID: e.JobID, Namespace: e.Namespace}
		w.waiting[id] = k
		if w.byJob[k] == nil {
			w.byJob[k] = map[string]bool{}
		}
		w.byJob[k][id], w.dirty[k] = true, true
		w.forget(k) // what it depends on is read anew
		return
	}
	k, known := w.waiting[id]
	if !known {
		return
	}
	delete(w.waiting, id)
	if delete(w.byJob[k], id); len(w.byJob[k]) == 0 {
		delete(w.byJob, k)
		delete(w.due, k)
		delete(w.dirty, k)
		w.forget(k)
	}
}

// forget drops what is known of the jobs that k depends on.
func (w *Dependencies) forget(k key) {
	for _, t := range w.on[k] {
		if delete(w.of[t], k); len(w.of[t]) == 0 {
			delete(w.of, t)
		}
	}
	delete(w.on, k)
}

// touch notes a change of a job, or of what it runs.
func (w *Dependencies) touch(k key) {
	for d := range w.of[k] {
		w.dirty[d] = true
	}
}

// learn reads what a waiting job depends on; the job itself is always part of it.
func (w *Dependencies) learn(k key, job *model.Job, snap *state.Snapshot) {
	w.forget(k)
	targets := []key{k}
	for id := range w.byJob[k] {
		if e := snap.Eval(id); e != nil {
			targets = append(targets, kept(e)...)
		}
	}
	slices.SortFunc(targets[1:], proposal.CompareJobs)
	targets = slices.Compact(targets)
	if job != nil {
		for _, g := range job.TaskGroups {
			for _, d := range job.DependenciesOf(g) {
				if t := job.DependencyTarget(d); !slices.Contains(targets, t) {
					targets = append(targets, t)
				}
			}
		}
	}
	w.on[k] = targets
	for _, t := range targets {
		if w.of[t] == nil {
			w.of[t] = map[key]bool{}
		}
		w.of[t][k] = true
	}
}

// Step implements loop.Component.
func (w *Dependencies) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	for k, at := range w.due {
		if !at.After(now) {
			w.dirty[k] = true
		}
	}
	var evals []*model.Evaluation
	for _, k := range proposal.SortedJobs(w.dirty) {
		woken := w.look(k, now, snap)
		if len(woken) == 0 {
			delete(w.dirty, k) // else it stays until its evaluation is seen to be due
		}
		evals = append(evals, woken...)
	}
	var cmds []fsm.Command
	for list := range slices.Chunk(evals, dependencyMaxEvals) {
		cmds = append(cmds, proposal.Of(&fsm.UpsertEvals{Evals: list}))
	}
	return cmds, w.next()
}

// next is when to step again though nothing is observed.
func (w *Dependencies) next() time.Time {
	var at time.Time
	for _, t := range w.due {
		if at.IsZero() || t.Before(at) {
			at = t
		}
	}
	return at
}

// look returns the evaluations of a job that need not wait any more, made due.
func (w *Dependencies) look(k key, now time.Time, snap *state.Snapshot) []*model.Evaluation {
	job := snap.Job(k.Namespace, k.ID)
	if w.on[k] == nil {
		w.learn(k, job, snap)
	}
	delete(w.due, k)
	basis := &fleet.Basis{Snapshot: snap}
	waits, budgets := readiness.Of(basis, job, now), disruption.NewLedger(basis, now)
	var out []*model.Evaluation
	for _, id := range slices.Sorted(maps.Keys(w.byJob[k])) {
		e := snap.Eval(id)
		switch {
		case e == nil:
		case e.Status == model.EvalBlocked && (over(e, waits) || w.spares(k, e, budgets, snap)), e.Status == model.EvalPending && e.WaitUntil.After(now) && ended(snap, k):
			c := *e
			c.Status, c.StatusDescription, c.ModifyTime = model.EvalPending, "", now.UnixNano()
			c.Attempts, c.WaitUntil = 0, time.Time{}
			out = append(out, &c)
		}
	}
	for _, wait := range waits {
		w.dueAt(k, wait.At)
	}
	return out
}

// dueAt has a job looked at no later than at; zero for never.
func (w *Dependencies) dueAt(k key, at time.Time) {
	if !at.IsZero() && (w.due[k].IsZero() || at.Before(w.due[k])) {
		w.due[k] = at
	}
}

// spares tells whether a budget that was in the way of a blocked evaluation may spare more
// than that has seen: its own group's anything at all, another job's something new.
func (w *Dependencies) spares(k key, e *model.Evaluation, budgets *disruption.Ledger, snap *state.Snapshot) bool {
	for group, m := range e.FailedTGAllocs {
		if m == nil {
			continue
		}
		for _, id := range m.Kept {
			job := snap.Job(id.Namespace, id.ID)
			if job == nil || job.Stop || job.ModifyIndex > e.SnapshotIndex {
				return true // its budget may be another one now, or none
			}
			for _, g := range job.TaskGroups {
				b := budgets.Of(id.Namespace, id.ID, g.Name)
				if b == nil || id == k && g.Name != group {
					continue
				}
				if id == k && b.Room() > 0 || b.News(e.SnapshotIndex, time.Unix(0, e.ModifyTime)) {
					return true
				}
				w.dueAt(k, b.Again)
			}
		}
	}
	return false
}

// over tells whether a group of a blocked evaluation does not wait any more for what it
// depends on. Its own budget's word is one of its waits.
func over(e *model.Evaluation, waits map[string]*readiness.Wait) bool {
	for group, m := range e.FailedTGAllocs {
		if m == nil || waits[group] != nil && !begun(e, group, waits[group]) {
			continue
		}
		words := len(m.Waits)
		if slices.Contains(m.Kept, key{ID: e.JobID, Namespace: e.Namespace}) {
			words--
		}
		if words > 0 {
			return true
		}
	}
	return false
}

// begun tells whether a group of which nothing lived when an evaluation was decided has
// begun since, by what was replaced of it: what is new waits no more, only updates do.
func begun(e *model.Evaluation, group string, now *readiness.Wait) bool {
	m := e.FailedTGAllocs[group]
	return now.Kind == reconcile.ToUpdate && e.QueuedAllocations[group] > 0 && m.NodePool == ""
}

// ended tells whether a group of a stopped job has ended whose end was not seen by any
// decision: another one may be stopped.
func ended(snap *state.Snapshot, k key) bool {
	newest := map[string]uint64{} // by group: the last change; 0 for one that has not ended
	for a := range snap.AllocsByJob(k.Namespace, k.ID) {
		switch last, known := newest[a.TaskGroup]; {
		case !a.ClientTerminal():
			newest[a.TaskGroup] = 0
		case !known || last > 0:
			newest[a.TaskGroup] = max(last, a.ModifyIndex)
		}
	}
	seen := uint64(0)
	for e := range snap.EvalsByJob(k.Namespace, k.ID) {
		seen = max(seen, e.SnapshotIndex)
	}
	for _, at := range newest {
		if at > seen {
			return true
		}
	}
	return false
}
