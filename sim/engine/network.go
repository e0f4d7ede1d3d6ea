package engine

import (
	"time"

	"github.com/steppe-project/steppe/model"
)

// Network is the simulated network between named hosts. Every link works unless it is cut.
type Network struct {
	cut map[[2]string]int // number of active cuts on each directed link
	// Loss is the fraction of calls that are lost, and Twice the fraction that arrive twice. Slow is a random
	// extra delay.
	Loss, Twice float64
	Slow        time.Duration
}

// Hears reports whether messages get through from one host to the other.
func (w *Engine) Hears(from, to string) bool {
	return from == to || w.Net.cut[[2]string{from, to}] == 0
}

// Linked reports whether messages get through in both directions between two hosts.
func (w *Engine) Linked(a, b string) bool { return w.Hears(a, b) && w.Hears(b, a) }

// Cut blocks messages in one direction between two hosts. Each Cut needs its own Mend.
func (w *Engine) Cut(from, to string) { w.Net.cut[[2]string{from, to}]++ }

// Mend undoes one Cut.
func (w *Engine) Mend(from, to string) { w.Net.cut[[2]string{from, to}]-- }

// CutAll cuts each link in the direction from its first host to its second. undo restores them.
func (w *Engine) CutAll(links [][2]string) (undo func()) {
	for _, l := range links {
		w.Cut(l[0], l[1])
	}
	return func() {
		for _, l := range links {
			w.Mend(l[0], l[1])
		}
	}
}

// Isolate cuts a host off from others. If deaf is true, only its incoming traffic is cut.
func (w *Engine) Isolate(place string, others []string, deaf bool) (undo func()) {
	var links [][2]string
	for _, o := range others {
		if o == place {
			continue
		}
		links = append(links, [2]string{o, place})
		if !deaf {
			links = append(links, [2]string{place, o})
		}
	}
	return w.CutAll(links)
}

// Delay is how long a message takes.
func (w *Engine) Delay() time.Duration {
	d := w.Between(100*time.Microsecond, 2*time.Millisecond)
	if w.Net.Slow > 0 {
		d += w.Between(0, w.Net.Slow)
	}
	return d
}

// ErrLost is the error of a call that timed out.
var ErrLost = model.Errorf(model.CodeUnavailable, "no answer")

// callTimeout is how long a caller waits for an answer that does not come.
const callTimeout = 2 * time.Second

// Call sends a request to a host and its answer back. handle runs at the receiver once, twice or never. done is
// called exactly once, with the reply or ErrLost.
func (w *Engine) Call(from, to string, handle func(reply func(error)), done func(error)) {
	answered := false
	answer := func(err error) {
		if !answered {
			answered = true
			done(err)
		}
	}
	w.After(callTimeout+w.Between(0, callTimeout/4), func() { answer(ErrLost) })
	arrive := func() {
		if !w.Hears(from, to) {
			return
		}
		handle(func(err error) {
			w.After(w.Delay(), func() {
				if w.Hears(to, from) && !w.Chance(w.Net.Loss) {
					answer(err)
				}
			})
		})
	}
	if !w.Chance(w.Net.Loss) {
		w.After(w.Delay(), arrive)
	}
	if w.Chance(w.Net.Twice) {
		w.After(w.Delay()+w.Between(0, 3*time.Second), arrive)
	}
}
