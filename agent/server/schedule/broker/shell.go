package broker

import (
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// Queue is the component to run on a leader: a Broker that delivers ready evaluations to a bounded channel. Each commit
// triggers a step, which refills the channel. So the channel should hold about as many evaluations as the workers process
// during one commit, and no more, because evaluations in the channel are no longer reordered by priority.
type Queue struct {
	*Broker
	out    chan<- *model.Evaluation
	counts atomic.Pointer[Counts]
	choice atomic.Pointer[func(string) bool] // set by Enable, and applied by the next step
	woken  chan struct{}
}

// NewQueue returns a Queue that delivers ready evaluations to the channel out.
func NewQueue(out chan<- *model.Evaluation) *Queue {
	q := &Queue{Broker: New(), out: out, woken: make(chan struct{}, 1)}
	q.counts.Store(&Counts{})
	return q
}

// Reset implements loop.Component. It does not drain the channel, which belongs to the workers of one leadership
// term and ends with them.
func (q *Queue) Reset(snap *state.Snapshot) {
	q.Broker.Reset(snap)
	q.note()
}

// Step implements loop.Component.
func (q *Queue) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	if enabled := q.choice.Swap(nil); enabled != nil {
		q.Broker.Enable(*enabled)
	}
	cmds, _ := q.Broker.Step(now, snap)
	for _, e := range q.Deliver(now, cap(q.out)-len(q.out)) {
		q.out <- e // nobody else sends, so there is room
	}
	q.note()
	return cmds, q.next()
}

// Enable is like Broker.Enable, but safe to call from any goroutine.
func (q *Queue) Enable(enabled func(jobType string) bool) {
	q.choice.Store(&enabled)
	wake.Signal(q.woken)
}

// Woken implements loop.Woken.
func (q *Queue) Woken() <-chan struct{} { return q.woken }

func (q *Queue) note() {
	c := q.Broker.Counts()
	q.counts.Store(&c)
}

// Sizes returns the counts after the latest step. Any goroutine may call it.
func (q *Queue) Sizes() Counts { return *q.counts.Load() }

// RunsOnHold implements loop.OnHold, so that operators can stop jobs while scheduling is paused after a snapshot
// restore.
func (q *Queue) RunsOnHold() {}
