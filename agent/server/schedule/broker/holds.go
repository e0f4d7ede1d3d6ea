package broker

import (
	"cmp"
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	placing "github.com/steppe-project/steppe/sched/place"
)

// hold keeps a namespace's batch work from the room that becomes free, so that enough gathers for larger work of another, or for
// more urgent work of its own.
type hold struct {
	// larger is the evaluation that the room is for.
	larger *model.Evaluation
	until  time.Time
}

func (h hold) applies(eval *model.Evaluation) bool {
	yields := eval.Priority < h.larger.Priority || eval.Priority == h.larger.Priority && eval.Namespace != h.larger.Namespace
	return eval.Type == model.JobTypeBatch && yields
}

// firstHold is how long work waits before room is first held for it against other namespaces, and how long that lasts.
const firstHold = time.Minute

// holdEnd returns until when room is held for an evaluation, or zero. That is so for a third of the time, because it may never
// fit, and in spans that grow to an hour, because running work may take long to end. It begins earlier by headStart.
func holdEnd(eval *model.Evaluation, now time.Time, headStart time.Duration) time.Time {
	const cycle = 256 * firstHold
	waited := (now.Sub(time.Unix(0, eval.CreateTime)) + headStart) % cycle
	for span := firstHold; span < cycle; span *= 4 {
		if span <= waited && waited < 2*span {
			return now.Add(2*span - waited)
		}
	}
	return time.Time{}
}

// holds returns what applies to each namespace: the holds for those with a smaller share, or with the same and larger work, and
// for its own most urgent work. Room is held only while such namespaces have batch work that will end.
func (f *fairness) holds(now time.Time, snap *state.Snapshot) map[string][]hold {
	size := func(eval *model.Evaluation) float64 { return f.sizeOf(snap.Job(eval.Namespace, eval.JobID), eval) }
	type standing struct {
		first       *entry
		share, size float64
	}
	all := map[string]standing{}
	for name, l := range f.lanes {
		s := standing{first: l.firstWaiting(func(eval *model.Evaluation) bool { return size(eval) > 0 }), share: f.dominant(name, 0) / l.weight}
		if s.first != nil {
			s.size = size(s.first.eval)
		}
		all[name] = s
	}
	held, names := map[string][]hold{}, seq.SortedKeys(all)
	for _, waiter := range names {
		w := all[waiter]
		if w.first == nil {
			continue
		}
		if until := holdEnd(w.first.eval, now, firstHold); !until.IsZero() && f.lanes[waiter].hasUrgent() && f.used[waiter].batch > 0 {
			held[waiter] = append(held[waiter], hold{w.first.eval, until})
		}
		until := holdEnd(w.first.eval, now, 0)
		if until.IsZero() {
			continue
		}
		yielding := seq.Select(names, func(name string) bool {
			return cmp.Or(cmp.Compare(all[name].share, w.share), cmp.Compare(w.size, all[name].size)) > 0
		})
		if !slices.ContainsFunc(yielding, func(name string) bool { return f.used[name].batch > 0 }) {
			continue
		}
		for _, name := range yielding {
			held[name] = append(held[name], hold{w.first.eval, until})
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
