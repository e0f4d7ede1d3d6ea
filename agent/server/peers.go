package server

import (
	"context"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/internal/seq"
)

// otherServers returns a caller for each live server except this one.
func (s *Server) otherServers() []rpc.Caller {
	if s.deps.Pool == nil {
		return nil
	}
	return seq.Map(s.serverAddrs()[1:], s.deps.Pool.At)
}

// awaitNodes waits until the ready nodes of all servers have applied the catalogue up to index.
func (s *Server) awaitNodes(ctx context.Context, index uint64) error {
	return s.catalog.Await(ctx, index, s.otherServers())
}

// reachPeer returns a caller for another Raft member. It prefers the address from gossip, which learns of a change
// before Raft does.
func (s *Server) reachPeer(peer consensus.Server) rpc.Caller {
	for _, m := range s.deps.Members() {
		if m.ID == peer.ID && m.Meta.Server && m.Status == gossip.StatusAlive {
			return s.reach(m)
		}
	}
	return s.deps.Pool.At(peer.Addr)
}
