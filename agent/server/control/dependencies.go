package control

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/sched/disruption"
	"github.com/steppe-project/steppe/sched/readiness"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// jobKey names a job.
type jobKey = model.NamespacedID

// Dependencies wakes evaluations that wait for a dependency or a disruption budget:
//
//   - When db becomes healthy, it wakes the blocked evaluation of web, which depends on db.
//   - When web has ended, it wakes the evaluation that waits to stop db.
//   - When an instance's availability changes, it wakes the evaluations that its budget blocks.
//
// An evaluation is not woken while its dependency is only partly met. When a job changes, only the jobs that wait for it are checked.
type Dependencies struct {
	// waiting maps the id of each waiting evaluation to its job.
	waiting map[string]jobKey
	byJob   map[jobKey]map[string]bool
	// targets maps a waiting job to the jobs that it waits for, and is filled on demand. waiters is the
	// reverse.
	targets map[jobKey][]jobKey
	waiters map[jobKey]map[jobKey]bool
	dirty   map[jobKey]bool
	// due holds, for each waiting job, when to check it again even if nothing has changed.
	due map[jobKey]time.Time
}

// NewDependencies makes the component.
func NewDependencies() *Dependencies {
	w := &Dependencies{}
	w.clear()
	return w
}

func (w *Dependencies) clear() {
	*w = Dependencies{
		waiting: map[string]jobKey{}, byJob: map[jobKey]map[string]bool{}, targets: map[jobKey][]jobKey{}, waiters: map[jobKey]map[jobKey]bool{},
		dirty: map[jobKey]bool{}, due: map[jobKey]time.Time{},
	}
}

// Name implements loop.Component.
func (w *Dependencies) Name() string { return "dependents" }

// Reads implements loop.Component.
func (w *Dependencies) Reads() []state.Table {
	return []state.Table{state.TableEvals, state.TableJobs, state.TableAllocs, state.TablePairs, state.TableNodes}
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
		switch row := cmp.Or(changes[i].After, changes[i].Before).(type) {
		case *model.Evaluation:
			after, _ := changes[i].After.(*model.Evaluation)
			w.note(changes[i].Key, after)
		case *model.Job:
			w.touch(jobKey{ID: row.ID, Namespace: row.Namespace})
			w.touchParent(row)
			w.touchServices(row)
		case *model.Allocation:
			w.touch(jobKey{ID: row.JobID, Namespace: row.Namespace})
			w.touchParent(row.Job)
		case *replica.Pair:
			w.touch(jobKey{ID: row.Name, Namespace: row.Namespace})
		case *model.Node:
			if changes[i].After == nil { // a sysbatch job may have owed work there
				for k := range w.byJob {
					w.dirty[k] = true
				}
			}
		}
	}
}

// evalWaits reports whether an evaluation is waiting for a dependency, for a disruption budget, or for dependent groups to stop.
func evalWaits(e *model.Evaluation) bool {
	switch e.Status {
	case model.EvalBlocked:
		return readiness.HasDeferredWork(e) || len(blockingBudgets(e)) > 0
	case model.EvalPending:
		return e.StatusDescription == reconcile.DescNeeded && !e.WaitUntil.IsZero()
	}
	return false
}

// blockingBudgets returns the jobs whose disruption budgets block an evaluation.
func blockingBudgets(e *model.Evaluation) []jobKey {
	var out []jobKey
	for _, m := range e.FailedTGAllocs {
		if m != nil {
			out = append(out, m.Kept...)
		}
	}
	return out
}

// note records an evaluation's current state. e is nil if it was deleted.
func (w *Dependencies) note(id string, e *model.Evaluation) {
	if e != nil && evalWaits(e) {
		k := jobKey{ID: e.JobID, Namespace: e.Namespace}
		w.waiting[id] = k
		if w.byJob[k] == nil {
			w.byJob[k] = map[string]bool{}
		}
		w.byJob[k][id], w.dirty[k] = true, true
		w.forget(k) // its dependencies are looked up again at the next step
		return
	}
	k, known := w.waiting[id]
	if !known {
		return
	}
	delete(w.waiting, id)
	delete(w.byJob[k], id)
	if len(w.byJob[k]) == 0 {
		delete(w.byJob, k)
		delete(w.due, k)
		delete(w.dirty, k)
		w.forget(k)
	}
}

// forget drops the record of which jobs the job k waits for.
func (w *Dependencies) forget(k jobKey) {
	for _, t := range w.targets[k] {
		delete(w.waiters[t], k)
		if len(w.waiters[t]) == 0 {
			delete(w.waiters, t)
		}
	}
	delete(w.targets, k)
}

// touch marks the jobs that wait for k as dirty.
func (w *Dependencies) touch(k jobKey) {
	for d := range w.waiters[k] {
		w.dirty[d] = true
	}
}

// touchParent is touch for those that wait for the last run of a periodic job. run may be nil.
func (w *Dependencies) touchParent(run *model.Job) {
	if run != nil && run.ParentID != "" {
		w.touch(jobKey{ID: run.ParentID, Namespace: run.Namespace})
	}
}

// serviceKey stands for the jobs that have a service, or will. No job's ID has a space.
func serviceKey(t links.Target) jobKey {
	return jobKey{Namespace: t.Namespace, ID: "service " + t.Service}
}

// touchServices has those who wait for one of a job's services look again which jobs provide it.
func (w *Dependencies) touchServices(job *model.Job) {
	if len(w.waiters) == 0 {
		return
	}
	for _, t := range links.Targets(job) {
		for waiter := range w.waiters[serviceKey(t)] {
			w.dirty[waiter] = true
			w.forget(waiter)
		}
	}
}

// awaited returns the keys under which a link's providers change.
func awaited(snap *state.Snapshot, l links.Link) []jobKey {
	if l.Service == "" {
		return []jobKey{{Namespace: l.Namespace, ID: l.Job}}
	}
	keys := seq.Map(l.Providers(snap), func(p links.End) jobKey { return jobKey{Namespace: p.Job.Namespace, ID: p.Job.ID} })
	return append(keys, serviceKey(l.Target))
}

// findTargets finds the jobs that a waiting job waits for. They always include the job itself.
func (w *Dependencies) findTargets(k jobKey, job *model.Job, snap *state.Snapshot) {
	w.forget(k)
	targets := []jobKey{k}
	for id := range w.byJob[k] {
		if e := snap.Eval(id); e != nil {
			targets = append(targets, blockingBudgets(e)...)
		}
	}
	for _, a := range (&fleet.Basis{Snapshot: snap}).StoppingDependents(k.Namespace, k.ID) {
		targets = append(targets, jobKey{ID: a.JobID, Namespace: a.Namespace})
	}
	slices.SortFunc(targets[1:], proposal.CompareJobs)
	targets = slices.Compact(targets)
	if job != nil {
		for _, g := range job.TaskGroups {
			for _, l := range links.Stated(job, g) {
				for _, t := range awaited(snap, l) {
					seq.AddOnce(&targets, t)
				}
			}
		}
	}
	w.targets[k] = targets
	for _, t := range targets {
		if w.waiters[t] == nil {
			w.waiters[t] = map[jobKey]bool{}
		}
		w.waiters[t][k] = true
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
		woken := w.wakeEvals(k, now, snap)
		if len(woken) == 0 {
			delete(w.dirty, k) // a job with woken evaluations stays dirty until they are committed
		}
		evals = append(evals, woken...)
	}
	return proposal.UpsertEvals(evals, maxEvals), w.next()
}

// next returns the earliest due time, or zero.
func (w *Dependencies) next() time.Time {
	var next alarm
	for _, at := range w.due {
		next.wakeAt(at)
	}
	return next.wake
}

// wakeEvals returns pending copies of the job's evaluations whose wait is over.
func (w *Dependencies) wakeEvals(k jobKey, now time.Time, snap *state.Snapshot) []*model.Evaluation {
	job := snap.Job(k.Namespace, k.ID)
	if w.targets[k] == nil {
		w.findTargets(k, job, snap)
	}
	delete(w.due, k)
	basis := &fleet.Basis{Snapshot: snap}
	waits, budgets := readiness.WaitingGroups(basis, job, now), disruption.NewLedger(basis, now)
	stalledAt := stalledSince(basis, job, waits)
	var out []*model.Evaluation
	for _, id := range seq.SortedKeys(w.byJob[k]) {
		e := snap.Eval(id)
		switch {
		case e == nil:
		case e.Status == model.EvalBlocked && (dependenciesMet(e, waits) || w.budgetChanged(k, e, budgets, snap)),
			e.Status == model.EvalBlocked && stalledAt > e.SnapshotIndex,
			e.Status == model.EvalPending && e.WaitUntil.After(now) && groupEndedUnseen(basis, k):
			c := *e
			c.Status = model.EvalPending
			c.StatusDescription = ""
			c.ModifyTime = now.UnixNano()
			c.Attempts, c.WaitUntil = 0, time.Time{}
			out = append(out, &c)
		}
	}
	for _, wait := range waits {
		w.dueAt(k, wait.At)
	}
	return out
}

// stalledSince returns the index at which the last instance of a stalled batch job has ended, or 0. The scheduler then decides whether
// the run has failed.
func stalledSince(basis *fleet.Basis, job *model.Job, waits map[string]*readiness.Wait) (index uint64) {
	if len(waits) == 0 || job.Type != model.JobTypeBatch {
		return 0
	}
	if allocs := basis.AllocsByJob(job.Namespace, job.ID); readiness.Stalled(job, allocs, waits) {
		for _, a := range allocs {
			index = max(index, a.ModifyIndex)
		}
	}
	return index
}

// dueAt schedules a check of the job no later than at. Zero schedules none.
func (w *Dependencies) dueAt(k jobKey, at time.Time) {
	if !at.IsZero() && (w.due[k].IsZero() || at.Before(w.due[k])) {
		w.due[k] = at
	}
}

// budgetChanged reports whether a disruption budget that blocked the evaluation may now let it proceed. The group's own budget
// only needs to allow one more disruption. Another job's budget must have changed since the scheduler ran.
func (w *Dependencies) budgetChanged(k jobKey, e *model.Evaluation, budgets *disruption.Ledger, snap *state.Snapshot) bool {
	for group, m := range e.FailedTGAllocs {
		if m == nil {
			continue
		}
		for _, id := range m.Kept {
			job := snap.Job(id.Namespace, id.ID)
			if job == nil || job.Stop || job.ModifyIndex > e.SnapshotIndex {
				return true // the job's disruption budget may have changed or been removed
			}
			for _, g := range job.TaskGroups {
				b := budgets.Of(id.Namespace, id.ID, g.Name)
				if b == nil || id == k && g.Name != group {
					continue
				}
				if id == k && b.Allowed() > 0 || b.GrewSince(e.SnapshotIndex, time.Unix(0, e.ModifyTime)) {
					return true
				}
				w.dueAt(k, b.Again)
			}
		}
	}
	return false
}

// dependenciesMet reports whether a group of a blocked evaluation has stopped waiting for its dependencies. The
// entry in Waits that describes the job's own disruption budget is not a dependency, and is ignored.
func dependenciesMet(e *model.Evaluation, waits map[string]*readiness.Wait) bool {
	for group, m := range e.FailedTGAllocs {
		if m == nil || waits[group] != nil && !groupHasBegun(e, group, waits[group]) {
			continue
		}
		words := len(m.Waits)
		if slices.Contains(m.Kept, jobKey{ID: e.JobID, Namespace: e.Namespace}) {
			words--
		}
		if words > 0 {
			return true
		}
	}
	return false
}

// groupHasBegun reports whether a group had no live instance when it was evaluated, and has one now. That ends the wait of its
// queued instances: once a group is running, only updates wait for dependencies.
func groupHasBegun(e *model.Evaluation, group string, now *readiness.Wait) bool {
	m := e.FailedTGAllocs[group]
	return now.Kind == reconcile.ToUpdate && e.QueuedAllocations[group] > 0 && m.NodePool == ""
}

// groupEndedUnseen reports whether a group of a stopped job, or of its dependents, has ended since the scheduler last evaluated the job.
// The next group in the order of dependencies may then be stopped.
func groupEndedUnseen(basis *fleet.Basis, k jobKey) bool {
	newest := map[[2]string]uint64{} // index of each group's last change; 0 if the group has not ended
	for _, a := range slices.Concat(basis.AllocsByJob(k.Namespace, k.ID), basis.StoppingDependents(k.Namespace, k.ID)) {
		group := [2]string{a.JobID, a.TaskGroup}
		switch last, known := newest[group]; {
		case !a.ClientTerminal():
			newest[group] = 0
		case !known || last > 0:
			newest[group] = max(last, a.ModifyIndex)
		}
	}
	seen := uint64(0)
	for e := range basis.Snapshot.EvalsByJob(k.Namespace, k.ID) {
		seen = max(seen, e.SnapshotIndex)
	}
	return seq.Any(maps.Values(newest), func(at uint64) bool { return at > seen })
}
