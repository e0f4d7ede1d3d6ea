package restarts

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/model/verdict/exits"
)

// watch judges the attempts of a batch at one moment.
type watch struct {
	run    *operations.Run
	snap   *state.Snapshot
	now    time.Time
	waited time.Duration
	// byName has the allocations of the jobs that have been searched for successors.
	byName map[string][]*model.Allocation
}

// outcome returns the allocation with which an instance is back. Otherwise it returns the error of operations.Wait, errNoRoom, or
// the failure.
func (w *watch) outcome(t *attempt) (*model.Allocation, error) {
	old := w.snap.Alloc(t.AllocID)
	if old == nil {
		return nil, errors.New("an instance was removed meanwhile")
	}
	if job := w.snap.Job(old.Namespace, old.JobID); job == nil || job.Stop {
		return nil, fmt.Errorf("%s was stopped meanwhile", old.JobID)
	}
	// An update or a drain may also have replaced it, which does as well.
	if t.Method == inPlace && !old.ServerTerminal() {
		return old, w.comesBack(old, t.Restarts)
	}
	next := w.successorOf(old, t.Since)
	if next == nil {
		return old, w.whyNoSuccessor(t, old)
	}
	if err := w.comesBack(next, nil); err != nil {
		return nil, err
	}
	switch {
	case old.Terminal():
		return next, nil
	case w.waited < 2*verdict.Patience(old):
		return nil, operations.Wait("%s runs on until its successor has served for migrate's min_healthy_time", describe(old))
	}
	return nil, fmt.Errorf("%s still runs beside its successor: %s", describe(old), explain(old))
}

// successorOf returns the first allocation that has been placed for an instance since a log index, or one from before that still runs.
func (w *watch) successorOf(old *model.Allocation, since uint64) (next *model.Allocation) {
	if w.byName[old.Name] == nil {
		w.byName = map[string][]*model.Allocation{}
		for a := range w.snap.AllocsByJob(old.Namespace, old.JobID) {
			w.byName[a.Name] = append(w.byName[a.Name], a)
		}
	}
	for _, a := range w.byName[old.Name] {
		samePlace := a.IsCanary() == old.IsCanary() && (a.NodeID == old.NodeID || !old.Job.OnEveryNode())
		endedByItself := a.ClientStatus == model.ClientFailed || !a.ServerTerminal()
		counts := !a.Terminal() || a.CreateIndex > since && endedByItself
		succeeds := samePlace && counts && a.CreateIndex > old.CreateIndex
		if succeeds && (next == nil || a.CreateIndex < next.CreateIndex) {
			next = a
		}
	}
	return next
}

func (w *watch) whyNoSuccessor(t *attempt, old *model.Allocation) error {
	job := w.snap.Job(old.Namespace, old.JobID)
	isBlocked := func(e *model.Evaluation) bool { return e.Status == model.EvalBlocked }
	decided := !verdict.Evaluating(w.snap, job, w.now)
	unplaceable := decided && old.ClientTerminal() && seq.Any(w.snap.EvalsByJob(old.Namespace, old.JobID), isBlocked)
	switch {
	case !standing.Wanted(job, standing.Stub(old)) && old.Terminal():
		return nil
	case decided && t.Method == handOver && !old.Terminal():
		return errNoRoom
	case unplaceable || w.waited > verdict.Patience(old):
		return fmt.Errorf("%s has no replacement: %s", describe(old), explain(old))
	}
	return operations.Wait("%s has no replacement yet", describe(old))
}

// comesBack waits until an allocation has reached the goal. restarts is nil for a new one, and otherwise has the counts from before
// the restart.
func (w *watch) comesBack(a *model.Allocation, restarts exits.Counts) error {
	goal := w.run.Starts()
	goal.Asked = time.Time{}
	if restarts == nil {
		goal.Since = time.Time{}
	}
	p := goal.Instance(w.snap, a, w.now)
	if restarts.Restarted(a) < len(restarts) && !a.Terminal() { // the status is that from before
		p = verdict.Progress{Failed: w.waited > verdict.Patience(a)}
		p.Finding = verdict.Finding{Code: verdict.Restarting, Cause: a.Name + ": its tasks have not ended"}
	}
	if p.Failed {
		return fmt.Errorf("%s did not come back: %s", describe(a), strings.TrimPrefix(strings.TrimPrefix(p.Cause, a.Name+": "), a.Name+" has "))
	}
	return w.run.Pending(p)
}

func explain(a *model.Allocation) string {
	return "see steppe explain " + hint.InNamespace(a.Namespace, hint.Word(a.JobID))
}
