package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/agent/consensus/diskspace"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Bootstrapped reports whether this server has a Raft configuration, which means that it belongs to a cluster. The
// other servers learn this through gossip.
func (h *Host) Bootstrapped() bool {
	return len(h.raft.GetConfiguration().Configuration().Servers) > 0
}

// Bootstrap creates a new cluster if enough servers are known and this one is chosen to do it. peers are all servers
// that gossip knows, this one included; call it whenever they change.
//
//   - A server that belongs to a cluster, or sees one that does, founds nothing:
//     the leader will add it.
//   - Servers that expect different numbers found nothing (CodeConflict).
//   - When as many are seen as expected, the one with the lowest id founds the
//     cluster of the lowest so many ids; the others get the configuration from
//     it. One founder means that differing views cannot found two clusters.
//
// founded is true if this call bootstrapped the cluster.
func (h *Host) Bootstrap(peers []Peer) (founded bool, err error) {
	if h.Bootstrapped() {
		return false, nil
	}
	founders, err := chooseFounders(h.cfg.ID, peers)
	if err != nil || len(founders) == 0 || founders[0].ID != h.cfg.ID {
		return false, err
	}
	conf := raft.Configuration{}
	for _, p := range founders {
		conf.Servers = append(conf.Servers, raft.Server{ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Addr), Suffrage: raft.Voter})
	}
	if err := h.rename(newClusterName()); err != nil {
		return false, model.Errorf(model.CodeUnavailable, "found the cluster: %w", err)
	}
	err = h.bootstrap(conf)
	if errors.Is(err, raft.ErrCantBootstrap) {
		return false, h.rename("") // this server has joined a cluster meanwhile, so drop the new name
	}
	if err != nil {
		return false, model.Errorf(model.CodeUnavailable, "found the cluster: %w", err)
	}
	h.cfg.Logger.Info("founded the cluster", "servers", len(founders))
	// No other server can lead before this one has, so there is no need to wait for an election timeout.
	h.transport.callElection(h.cfg.ID, h.cfg.Addr)
	return true, nil
}

// bootstrap writes the cluster's first configuration. It gives up after a fatal error or, if the disk is full,
// after a timeout, because Raft's future never resolves in those cases.
func (h *Host) bootstrap(conf raft.Configuration) error {
	done := make(chan error, 1)
	f := h.raft.BootstrapCluster(conf)
	go func() { done <- h.await(f) }() // returns at the latest when Raft shuts down
	select {
	case err := <-done:
		return err
	case <-h.dead:
		return errShutdown
	case <-time.After(membershipTimeout):
		if why := h.store.failStop.Why(); why != nil {
			return *why
		}
		return fmt.Errorf("no answer for %s", membershipTimeout)
	}
}

// chooseFounders returns the initial servers of a new cluster, lowest id first, or none if it cannot be
// bootstrapped yet.
func chooseFounders(self string, peers []Peer) ([]Peer, error) {
	var candidates []Peer
	expect := 0
	for _, p := range peers {
		if p.ID == self {
			expect = p.Expect
		}
	}
	if expect == 0 {
		return nil, nil
	}
	for _, p := range peers {
		switch {
		case p.Bootstrapped:
			return nil, nil
		case p.NonVoter || p.Expect == 0:
			continue
		case p.Expect != expect:
			return nil, disagreement(peers)
		}
		candidates = append(candidates, p)
	}
	if len(candidates) < expect {
		return nil, nil
	}
	slices.SortFunc(candidates, func(a, b Peer) int { return cmp.Compare(a.ID, b.ID) })
	return candidates[:expect], nil
}

func disagreement(peers []Peer) error {
	var said []string
	for _, p := range peers {
		if p.Expect != 0 {
			said = append(said, fmt.Sprintf("%s expects %d", p.Addr, p.Expect))
		}
	}
	slices.Sort(said)
	return model.Errorf(model.CodeConflict,
		"the servers disagree on bootstrap_expect (%s): no cluster is founded until all say the same", strings.Join(said, ", "))
}

// Servers returns the members of the Raft configuration, sorted by id, and the configuration's index.
func (h *Host) Servers() ([]Server, uint64) {
	f := h.raft.GetConfiguration()
	_, leader := h.raft.LeaderWithID()
	out := seq.Map(f.Configuration().Servers, func(s raft.Server) Server {
		return Server{ID: string(s.ID), Addr: string(s.Address), Voter: s.Suffrage == raft.Voter, Leader: s.ID == leader}
	})
	slices.SortFunc(out, func(a, b Server) int { return cmp.Compare(a.ID, b.ID) })
	return out, f.Index()
}

// Locate returns the address to use for a server, given the address that gossip reports for it (rumoured). It returns
// the configured address for as long as the server answers there, so that a clone of a server never takes its place.
func (h *Host) Locate(id, rumoured string) string {
	return h.transport.locator.locate(id, h.transport.configured(raft.ServerID(id)), rumoured)
}

// AddServer adds a member, or changes its address or voting right. Another member with the same address is removed
// first: it is the same machine, back with an empty data directory. AddServer fails with CodeNotLeader on a
// follower.
func (h *Host) AddServer(ctx context.Context, id, addr string, voter bool) error {
	for _, s := range h.raft.GetConfiguration().Configuration().Servers {
		switch {
		case string(s.ID) == id && string(s.Address) == addr && (s.Suffrage == raft.Voter) == voter:
			return nil
		case string(s.ID) != id && string(s.Address) == addr:
			if err := h.RemoveServer(ctx, string(s.ID)); err != nil {
				return err
			}
		}
	}
	var f raft.IndexFuture
	if voter {
		f = h.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(addr), 0, timeoutOf(ctx))
	} else {
		f = h.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(addr), 0, timeoutOf(ctx))
	}
	return explainChange("add server "+id, h.await(f))
}

// RemoveServer removes a member. It fails with CodeNotFound for an unknown id, and with CodeNotLeader on a
// follower.
func (h *Host) RemoveServer(ctx context.Context, id string) error {
	h.removing.Lock()
	defer h.removing.Unlock()
	if err := h.requireMember(id); err != nil {
		return err
	}
	return explainChange("remove server "+id, h.await(h.raft.RemoveServer(raft.ServerID(id), 0, timeoutOf(ctx))))
}

func (h *Host) requireMember(id string) error {
	servers, _ := h.Servers()
	if !slices.ContainsFunc(servers, func(s Server) bool { return s.ID == id }) {
		return model.Errorf(model.CodeNotFound, "no server with id %q in the raft configuration", id)
	}
	return nil
}

// TransferLeadership gives the leadership to the voter id, or to the most
// current one when id is "". It returns when this server no longer leads.
func (h *Host) TransferLeadership(ctx context.Context, id string) error {
	if h.raft.State() != raft.Leader {
		return errNotLeader
	}
	var f raft.Future
	h.lease.forbid(h.raft.CurrentTerm())
	if id == "" {
		f = h.raft.LeadershipTransfer()
	} else {
		servers, _ := h.Servers()
		i := slices.IndexFunc(servers, func(s Server) bool { return s.ID == id && s.Voter })
		if i < 0 {
			return model.Errorf(model.CodeNotFound, "no voting server with id %q in the raft configuration", id)
		}
		f = h.raft.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(servers[i].Addr))
	}
	done := make(chan error, 1)
	go func() { done <- h.await(f) }() // returns at the latest when Raft shuts down
	select {
	case err := <-done:
		if err != nil {
			return explainChange("transfer leadership", err)
		}
	case <-ctx.Done():
		return ctx.Err()
	}
	for {
		now := h.Leadership()
		if !now.Self {
			return nil
		}
		select {
		case <-now.Changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// handOverTimeout is how long HandOver waits for the election that a transfer has started.
const handOverTimeout = 5 * time.Second

// HandOver is like TransferLeadership, but after a failure it waits to see whether the transfer succeeds anyway.
// Raft gives up after one election timeout, although the target may already be a candidate and win a moment later.
func (h *Host) HandOver(ctx context.Context, id string) error {
	if id == h.cfg.ID && h.Leadership().Self {
		return nil // already the leader, as when the request is retried after a transfer
	}
	err := h.TransferLeadership(ctx, id)
	if model.CodeOf(err) != model.CodeUnavailable {
		return err
	}
	return h.awaitSuccessor(ctx, id, err)
}

// awaitSuccessor waits until server id leads, or any other server if id is "". If that does not happen in time, it
// returns err with advice added.
func (h *Host) awaitSuccessor(ctx context.Context, id string, err error) error {
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()
	for {
		now := h.Leadership()
		if !now.Self && now.ID != "" && now.ID != h.cfg.ID && (id == "" || now.ID == id) {
			return nil
		}
		select {
		case <-now.Changed:
		case <-ctx.Done():
			return model.Errorf(model.CodeUnavailable, "%w. See who leads, and whether the target is healthy: steppe operator autopilot health", err)
		}
	}
}

// Leave prepares for a graceful shutdown. A leader transfers the leadership to another voter, so that the cluster
// is leaderless only briefly. The new leader removes this server once gossip reports that it has left. It is not
// an error if there is no other voter.
func (h *Host) Leave(ctx context.Context) error {
	if h.raft.State() != raft.Leader || len(h.voters()) < 2 {
		return nil
	}
	err := h.TransferLeadership(ctx, "")
	if model.CodeOf(err) == model.CodeNotLeader {
		return nil
	}
	return err
}

// AutopilotRaft is the Raft handle with which autopilot changes the membership. A leadership transfer through it also disables
// the leader's read lease, which would no longer be safe.
type AutopilotRaft struct {
	*raft.Raft
	host *Host
	// Log is the logger for the Raft libraries.
	Log hclog.Logger
}

// AutopilotRaft returns the Raft handle for autopilot.
func (h *Host) AutopilotRaft() AutopilotRaft { return AutopilotRaft{h.raft, h, h.logger} }

// LeadershipTransferToServer transfers the leadership to a voter.
func (s AutopilotRaft) LeadershipTransferToServer(id raft.ServerID, addr raft.ServerAddress) raft.Future {
	s.host.lease.forbid(s.CurrentTerm())
	return s.Raft.LeadershipTransferToServer(id, addr)
}

// Stats describes a server's Raft state and its position in the log.
type Stats struct {
	// State is "Leader", "Follower", "Candidate" or "Shutdown".
	State string
	Term  uint64
	// LastIndex and LastTerm identify the last entry in the log. CommitIndex is the last entry known to be
	// committed, and AppliedIndex the last command entry applied.
	LastIndex    uint64
	LastTerm     uint64
	CommitIndex  uint64
	AppliedIndex uint64
	// LastContact is the time since the last message from the leader. It is zero on the leader, and negative if
	// there has been no contact.
	LastContact time.Duration
	// Snapshot is the index of the last snapshot.
	Snapshot uint64
	// Disk describes the problem with the server's disk, or is "" if there is none.
	Disk string
}

// Stats returns this server's Raft state and position in the log.
func (h *Host) Stats() Stats {
	raw := h.raft.Stats()
	s := Stats{
		State: raw["state"], Term: h.raft.CurrentTerm(), LastIndex: h.raft.LastIndex(), LastTerm: parseUint(raw["last_log_term"]),
		CommitIndex: h.raft.CommitIndex(), AppliedIndex: h.adapter.applied.Load(), Snapshot: parseUint(raw["last_snapshot_index"]),
	}
	if st := h.Space(); st.Level != diskspace.Ample {
		s.Disk = st.Text()
	}
	if err := h.Hung(); err != nil {
		s.Disk, s.LastContact = err.Error(), h.cfg.Timing.Hang // makes autopilot see it as unhealthy, whatever Raft last recorded
	} else if s.State != raft.Leader.String() {
		s.LastContact = -1
		if last := h.raft.LastContact(); !last.IsZero() {
			s.LastContact = time.Since(last)
		}
	}
	return s
}

// RaftStats returns Raft's own statistics, for display.
func (h *Host) RaftStats() map[string]string { return h.raft.Stats() }

// timeoutOf returns how long a membership change may wait to start.
func timeoutOf(ctx context.Context) time.Duration {
	if d, ok := ctx.Deadline(); ok {
		return max(time.Until(d), time.Millisecond)
	}
	return membershipTimeout
}

func parseUint(s string) uint64 {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return 0 // Raft does not report this value yet
	}
	return n
}
