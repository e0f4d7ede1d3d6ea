package server

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/consensus/autopilot"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/features"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

// clock adapts a function to loop.Clock.
type clock func() time.Time

// Now implements loop.Clock.
func (c clock) Now() time.Time { return c() }

// deadAge is how long the gossip member list is cached. Reading it anew for each of thousands of suspected nodes
// would be too expensive.
const deadAge = 100 * time.Millisecond

// deadMembers tells the liveness component which nodes gossip considers dead.
type deadMembers struct {
	members func() []gossip.Member
	now     func() time.Time

	mu    sync.Mutex
	read  time.Time
	known map[string]memberState
}

type memberState struct{ dead, onTrial bool }

// Dead implements liveness.Members.
func (d *deadMembers) Dead(nodeID string) bool { return d.state(nodeID).dead }

// OnTrial reports whether a node's agent last ran a binary that is not installed yet.
func (d *deadMembers) OnTrial(nodeID string) bool { return d.state(nodeID).onTrial }

func (d *deadMembers) state(nodeID string) memberState {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now := d.now(); d.known == nil || now.Sub(d.read) > deadAge {
		d.read, d.known = now, make(map[string]memberState)
		for _, m := range d.members() {
			if dead := m.Status != gossip.StatusAlive; dead || m.Meta.OnTrial {
				d.known[m.ID] = memberState{dead, m.Meta.OnTrial && m.Status != gossip.StatusLeft}
			}
		}
	}
	return d.known[nodeID]
}

// autopilotConfig connects autopilot to this server's state and gossip.
func (s *Server) autopilotConfig() autopilot.Config {
	forget := func(id string) {
		s.removed.add(id)
		if s.deps.Forget != nil {
			s.deps.Forget(id)
		}
	}
	return autopilot.Config{
		ID:       s.cfg.ID,
		Settings: func() model.AutopilotConfiguration { return *s.deps.Store.Snapshot().AutopilotConfig() },
		Level:    func() feature.Level { return s.deps.Store.Snapshot().FeatureLevel() },
		Servers:  s.knownServers,
		Stats:    s.statsOf,
		Forget:   forget,
		Maintain: s.features.Maintain,
		Logger:   s.deps.Logger,
	}
}

// knownServers returns the servers that gossip knows, including this one. A Raft member whose agent was restarted
// as a client is reported as having left.
func (s *Server) knownServers() []autopilot.KnownServer {
	var out []autopilot.KnownServer
	self := false
	peers, _ := s.deps.Host.Servers()
	for _, m := range s.deps.Members() {
		if !m.Meta.Server {
			if !slices.ContainsFunc(peers, func(s consensus.Server) bool { return s.ID == m.ID }) {
				continue
			}
			m.Status = gossip.StatusLeft
		}
		if row := s.deps.Store.Snapshot().Joined(m.ID); row != nil && row.Revoked { // it was stolen, or declared lost
			m.Status = gossip.StatusLeft
		}
		self = self || m.ID == s.cfg.ID
		out = append(out, autopilot.KnownServer{
			ID: m.ID, Name: m.Meta.Name + "." + m.Meta.Region, Addr: m.Meta.RPCAddr, Build: m.Meta.Build,
			Status: string(m.Status), NonVoter: m.Meta.NonVoter, Zone: m.Meta.Zone, Upgrade: m.Meta.Upgrade,
			Understands: feature.Level(m.Meta.Level), Holds: m.Meta.Holds, OnTrial: m.Meta.OnTrial, Cluster: m.Meta.Cluster,
		})
	}
	if !self {
		out = append(out, autopilot.KnownServer{ID: s.cfg.ID, Addr: s.cfg.Addr, Status: string(gossip.StatusAlive), Understands: s.cfg.Understands})
	}
	return out
}

// featureServers returns the union of the Raft members and the servers that gossip knows.
func (s *Server) featureServers() []feature.Server {
	members, _ := s.deps.Host.Servers()
	at := make(map[string]int)
	var out []feature.Server
	for _, k := range s.knownServers() {
		at[k.ID] = len(out)
		if k.ID == s.cfg.ID {
			k.Understands = s.cfg.Understands
		}
		out = append(out, feature.Server{ID: k.ID, Name: k.Name, Understands: k.Understands, Status: k.Status, Holds: k.Holds, OnTrial: k.OnTrial})
	}
	for _, m := range members {
		if i, known := at[m.ID]; known {
			out[i].Member = true
		} else {
			out = append(out, feature.Server{ID: m.ID, Status: "unknown", Member: true})
		}
	}
	return out
}

// statsOf asks a server for its Raft statistics, such as its last log index.
func (s *Server) statsOf(ctx context.Context, known autopilot.KnownServer) (consensus.Stats, error) {
	if known.ID == s.cfg.ID {
		return s.deps.Host.Stats(), nil
	}
	if s.deps.Pool == nil {
		return consensus.Stats{}, model.Errorf(model.CodeUnavailable, "this server has no connections to other servers")
	}
	r, err := msg.RaftStats.Call(ctx, s.deps.Pool.At(known.Addr), &msg.Empty{})
	if err != nil {
		return consensus.Stats{}, err
	}
	return consensus.Stats{
		State: r.State, Term: r.Term, LastIndex: r.LastIndex, LastTerm: r.LastTerm, CommitIndex: r.CommitIndex,
		AppliedIndex: r.AppliedIndex, LastContact: r.LastContact, Snapshot: r.Snapshot, Disk: r.Disk,
	}, nil
}

// Nudge makes autopilot look for dead servers at once. Call it when gossip reports that a server failed or left.
func (s *Server) Nudge() {
	if s.deps.Host.Leadership().Self {
		s.autopilot.Nudge()
	}
}

// reach returns a caller for an agent of this region. Servers are called on their RPC port. Clients are called through the
// stream that they have opened to a server.
func (s *Server) reach(m gossip.Member) rpc.Caller {
	switch {
	case m.ID == s.cfg.ID:
		return s.deps.RPC.Caller()
	case m.Meta.Server && s.deps.Pool != nil:
		return s.deps.Pool.At(m.Meta.RPCAddr)
	}
	return s.deps.RPC.Node(m.ID)
}

// AuthorizeTunnel returns the check for rpc.TunnelsConfig: only a registered node with the right secret may open a
// tunnel.
func AuthorizeTunnel(store *state.Store) func(context.Context, rpc.NodeHello) error {
	return func(_ context.Context, hello rpc.NodeHello) error {
		n := store.Snapshot().Node(hello.NodeID)
		if n == nil {
			return model.Errorf(model.CodeUnavailable, "node %s is not registered here yet", hello.NodeID)
		}
		if !n.HasSecret(hello.Secret) {
			return model.Errorf(model.CodeDenied, "node %s: the secret is not the one it registered with", hello.NodeID)
		}
		return nil
	}
}

// reachServer returns a caller for a server in Raft's configuration.
func (s *Server) reachServer(id string) rpc.Caller {
	servers, _ := s.deps.Host.Servers() // an unknown server cannot be reached
	peer := consensus.Server{ID: id}
	if i := slices.IndexFunc(servers, func(p consensus.Server) bool { return p.ID == id }); i >= 0 {
		peer = servers[i]
	}
	return s.reachPeer(peer)
}

// Features returns the part that moves the cluster's feature level.
func (s *Server) Features() *features.Handlers { return s.features }
