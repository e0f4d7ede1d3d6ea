package session

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/traffic/catalog"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// RenewInterval is how long lease renewals are batched for one call to the leader. A renewal that waits here makes its
	// lease expire that much later.
	RenewInterval = 100 * time.Millisecond
	// renewBatch limits the nodes in one lease renewal call to the leader, which is then about 160 KB.
	renewBatch = 4096
	// renewTimeout is the timeout of one lease renewal call to the leader. Renewals that fail are sent with the next call.
	renewTimeout = 3 * time.Second
	// loadInterval is how often the number of sessions is reported to the leader when there is nothing to renew.
	// The leader must know of a server without sessions in order to send nodes to it.
	loadInterval = 2 * time.Second
	// movesAtOnce is how many nodes are sent to another server after each call to the leader, which makes 40 per
	// second. Each move costs both ends a handshake, and rebalancing is not urgent.
	movesAtOnce = 4
)

// Config is what a Hub needs. All fields are required.
type Config struct {
	// ServerID names this server in renewals, Addr is its rpc address for nodes.
	ServerID string
	Addr     string
	Store    *state.Store
	// Caller reaches this server's own handlers; calls marked Leader go on to
	// the leader.
	Caller rpc.Caller
	// Servers are the rpc addresses of all live servers, for nodes to fall back on.
	Servers func() []string
	// Cluster returns the cluster's ID, or "" while the server belongs to none.
	Cluster func() string
	// Withdrawn, which may be nil, returns an error while this server's state is not keeping up with the cluster's.
	// Its nodes are then sent to other servers.
	Withdrawn func() error
	// Catalog, which may be nil, is the service catalogue that is streamed to the nodes.
	Catalog *catalog.Feed
	// LeaseTTL is the lease duration announced to nodes.
	LeaseTTL time.Duration
	Logger   *slog.Logger
}

// Hub manages the sessions of the nodes connected to this server.
type Hub struct {
	cfg Config
	sub *state.Subscription // made with the hub, so that no session misses a change

	mu       sync.RWMutex
	sessions map[string]*session
	closed   bool
	// receivers tracks goroutines that outlive their session's handler. The hub waits for them when it closes.
	receivers sync.WaitGroup
	life      context.Context // ends when the hub closes
	end       context.CancelFunc

	renewMu sync.Mutex
	renewed map[string]*session // leases to extend with the next call
	due     chan struct{}       // signalled when renewed is no longer empty
	newest  uint64              // the leader's state index, as of the last lease renewal call

	reportMu  sync.Mutex
	reporting []*session    // sessions with reports to forward, oldest first
	reportDue chan struct{} // signalled when reporting is not empty
}

// New makes a hub without sessions.
func New(cfg Config) *Hub {
	_, sub := cfg.Store.Subscribe(followedTables...)
	if cfg.Withdrawn == nil {
		cfg.Withdrawn = func() error { return nil }
	}
	life, end := context.WithCancel(context.Background())
	return &Hub{
		cfg: cfg, sub: sub, sessions: make(map[string]*session), renewed: make(map[string]*session), due: make(chan struct{}, 1),
		reportDue: make(chan struct{}, 1), life: life, end: end,
	}
}

// Register adds the handlers to srv.
func (h *Hub) Register(srv *rpc.Server) {
	rpc.HandleStream(srv, msg.NodeSession, h.serve)
	rpc.Handle(srv, msg.NodeAway, h.away)
	rpc.Handle(srv, msg.PodLinks, h.podLinks)
}

// Len is how many nodes are connected.
func (h *Hub) Len() int {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return len(h.sessions)
}

// Run distributes changes and gathers renewals and reports until ctx ends; then it ends all
// sessions.
func (h *Hub) Run(ctx context.Context) error {
	defer h.close()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return h.distribute(ctx) })
	g.Go(func() error { return h.renewals(ctx) })
	for range reporters {
		g.Go(func() error { return h.forwardReports(ctx) })
	}
	if err := g.Wait(); err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// close ends all sessions and admits no more.
func (h *Hub) close() {
	h.mu.Lock()
	h.closed = true
	h.end()
	for _, s := range h.sessions {
		s.end(errClosed)
	}
	h.mu.Unlock()
	h.receivers.Wait()
}

var errClosed = model.Errorf(model.CodeUnavailable, "the server is shutting down")

// distribute passes each change of an allocation to the session of its node.
func (h *Hub) distribute(ctx context.Context) error {
	for {
		err := h.follow(ctx, h.sub)
		h.sub.Close()
		if !errors.Is(err, state.ErrLagged) {
			return err
		}
		level := slog.LevelWarn
		restored := errors.Is(err, state.ErrRestored)
		if restored {
			level = slog.LevelDebug
		}
		h.cfg.Logger.Log(ctx, level, "assignments lagged behind the state; all connected nodes get full sets", "reason", err)
		_, h.sub = h.cfg.Store.Subscribe(followedTables...)
		h.resync(restored)
	}
}

func (h *Hub) follow(ctx context.Context, sub *state.Subscription) error {
	for {
		changes, err := sub.Next(ctx)
		if err != nil {
			return err
		}
		h.route(changes)
	}
}

// followedTables are those whose changes can alter what a node is sent.
var followedTables = []state.Table{state.TableAllocs, state.TableNamespaces, state.TableImages, state.TableConfig, state.TableLabels}

// route adds each change to the outbox of the session that it concerns.
func (h *Hub) route(changes []state.Change) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	for i := range changes {
		c := &changes[i]
		if c.Table == state.TableConfig && c.Key == state.KeyFeature { // nodes answer with what the earlier level could not store
			for _, s := range h.sessions {
				s.wantFull()
			}
		}
		if s := h.sessions[c.Key]; c.Table == state.TableLabels && c.After != nil && s != nil {
			s.wantFull()
		}
		if c.Table != state.TableAllocs {
			h.resendTrust(c)
			continue
		}
		before, after := state.Rows[model.Allocation](c)
		d, ok := deltaOf(before, after, c.Index)
		if !ok {
			continue
		}
		of := cmp.Or(d.alloc, before)
		if s := h.sessions[of.NodeID]; s != nil {
			s.put(c.Key, d)
		}
	}
}

// resync sends every node its full set of allocations. After a snapshot restore the nodes are also registered
// again, because the restored state may describe them as they were in the past.
func (h *Hub) resync(restored bool) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	for _, s := range h.sessions {
		s.wantFull()
		if restored {
			s.registerAgain()
		}
	}
}

// delta is one update for a node. alloc is the current allocation, or nil if it is no longer assigned.
type delta struct {
	index uint64
	alloc *model.Allocation
}

// assigned reports whether an allocation is still sent to its node. It is until both its desired status and its client status are terminal.
func assigned(a *model.Allocation) bool {
	return a != nil && !(a.ServerTerminal() && a.ClientTerminal())
}

// DeltaOf returns the update that a node needs after an allocation changed: the current allocation, or nil if it
// is no longer assigned. It returns false if the node needs no update. The simulator uses it to behave as a hub
// does.
func DeltaOf(before, after *model.Allocation) (*model.Allocation, bool) {
	d, ok := deltaOf(before, after, 0)
	return d.alloc, ok
}

// deltaOf returns the update that the node needs, or false if it needs none, as when the change came from its own
// report.
func deltaOf(before, after *model.Allocation, index uint64) (delta, bool) {
	switch {
	case assigned(after):
		if before != nil && before.AllocModifyIndex == after.AllocModifyIndex && before.IsCanary() == after.IsCanary() {
			return delta{}, false
		}
		return delta{index, after}, true
	case assigned(before):
		return delta{index, nil}, true
	}
	return delta{}, false
}

// join makes s the session of its node. It fails when the hub is closed.
func (h *Hub) join(s *session) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return errClosed
	}
	if old := h.sessions[s.id]; old != nil {
		old.end(model.Errorf(model.CodeConflict, "the node opened another session"))
	}
	h.sessions[s.id] = s
	h.receivers.Add(1)
	return nil
}

// leave forgets s, unless another session of the node took its place.
func (h *Hub) leave(s *session) {
	h.mu.Lock()
	if h.sessions[s.id] == s {
		delete(h.sessions, s.id)
	}
	h.mu.Unlock()
	h.renewMu.Lock()
	if h.renewed[s.id] == s {
		delete(h.renewed, s.id)
	}
	h.renewMu.Unlock()
}

// renew queues the renewal of a session's lease for the next call to the leader.
func (h *Hub) renew(s *session) {
	h.renewMu.Lock()
	h.renewed[s.id] = s
	h.renewMu.Unlock()
	wake.Signal(h.due)
}

// renewals forwards batches of renewals to the leader until ctx ends.
func (h *Hub) renewals(ctx context.Context) error {
	tell := time.NewTicker(loadInterval)
	defer tell.Stop()
	for {
		select {
		case <-h.due:
		case <-tell.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		h.flushRenewals(ctx)
		if !wake.Sleep(ctx, RenewInterval) {
			return ctx.Err()
		}
	}
}

func (h *Hub) flushRenewals(ctx context.Context) {
	h.renewMu.Lock()
	batch := h.renewed
	h.renewed = make(map[string]*session, len(batch))
	h.renewMu.Unlock()
	ids := make([]string, 0, min(len(batch), renewBatch))
	for id := range batch {
		if ids = append(ids, id); len(ids) == renewBatch {
			h.sendRenewals(ctx, ids, batch)
			ids = ids[:0]
		}
	}
	if len(ids) > 0 || len(batch) == 0 {
		h.sendRenewals(ctx, ids, batch)
	}
}

// sendRenewals forwards renewals to the leader and acknowledges them to the nodes. Nodes that the leader does not
// know are registered again. If the call fails, the renewals are queued for the next one.
func (h *Hub) sendRenewals(ctx context.Context, ids []string, batch map[string]*session) {
	seqs := make(map[string]uint64, len(ids))
	for _, id := range ids {
		seqs[id] = batch[id].renewSeq.Load()
	}
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	req := &msg.NodeRenewRequest{Server: h.cfg.ServerID, NodeIDs: slices.Clone(ids), Sessions: h.Len()}
	if h.newest > 0 && h.cfg.Store.Snapshot().Index() >= h.newest {
		req.Addr = h.cfg.Addr // offer to take more nodes only when caught up, so that their registrations need not wait
	}
	resp, err := msg.NodeRenewAt.Call(ctx, h.cfg.Caller, req)
	if err != nil {
		if ctx.Err() == nil {
			h.cfg.Logger.Debug("leases could not be renewed", "nodes", len(ids), "error", err)
		}
		for _, id := range ids {
			h.renewAgain(batch[id])
		}
		return
	}
	for _, id := range resp.Unknown {
		if s := batch[id]; s != nil {
			delete(seqs, id)
			s.registerAgain()
		}
	}
	done := msg.NodeRenewed{TTL: resp.TTL, Every: h.every(resp.TTL)}
	for id, seq := range seqs {
		done.Seq = seq
		batch[id].ackRenewal(done)
	}
	h.newest = resp.Index
	h.shed(resp, seqs, batch)
}

// shed asks a few of the nodes that just renewed to move to the server with the fewest sessions, if this server
// has too many.
func (h *Hub) shed(resp *msg.NodeRenewResponse, renewed map[string]uint64, batch map[string]*session) {
	moves := min(resp.Surplus, movesAtOnce)
	for id := range renewed {
		if moves <= 0 {
			return
		}
		moves--
		batch[id].ack(msg.NodeDown{Move: &msg.NodeMove{Server: resp.Less}})
	}
}

// every returns the interval at which nodes should renew leases that last for ttl.
func (h *Hub) every(ttl time.Duration) time.Duration { return model.LeaseInterval(ttl, h.Len()) }

// renewAgain queues a failed renewal for the next call, unless the session has ended.
func (h *Hub) renewAgain(s *session) {
	h.mu.RLock()
	current := h.sessions[s.id] == s
	h.mu.RUnlock()
	if current {
		h.renew(s)
	}
}
