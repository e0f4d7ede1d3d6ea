package server

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/server/apps/replicas"
	"github.com/steppe-project/steppe/agent/server/apps/timerestore"
)

// servePostgres sets up what looks after the replicas of PostgreSQL databases, and restores them to an instant.
func (s *Server) servePostgres(srv *rpc.Server) {
	d := s.deps
	s.replicas = replicas.New(replicas.Config{
		Store: d.Store, Host: d.Host, Driver: s.operations, Node: srv.Node, Caller: srv.Caller(), Place: s.mover.OtherNode, Now: d.Now, Logger: d.Logger,
	})
	s.replicas.Register(srv)
	s.pasts = timerestore.New(timerestore.Config{
		Store: d.Store, Host: d.Host, Driver: s.operations, Node: srv.Node, Caller: srv.Caller(), Place: s.mover.OtherNode, Now: d.Now,
		Backups: s.backups, Databases: s.settings,
	})
	s.pasts.Register(srv)
}
