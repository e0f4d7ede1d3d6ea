package session

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/traffic/catalog"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/intern"
)

const (
	// maxOutbox limits the allocation updates that are queued for a slow node. Beyond that, the node is sent its full list of
	// allocations instead, which is smaller.
	maxOutbox = 1024
	// maxDelta bounds the allocations of one delta, about a megabyte.
	maxDelta = 256
	// maxReports bounds a node's uncommitted allocation updates. It is more than any node runs.
	maxReports = 16384
	// retryMin and retryMax bound the backoff between retries of a call to the leader.
	retryMin = 50 * time.Millisecond
	retryMax = 2 * time.Second
)

// stream is the server's end of a node's stream.
type stream = rpc.Stream[msg.NodeDown, msg.NodeUp]

// session is the connection of one node. It uses up to three goroutines: the handler, which waits for the session to end, a
// receiver, and a sender that runs only while messages are queued.
type session struct {
	hub    *Hub
	id     string // the node's ID
	stream *stream
	ctx    context.Context
	end    context.CancelCauseFunc
	work   sync.WaitGroup

	renewSeq atomic.Uint64

	mu       sync.Mutex
	over     bool              // the handler is waiting for work to finish, so no more may start
	node     *model.Node       // the latest description; replaced, never modified
	catalog  *catalog.Follower // nil if the node does not support services; set before its messages are read
	sending  bool
	deltas   map[string]delta
	full     bool   // the node's full allocation list must be sent, so deltas are dropped
	fullAt   uint64 // index of the last full allocation list sent; older deltas are dropped
	acks     []msg.NodeDown
	ackRenew *msg.NodeRenewed

	reporting bool // the session is queued for reporting, or its report is in flight
	reports   map[string]*model.AllocUpdate
	reportSeq uint64

	registering bool
}

// serve runs the session of one node until it disconnects.
func (h *Hub) serve(ctx context.Context, st *stream) error {
	first, err := st.Recv()
	if err != nil {
		return err
	}
	if first.Register == nil || first.Register.Node == nil {
		return model.Errorf(model.CodeInvalid, "protocol error: a session begins with the node's registration")
	}
	if err := h.cfg.Withdrawn(); err != nil {
		return err
	}
	node := first.Register.Node
	index, err := h.registerNode(ctx, node)
	if err != nil {
		return err
	}
	snap, err := h.cfg.Store.SnapshotAt(ctx, index)
	if err != nil {
		return err
	}
	if now := snap.Node(node.ID); now != nil {
		intern.Like(node, now)
	}
	s := h.newSession(ctx, node, st)
	defer s.finish()
	s.acks = append(s.acks, msg.NodeDown{Registered: &msg.NodeRegistered{
		Index: index, LeaseTTL: h.cfg.LeaseTTL, Servers: h.cfg.Servers(), Every: h.every(h.cfg.LeaseTTL),
	}})
	if err := h.join(s); err != nil {
		return err
	}
	defer h.leave(s)
	if h.cfg.Catalog != nil {
		defer s.followCatalog().Close()
	}
	h.renew(s)
	s.wantFull()
	return s.receive()
}

// newSession creates a session that will first send the node its full list of allocations, so that no incremental update arrives before that.
func (h *Hub) newSession(ctx context.Context, node *model.Node, st *stream) *session {
	s := &session{
		hub: h, id: node.ID, stream: st, node: node, full: true,
		deltas: make(map[string]delta), reports: make(map[string]*model.AllocUpdate),
	}
	s.ctx, s.end = context.WithCancelCause(ctx)
	return s
}

// followCatalog subscribes the session to the service catalogue and its changes.
func (s *session) followCatalog() *catalog.Follower {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.catalog = s.hub.cfg.Catalog.Follow(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.kick()
	})
	return s.catalog
}

// registerNode registers a node with the leader, and returns the index of the write.
func (h *Hub) registerNode(ctx context.Context, node *model.Node) (uint64, error) {
	resp, err := msg.NodeRegisterAt.Call(ctx, h.cfg.Caller, &msg.NodeRegisterRequest{Node: node})
	if err != nil {
		return 0, err
	}
	return resp.Index, nil
}

// begin runs work in a goroutine that the handler waits for. It returns false if the session is over. The caller
// holds s.mu.
func (s *session) begin(work func()) bool {
	if s.over || s.ctx.Err() != nil {
		return false
	}
	s.work.Go(work)
	return true
}

// finish ends the session and waits for its work.
func (s *session) finish() {
	s.end(nil)
	s.mu.Lock()
	s.over = true
	s.mu.Unlock()
	s.work.Wait()
}

// receive handles the node's messages until the stream or the session ends, and returns the cause.
func (s *session) receive() error {
	// The session may end while Recv is blocked, and Recv is only guaranteed to return after the handler has. So
	// the hub waits for this goroutine, not the handler.
	go func() {
		defer s.hub.receivers.Done()
		for s.ctx.Err() == nil {
			up, err := s.stream.Recv()
			if err == nil && s.ctx.Err() == nil {
				err = s.handle(up)
			}
			if err != nil {
				s.end(err)
			}
		}
	}()
	<-s.ctx.Done()
	return context.Cause(s.ctx)
}

func (s *session) handle(up *msg.NodeUp) error {
	switch {
	case up.Renew != nil:
		s.renewSeq.Store(up.Renew.Seq)
		s.hub.renew(s)
		return s.hub.cfg.Withdrawn()
	case up.Report != nil:
		return s.report(up.Report)
	case up.Synced != 0 && s.catalog != nil:
		s.catalog.Confirm(up.Synced, up.Draining...)
	case up.Update != nil:
		if up.Update.ID != s.id {
			return model.Errorf(model.CodeInvalid, "protocol error: the node changed its id")
		}
		intern.Node(up.Update)
		s.mu.Lock()
		s.node = up.Update
		s.mu.Unlock()
		s.registerAgain()
	default:
		return model.Errorf(model.CodeInvalid, "protocol error: empty message, or a second registration")
	}
	return nil
}

// put adds a delta to the outbox.
func (s *session) put(id string, d delta) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.full || d.index <= s.fullAt {
		return
	}
	s.deltas[id] = d
	if len(s.deltas) > maxOutbox {
		clear(s.deltas)
		s.full = true
	}
	s.kick()
}

// wantFull schedules a full set of allocations to be sent, in place of any queued deltas.
func (s *session) wantFull() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.full = true
	clear(s.deltas)
	s.kick()
}

func (s *session) ackRenewal(done msg.NodeRenewed) {
	if done.Seq == 0 {
		return // the implicit renewal at registration needs no acknowledgement
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ackRenew = &done
	s.kick()
}

func (s *session) ack(down msg.NodeDown) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.acks = append(s.acks, down)
	s.kick()
}

// kick starts sending; s.mu is held.
func (s *session) kick() {
	if !s.sending {
		s.sending = s.begin(s.send)
	}
}

// send sends until the outbox is empty.
func (s *session) send() {
	for {
		messages := s.take()
		if messages == nil {
			return
		}
		messages[len(messages)-1].Guarded = s.hub.cfg.Store.Snapshot().ACLSettings() != nil
		for i := range messages {
			if err := s.stream.Send(&messages[i]); err != nil {
				s.end(err)
				return
			}
		}
	}
}

// take empties the outbox and returns its messages. If it was empty, take marks sending as finished and returns
// nil.
func (s *session) take() []msg.NodeDown {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.acks
	s.acks = nil
	if s.ackRenew != nil {
		out = append(out, msg.NodeDown{Renewed: s.ackRenew})
		s.ackRenew = nil
	}
	if s.full {
		s.full = false
		snap := s.hub.cfg.Store.Snapshot()
		s.fullAt = snap.Index()
		set := FullSet(snap, s.id)
		set.Cluster = s.hub.cfg.Cluster()
		set.PolicyIndex = s.policyIndex(snap)
		out = append(out, msg.NodeDown{Assign: set})
	} else if len(s.deltas) > 0 {
		out = append(out, s.takeDeltas()...)
	}
	if s.catalog != nil { // send the catalogue after the allocations, which carry the cluster's ID
		for _, u := range s.catalog.Take() {
			out = append(out, msg.NodeDown{Catalog: u})
		}
	}
	if len(out) == 0 {
		s.sending = false
		return nil
	}
	return out
}

// policyIndex returns the value for NodeAssign.PolicyIndex. It is 0 if the hub sends no catalogue, because
// the node would wait forever for the network policies.
func (s *session) policyIndex(snap *state.Snapshot) uint64 {
	if s.hub.cfg.Catalog == nil || !snap.HasNetworkPolicies() && snap.FeatureLevel() < feature.Newest {
		return 0
	}
	return snap.PolicyIndex()
}

// FullSet returns all allocations assigned to a node.
func FullSet(snap *state.Snapshot, node string) *msg.NodeAssign {
	set := &msg.NodeAssign{Index: snap.Index(), Full: true, Labels: snap.Labels(node)}
	for a := range snap.AllocsByNode(node) {
		if assigned(a) {
			set.Allocs = append(set.Allocs, assignment(snap, a))
		}
	}
	return set
}

// takeDeltas empties the outbox into messages of bounded size; s.mu is held.
func (s *session) takeDeltas() []msg.NodeDown {
	var out []msg.NodeDown
	snap := s.hub.cfg.Store.Snapshot()
	set := &msg.NodeAssign{PolicyIndex: s.policyIndex(snap), Labels: snap.Labels(s.id)}
	for id, d := range s.deltas {
		if d.index <= s.fullAt {
			continue
		}
		set.Index = max(set.Index, d.index)
		// Apply derives a pod's labels and Services in a second change of the same entry, which makes no delta of its own.
		if now := snap.Alloc(id); d.alloc != nil && assigned(now) && now.Pod != nil {
			d.alloc = now
		}
		if d.alloc == nil {
			set.Removed = append(set.Removed, id)
		} else {
			set.Allocs = append(set.Allocs, assignment(snap, d.alloc))
		}
		if len(set.Allocs)+len(set.Removed) == maxDelta {
			out = append(out, msg.NodeDown{Assign: set})
			set = &msg.NodeAssign{PolicyIndex: set.PolicyIndex}
		}
	}
	clear(s.deltas)
	if len(set.Allocs)+len(set.Removed) > 0 {
		out = append(out, msg.NodeDown{Assign: set})
	}
	return out
}
