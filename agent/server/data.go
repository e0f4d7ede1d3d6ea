package server

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/agent/server/apps/forks"
	"github.com/steppe-project/steppe/agent/server/apps/replicas"
	"github.com/steppe-project/steppe/agent/server/apps/timerestore"
	"github.com/steppe-project/steppe/agent/server/nodes/lost"
	"github.com/steppe-project/steppe/agent/server/proposal"
)

// serveData sets up what looks after the replicas of PostgreSQL databases, restores them to an instant, and brings the data of a
// lost machine back.
func (s *Server) serveData(srv *rpc.Server) {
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
	lost.New(lost.Config{
		Store: d.Store, Raft: d.Host, Driver: s.operations, Backups: s.backups, Caller: srv.Caller(), Place: s.mover.OtherNode,
		Members: d.Members, Dismiss: d.Dismiss, ReplicaPosition: s.replicas.ReplicaPosition,
		Secured: func() bool { return d.Keeper != nil && d.Keeper.Stage() == port.StageOwn },
		Writer:  proposal.Writer{Store: d.Store, Proposer: d.Host},
	}).Register(srv)
}

func (s *Server) serveForks(admission *admit.Handlers) {
	d := s.deps
	s.forks = forks.New(forks.Config{
		Store: d.Store, Host: d.Host, Driver: s.operations, Node: d.RPC.Node, Caller: d.RPC.Caller(), Place: s.mover.OtherNode, Now: d.Now,
		DeleteVolume: admission.VolumeDelete, Backups: s.backups, Settings: s.settings,
	})
	s.forks.Register(d.RPC)
}
