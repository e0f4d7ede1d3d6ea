// Package enroll is the leader's side of cluster membership: join tokens, revocations, and the migration of a
// running cluster from its shared key to its own certificate authority.
//
// Invariants:
//
//   - The state holds only digests of join tokens.
//   - The state machine decides whether a token may be used, so only one of two racing machines wins.
//   - An invalid token causes no write.
package enroll

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

const (
	longestTTL  = 10 * 365 * 24 * time.Hour
	longestName = 256
	longestPool = 128
)

// Handlers answers the calls of this package.
type Handlers struct {
	ID, Addr, Region   string // this server's id, address and region
	Store              *state.Store
	Host               *consensus.Host
	Members, Federated func() []gossip.Member
	Reach              func(gossip.Member) rpc.Caller
	Node               func(id string) rpc.Caller

	securing sync.Mutex
}

// Register adds the handlers.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.JoinTokenCreate, h.create)
	rpc.Handle(srv, msg.JoinTokenWithdraw, h.withdraw)
	rpc.Handle(srv, msg.JoinRevoke, h.revoke)
	rpc.Handle(srv, msg.JoinList, h.list)
	rpc.Handle(srv, msg.JoinAdmit, h.admit)
	rpc.Handle(srv, msg.Secure, h.secure)
}

func (h *Handlers) propose(ctx context.Context, body fsm.Body) error {
	_, err := proposal.Writer{Store: h.Store, Proposer: h.Host}.Propose(ctx, "", body)
	return err
}

func (h *Handlers) isRaftMember(id string) bool {
	peers, _ := h.Host.Servers()
	return slices.ContainsFunc(peers, func(s consensus.Server) bool { return s.ID == id })
}

func (h *Handlers) create(ctx context.Context, r *msg.JoinTokenRequest) (*join.Created, error) {
	o := r.Token
	if o.AgentID != "" {
		a, err := one("agent", o.AgentID, h.agents, func(a *join.Agent) string { return a.ID })
		if err != nil {
			return nil, err
		}
		o.AgentID, o.Role = a.ID, cmp.Or(o.Role, a.Role)
	}
	if o.Role = cmp.Or(o.Role, join.Client); o.Role != join.Client && o.Role != join.Server {
		return nil, model.Errorf(model.CodeInvalid, "the role of a join token is server or client, not %q", o.Role)
	}
	if o.TTL < 0 || o.TTL > longestTTL {
		return nil, model.Errorf(model.CodeInvalid, "a join token lasts for more than 0s and at most ten years, not %s", o.TTL)
	}
	if n := o.Node; len(n.Name) > longestName || n.Pool == model.AllNodePool || n.Pool != "" && !model.PlainName(n.Pool, longestPool, "-_") {
		return nil, model.Errorf(model.CodeInvalid, "no node can have the name %.80q and the pool %.80q: "+
			"a name has up to %d bytes, and a pool is not \"all\" and has letters, digits, - and _", n.Name, n.Pool, longestName)
	}
	self, err := h.ask(ctx, gossip.Member{ID: h.ID}, &msg.TrustRequest{})
	switch {
	case err != nil:
		return nil, err
	case self.Files:
		return nil, model.Errorf(model.CodeConflict, "this cluster admits agents by the certificates of its tls block, not by join tokens")
	case len(self.Authority) == 0:
		return nil, model.Errorf(model.CodeConflict, "this cluster has no authority of its own: steppe operator secure makes one")
	}
	out := h.mint(o, self.Authority)
	return out, h.propose(ctx, &fsm.CreateJoinTokens{Tokens: []join.Token{out.Token}})
}

func (h *Handlers) mint(o join.Options, ca []byte) *join.Created {
	t, now := join.Ticket{Role: o.Role, Region: h.Region, Readmits: o.AgentID != "", Pin: sha256.Sum256(ca)}, h.Host.Now()
	_, _ = rand.Read(t.Secret[:]) // never fails
	return &join.Created{Secret: t.Text(), Address: h.Addr, Token: join.Token{
		ID: proposal.RandomID(), Digest: t.Digest(), Role: o.Role, AgentID: o.AgentID, Node: o.Node, SingleUse: o.SingleUse || t.Readmits,
		CreateTime: now.UnixNano(), ExpireTime: now.Add(cmp.Or(o.TTL, join.DefaultTTL)).UnixNano(),
	}}
}

// agents yields every agent that the cluster knows, some of them more than once. Gossip is not trusted for the
// role: an agent known only from gossip is a client.
func (h *Handlers) agents(yield func(*join.Agent) bool) {
	var all []*join.Agent
	peers, _ := h.Host.Servers()
	for _, s := range peers {
		all = append(all, &join.Agent{ID: s.ID, Role: join.Server})
	}
	all = slices.AppendSeq(all, h.Store.Snapshot().AllJoined())
	for n := range h.Store.Snapshot().Nodes(state.Range{}) {
		all = append(all, &join.Agent{ID: n.ID, Role: join.Client})
	}
	for _, m := range h.Members() {
		all = append(all, &join.Agent{ID: m.ID, Role: join.Client})
	}
	slices.Values(all)(yield)
}

// one finds the single row whose ID starts with prefix. Errors do not quote the prefix, which may be a secret
// given by mistake.
func one[T any](noun, prefix string, rows iter.Seq[*T], id func(*T) string) (found *T, err error) {
	for row := range rows {
		switch {
		case prefix == "" || !strings.HasPrefix(id(row), prefix):
		case found == nil:
			found = row
		case id(found) != id(row):
			return nil, model.Errorf(model.CodeInvalid, "more than one %s has an id with that prefix: give more of it", noun)
		}
	}
	if found == nil {
		return nil, model.Errorf(model.CodeNotFound, "no %s has that id", noun)
	}
	return found, nil
}

func (h *Handlers) withdraw(ctx context.Context, r *msg.JoinIDRequest) (*msg.JoinListResponse, error) {
	snap := h.Store.Snapshot()
	t, err := one("join token", r.ID, snap.JoinTokens(), func(t *join.Token) string { return t.ID })
	if err != nil {
		if t = snap.JoinToken(r.ID); t == nil {
			return nil, err
		}
	}
	return &msg.JoinListResponse{}, h.propose(ctx, &fsm.WithdrawJoinToken{Digest: t.Digest})
}

func (h *Handlers) revoke(ctx context.Context, r *msg.JoinIDRequest) (*msg.JoinListResponse, error) {
	a, err := one("agent that joined by a token", r.ID, h.Store.Snapshot().AllJoined(), func(a *join.Agent) string { return a.ID })
	if err != nil {
		return nil, err
	}
	if a.Role == join.Server {
		return nil, model.Errorf(model.CodeInvalid,
			"%s is a server and holds the authority's key, so it cannot be revoked: run steppe uninstall on its machine, or steppe rotate -stolen", a.Name)
	}
	return &msg.JoinListResponse{}, h.propose(ctx, &fsm.RevokeAgent{ID: a.ID})
}

func (h *Handlers) list(context.Context, *msg.JoinIDRequest) (*msg.JoinListResponse, error) {
	snap := h.Store.Snapshot()
	return &msg.JoinListResponse{
		Tokens: slices.SortedFunc(snap.JoinTokens(), func(a, b *join.Token) int { return cmp.Compare(a.CreateTime, b.CreateTime) }),
		Agents: slices.Collect(snap.AllJoined()),
	}, nil
}

func (h *Handlers) admit(ctx context.Context, r *msg.JoinAdmitRequest) (*msg.JoinListResponse, error) {
	snap := h.Store.Snapshot()
	if err := snap.JoinToken(r.Digest).Admits(&r.Agent, snap.Joined(r.Agent.ID), h.Host.Now().UnixNano()); err != nil {
		return nil, err
	}
	server := slices.ContainsFunc(append(h.Members(), h.Federated()...), func(m gossip.Member) bool { return m.ID == r.Agent.ID && m.Meta.Server })
	cmd := &fsm.JoinAgent{Digest: r.Digest, Agent: r.Agent, Seated: server || h.isRaftMember(r.Agent.ID)}
	if r.Return != nil && r.Return.NodeID == r.Agent.ID {
		return &msg.JoinListResponse{Returned: true}, h.readmit(ctx, cmd, r.Return)
	}
	return &msg.JoinListResponse{Returned: r.Return != nil}, h.propose(ctx, cmd)
}

// readmit lets a machine that joins again keep its node identity. CodeNotFound tells it to join as a new node.
func (h *Handlers) readmit(ctx context.Context, cmd *fsm.JoinAgent, r *join.Return) error {
	snap := h.Store.Snapshot()
	node, before := snap.Node(r.NodeID), snap.Joined(r.NodeID)
	if node == nil || !node.HasSecret(r.Secret) || before != nil && before.Revoked {
		return model.Errorf(model.CodeNotFound, "the cluster has no node %s with that secret", r.NodeID)
	}
	if !r.Running && !r.Stopped && rpc.Answers(ctx, h.Node(node.ID)) {
		return model.Errorf(model.CodeNotFound, "node %s runs on another machine, of which this one is a copy", node.Name)
	}
	cmd.Proven = true
	if !r.Stopped { // only validate for now: a new key would lock out the still running agent
		return nil
	}
	if err := h.propose(ctx, cmd); err != nil {
		return err
	}
	if h.isRaftMember(node.ID) {
		// Remove the server from Raft. It restarts with an empty log, and must not vote before it has caught up.
		return h.Host.RemoveServer(ctx, node.ID)
	}
	return nil
}
