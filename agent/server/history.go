package server

import (
	"github.com/steppe-project/steppe/agent/server/observe/history"
	"github.com/steppe-project/steppe/agent/server/observe/timeline"
)

func (s *Server) openHistory() *history.Recorder {
	d := s.deps
	return history.Open(history.Config{
		Limits: s.cfg.Past, Store: d.Store, Now: d.Now, TimeInDoubt: s.clocks.InDoubt, Consensus: reader{d.Host}, Guard: d.Guard,
		Derive: timeline.Derive, Peers: s.otherServers, Logger: d.Logger,
	})
}

// Close closes the server's files. Call it after Run has returned and Raft has stopped.
func (s *Server) Close() error { return s.history.Close() }
