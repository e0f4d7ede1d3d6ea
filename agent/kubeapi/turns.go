package kubeapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/steppe-project/steppe/agent/answers"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/model/kube"
)

// A decoded object takes many times the memory of its JSON, so only a few are processed at once. A single namespace or caller
// gets half of each limit.
const (
	maxWrites = 4
	maxViews  = 6
	// maxCalls limits the requests that are waiting for a webhook.
	maxCalls = 16
	// maxSockets limits the watches over WebSocket, each of which has a connection of its own. One that is not read holds about 300 KB.
	maxSockets = 1024
	// smallObjectBytes is the size up to which an object takes no more memory than its connection does.
	smallObjectBytes = 16 << 10
	// maxSmallWrites limits the small writes of one caller that run at a time, and maxStoreWrites those of a namespace's unused
	// ConfigMaps and Secrets. They share the log's syncs.
	maxSmallWrites, maxStoreWrites = 8, 64
	// sendLimit is how long a client may take to read an object.
	sendLimit = 40 * time.Second
	// turnPatience is how long a request waits for a slot. It is long enough for a stalled reader to time out and free one.
	turnPatience = time.Minute
)

// turns holds the concurrency limits and locks that a server's requests share.
type turns struct {
	// callers allows one large or a few small writes at a time per caller and namespace, so that one caller cannot fill the later queues.
	callers keylock.Set[[3]string]
	// changes serializes the writes that would invalidate one another: of one stored object, or of a namespace's converted ones.
	changes                               keylock.Set[kube.Key]
	writes, leases, calls, views, sockets *keylock.Pool
}

func newTurns() *turns {
	return &turns{
		callers: keylock.Set[[3]string]{Sharers: maxSmallWrites}, changes: keylock.Set[kube.Key]{Sharers: maxStoreWrites},
		writes: keylock.NewPool(maxWrites), leases: keylock.NewPool(maxWrites), calls: keylock.NewPool(maxCalls), views: keylock.NewPool(maxViews),
		sockets: keylock.NewPool(maxSockets),
	}
}

// findParty returns the key under which the request counts against concurrency limits: its namespace, so that a team cannot get
// more slots with more tokens, or else its caller.
func (q *request) findParty() string {
	if q.snap.Namespace(q.namespace) == nil {
		return rpc.Party(q.who())
	}
	return answers.Party(q.who(), q.namespace)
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

// hold is a lock or slot that a request has.
type hold struct {
	acquire func() (func(), error)
	release func() // nil while the request waits for a webhook or for the log
}

// hold acquires a lock or slot that outside gives up for a while. Holds are released in reverse order.
func (q *request) hold(acquire func() (func(), error)) (release func(), err error) {
	h := &hold{acquire: acquire}
	if h.release, err = acquire(); err != nil {
		return nil, err
	}
	q.holds = append(q.holds, h)
	return func() {
		q.holds = q.holds[:len(q.holds)-1]
		h.drop()
	}, nil
}

func (h *hold) drop() {
	if h.release != nil {
		h.release()
		h.release = nil
	}
}

// regain acquires all holds anew. It must go by their order, or two requests could wait for each other.
func (q *request) regain() (err error) {
	for _, h := range q.holds {
		h.drop()
	}
	for _, h := range q.holds {
		if err == nil {
			h.release, err = h.acquire()
		}
	}
	return err
}

func (q *request) hasSmallBody() bool {
	return q.r.ContentLength > 0 && q.r.ContentLength <= smallObjectBytes
}

// commitEdit is commit for the last step of a write. A small one leaves its slot to the next while it waits for the log.
func (q *request) commitEdit(e edit, write *msg.ObjectsWriteRequest) error {
	size := len(e.Row.Manifest) + len(e.Row.Managers) + len(e.LastApplied)
	for _, value := range e.Values {
		size += len(value)
	}
	if e.old != nil {
		size += len(e.old.Manifest) + len(e.old.Managers) + len(e.old.Sealed)
	}
	if v := q.snap.Variable(q.namespace, q.key().VariablePath()); v != nil {
		size += len(v.Data)
	}
	if q.slot == nil || q.locksNamespace() || !q.hasSmallBody() || size > smallObjectBytes {
		return q.commit(write)
	}
	q.slot.drop()
	err := q.commit(write)
	if errors.Is(err, errStale) {
		return cmp.Or(q.regain(), err)
	}
	return err
}

// outside calls a webhook without the request's locks and slots. A slow webhook then delays nobody else, and it can call the API itself.
func (q *request) outside(call func() error) error {
	for _, h := range q.holds {
		h.drop()
	}
	// Waiting for a slot would keep a decoded object in memory. Clients try again.
	release, ok := q.turns.calls.TryAcquire(q.party)
	if !ok {
		return apierrors.NewTooManyRequests("too many requests are waiting for webhooks: try again", 1)
	}
	defer release()
	if err := call(); err != nil {
		return err
	}
	return q.regain()
}

// dispatchWrite serves a write, and holds a slot from decoding the body until the response is sent.
func (q *request) dispatchWrite() error {
	address, _, _ := net.SplitHostPort(q.r.RemoteAddr) // without access control, callers are told apart by address
	q.snap = nil                                       // a waiting request must not keep an old state in memory
	caller, slots := [3]string{q.party, rpc.Party(q.who()), address}, q.turns.writes
	if q.key().IsLease() { // a controller that cannot renew its Lease for ten seconds exits
		caller[2], slots = address+" leases", q.turns.leases
	}
	lock := q.turns.callers.Lock
	if q.hasSmallBody() && (q.res.Role == kinds.Stored || q.key().VariablePath() != "") {
		lock = q.turns.callers.Share
	}
	unlock, err := q.hold(func() (func(), error) { return lock(q.ctx, caller) })
	if err != nil {
		return err
	}
	defer unlock()
	release, err := q.hold(func() (func(), error) { return q.takeTurn(slots, "writes") })
	if err != nil {
		return err
	}
	defer release()
	q.snap, q.slot = q.cfg.Store.Snapshot(), q.holds[len(q.holds)-1]
	return q.dispatch()
}

// viewing runs work, which decodes stored objects, under the concurrency limit. The decoded objects are not kept.
func (q *request) viewing(work func() error) error {
	release, err := q.hold(func() (func(), error) { return q.takeTurn(q.turns.views, "reads") })
	if err != nil {
		return err
	}
	defer release()
	return work()
}

// deliver encodes the result of produce as JSON and passes it to write, unless the result is nil. A large result is produced again
// if it has to wait for its party's share of the memory for answers.
func (q *request) deliver(party string, produce func() (any, error), write func([]byte) error) error {
	err := q.Memory.Deliver(q.ctx, party, answers.Patience, func() (a answers.Answer, err error) {
		err = q.viewing(func() error {
			value, err := produce()
			if value == nil || err != nil {
				return err
			}
			text, err := json.Marshal(value)
			a = answers.Text(text, write)
			return err
		})
		return a, err
	})
	if err == answers.ErrBusy {
		return apierrors.NewTooManyRequests(err.Error(), 1)
	}
	return err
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
