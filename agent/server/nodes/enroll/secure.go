package enroll

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc/authority"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

const (
	atOnce     = 32
	askTimeout = 20 * time.Second
	askAgain   = 100 * time.Millisecond
	lastCalls  = time.Second // time that writes in flight get to finish
	perEntry   = 500         // join tokens in one log entry
)

// agent is a live gossip member, with its latest response to a TrustRequest.
type agent struct {
	gossip.Member
	msg.TrustResponse
	server bool
	token  string
}

// secure migrates the cluster from its shared key to its own certificate authority. All agents complete each stage (port.Stage)
// before any begins the next. Each agent stores its stage on disk, so any leader can resume after an interruption.
func (h *Handlers) secure(ctx context.Context, r *msg.SecureRequest) (*join.Secured, error) {
	h.securing.Lock()
	defer h.securing.Unlock()
	self, err := h.ask(ctx, gossip.Member{ID: h.ID}, &msg.TrustRequest{})
	if err == nil && !self.Files {
		err = h.securable(self)
	}
	if err != nil || self.Files {
		return &join.Secured{}, err
	}
	all, out := h.census(port.Stage(self.Stage))
	if err := h.move(ctx, all, msg.TrustRequest{}); err != nil {
		return nil, err
	}
	ca, err := h.certify(ctx, all)
	if err != nil {
		return nil, err
	}
	out.Authority = string(authority.PEM(ca))
	if r.Prepare || !slices.ContainsFunc(all, func(a *agent) bool { return a.Stage < int(port.StageOwn) }) {
		return out, nil
	}
	return out, h.switchOver(ctx, all)
}

// switchOver has agents reconnect with their certificates, and then close the connections that used the shared
// key.
func (h *Handlers) switchOver(ctx context.Context, all []*agent) error {
	for _, r := range []msg.TrustRequest{{Stage: int(port.StageShows)}, {Redial: true}} {
		if err := h.move(ctx, all, r); err != nil {
			return err
		}
	}
	if !wake.Sleep(ctx, lastCalls) {
		return ctx.Err()
	}
	// Ignore cancellation: the operator's own call may have arrived on a connection that this closes.
	return h.move(context.WithoutCancel(ctx), all, msg.TrustRequest{Stage: int(port.StageOwn)})
}

func (h *Handlers) securable(self *msg.TrustResponse) error {
	if self.Plain {
		return model.Errorf(model.CodeConflict, "nothing was changed: the agents have no encrypt key, so they cannot be authenticated. "+
			"Make a key (steppe operator gossip keyring generate), set encrypt to it in every agent's file, "+
			"restart all agents together (tasks go on), and run this again. "+
			"On a single machine with the package's configuration, steppe init does all of it")
	}
	for _, m := range h.Federated() {
		if m.Status != gossip.StatusLeft && len(self.Authority) == 0 {
			return model.Errorf(model.CodeConflict, "nothing was changed: an authority of this region alone would cut off region %q. "+
				"Give federated regions your own certificates (the tls block), then run this in each", m.Meta.Region)
		}
	}
	peers, _ := h.Host.Servers()
	for _, s := range peers {
		if !slices.ContainsFunc(h.Members(), func(m gossip.Member) bool { return m.ID == s.ID && m.Status == gossip.StatusAlive }) {
			return model.Errorf(model.CodeConflict,
				"the server at %s is down and would be locked out: start it, or remove it with steppe operator raft remove-peer", s.Addr)
		}
	}
	return nil
}

// census splits the agents into those that `operator secure` can reach, and those that it will miss. stage is the leader's own
// progress in the migration to the cluster's CA.
func (h *Handlers) census(stage port.Stage) (all []*agent, out *join.Secured) {
	snap := h.Store.Snapshot()
	seen := map[string]bool{}
	out = new(join.Secured)
	miss := func(id, name, role string) {
		if !seen[id] && snap.Joined(id) == nil {
			out.Missed = append(out.Missed, &join.Agent{ID: id, Name: name, Role: role})
		}
		seen[id] = true
	}
	for _, m := range h.Members() {
		if m.ID == h.ID {
			out.Address = m.Meta.HTTPAddr
		}
		n, joined := snap.Node(m.ID), snap.Joined(m.ID)
		// An agent without a certificate from the CA is reachable only until the servers start presenting such certificates (StageShows).
		connected := n != nil && n.Status != model.NodeStatusDown && (joined == nil && stage < port.StageShows || joined != nil && !joined.Revoked)
		switch server := h.isRaftMember(m.ID); {
		case m.Status == gossip.StatusAlive && (server || connected && !m.Meta.Server):
			all = append(all, &agent{Member: m, server: server})
			seen[m.ID] = true
		case m.Meta.Server:
			miss(m.ID, m.Meta.Name, join.Server)
		case m.Status != gossip.StatusLeft:
			miss(m.ID, m.Meta.Name, join.Client)
		}
	}
	for n := range snap.Nodes(state.Range{}) {
		miss(n.ID, n.Name, join.Client)
	}
	out.Agents = len(all)
	return all, out
}

// certify gets a certificate for each agent that has none, using a join token made for that agent. It returns the
// CA certificate.
func (h *Handlers) certify(ctx context.Context, all []*agent) ([]byte, error) {
	at := slices.IndexFunc(all, func(a *agent) bool { return a.server && len(a.Authority) > 0 })
	if at < 0 {
		// The server with the lowest ID creates the CA, so that a new leader does not create a second one.
		if at = slices.IndexFunc(all, func(a *agent) bool { return a.server }); at < 0 {
			return nil, model.Errorf(model.CodeUnavailable, "no server is known")
		}
		if err := h.move(ctx, all[at:at+1], msg.TrustRequest{Stage: int(port.StageAccepts)}); err != nil {
			return nil, err
		}
	}
	ca := all[at].Authority
	var tokens []join.Token
	for _, a := range all {
		if len(a.Authority) == 0 {
			o := join.Options{Role: join.Client, AgentID: a.ID, TTL: time.Hour}
			if a.server {
				o.Role = join.Server
			}
			made := h.mint(o, ca)
			a.token, tokens = made.Secret, append(tokens, made.Token)
		} else if !bytes.Equal(a.Authority, ca) {
			return nil, model.Errorf(model.CodeConflict, "%s and %s have different authorities: remove one of them from the cluster",
				a.Meta.Name, all[at].Meta.Name)
		}
	}
	for part := range slices.Chunk(tokens, perEntry) {
		if err := h.propose(ctx, &fsm.CreateJoinTokens{Tokens: part}); err != nil {
			return nil, err
		}
	}
	return ca, h.move(ctx, all, msg.TrustRequest{Stage: int(port.StageAccepts), Server: all[at].Meta.RPCAddr})
}

// move sends a request to the agents that have not yet reached the requested stage of the migration. Clients go first, because
// a server that enters the last stage closes the connections through which clients are called.
func (h *Handlers) move(ctx context.Context, all []*agent, r msg.TrustRequest) error {
	for _, servers := range []bool{false, true} {
		var g errgroup.Group
		g.SetLimit(atOnce)
		errs := make([]error, len(all))
		for i, a := range all {
			if a.server != servers || r.Stage > 0 && a.Stage >= r.Stage {
				continue
			}
			g.Go(func() error {
				own := r
				own.Token = a.token
				out, err := h.ask(ctx, a.Member, &own)
				if err != nil {
					errs[i] = fmt.Errorf("  %s: %v", a.Meta.Name, err)
					return err
				}
				a.TrustResponse, a.token = *out, ""
				return nil
			})
		}
		if g.Wait() != nil {
			return model.Errorf(model.CodeConflict,
				"the cluster is still working, but is not secured yet. Repair or stop these agents, and run this again:\n%v", errors.Join(errs...))
		}
	}
	return nil
}

// ask calls an agent, and retries unless the agent rejects the request. Retries are needed because the last stage of the
// migration to the CA closes the connection that carries the call.
func (h *Handlers) ask(ctx context.Context, m gossip.Member, r *msg.TrustRequest) (*msg.TrustResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for {
		out, err := msg.AgentTrust.Call(ctx, h.Reach(m), r)
		if code := model.CodeOf(err); err == nil || code == model.CodeInvalid || code == model.CodeConflict || code == model.CodeDenied {
			return out, err
		}
		if !wake.Sleep(ctx, askAgain) {
			return nil, err
		}
	}
}
