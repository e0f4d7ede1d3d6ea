package lane

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/wake"
)

const (
	// maxCalls limits the unanswered calls on the shared stream, and maxQueued the bytes waiting to be sent. Beyond either
	// limit, Call returns ErrNone, and the call must use its own stream.
	maxCalls  = 4096
	maxQueued = 1 << 20
)

// ErrNone means that the call was not sent or not accepted, so the caller should make it on a stream of its own.
var ErrNone = errors.New("no lane")

// Stream is one end of a stream. Send and Recv are each used by one goroutine at a
// time.
type Stream interface {
	Send(*Frame) error
	Recv() (*Frame, error)
}

// CallerStream is the calling end of a stream.
type CallerStream interface {
	Stream
	CloseSend() error
	Close()
	// Done is closed when the stream has ended.
	Done() <-chan struct{}
}

// Caller is the client side of a lane, a stream that many small calls share.
type Caller struct {
	st      CallerStream
	rest    time.Duration
	wake    chan struct{} // wakes the sender; has a buffer of one
	sending sync.Mutex    // held while sending on st

	mu      sync.Mutex
	next    uint64
	waiting map[uint64]chan<- result
	out     []Call
	queued  int  // bytes in out
	closed  bool // no more calls
}

// result is how a call ended.
type result struct {
	answer Call
	err    error
}

// NewCaller returns a Caller that multiplexes calls over st. The peer's first message, which confirms that it accepts calls,
// must already have been received. The Caller closes the stream once it has had no calls for the duration rest, so that the
// connection can go idle.
func NewCaller(st CallerStream, rest time.Duration) *Caller {
	return &Caller{st: st, rest: rest, wake: make(chan struct{}, 1), waiting: make(map[uint64]chan<- result)}
}

// Calls returns how many calls have been sent over the shared stream.
func (l *Caller) Calls() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.next
}

// Call sends a request and waits for its answer. It fails with ErrNone if the call was certainly not handled. If ctx ends or
// the stream fails, the call may or may not have been handled.
func (l *Caller) Call(ctx context.Context, kind Kind, name string, data []byte) (Call, error) {
	c := Call{Kind: kind, Name: name, Data: data}
	if until, ok := ctx.Deadline(); ok {
		c.Number = max(1, int64(time.Until(until)))
	}
	done := make(chan result, 1)
	l.mu.Lock()
	if l.closed || len(l.waiting) >= maxCalls || l.queued > maxQueued {
		l.mu.Unlock()
		return Call{}, ErrNone
	}
	l.next++
	c.ID = l.next
	l.waiting[c.ID] = done
	if len(l.waiting) > 1 || !l.sending.TryLock() {
		l.queue(c)
		l.mu.Unlock()
	} else { // no other call is pending, so send directly and save a wakeup
		l.mu.Unlock()
		_ = l.st.Send(&Frame{Calls: []Call{c}}) // Run reports the error
		l.sending.Unlock()
	}
	select {
	case r := <-done:
		return r.answer, r.err
	case <-ctx.Done():
		l.giveUp(c.ID)
		return Call{}, ctx.Err()
	}
}

// giveUp stops waiting for a call and asks the peer to cancel it.
func (l *Caller) giveUp(id uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, waits := l.waiting[id]; waits && !l.closed {
		delete(l.waiting, id)
		l.queue(Call{ID: id, Kind: Cancel})
	}
}

// queue hands a call to the sender; mu is held.
func (l *Caller) queue(c Call) {
	l.out = append(l.out, c)
	l.queued += c.size()
	wake.Signal(l.wake)
}

// Run sends and receives until the stream ends, and then fails the pending calls with cause. It calls dropped, at least once,
// when it stops accepting calls.
func (l *Caller) Run(dropped func()) (cause error) {
	var workers sync.WaitGroup
	workers.Go(l.send)
	workers.Go(func() {
		l.awaitRest()
		dropped()
	})
	cause = l.receive(dropped)
	l.st.Close()
	l.refuse(0, cause)
	workers.Wait()
	return cause
}

// awaitRest returns when the stream has had no calls for l.rest, or has ended.
func (l *Caller) awaitRest() {
	idle := time.NewTicker(l.rest)
	defer idle.Stop()
	var seen uint64
	for {
		select {
		case <-idle.C:
		case <-l.st.Done():
			return
		}
		l.mu.Lock()
		l.closed = l.closed || l.next == seen && len(l.waiting) == 0
		seen = l.next
		rests := l.closed
		l.mu.Unlock()
		if rests {
			wake.Signal(l.wake)
			return
		}
	}
}

// send is the sender goroutine. It sends queued calls in batches.
func (l *Caller) send() {
	for {
		select {
		case <-l.wake:
		case <-l.st.Done():
			return
		}
		if !l.flush() {
			return
		}
	}
}

// flush sends what is queued. It returns false when nothing more is to be sent.
func (l *Caller) flush() bool {
	l.mu.Lock()
	many := len(l.waiting) > 1
	l.mu.Unlock()
	if many {
		runtime.Gosched() // let goroutines that are about to call join this frame
	}
	l.sending.Lock()
	defer l.sending.Unlock()
	l.mu.Lock()
	calls, rests := l.out, l.closed && len(l.waiting) == 0
	l.out, l.queued = nil, 0
	l.mu.Unlock()
	if len(calls) > 0 {
		if err := l.st.Send(&Frame{Calls: calls}); err != nil {
			return false // Run reports the error
		}
	}
	if rests {
		_ = l.st.CloseSend() // Run reports any error
	}
	return !rests
}

// receive hands out answers until the stream ends.
func (l *Caller) receive(dropped func()) error {
	for {
		f, err := l.st.Recv()
		if err != nil {
			dropped()
			return err
		}
		l.answer(f)
		if f.Final {
			dropped()
			l.refuse(f.Last, ErrNone)
		}
	}
}

// answer hands out the answers of a frame.
func (l *Caller) answer(f *Frame) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range f.Calls {
		if done, ok := l.waiting[f.Calls[i].ID]; ok {
			delete(l.waiting, f.Calls[i].ID)
			done <- result{answer: f.Calls[i]}
		}
	}
}

// refuse fails the calls with ids above last with err, and stops accepting new calls.
func (l *Caller) refuse(last uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	for id, done := range l.waiting {
		if id > last {
			delete(l.waiting, id)
			done <- result{err: err}
		}
	}
}
