package sim

import (
	"slices"
	"time"
)

// faultAftermath is how long a fault still counts as active after it began or was undone.
const faultAftermath = 5 * time.Second

// injector starts random faults during a run, and undoes them all at the end.
type injector struct {
	// count is how often each kind happened.
	count map[string]int

	w      *world
	kinds  []fault
	total  int
	undone map[uint64]func()
	order  []uint64
	next   uint64
	on     map[string]int       // number of active faults of each kind
	lately map[string]time.Time // when a fault of each kind was last started or undone
}

func newInjector(w *world, kinds []fault) *injector {
	h := &injector{w: w, kinds: kinds, count: map[string]int{}, undone: map[uint64]func(){}, on: map[string]int{}, lately: map[string]time.Time{}}
	for _, f := range kinds {
		h.total += f.weight
	}
	return h
}

// run injects faults until the given time. It then undoes them all and calls the function calm.
func (h *injector) run(until time.Time, calm func()) {
	// The rate of faults differs from run to run.
	pace := h.w.Between(300*time.Millisecond, 6*time.Second)
	var one func()
	one = func() {
		if !h.w.Now.Before(until) || len(h.kinds) == 0 {
			h.mend(until, calm)
			return
		}
		h.inject(h.w.Rand.IntN(h.total))
		h.w.After(h.w.Between(0, 2*pace), one)
	}
	h.w.After(h.w.Between(5*time.Second, 8*time.Second), one)
}

// inject starts one fault, chosen at random by weight.
func (h *injector) inject(roll int) {
	i := slices.IndexFunc(h.kinds, func(f fault) bool {
		roll -= f.weight
		return roll < 0
	})
	f := h.kinds[i]
	h.w.Tracef("FAULT %s", f.name)
	h.count[f.name]++
	h.lately[f.name] = h.w.Now
	undo := f.start(h.w)
	if undo == nil {
		return
	}
	h.next++
	id := h.next
	h.on[f.name]++
	h.order = append(h.order, id)
	h.undone[id] = func() {
		delete(h.undone, id)
		h.on[f.name]--
		h.lately[f.name] = h.w.Now
		undo()
	}
	h.w.After(h.w.Between(f.min, f.max), func() {
		if undo := h.undone[id]; undo != nil {
			h.w.Tracef("MENDED %s", f.name)
			undo()
		}
	})
}

// active lists the kinds of faults that are in effect, or were a moment ago.
func (h *injector) active() []string {
	var out []string
	for _, f := range h.kinds {
		if at, ok := h.lately[f.name]; h.on[f.name] > 0 || ok && h.w.Now.Sub(at) < faultAftermath {
			out = append(out, f.name)
		}
	}
	return out
}

// mend undoes the remaining faults at the end.
func (h *injector) mend(until time.Time, calm func()) {
	if h.w.Now.Before(until) {
		h.w.At(until, func() { h.mend(until, calm) })
		return
	}
	for _, id := range h.order {
		if undo := h.undone[id]; undo != nil {
			undo()
		}
	}
	calm()
}
