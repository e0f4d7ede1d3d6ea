// Package replicas has the leader look after each PostgreSQL database that has a replica. Package failover decides. This package
// gathers the facts, writes the record, and passes the orders to the members' nodes, which run package tend.
//
// Both members are instances of one job, on two volumes of one name. Each container begins with member.sh, which lets only a
// standby start by itself.
//
// Example:
//
//	keeper := replicas.New(cfg)
//	keeper.Register(srv)
//	loop.RunTasks(term, state, log, keeper.LeaderTask())
package replicas

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/replica/failover"
)

// Config is what a Keeper needs.
type Config struct {
	Store  *state.Store
	Host   loop.Host
	Driver *operations.Driver
	// Node returns a caller for a node, and Caller reaches this server's other handlers.
	Node   func(id string) rpc.Caller
	Caller rpc.Caller
	// Place returns another node that could have a volume and run its job, or says why there is none.
	Place  func(ctx context.Context, v *model.HostVolume) (n *model.Node, why string, err error)
	Now    func() time.Time
	Logger *slog.Logger
}

// Keeper answers the calls about replicas, and does the leader's work.
type Keeper struct {
	cfg    Config
	writer proposal.Writer
	// tended has a *tender for each database that has a goroutine, by its model.NamespacedID.
	tended sync.Map
}

// New makes a Keeper, and adds its kind of operation to the driver.
func New(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg, writer: proposal.Writer{Store: cfg.Store, Proposer: cfg.Host}}
	cfg.Driver.Add(k.switchKind())
	return k
}

// Register adds the handlers to srv.
func (k *Keeper) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.DatabaseSwitch, k.startSwitch)
	rpc.Handle(srv, msg.DatabaseUnreplicated, k.listUnreplicated)
}

// facts returns those of a pair's last step, or nil.
func (k *Keeper) facts(p *replica.Pair) *failover.Facts {
	if t, ok := k.tended.Load(model.NamespacedID{Namespace: p.Namespace, ID: p.Name}); ok {
		return t.(*tender).facts.Load()
	}
	return nil
}

// ReplicaPosition returns how far a pair's replica is known to have the log, or 0.
func (k *Keeper) ReplicaPosition(p *replica.Pair) uint64 {
	return cmp.Or(k.facts(p), &failover.Facts{}).Replica.Position
}

// LeaderTask returns the task that gives each pair a goroutine during one term.
func (k *Keeper) LeaderTask() loop.Task {
	return loop.Each(k.pairs, k.tend, state.TableJobs, state.TableVolumes, state.TablePairs)
}

func (k *Keeper) tend(ctx context.Context, id model.NamespacedID) {
	t := newTender(k, id)
	k.tended.Store(id, t)
	defer k.tended.Delete(id)
	t.run(rpc.AsLeader(ctx, "steppe"))
}

// pairs returns the databases that have a record, or need one. Some may be named twice.
func (k *Keeper) pairs() (ids []model.NamespacedID) {
	snap := k.cfg.Store.Snapshot()
	for p := range snap.Pairs() {
		ids = append(ids, model.NamespacedID{Namespace: p.Namespace, ID: p.Name})
	}
	for job := range snap.PostgresJobs() {
		if apps.Replicated(job) && len(snap.VolumesNamed(job.Namespace, job.ID+apps.DataSuffix)) > 0 {
			ids = append(ids, model.NamespacedID{Namespace: job.Namespace, ID: job.ID})
		}
	}
	return ids
}
