// Package engine is the core of the simulator. It provides virtual time, an ordered event queue, processes that can be killed
// and paused, coroutines for blocking code, and a network that drops, delays and duplicates messages.
//
// Contract and invariants:
//
//   - One goroutine runs at a time; equal seeds give equal runs.
//   - The events of a Life are dropped after it ends, and delayed while it is
//     paused.
//
// Example:
//
//	e := engine.New(seed, nil)
//	e.After(time.Second, func() { ... })
//	err := e.Loop()
package engine

import (
	"container/heap"
	"context"
	"fmt"
	"io"
	"iter"
	"math/rand/v2"
	"time"

	"github.com/steppe-project/steppe/model"
)

// Epoch is when every run begins.
var Epoch = time.Unix(1_700_000_000, 0).UTC()

// maxEvents limits the events of a run. A run that exceeds it is assumed to be stuck in a loop.
const maxEvents = 3_000_000

// Engine holds the clock and event queue of one simulation run.
type Engine struct {
	Rand *rand.Rand
	// Now is the virtual time.
	Now time.Time
	Net Network
	// Events counts the events processed so far.
	Events int

	seed   uint64
	trace  io.Writer
	queue  events
	seq    uint64
	failed error
	ids    uint64
}

// New returns the engine for one run. If trace is set, every event is logged to it.
func New(seed uint64, trace io.Writer) *Engine {
	return &Engine{
		Rand: rand.New(rand.NewPCG(seed, 0x5eed)), Now: Epoch, Net: Network{cut: map[[2]string]int{}}, seed: seed, trace: trace,
	}
}

// Loop runs events until none is left, or the run has failed.
func (e *Engine) Loop() error {
	for len(e.queue) > 0 && e.failed == nil {
		next := heap.Pop(&e.queue).(event)
		e.Now = next.at
		e.Events++
		if e.Events > maxEvents {
			e.Fail("more than %d events", maxEvents)
		}
		next.do()
	}
	return e.failed
}

// Stop discards all scheduled events.
func (e *Engine) Stop() { e.queue = nil }

// Failed tells whether the run has failed.
func (e *Engine) Failed() bool { return e.failed != nil }

// event is an action scheduled at a virtual time.
type event struct {
	at  time.Time
	seq uint64
	do  func()
}

type events []event

// Len, Less, Swap, Push and Pop implement heap.Interface: by time, then by the
// order of scheduling.
func (q events) Len() int { return len(q) }
func (q events) Less(i, j int) bool {
	if !q[i].at.Equal(q[j].at) {
		return q[i].at.Before(q[j].at)
	}
	return q[i].seq < q[j].seq
}
func (q events) Swap(i, j int) { q[i], q[j] = q[j], q[i] }

// Push implements heap.Interface.
func (q *events) Push(x any) { *q = append(*q, x.(event)) }

// Pop implements heap.Interface.
func (q *events) Pop() any {
	old := *q
	e := old[len(old)-1]
	old[len(old)-1] = event{}
	*q = old[:len(old)-1]
	return e
}

// At schedules f for time t, or for now if t is in the past.
func (w *Engine) At(t time.Time, f func()) {
	if t.Before(w.Now) {
		t = w.Now
	}
	w.seq++
	heap.Push(&w.queue, event{t, w.seq, f})
}

// After schedules f to run after a delay in virtual time.
func (w *Engine) After(d time.Duration, f func()) { w.At(w.Now.Add(d), f) }

// Fail ends the run with an error.
func (w *Engine) Fail(format string, args ...any) {
	if w.failed == nil {
		w.failed = fmt.Errorf("at %s: %s", w.Now.Sub(Epoch), fmt.Sprintf(format, args...))
		w.Tracef("FAILED %v", w.failed)
	}
}

// Tracef writes a line to the trace, if there is one.
func (w *Engine) Tracef(format string, args ...any) {
	if w.trace != nil {
		fmt.Fprintf(w.trace, "%10.3f  %s\n", w.Now.Sub(Epoch).Seconds(), fmt.Sprintf(format, args...))
	}
}

// Between returns a random duration between a and b.
func (w *Engine) Between(a, b time.Duration) time.Duration {
	return a + time.Duration(w.Rand.Int64N(int64(b-a)+1))
}

// Chance is true with probability p.
func (w *Engine) Chance(p float64) bool { return w.Rand.Float64() < p }

// ID makes an id in the form of a UUID.
func (w *Engine) ID() string {
	w.ids++
	return fmt.Sprintf("%08x-0000-4000-8000-%012x", w.ids, w.seed&0xffffffffffff)
}

// Life is one run of a simulated process. Its events are dropped after it ends, and delayed while it is paused.
type Life struct {
	w       *Engine
	over    bool
	paused  bool
	waiting []func() // events to run when it resumes
	order   []*Strand
}

// NewLife starts a simulated process.
func (w *Engine) NewLife() *Life { return &Life{w: w} }

// Run runs f now, or after Resume if the process is paused, or never if it has ended.
func (l *Life) Run(f func()) {
	switch {
	case l.over:
	case l.paused:
		l.waiting = append(l.waiting, f)
	default:
		f()
	}
}

// After schedules f to run in this process after a delay.
func (l *Life) After(d time.Duration, f func()) { l.w.After(d, func() { l.Run(f) }) }

// Pause suspends the process, like SIGSTOP.
func (l *Life) Pause() { l.paused = true }

// Resume continues a paused process, like SIGCONT.
func (l *Life) Resume() {
	l.paused = false
	waiting := l.waiting
	l.waiting = nil
	for _, f := range waiting {
		l.w.At(l.w.Now, func() { l.Run(f) })
	}
}

// End kills the process, like SIGKILL. All its waiting coroutines are cancelled.
func (l *Life) End() {
	l.over = true
	for _, s := range l.order {
		s.end()
	}
	l.order = nil
}

// Strand is a coroutine. It lets production handlers that block on a commit run on the simulation's single thread
// of control.
type Strand struct {
	life  *Life
	next  func() (struct{}, bool)
	stop  func()
	yield func(struct{}) bool
	over  bool
}

type strandKey struct{}

// Spawn starts f as a coroutine of this process, and runs it until it first waits.
func (l *Life) Spawn(f func(ctx context.Context)) {
	if l.over {
		return
	}
	s := &Strand{life: l}
	s.next, s.stop = iter.Pull(func(yield func(struct{}) bool) {
		s.yield = yield
		f(context.WithValue(context.Background(), strandKey{}, s))
	})
	l.order = append(l.order, s)
	s.step()
}

// step resumes the coroutine until it next waits.
func (s *Strand) step() {
	if s.over {
		return
	}
	if _, more := s.next(); !more {
		s.finish()
	}
}

func (s *Strand) finish() {
	s.over = true
	for i, other := range s.life.order {
		if other == s {
			s.life.order = append(s.life.order[:i:i], s.life.order[i+1:]...)
			return
		}
	}
}

// end makes the coroutine's pending Await fail, so that its code unwinds.
func (s *Strand) end() {
	if !s.over {
		s.over = true
		s.stop()
	}
}

// ErrCut is returned by Await when the simulated process that runs the coroutine has ended.
var ErrCut = model.Errorf(model.CodeUnavailable, "the process has ended")

// Await calls start and suspends the current strand (coroutine) until start's callback is called with a result.
func Await[T any](ctx context.Context, start func(done func(T))) (T, error) {
	s, _ := ctx.Value(strandKey{}).(*Strand)
	var out T
	if s == nil {
		return out, model.Errorf(model.CodeInternal, "sim: something waits outside of a strand")
	}
	got, waiting := false, false
	start(func(v T) {
		if got || s.over {
			return
		}
		got = true
		out = v
		if waiting {
			s.life.w.At(s.life.w.Now, func() { s.life.Run(s.step) })
		}
	})
	for !got {
		waiting = true
		if !s.yield(struct{}{}) {
			return out, ErrCut
		}
	}
	return out, nil
}

// Over reports whether the process has ended.
func (l *Life) Over() bool { return l.over }

// Paused reports whether the process is paused.
func (l *Life) Paused() bool { return l.paused }

// Cut reports whether the coroutine (Strand) that ctx belongs to has been cancelled or has finished.
func Cut(ctx context.Context) bool {
	s, _ := ctx.Value(strandKey{}).(*Strand)
	return s == nil || s.over
}
