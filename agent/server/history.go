package server

import (
	"github.com/steppe-project/steppe/agent/server/observe/history"
	"github.com/steppe-project/steppe/agent/server/observe/timeline"
)

// keepTime makes the keeper of the clock and the history, which asks it.
func (s *Server) keepTime() {
	d := s.deps
	s.clocks = s.newTimekeeper()
	s.history = history.Open(history.Config{
		Limits: s.cfg.Past, Store: d.Store, Now: d.Now, TimeInDoubt: s.clocks.InDoubt, Consensus: reader{d.Host}, Guard: d.Guard,
		Derive: timeline.Derive, Peers: s.otherServers, Logger: d.Logger,
	})
}

// Close closes the server's files. Call it after Run has returned and Raft has stopped.
func (s *Server) Close() error { return s.history.Close() }
