package lane

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/wake"
)

// FrameBytes is the approximate limit on the bytes of answers batched into one message.
const FrameBytes = 1 << 20

// Answerer is the server side of a lane, a stream that many small calls share. It cannot be reused after Serve returns.
type Answerer struct {
	// Stream is the underlying stream that carries the calls.
	Stream Stream
	// Ending is closed to stop accepting calls. Calls already running are still answered.
	Ending <-chan struct{}
	// Go runs a function in a goroutine. The goroutine may outlive Serve, but ends with the stream.
	Go func(func())
	// Answer answers a request; ctx ends when its caller stops waiting.
	Answer func(ctx context.Context, c Call) Call

	ctx   context.Context
	slots chan struct{} // one per running call
	wake  chan struct{} // wakes the sender; has a buffer of one

	sending sync.Mutex // held while sending on Stream

	mu      sync.Mutex
	last    uint64                        // the ID of the newest accepted call
	running map[uint64]context.CancelFunc // by call ID
	out     []Call
	deaf    bool // new calls are no longer accepted
	ended   bool // the caller has stopped sending
}

// Serve answers calls until the caller closes the stream, or until Ending is closed and all accepted calls are answered.
func (l *Answerer) Serve(ctx context.Context) error {
	l.ctx = ctx
	l.slots = make(chan struct{}, maxCalls)
	l.wake = make(chan struct{}, 1)
	l.running = make(map[uint64]context.CancelFunc)
	if err := l.Stream.Send(&Frame{}); err != nil { // an empty frame tells the caller that calls are now accepted
		return err
	}
	l.Go(l.read)
	ending := l.Ending
	for {
		select {
		case <-l.wake:
		case <-ending:
			ending = nil
			if err := l.send(l.lastWord()); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
		if done, err := l.flush(); done || err != nil {
			return err
		}
	}
}

// read receives calls and starts them.
func (l *Answerer) read() {
	defer func() {
		l.mu.Lock()
		l.ended = true
		l.mu.Unlock()
		wake.Signal(l.wake)
	}()
	for {
		f, err := l.Stream.Recv()
		if err != nil {
			return
		}
		for _, c := range f.Calls {
			if c.Kind == Cancel {
				l.cancel(c.ID)
			} else if !l.start(c) {
				break
			}
		}
	}
}

func (l *Answerer) cancel(id uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if cancel := l.running[id]; cancel != nil {
		cancel()
	}
}

// start runs a call. It returns false if calls are no longer accepted.
func (l *Answerer) start(c Call) bool {
	select {
	case l.slots <- struct{}{}:
	case <-l.ctx.Done():
		return false
	}
	ctx, cancel := c.context(l.ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.deaf {
		cancel()
		<-l.slots
		return false
	}
	l.last = max(l.last, c.ID)
	l.running[c.ID] = cancel
	l.Go(func() {
		defer cancel()
		answer := l.Answer(ctx, c)
		answer.ID = c.ID
		<-l.slots
		l.finish(answer)
	})
	return true
}

// context returns the context for running the call, with the caller's timeout if it has one.
func (c *Call) context(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.Number > 0 {
		return context.WithTimeout(ctx, time.Duration(c.Number))
	}
	return context.WithCancel(ctx)
}

// finish queues an answer for the sender. If no other call is running, it sends the answer directly to save a
// wakeup.
func (l *Answerer) finish(answer Call) {
	l.mu.Lock()
	if len(l.running) > 1 || len(l.out) > 0 || !l.sending.TryLock() {
		delete(l.running, answer.ID)
		l.out = append(l.out, answer)
		l.mu.Unlock()
		wake.Signal(l.wake)
		return
	}
	l.mu.Unlock()
	err := l.Stream.Send(&Frame{Calls: []Call{answer}}) // an error here means that the whole stream has ended
	l.sending.Unlock()
	l.mu.Lock()
	delete(l.running, answer.ID)
	last := l.deaf || l.ended || err != nil
	l.mu.Unlock()
	if last {
		wake.Signal(l.wake)
	}
}

func (l *Answerer) send(f *Frame) error {
	l.sending.Lock()
	defer l.sending.Unlock()
	return l.Stream.Send(f)
}

// lastWord stops accepting calls and returns the final frame, which names the last call that was accepted.
func (l *Answerer) lastWord() *Frame {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deaf = true
	return &Frame{Final: true, Last: l.last}
}

// flush sends the queued answers. done is true if no more will follow.
func (l *Answerer) flush() (done bool, err error) {
	for {
		f, done := l.take()
		if len(f.Calls) == 0 {
			return done, nil
		}
		if err := l.send(f); err != nil {
			return false, err
		}
	}
}

// take removes one frame's worth of answers from the queue. done is true if the queue was empty and no more will
// follow.
func (l *Answerer) take() (f *Frame, done bool) {
	l.mu.Lock()
	many := len(l.running) > 0
	l.mu.Unlock()
	if many {
		runtime.Gosched() // let calls that are about to finish join this frame
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	n, size := 0, 0
	for n < len(l.out) && (n == 0 || size+l.out[n].size() < FrameBytes) {
		size += l.out[n].size()
		n++
	}
	f = &Frame{Calls: l.out[:n:n]}
	if l.out = l.out[n:]; len(l.out) == 0 {
		l.out = nil
	}
	return f, n == 0 && len(l.running) == 0 && (l.deaf || l.ended)
}
