// Package operator handles the operator API: the cluster's servers, settings, gossip keys and snapshots.
//
// Contract and invariants:
//
//   - Settings are replaced as a whole. With CAS (check-and-set), that happens only if they are unchanged since
//     the caller read them.
//   - A snapshot is an archive with checksums; a restore checks all of it before
//     anything is replaced.
//   - Every server answers requests for the leader and the peers from its own view, without forwarding.
//
// Example:
//
//	operator.New(operator.Config{Store: store, Host: host, ...}).Register(server)
package operator

import (
	"cmp"
	"context"
	"encoding/hex"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/consensus/autopilot"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/trash"
)

// Config is what Handlers needs. All fields are required.
type Config struct {
	// ReleaseBackup ends the pause that follows restoring a cluster from a backup.
	ReleaseBackup func(context.Context, *msg.BackupReleaseRequest) (*msg.BackupReleaseResponse, error)
	PlanRestore   Planner
	// Restored is told of a restore, with the time at which its snapshot was saved.
	Restored func(ctx context.Context, saved time.Time)
	// Take restores one item from a saved snapshot.
	Take func(context.Context, *state.Snapshot, trash.Ref) (*msg.TrashResponse, error)
	// ID is this server's ID.
	ID    string
	Store *state.Store
	Host  *consensus.Host
	// Servers returns the members of Raft.
	Servers func() ([]consensus.Server, uint64)
	// Members returns the gossip members of this region.
	Members func() []gossip.Member
	// Federated returns the servers of other regions.
	Federated func() []gossip.Member
	// Reach returns a caller for an agent of this region. Caller calls this server's own handlers, which can
	// forward to other regions.
	Reach  func(m gossip.Member) rpc.Caller
	Caller rpc.Caller
	// Health returns autopilot's view of the servers. It is empty unless this server leads.
	Health func() autopilot.Health
	// Leaving, which may be nil, is called when a server asks to be removed.
	Leaving func(id string)
	Region  string
}

// Handlers answers the calls of this package.
type Handlers struct {
	cfg Config
	// hashing is a semaphore that lets one request at a time hash the state, because hashing reads all of it.
	hashing chan struct{}
}

// New makes the handlers.
func New(cfg Config) *Handlers { return &Handlers{cfg: cfg, hashing: make(chan struct{}, 1)} }

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.StatusLeader, h.leader)
	rpc.Handle(srv, msg.StatusPeers, h.peers)
	rpc.Handle(srv, msg.StatusRegions, h.regions)
	rpc.Handle(srv, msg.StatusMembers, h.members)
	rpc.Handle(srv, msg.Keyring, h.keyring)
	rpc.Handle(srv, msg.RaftStats, h.raftStats)
	rpc.Handle(srv, msg.StateHash, h.stateHash)
	rpc.Handle(srv, msg.RaftConfiguration, h.raftConfiguration)
	rpc.Handle(srv, msg.RaftRemovePeer, h.raftRemovePeer)
	rpc.Handle(srv, msg.RaftTransfer, h.raftTransfer)
	rpc.Handle(srv, msg.BrakeRelease, h.brakeRelease)
	rpc.Handle(srv, msg.SnapshotRelease, h.snapshotRelease)
	rpc.Handle(srv, msg.AutopilotSet, h.autopilotSet)
	rpc.Handle(srv, msg.AutopilotHealth, h.autopilotHealth)
	rpc.HandleStream(srv, msg.SnapshotSave, h.snapshotSave)
	rpc.HandleStream(srv, msg.SnapshotRestore, h.snapshotRestore)
	rpc.HandleStream(srv, msg.SnapshotVerify, h.snapshotVerify)
	rpc.HandleStream(srv, msg.SnapshotPlan, h.snapshotPlan)
	rpc.HandleStream(srv, msg.SnapshotTake, h.snapshotTake)
}

// meta returns the QueryMeta for a response that is not read from a table of the state.
func (h *Handlers) meta() msg.QueryMeta {
	lead := h.cfg.Host.Leadership()
	return msg.QueryMeta{Index: max(h.cfg.Store.Snapshot().Index(), 1), KnownLeader: lead.Self || lead.Addr != ""}
}

func (h *Handlers) leader(context.Context, *msg.StatusRequest) (*msg.StringResponse, error) {
	return &msg.StringResponse{QueryMeta: h.meta(), Value: h.cfg.Host.Leadership().Addr}, nil
}

func (h *Handlers) peers(context.Context, *msg.StatusRequest) (*msg.StringsResponse, error) {
	servers, _ := h.cfg.Host.Servers()
	resp := &msg.StringsResponse{QueryMeta: h.meta(), Values: make([]string, 0, len(servers))}
	for _, s := range servers {
		resp.Values = append(resp.Values, s.Addr)
	}
	return resp, nil
}

func (h *Handlers) raftStats(context.Context, *msg.Empty) (*msg.RaftStatsResponse, error) {
	s := h.cfg.Host.Stats()
	return &msg.RaftStatsResponse{
		State: s.State, Term: s.Term, LastIndex: s.LastIndex, LastTerm: s.LastTerm, CommitIndex: s.CommitIndex,
		AppliedIndex: s.AppliedIndex, LastContact: s.LastContact, Snapshot: s.Snapshot, Disk: s.Disk,
	}, nil
}

// stateHash returns the hash of this server's own state, whether or not it is the leader.
func (h *Handlers) stateHash(ctx context.Context, _ *msg.StatusRequest) (*msg.StateHashResponse, error) {
	select {
	case h.hashing <- struct{}{}:
		defer func() { <-h.hashing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	snap := h.cfg.Store.Snapshot()
	hash := snap.Hash()
	return &msg.StateHashResponse{ServerID: h.cfg.ID, Index: snap.Index(), Hash: hex.EncodeToString(hash[:])}, nil
}

func (h *Handlers) raftConfiguration(context.Context, *msg.StatusRequest) (*msg.RaftConfigurationResponse, error) {
	servers, index := h.cfg.Host.Servers()
	names := h.names()
	resp := &msg.RaftConfigurationResponse{QueryMeta: h.meta(), Index: index}
	for _, s := range servers {
		name := cmp.Or(names[s.ID], "(unknown)")
		resp.Servers = append(resp.Servers, &msg.RaftServer{
			ID: s.ID, Node: name, Address: s.Addr, Leader: s.Leader, Voter: s.Voter, RaftProtocol: "3",
		})
	}
	return resp, nil
}

// names maps server IDs to their member names, "<name>.<region>".
func (h *Handlers) names() map[string]string {
	names := make(map[string]string)
	for _, m := range h.cfg.Members() {
		if m.Meta.Server {
			names[m.ID] = m.Meta.Name + "." + m.Meta.Region
		}
	}
	return names
}

// raftRemovePeer removes a server from the raft configuration, by id or address.
func (h *Handlers) raftRemovePeer(ctx context.Context, r *msg.RaftPeerRequest) (*msg.WriteMeta, error) {
	id, err := h.peer(r)
	if err != nil {
		return nil, err
	}
	lives := func(m gossip.Member) bool { return m.ID == id && m.Meta.Server && m.Status == gossip.StatusAlive }
	if !r.Leaving && slices.ContainsFunc(h.cfg.Members(), lives) {
		return nil, model.Errorf(model.CodeConflict,
			"server %s is alive, and would be added again: stop its agent first, or have it leave with steppe server leave", id)
	}
	if r.Leaving && h.cfg.Leaving != nil {
		h.cfg.Leaving(id)
	}
	if err := h.cfg.Host.RemoveServer(ctx, id); err != nil {
		return nil, err
	}
	return h.written(), nil
}

// raftTransfer hands leadership to another server.
func (h *Handlers) raftTransfer(ctx context.Context, r *msg.RaftPeerRequest) (*msg.WriteMeta, error) {
	id := ""
	if r.ID != "" || r.Address != "" {
		var err error
		if id, err = h.peer(r); err != nil {
			return nil, err
		}
	}
	if err := h.cfg.Host.HandOver(ctx, id); err != nil {
		return nil, err
	}
	return h.written(), nil
}

// peer finds the server that a request names.
func (h *Handlers) peer(r *msg.RaftPeerRequest) (string, error) {
	if (r.ID == "") == (r.Address == "") {
		return "", model.Errorf(model.CodeInvalid, "must specify either the id or the address of a peer")
	}
	servers, _ := h.cfg.Host.Servers()
	for _, s := range servers {
		if s.ID == r.ID && r.ID != "" || s.Addr == r.Address && r.Address != "" {
			return s.ID, nil
		}
	}
	if r.ID == "" {
		return "", model.Errorf(model.CodeNotFound, "address %q was not found in the Raft configuration", r.Address)
	}
	return "", model.Errorf(model.CodeNotFound, "id %q was not found in the Raft configuration", r.ID)
}

func (h *Handlers) written() *msg.WriteMeta {
	return &msg.WriteMeta{Index: h.cfg.Store.Snapshot().Index()}
}

// set proposes a command that changes a configuration, and returns whether it was updated.
func (h *Handlers) set(ctx context.Context, requestID string, body fsm.Body) (*msg.CASResponse, error) {
	out, err := proposal.Writer{Store: h.cfg.Store, Proposer: h.cfg.Host}.Propose(ctx, requestID, body)
	if err != nil {
		return nil, err
	}
	resp := &msg.CASResponse{WriteMeta: msg.WriteMeta{Index: out.Index}}
	if result, ok := out.Value.(*fsm.ConfigResult); ok {
		resp.Updated = result.Updated
	}
	return resp, nil
}
