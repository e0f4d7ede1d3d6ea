package server

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/agent/server/apps/dumps"
	"github.com/steppe-project/steppe/agent/server/apps/forks"
	"github.com/steppe-project/steppe/agent/server/apps/replicas"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/agent/server/apps/timerestore"
	"github.com/steppe-project/steppe/agent/server/apps/written"
	"github.com/steppe-project/steppe/agent/server/nodes/lost"
	"github.com/steppe-project/steppe/agent/server/proposal"
)

// serveSettings sets up the changes of apps, with their written files and the dumps of their databases.
func (s *Server) serveSettings(srv *rpc.Server) {
	d := s.deps
	files := &written.Handlers{Store: d.Store, Node: srv.ReadyNode}
	files.Register(srv)
	changes := &settings.Handlers{
		Store: d.Store, ReadIndex: d.Host.ReadIndex, Secrets: s.secrets, Write: s.objects.Write, Images: s.images, Caller: srv.Caller(),
		Region: s.cfg.Region, Node: srv.Node, Written: files, Servers: func() int { return len(s.otherServers()) + 1 },
	}
	changes.Register(srv)
	changes.AddOperations(s.operations)
	s.settings, s.restores.Logins, s.restores.Caller = changes, changes, srv.Caller()
	dumps.New(dumps.Config{Store: d.Store, Driver: s.operations, Node: srv.Node, Settings: changes, BackUp: s.backups.Want}).Register(srv)
}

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
