package server

import (
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/server/observe/timeline"
)

func (s *Server) newTimeline() *timeline.Handlers {
	return &timeline.Handlers{
		Store: s.deps.Store, History: s.history, Servers: s.serversForTimeline, Audit: s.deps.ReadAudit, Now: s.deps.Now, Logger: s.deps.Logger,
	}
}

// serversForTimeline returns the members of Raft.
func (s *Server) serversForTimeline() []timeline.Server {
	peers, _ := s.deps.Host.Servers()
	members := s.deps.Members()
	var out []timeline.Server
	for _, peer := range peers {
		server := timeline.Server{ID: peer.ID, Name: peer.Addr, Self: peer.ID == s.cfg.ID, Down: peer.ID != s.cfg.ID, Caller: s.deps.RPC.Caller()}
		for _, m := range members {
			if m.ID == peer.ID {
				server.Name, server.Build, server.Caller = m.Meta.Name, m.Meta.Build, s.reach(m)
				server.Down = !server.Self && m.Status != gossip.StatusAlive
			}
		}
		out = append(out, server)
	}
	return out
}
