package session

import (
	"context"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/retry"
)

// retry repeats a call to the leader, with backoff, for as long as the session lasts and the error is transient.
func (s *session) retry(call func(context.Context) error) error {
	return retry.Policy{First: retryMin, Max: retryMax, If: retry.TransientOrLate}.Do(s.ctx, func() error { return call(s.ctx) })
}

// registerAgain registers the node with the leader again, because its description changed or the leader does not
// consider it alive. The node then gets a full set of allocations, because they may have been replaced meanwhile.
func (s *session) registerAgain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.registering {
		s.registering = s.begin(s.reregister)
	}
}

// reregister repeats the node's registration until the leader has the node's newest description.
func (s *session) reregister() {
	for {
		s.mu.Lock()
		node := s.node
		s.mu.Unlock()
		var index uint64
		err := s.retry(func(ctx context.Context) (err error) {
			index, err = s.hub.registerNode(ctx, node)
			return err
		})
		if err == nil {
			_, err = s.hub.cfg.Store.SnapshotAt(s.ctx, index)
		}
		if err != nil {
			s.end(err)
			return
		}
		s.mu.Lock()
		again := s.node != node
		s.registering = again
		s.mu.Unlock()
		if !again {
			s.hub.renew(s)
			s.wantFull()
			return
		}
	}
}

// away forwards a node's notice of a planned stop to the leader. The call outlives its caller, because an agent
// that is shutting down does not wait for an election or a slow disk.
func (h *Hub) away(ctx context.Context, r *msg.NodeAwayRequest) (*msg.NodeAwayResponse, error) {
	var resp *msg.NodeAwayResponse
	done := make(chan error, 1)
	h.mu.RLock()
	if h.closed {
		done <- errClosed
	} else {
		h.receivers.Go(func() {
			var err error
			resp, err = msg.NodeAwayAt.Call(h.life, h.cfg.Caller, r)
			done <- err
		})
	}
	h.mu.RUnlock()
	select {
	case err := <-done:
		return resp, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
