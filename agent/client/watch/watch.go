// Package watch brings variables and services to a node's templates, over one stream to the
// server of the node's session.
//
// Contract and invariants:
//
//   - The stream opens with the first query. Servers push changes; nothing polls.
//   - A value stays while the servers are away, and is never replaced by an older one.
//   - All values of a message are set before any callback runs.
//   - Values live in memory only.
//
// Example:
//
//	h := w.Watch(msg.WatchQuery{AllocID: id, Task: "web", Kind: msg.WatchVariable, Name: path}, wake)
//	defer h.Close()
//	value := h.Value() // after each wake
package watch

import (
	"context"
	"log/slog"
	"reflect"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// pause is the delay between attempts to reach the servers.
const pause = 200 * time.Millisecond

var errNoServer = model.Errorf(model.CodeUnavailable, "the node has no session with a server")

// Config holds the dependencies of a Watcher.
type Config struct {
	Node msg.NodeProof
	// Server returns a caller for the server of the node's session, or nil while there is no session.
	Server func() rpc.Caller
	Logger *slog.Logger
}

// Watcher holds the queries of a node. Its methods may be called from any goroutine.
type Watcher struct {
	cfg    Config
	edited chan struct{}

	mu      sync.Mutex
	session context.Context // ends when the node has a new session
	move    context.CancelFunc
	last    uint64
	handles map[uint64]*Handle
	unsent  map[uint64]bool // ids added or closed since the last message
}

// Handle is one query.
type Handle struct {
	w       *Watcher
	id      uint64
	query   msg.WatchQuery
	changed func()
	value   *msg.WatchValue // guarded by w.mu
}

// New makes a Watcher; Run gets its answers.
func New(cfg Config) *Watcher {
	session, move := context.WithCancel(context.Background())
	return &Watcher{cfg: cfg, edited: make(chan struct{}, 1), session: session, move: move, handles: map[uint64]*Handle{}, unsent: map[uint64]bool{}}
}

// Watch follows a query. changed is called after each new value, the first included. It must
// not block, and may be called once more after Close.
func (w *Watcher) Watch(q msg.WatchQuery, changed func()) *Handle {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.last++
	h := &Handle{w: w, id: w.last, query: q, changed: changed}
	w.handles[h.id], w.unsent[h.id] = h, true
	wake.Signal(w.edited)
	return h
}

// Value returns the newest answer; nil until there is one.
func (h *Handle) Value() *msg.WatchValue {
	h.w.mu.Lock()
	defer h.w.mu.Unlock()
	return h.value
}

// Close ends the query.
func (h *Handle) Close() {
	h.w.mu.Lock()
	defer h.w.mu.Unlock()
	delete(h.w.handles, h.id)
	h.w.unsent[h.id] = true
	wake.Signal(h.w.edited)
}

// Moved is called when the node has a new session. The stream is reopened to that session's server, because the
// old one may be cut off from the leader.
func (w *Watcher) Moved() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.move()
	w.session, w.move = context.WithCancel(context.Background())
}

func (w *Watcher) presentSession() context.Context {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.session
}

// Run keeps the stream open until ctx ends.
func (w *Watcher) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		var again <-chan time.Time
		edited, moved := w.edited, w.presentSession().Done()
		if w.rewind() {
			err := w.stream(ctx, moved)
			w.cfg.Logger.Debug("the stream of watched values ended", "error", err)
			again = time.After(pause)
			edited = nil
		}
		select {
		case <-again:
		case <-edited:
		case <-moved:
		case <-ctx.Done():
		}
	}
	return nil
}

// rewind marks all queries as unsent, and reports whether there are any.
func (w *Watcher) rewind() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.unsent)
	for id := range w.handles {
		w.unsent[id] = true
	}
	return len(w.handles) > 0
}

func (w *Watcher) stream(ctx context.Context, moved <-chan struct{}) error {
	server := w.cfg.Server()
	if server == nil {
		return errNoServer
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		select {
		case <-moved:
		case <-ctx.Done():
		}
		return errNoServer
	})
	g.Go(func() error {
		st, err := msg.NodeWatch.Open(ctx, server)
		if err != nil {
			return err
		}
		defer st.Close()
		g.Go(func() error {
			for ctx.Err() == nil && st.Send(w.edits()) == nil {
				select {
				case <-w.edited:
				case <-ctx.Done():
				}
			}
			return nil // Recv returns the cause
		})
		for {
			down, err := st.Recv()
			if err != nil {
				return err
			}
			for _, h := range w.store(down.Answers) {
				h.changed()
			}
		}
	})
	return g.Wait()
}

func (w *Watcher) edits() *msg.WatchUp {
	w.mu.Lock()
	defer w.mu.Unlock()
	up := &msg.WatchUp{NodeProof: w.cfg.Node}
	for id := range w.unsent {
		if h := w.handles[id]; h != nil {
			up.Add = append(up.Add, msg.WatchAdd{ID: id, Query: h.query})
		} else {
			up.Drop = append(up.Drop, id)
		}
	}
	clear(w.unsent)
	return up
}

// store keeps the answers, and returns the handles whose value changed.
func (w *Watcher) store(answers []msg.WatchAnswer) (changed []*Handle) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range answers {
		h := w.handles[a.ID]
		if h == nil || a.Failed && h.value != nil || reflect.DeepEqual(h.value, a.Value) {
			continue
		}
		h.value, changed = a.Value, append(changed, h)
	}
	return changed
}

// RestartTurn waits for the leader's permission to restart the allocation's tasks (a "turn"), which limits how many
// instances of a group restart at once. It keeps waiting while the servers are unreachable. The permission lasts
// until done is called; ctx bounds only the wait.
func (w *Watcher) RestartTurn(ctx context.Context, allocID string) (done func(), err error) {
	return w.turn(ctx, msg.RestartTurnRequest{NodeProof: w.cfg.Node, AllocID: allocID})
}

// ChangeTurn is like RestartTurn, but for applying changed variables. It also waits while another instance of the
// group has failed after applying a change.
func (w *Watcher) ChangeTurn(ctx context.Context, allocID string) (done func(), err error) {
	return w.turn(ctx, msg.RestartTurnRequest{NodeProof: w.cfg.Node, AllocID: allocID, Change: true})
}

func (w *Watcher) turn(ctx context.Context, r msg.RestartTurnRequest) (done func(), err error) {
	held, cancel := context.WithCancel(context.WithoutCancel(ctx))
	answer := make(chan error, 1)
	var wg sync.WaitGroup
	wg.Go(func() { w.holdTurn(held, r, answer) })
	done = func() { cancel(); wg.Wait() }
	select {
	case err = <-answer:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		done()
	}
	return done, err
}

// holdTurn gets the leader's permission to restart, and reclaims it from each new leader until ctx ends.
func (w *Watcher) holdTurn(ctx context.Context, r msg.RestartTurnRequest, answer chan<- error) {
	for held := false; ctx.Err() == nil; {
		ask := r
		ask.Held = held
		err := w.askTurn(ctx, &ask, func() {
			if !held {
				held = true
				answer <- nil
			}
		})
		if model.CodeOf(err) == model.CodeDenied {
			if !held {
				answer <- err
			}
			return
		}
		wake.Sleep(ctx, pause)
	}
}

func (w *Watcher) askTurn(ctx context.Context, r *msg.RestartTurnRequest, granted func()) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Reconnect on a new session only while waiting. Closing the stream later would give up the permission.
	stay := context.AfterFunc(w.presentSession(), cancel)
	defer stay()
	server := w.cfg.Server()
	if server == nil {
		return errNoServer
	}
	st, err := msg.RestartTurn.Open(ctx, server)
	if err != nil {
		return err
	}
	defer st.Close()
	_ = st.Send(r) // Recv returns any error
	for {
		if _, err := st.Recv(); err != nil {
			return err
		}
		if stay() {
			granted()
		}
	}
}
