package broker

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/model"
)

// Step implements loop.Component. The evaluations that became ready are handed
// out by Deliver.
func (b *Broker) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	b.fair.refresh(now, snap)
	b.sort(now)
	b.blocked.mark()
	var evals []*model.Evaluation
	evals = b.expire(now, evals)
	evals = b.cancel(now, evals)
	evals = b.wake(now, evals)
	return append(proposal.UpsertEvals(evals, MaxCommandEvals), b.bury(now)...), b.next()
}

// sort queues the newly observed evaluations, and the delayed ones that have become due.
func (b *Broker) sort(now time.Time) {
	fresh := b.fresh
	b.fresh = nil
	for _, e := range fresh {
		if e.eval.Attempts >= MaxAttempts {
			b.move(e, placeDead)
			b.dead[e] = struct{}{}
			continue
		}
		if e.due = due(e.eval, now); e.due.After(now) {
			b.move(e, placeDelayed)
			b.delayed.add(e)
			continue
		}
		b.await(e)
	}
	for e := b.delayed.first(); e != nil && !e.due.After(now); e = b.delayed.first() {
		b.delayed.remove(e)
		b.await(e)
	}
}

// due returns when an evaluation may be delivered, given its WaitUntil and its retry backoff counted from now.
func due(eval *model.Evaluation, now time.Time) time.Time {
	at := eval.WaitUntil
	if eval.Attempts == 0 {
		return at
	}
	if again := now.Add(retry.Delay(int(eval.Attempts), backoffMin, backoffMax)); again.After(at) {
		return again
	}
	return at
}

// await queues e as its job's next evaluation. Only a job's newest evaluation is kept, because it will see every
// change that the older ones would have.
func (b *Broker) await(e *entry) {
	q := e.job
	if q.head == nil {
		b.lead(e)
		return
	}
	if newer(q.head.eval, e.eval) {
		b.supersede(e, q.head)
		return
	}
	old := q.head
	b.dequeue(old)
	b.supersede(old, e)
	b.lead(e)
}

func (b *Broker) lead(e *entry) {
	b.move(e, placeWaiting)
	e.job.head = e
	if e.job.running == nil {
		b.enqueue(e)
	}
}

func (b *Broker) supersede(e, by *entry) {
	b.move(e, placeSuperseded)
	e.by = by.eval.ID
	b.superseded[e] = struct{}{}
}

// expire makes evaluations pending again whose worker has not finished within AnswerTimeout.
func (b *Broker) expire(now time.Time, evals []*model.Evaluation) []*model.Evaluation {
	var again []*entry
	for e := b.running.first(); e != nil && !e.due.After(now); e = b.running.first() {
		b.running.remove(e)
		again = append(again, e)
	}
	for _, e := range again {
		// It counts as running until the update is committed. If that fails, it expires again.
		e.due = now.Add(AnswerTimeout)
		b.running.add(e)
		c := change(e.eval, now, model.EvalPending, "no worker answered within "+AnswerTimeout.String())
		c.Attempts++
		evals = append(evals, c)
	}
	return evals
}

// cancel cancels the evaluations that a newer one has superseded.
func (b *Broker) cancel(now time.Time, evals []*model.Evaluation) []*model.Evaluation {
	for _, e := range ordered(b.superseded) {
		evals = append(evals, change(e.eval, now, model.EvalCancelled, "superseded by the newer evaluation "+e.by))
	}
	for _, e := range ordered(b.idle) {
		evals = append(evals, change(e.eval, now, model.EvalCancelled, "superseded by the newer blocked evaluation "+e.by))
	}
	return evals
}

// bury fails the evaluations that have used up their attempts, and creates a delayed follow-up for each.
func (b *Broker) bury(now time.Time) []fsm.Command {
	var cmds []fsm.Command
	for _, e := range ordered(b.dead) {
		why := cmp.Or(e.eval.StatusDescription, "no attempt made progress")
		follow := &model.Evaluation{
			ID:        proposal.ID("follow-up", e.eval.ID, strconv.FormatUint(e.eval.ModifyIndex, 10)),
			Namespace: e.eval.Namespace, JobID: e.eval.JobID, Type: e.eval.Type, Priority: e.eval.Priority,
			JobModifyIndex: e.eval.JobModifyIndex, TriggeredBy: model.TriggerFailedFollowUp,
			Status: model.EvalPending, PreviousEval: e.eval.ID,
			StatusDescription: fmt.Sprintf("tries again %s after evaluation %s failed", FollowUpDelay, e.eval.ID),
			WaitUntil:         now.Add(FollowUpDelay).UTC(), CreateTime: now.UnixNano(), ModifyTime: now.UnixNano(),
		}
		failed := change(e.eval, now, model.EvalFailed,
			fmt.Sprintf("given up after %d attempts: %s", e.eval.Attempts, why))
		failed.NextEval = follow.ID
		cmds = append(cmds, proposal.Of(&fsm.UpsertEvals{Evals: []*model.Evaluation{failed, follow}}))
	}
	return cmds
}

// wake sets blocked evaluations to pending if a change may have unblocked them.
func (b *Broker) wake(now time.Time, evals []*model.Evaluation) []*model.Evaluation {
	b.heldUntil = time.Time{}
	if b.paused {
		return evals
	}
	woken := b.inTurn(b.blocked.woken(b.idle))
	for _, e := range woken[:min(MaxWakes, len(woken))] { // the others stay flagged
		c := change(e.eval, now, model.EvalPending, "")
		c.Attempts, c.WaitUntil = 0, time.Time{}
		evals = append(evals, c)
	}
	return evals
}

// inTurn sorts blocked evaluations by priority, their namespace's share and age, and leaves out those that are held back.
func (b *Broker) inTurn(list []*entry) []*entry {
	if len(list) == 0 {
		return nil
	}
	claims := map[string]float64{}
	if b.fair.isContended() {
		list = slices.DeleteFunc(list, func(e *entry) bool {
			until := longestHold(b.fair.held[e.eval.Namespace], e.eval).until
			isHeld := !until.IsZero()
			if isHeld && (b.heldUntil.IsZero() || until.Before(b.heldUntil)) {
				b.heldUntil = until
			}
			return isHeld
		})
		for _, e := range list {
			if l := b.fair.lanes[e.eval.Namespace]; l != nil && e.eval.Priority > l.waking {
				l.waking, claims[l.namespace] = e.eval.Priority, b.fair.claim(l)
			}
		}
	}
	slices.SortFunc(list, func(x, y *entry) int {
		if x.eval.Priority == y.eval.Priority && x.eval.Namespace != y.eval.Namespace {
			if order := cmp.Compare(claims[x.eval.Namespace], claims[y.eval.Namespace]); order != 0 {
				return order
			}
		}
		if byUrgency(x, y) {
			return -1
		}
		return 1
	})
	return list
}

// change is a copy of eval with another status.
func change(eval *model.Evaluation, now time.Time, status, description string) *model.Evaluation {
	c := *eval
	c.Status = status
	c.StatusDescription = description
	c.ModifyTime = now.UnixNano()
	return &c
}

// next returns when the next step is needed if nothing changes in the state.
func (b *Broker) next() time.Time {
	at := b.heldUntil
	for _, e := range []*entry{b.delayed.first(), b.running.first()} {
		if e != nil && (at.IsZero() || e.due.Before(at)) {
			at = e.due
		}
	}
	return at
}

// Deliver returns up to room ready evaluations, which must not be modified. Each counts as running until it is
// updated in the state.
func (b *Broker) Deliver(now time.Time, room int) []*model.Evaluation {
	if b.paused {
		return nil
	}
	var out []*model.Evaluation
	for len(out) < room {
		e := b.nextReady()
		if e == nil {
			break
		}
		b.dequeue(e)
		eval := e.eval
		if e.lane != nil {
			b.fair.begin(e)
			eval = underHolds(b.fair.held[eval.Namespace], eval)
		}
		q := e.job
		q.head, q.running = nil, e
		b.move(e, placeRunning)
		e.due = now.Add(AnswerTimeout)
		b.running.add(e)
		out = append(out, eval)
	}
	return out
}

// nextReady returns the entry to deliver now, or nil. Work that competes for room goes after other work of its priority.
func (b *Broker) nextReady() *entry {
	e := b.ready.first()
	if e != nil && !b.enabled(e.eval.Type) {
		e = nil
	}
	competing, mayGo := b.fair.next(b.enabled)
	switch {
	case competing == nil || e != nil && e.eval.Priority >= competing.eval.Priority:
		return e
	case mayGo:
		return competing
	}
	return nil
}
