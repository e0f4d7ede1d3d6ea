package broker

import (
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	placing "github.com/steppe-project/steppe/sched/place"
)

// hold keeps a namespace's batch work from the room that becomes free, so that enough gathers for larger work of another.
type hold struct {
	// larger is the evaluation that the room is for.
	larger *model.Evaluation
	until  time.Time
}

func (h hold) applies(eval *model.Evaluation) bool {
	return eval.Type == model.JobTypeBatch && eval.Priority <= h.larger.Priority
}

// holdEnd returns until when room is held for an evaluation, or zero. That is so for a third of the time, because it may never
// fit, and in spans that grow to an hour, because running work may take long to end.
func holdEnd(eval *model.Evaluation, now time.Time) time.Time {
	const cycle = 256 * time.Minute
	waited := now.Sub(time.Unix(0, eval.CreateTime)) % cycle
	for span := time.Minute; span < cycle; span *= 4 {
		if span <= waited && waited < 2*span {
			return now.Add(2*span - waited)
		}
	}
	return time.Time{}
}

// holds returns what applies to each namespace that is above its fair share, and has batch work that will end.
func (f *fairness) holds(now time.Time, snap *state.Snapshot) map[string][]hold {
	var weights float64
	for _, name := range seq.SortedKeys(f.lanes) { // a sum of floats depends on its order
		weights += f.lanes[name].weight
	}
	isAbove := func(l *lane) bool { return f.dominant(l.namespace, 0) > l.weight/weights }
	couldFit := func(eval *model.Evaluation) bool { return f.couldFit(snap.Job(eval.Namespace, eval.JobID), eval) }
	var all []hold
	for _, l := range f.lanes {
		if isAbove(l) {
			continue
		}
		if first := l.firstWaiting(couldFit); first != nil && !holdEnd(first.eval, now).IsZero() {
			all = append(all, hold{first.eval, holdEnd(first.eval, now)})
		}
	}
	held := map[string][]hold{}
	for _, l := range f.lanes {
		if isAbove(l) && f.used[l.namespace].batch > 0 {
			held[l.namespace] = all
		}
	}
	return held
}

// firstWaiting returns the most urgent of the waiting entries that count, or nil.
func (l *lane) firstWaiting(counts func(*model.Evaluation) bool) (first *entry) {
	for e := range l.waiting {
		if (first == nil || byUrgency(e, first)) && counts(e.eval) {
			first = e
		}
	}
	return first
}

// longestHold returns the one of some holds that keeps a blocked evaluation back for longest. Its end is zero if none does.
func longestHold(holds []hold, eval *model.Evaluation) (longest hold) {
	for _, h := range holds {
		yields := h.applies(eval) && lacksRoom(eval) && wantSameNodes(eval, h.larger)
		if yields && h.until.After(longest.until) {
			longest = h
		}
	}
	return longest
}

// underHolds returns an evaluation as a worker gets it. New work cannot simply be kept back, because its author waits for the
// scheduler's answer, and it may be for other nodes.
func underHolds(holds []hold, eval *model.Evaluation) *model.Evaluation {
	if len(holds) == 0 {
		return eval
	}
	limited := *eval
	limited.HeldClasses = map[string]bool{}
	for _, h := range holds {
		for class, eligible := range h.larger.ClassEligibility {
			if eligible && h.applies(eval) {
				limited.HeldClasses[class] = true
			}
		}
	}
	return &limited
}

// metHold reports whether the scheduler has passed over nodes for an evaluation, because their room was held.
func metHold(eval *model.Evaluation) bool {
	for _, m := range eval.FailedTGAllocs {
		if m != nil && m.ConstraintFiltered[placing.ReasonHeld] > 0 {
			return true
		}
	}
	return false
}

func wantSameNodes(a, b *model.Evaluation) bool {
	for class, eligible := range a.ClassEligibility {
		if eligible && b.ClassEligibility[class] {
			return true
		}
	}
	return metHold(a) || metHold(b)
}
