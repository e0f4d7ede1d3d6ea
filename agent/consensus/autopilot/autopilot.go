package autopilot

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftautopilot "github.com/hashicorp/raft-autopilot"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

// KnownServer is a server as gossip shows it.
type KnownServer struct {
	ID    string
	Name  string
	Addr  string
	Build string
	// Status is "alive", "failed" or "left".
	Status string
	// NonVoter servers are never promoted.
	NonVoter bool
	// Zone is its redundancy zone, and Upgrade the version that its operator configured for upgrade migrations.
	// Both may be "".
	Zone, Upgrade string
	// Cluster is the name of its cluster, or "" if that is not known yet.
	Cluster string
	// Understands is the highest feature level (version of the replicated data) that the server supports. Holds is set if its
	// operator wants new levels to be activated manually.
	Understands feature.Level
	Holds       bool
	// OnTrial is set while steppe upgrade tries a binary on it.
	OnTrial bool
}

// Config configures an Autopilot. Its functions must not block, except Stats.
type Config struct {
	// ID is this server's id.
	ID string
	// Settings returns the current autopilot settings. Level returns the cluster's feature level, the version of the data that
	// all servers have agreed to write.
	Settings func() model.AutopilotConfiguration
	Level    func() feature.Level
	// Servers returns all servers gossip knows, this one included.
	Servers func() []KnownServer
	// Stats asks another server for its Stats.
	Stats func(ctx context.Context, s KnownServer) (consensus.Stats, error)
	// Forget tells gossip that a failed server was removed from the cluster.
	Forget func(id string)
	// Maintain, if set, is called between membership checks, so that its proposals cannot race with the addition of a
	// server.
	Maintain func(ctx context.Context)
	Logger   *slog.Logger
}

// Autopilot manages the cluster's membership while this server leads.
type Autopilot struct {
	host  *consensus.Host
	cfg   Config
	pilot *raftautopilot.Autopilot
	began atomic.Int64 // when Run was called, unix ns

	handOverFailed time.Time // only Run uses it

	leaving sync.Map // when servers asked to leave, by id

	mu      sync.Mutex
	stats   map[string]consensus.Stats // the latest stats from each server
	refused map[string]string          // the last logged reason for rejecting each server
}

// autopilotInterval is how often health is checked and servers are added, promoted and removed.
const autopilotInterval = 2 * time.Second

// followsWithin is how recently a server must have answered this leader's heartbeat to count as certainly alive.
const followsWithin = 2 * time.Second

// leaveTime is how long gossip may still report a server as alive after it asked to leave.
const leaveTime = 10 * time.Second

// statsTimeout limits a request for another server's stats. A slower server is unhealthy.
const statsTimeout = time.Second

// New makes the autopilot of h.
func New(h *consensus.Host, cfg Config) *Autopilot {
	a := &Autopilot{host: h, cfg: cfg, stats: map[string]consensus.Stats{}, refused: map[string]string{}}
	steer := h.AutopilotRaft()
	a.pilot = raftautopilot.New(steer, delegate{a},
		raftautopilot.WithLogger(steer.Log),
		raftautopilot.WithPromoter(&promoter{pilot: a, voters: a.voters}),
		raftautopilot.WithUpdateInterval(autopilotInterval),
		raftautopilot.WithReconcileInterval(autopilotInterval))
	return a
}

// Run runs until ctx is done. Call it when this server becomes the leader, with a context that is cancelled when
// it stops leading.
func (a *Autopilot) Run(ctx context.Context) {
	a.began.Store(time.Now().UnixNano())
	a.pilot.Start(ctx)
	tick := time.NewTicker(autopilotInterval)
	defer tick.Stop()
	for {
		a.reconcile(ctx)
		a.leaveFullDisk(ctx)
		if a.cfg.Maintain != nil {
			a.cfg.Maintain(ctx)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			<-a.pilot.Stop()
			return
		}
	}
}

// Nudge triggers an immediate check for dead servers. Call it when gossip reports that a server has failed or
// left.
func (a *Autopilot) Nudge() { a.pilot.RemoveDeadServers() }

// Leaving keeps a server from being added again while it shuts down. It could otherwise become a voter just before
// it exits, and leave the others without a quorum.
func (a *Autopilot) Leaving(id string) { a.leaving.Store(id, time.Now()) }

func (a *Autopilot) leaves(id string) bool {
	at, ok := a.leaving.Load(id)
	return ok && time.Since(at.(time.Time)) < leaveTime
}

// reconcile brings the Raft configuration in line with gossip: live servers are added, initially as non-voters,
// and members that have left are removed.
func (a *Autopilot) reconcile(ctx context.Context) {
	members, _ := a.host.Servers()
	byID := make(map[string]consensus.Server, len(members))
	for _, m := range members {
		byID[m.ID] = m
	}
	for _, s := range a.servers() {
		m, member := byID[s.ID]
		if s.Status == string(raftautopilot.NodeAlive) && (a.leaves(s.ID) || !a.eligible(s)) {
			continue
		}
		var err error
		what := ""
		switch {
		case s.Status == string(raftautopilot.NodeAlive) && (!member || m.Addr != s.Addr):
			what = "added a server to the cluster"
			err = a.host.AddServer(ctx, s.ID, s.Addr, member && m.Voter)
		case s.Status == string(raftautopilot.NodeLeft) && member && s.ID != a.cfg.ID:
			what = "removed a server that left from the cluster"
			err = a.host.RemoveServer(ctx, s.ID)
		default:
			continue
		}
		switch {
		case err == nil:
			a.cfg.Logger.Info(what, "id", s.ID, "addr", s.Addr)
		case model.CodeOf(err) != model.CodeNotLeader && ctx.Err() == nil:
			a.cfg.Logger.Warn("cannot change the cluster's servers", "id", s.ID, "addr", s.Addr, "error", err)
		}
	}
}

// servers returns the servers that gossip knows, corrected by what Raft knows. Only gossip may be partitioned, so
// a server that still answers this leader's heartbeats is alive even if gossip reports it as failed.
func (a *Autopilot) servers() []KnownServer {
	out := slices.Clone(a.cfg.Servers())
	members, _ := a.host.Servers()
	for i := range out {
		s := &out[i]
		if s.ID != a.cfg.ID {
			s.Addr = a.host.Locate(s.ID, s.Addr)
		}
		// Any client could falsely claim in gossip that a voter has left. So treat the voter as alive while it answers
		// heartbeats, or if this leader is too new to have heard from it. Non-voters are not treated this way, because one that
		// really is shutting down might then be promoted.
		if at := slices.IndexFunc(members, func(m consensus.Server) bool { return m.ID == s.ID && m.Voter }); at >= 0 &&
			s.Status == string(raftautopilot.NodeLeft) &&
			min(time.Since(a.host.LastHeartbeat(s.ID)), time.Since(time.Unix(0, a.began.Load()))) < followsWithin {
			s.Status, s.Addr = string(raftautopilot.NodeAlive), members[at].Addr
		}
		if s.Status == string(raftautopilot.NodeFailed) && time.Since(a.host.LastHeartbeat(s.ID)) < followsWithin {
			s.Status = string(raftautopilot.NodeAlive)
		}
	}
	return out
}

// eligible reports whether a live server may join the cluster: it must support the cluster's feature level and
// must not belong to another cluster. Each reason is logged once; the rejected server's own agent logs it too.
func (a *Autopilot) eligible(s KnownServer) bool {
	why := ""
	if level := a.cfg.Level(); s.Understands < level {
		why = fmt.Sprintf("it understands feature level %d, and the cluster is at %d: upgrade its binary", s.Understands, level)
	}
	if own := a.host.Cluster(); own != "" && s.Cluster != "" && s.Cluster != own {
		why = "it belongs to another cluster: run steppe reset on its machine, then join it again"
	}
	a.mu.Lock()
	before := a.refused[s.ID]
	a.refused[s.ID] = why
	a.mu.Unlock()
	if why != "" && why != before {
		a.cfg.Logger.Error("refusing to add a server to the cluster", "id", s.ID, "name", s.Name, "addr", s.Addr, "build", s.Build, "reason", why)
	}
	return why == ""
}

// delegate implements the callbacks of raft-autopilot.
type delegate struct{ *Autopilot }

// AutopilotConfig implements raftautopilot.ApplicationIntegration.
func (d delegate) AutopilotConfig() *raftautopilot.Config {
	s := d.cfg.Settings()
	return &raftautopilot.Config{
		CleanupDeadServers: s.CleanupDeadServers, LastContactThreshold: s.LastContactThreshold,
		MaxTrailingLogs: s.MaxTrailingLogs, MinQuorum: s.MinQuorum, ServerStabilizationTime: s.ServerStabilizationTime,
		Ext: &s,
	}
}

// NotifyState implements raftautopilot.ApplicationIntegration.
func (d delegate) NotifyState(*raftautopilot.State) {}

// KnownServers implements raftautopilot.ApplicationIntegration.
func (d delegate) KnownServers() map[raft.ServerID]*raftautopilot.Server {
	now := d.host.Leadership()
	out := make(map[raft.ServerID]*raftautopilot.Server)
	for _, s := range d.servers() {
		out[raft.ServerID(s.ID)] = &raftautopilot.Server{
			ID: raft.ServerID(s.ID), Name: s.Name, Address: raft.ServerAddress(s.Addr), Version: s.Build,
			NodeStatus: raftautopilot.NodeStatus(s.Status), NodeType: s.nodeType(), RaftVersion: raft.ProtocolVersionMax,
			IsLeader: now.Self && s.ID == d.cfg.ID,
		}
	}
	return out
}

// FetchServerStats implements raftautopilot.ApplicationIntegration.
func (d delegate) FetchServerStats(ctx context.Context, servers map[raft.ServerID]*raftautopilot.Server) map[raft.ServerID]*raftautopilot.ServerStats {
	ctx, cancel := context.WithTimeout(ctx, statsTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	out := make(map[raft.ServerID]*raftautopilot.ServerStats)
	for id, s := range servers {
		wg.Go(func() {
			st := d.host.Stats()
			err := error(nil)
			if string(id) != d.cfg.ID {
				st, err = d.cfg.Stats(ctx, KnownServer{ID: string(id), Name: s.Name, Addr: string(s.Address)})
			}
			if err == nil {
				d.storeStats(string(id), st)
			} else if before, ok := d.lastStats(string(id)); ok {
				st = before
			} else {
				return // a server without stats counts as unhealthy
			}
			mu.Lock()
			defer mu.Unlock()
			out[id] = &raftautopilot.ServerStats{LastContact: st.LastContact, LastTerm: st.LastTerm, LastIndex: st.LastIndex}
		})
	}
	wg.Wait()
	return out
}

// RemoveFailedServer implements raftautopilot.ApplicationIntegration.
func (d delegate) RemoveFailedServer(s *raftautopilot.Server) {
	if s.NodeStatus == raftautopilot.NodeLeft {
		return // a server that left on purpose is removed by reconcile instead
	}
	d.cfg.Logger.Info("removing a dead server", "id", string(s.ID), "addr", string(s.Address))
	d.cfg.Forget(string(s.ID))
}
