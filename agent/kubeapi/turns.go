package kubeapi

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/model/acl"
)

// A decoded object takes many times the memory of its JSON, so only a few are processed at once. A single namespace or caller
// gets half of each limit.
const (
	maxWrites = 4
	maxViews  = 6
	// maxLargeSends limits how many objects above largeObjectBytes are being sent at once. Watches have a separate limit of the same size.
	maxLargeSends    = 16
	largeObjectBytes = 64 << 10
	// sendLimit is how long a client may take to read an object.
	sendLimit = 40 * time.Second
	// turnPatience is how long a request waits for a slot. It is long enough for a stalled reader to time out and free one.
	turnPatience = time.Minute
)

// turns holds the concurrency limits and locks that a server's requests share.
type turns struct {
	// callers allows one write at a time per caller and namespace, so that one caller cannot fill the later queues.
	callers keylock.Set[[3]string]
	// namespaces serializes the writes within each namespace, so that they do not invalidate one another.
	namespaces                     keylock.Set[string]
	writes, views, answers, events *keylock.Pool
}

func newTurns() *turns {
	return &turns{
		writes: keylock.NewPool(maxWrites), views: keylock.NewPool(maxViews),
		answers: keylock.NewPool(maxLargeSends), events: keylock.NewPool(maxLargeSends),
	}
}

// findParty returns the key under which the request counts against concurrency limits: its namespace, so that a team cannot get
// more slots with more tokens, or else its caller.
func (q *request) findParty() string {
	if q.namespace != "" && q.snap.Namespace(q.namespace) != nil && q.who().May(acl.Namespace, q.namespace, "") {
		return q.namespace
	}
	return rpc.Party(q.who())
}

// takeTurn acquires a slot in the concurrency limit of the request's namespace or caller (see findParty).
func (q *request) takeTurn(slots *keylock.Pool, what string) (release func(), err error) {
	if err := q.ctx.Err(); err != nil {
		return nil, err
	}
	if release, ok := slots.TryAcquire(q.party); ok { // fast path, which saves a timer for each item of a long list
		return release, nil
	}
	ctx, cancel := context.WithTimeout(q.ctx, turnPatience)
	defer cancel()
	release, err = slots.Acquire(ctx, q.party)
	if err != nil && q.ctx.Err() == nil {
		return nil, apierrors.NewTooManyRequests("the server is busy with other "+what+": try again", 1)
	}
	return release, err
}

// dispatchWrite serves a write, and holds a slot from decoding the body until the response is sent.
func (q *request) dispatchWrite() error {
	address, _, _ := net.SplitHostPort(q.r.RemoteAddr) // without access control, callers are told apart by address
	q.snap = nil                                       // a waiting request must not keep an old state in memory
	unlock, err := q.turns.callers.Lock(q.ctx, [3]string{q.party, rpc.Party(q.who()), address})
	if err != nil {
		return err
	}
	defer unlock()
	release, err := q.takeTurn(q.turns.writes, "writes")
	if err != nil {
		return err
	}
	defer release()
	q.snap = q.cfg.Store.Snapshot()
	return q.dispatch()
}

// viewing runs work, which decodes stored objects, under the concurrency limit. The decoded objects are not kept.
func (q *request) viewing(work func() error) error {
	release, err := q.takeTurn(q.turns.views, "reads")
	if err != nil {
		return err
	}
	defer release()
	return work()
}

// deliver encodes the result of produce as JSON and passes it to write, unless the result is nil. Writing a large result needs
// a slot. If none is free, the result is dropped and produced again later, so that a waiting request holds no memory.
func (q *request) deliver(slots *keylock.Pool, produce func() (any, error), write func([]byte) error) error {
	var text []byte
	encode := func() error {
		value, err := produce()
		if value != nil && err == nil {
			text, err = json.Marshal(value)
		}
		return err
	}
	if err := q.viewing(encode); err != nil || text == nil {
		return err
	}
	if len(text) <= largeObjectBytes {
		return write(text)
	}
	if release, ok := slots.TryAcquire(q.party); ok {
		defer release()
		return write(text)
	}
	text = nil
	release, err := q.takeTurn(slots, "clients that are slow to read large objects")
	if err != nil {
		return err
	}
	defer release()
	if err := q.viewing(encode); err != nil || text == nil {
		return err
	}
	return write(text)
}

// output is the body of an answer. It sends the headers with its first bytes, and gives up on a stalled reader.
type output struct {
	q             *request
	code          int
	begun, broken bool
}

// Write implements io.Writer.
func (o *output) Write(text []byte) (n int, err error) {
	defer o.limit()()
	n, err = o.q.w.Write(text)
	o.broken = err != nil
	return n, err
}

func (o *output) line(text []byte) error {
	_, err := o.Write(append(text, '\n'))
	return err
}

func (o *output) flush() error {
	defer o.limit()()
	return http.NewResponseController(o.q.w).Flush()
}

// limit sets the deadline for one write. The deadline must be cleared afterwards, or over HTTP/2 it would also end an idle watch.
func (o *output) limit() (lift func()) {
	if !o.begun {
		o.begun = true
		o.q.begin(o.code)
	}
	control := http.NewResponseController(o.q.w)
	_ = control.SetWriteDeadline(time.Now().Add(sendLimit)) // it fails only if the client has gone
	return func() { _ = control.SetWriteDeadline(time.Time{}) }
}

// finish returns the error only if the headers have not been sent yet. After that, the client just sees truncated JSON.
func (o *output) finish(err error) error {
	if !o.begun {
		return err
	}
	if err != nil && !o.broken && o.q.ctx.Err() == nil {
		o.q.cfg.Logger.Warn("an answer of the Kubernetes API was cut short", "path", o.q.r.URL.Path, "error", err)
	}
	return nil
}
