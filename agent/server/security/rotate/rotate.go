// Package rotate is the leader's side of replacing the cluster's keys.
//
// Contract and invariants:
//
//   - The state holds the steps that remain, and no key. Any leader repeats the step that is under way.
//   - Keys are never pushed. An agent fetches them by renewing its certificate, which proves its own key.
//   - A step ends when all agents that can be reached have it, so two of them are at most one step apart.
//   - After the theft of a server, no other key is made until the old authority is worthless.
package rotate

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/authority"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
	"github.com/steppe-project/steppe/model/rotation"
)

// maxNamed bounds the names in a message.
const maxNamed = 20

// Keeper holds this server's keys.
type Keeper interface {
	Keys() trust.Keys
	Stage() port.Stage
	SetKeys(keys trust.Keys, serverKeys map[string][]byte) error
	// CatchUp fetches newer keys from the other servers.
	CatchUp(context.Context)
}

// Handlers answers the calls of this package.
type Handlers struct {
	ID, Addr           string // this server's
	Store              *state.Store
	Host               *consensus.Host
	RPC                *rpc.Server
	Pool               *rpc.Pool
	Keeper             Keeper
	Secrets            *secrets.Handlers
	Members, Federated func() []gossip.Member
	// Dismiss keeps autopilot from adding a server again, and has gossip forget an agent.
	Dismiss func(id string)
	// AwaitNodes waits until the nodes have the catalogue of a log index.
	AwaitNodes func(ctx context.Context, index uint64) error
	Logger     *slog.Logger

	beginning sync.Mutex
	problem   atomic.Pointer[string]
}

// plans has the steps of the planned rotations.
var plans = map[string][]string{
	rotation.Authority: {rotation.AcceptAuthority, rotation.Pause, rotation.UseAuthority, rotation.DropAuthority},
	rotation.Gossip:    {rotation.AcceptGossip, rotation.UseGossip, rotation.DropGossip},
	rotation.Variables: {rotation.SwitchVariables, rotation.Reseal},
	rotation.Network:   {rotation.ReplaceTunnelKeys},
}

// Register adds the handlers.
func (h *Handlers) Register() {
	rpc.Handle(h.RPC, msg.RotationBegin, h.begin)
	rpc.Handle(h.RPC, msg.RotationTheft, h.theft)
	rpc.Handle(h.RPC, msg.RotationGet, func(ctx context.Context, _ *msg.RotationRequest) (*rotation.Status, error) {
		_, err := h.Host.ReadIndex(ctx)
		return h.status(err)
	})
}

func (h *Handlers) status(err error) (*rotation.Status, error) {
	if err != nil {
		return nil, err
	}
	out := &rotation.Status{Rotation: *h.Store.Snapshot().Rotation()}
	out.Authorities = string(authority.PEM(h.Keeper.Keys().Trusted...))
	if problem := h.problem.Load(); problem != nil {
		out.Problem = *problem
	}
	return out, nil
}

func (h *Handlers) propose(ctx context.Context, cmd *fsm.PutRotation) error {
	out, err := proposal.Writer{Store: h.Store, Proposer: h.Host}.Propose(ctx, "", cmd)
	cmd.Rotation.ModifyIndex = out.Index
	return err
}

func refuse(format string, args ...any) error {
	return model.Errorf(model.CodeConflict, "nothing was changed: "+format, args...)
}

func names(all []string) string { return strings.Join(seq.Abridge(all, maxNamed), ", ") }

func (h *Handlers) begin(ctx context.Context, req *msg.RotationRequest) (*rotation.Status, error) {
	h.beginning.Lock()
	defer h.beginning.Unlock()
	if _, err := h.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	snap, what := h.Store.Snapshot(), req.Rotation.What
	r, plan := *snap.Rotation(), plans[what]
	switch {
	case plan == nil:
		return nil, model.Errorf(model.CodeInvalid, "cannot rotate %.40q: choose authority, variables, gossip or network", what)
	case req.Rotation.Finish && what == rotation.Authority && r.Step() == rotation.Pause:
		r.Steps = r.Steps[1:]
		return h.status(h.propose(ctx, &fsm.PutRotation{Rotation: r}))
	case req.Rotation.Finish, slices.Contains(r.Steps, plan[len(plan)-1]):
		return h.status(nil)
	case r.Step() == rotation.Pause:
		return nil, refuse("the authority is being replaced: run steppe rotate authority -finish first")
	case r.Step() != "":
		return nil, refuse("another rotation is under way: see steppe rotate")
	case what == rotation.Network && !snap.MeshConfig().Active():
		return nil, refuse("the cluster's network is off, so it has no keys")
	case what == rotation.Variables && !h.Secrets.HasKey(ctx, snap.VariableKeyID()):
		return nil, refuse("no server has the present key of the variables: see steppe var key import")
	}
	cmd := &fsm.PutRotation{Rotation: h.next(&r, what, plan)}
	if err := h.prepare(ctx, cmd); err != nil {
		return nil, err
	}
	return h.status(h.propose(ctx, cmd))
}

// next returns a new rotation, with what outlasts the one before.
func (h *Handlers) next(before *rotation.Rotation, what string, steps []string) rotation.Rotation {
	r := *before
	r.What, r.Steps = what, steps
	r.StartTime, r.LastNode = h.Host.Now().UnixNano(), ""
	r.Away, r.Servers = nil, nil
	r.Claimed = max(r.Claimed, h.Keeper.Keys().Generation) + 1 // no agent has this generation, so the first step makes one
	if what != rotation.Stolen || before.Step() == "" && !before.OwesToken {
		r.Lost = nil
	}
	if r.Lost == nil && time.Duration(r.StartTime-before.StartTime) > adviceKept {
		r.Outside = nil
	}
	for _, der := range h.Keeper.Keys().Trusted { // earlier ones stay, because a user may have saved any of them
		if cert := string(authority.PEM(der)); !strings.Contains(r.Replaced, cert) {
			r.Replaced += cert
		}
	}
	return r
}

// prepare refuses a rotation that the agents cannot follow. It notes who is away, and records the keys that have no record yet.
func (h *Handlers) prepare(ctx context.Context, cmd *fsm.PutRotation) error {
	r := &cmd.Rotation
	const byHand = ". steppe operator gossip keyring changes the gossip key by hand"
	switch {
	case r.What == rotation.Variables, r.What == rotation.Network:
		return nil
	case h.Keeper.Keys().Signer == nil:
		return refuse("the cluster has no authority of its own, which steppe operator secure makes" + byHand)
	case slices.ContainsFunc(h.Federated(), func(m gossip.Member) bool { return m.Status != gossip.StatusLeft }):
		return refuse("federated regions share their keys, so this would cut the others off" + byHand)
	}
	for _, a := range h.agents(r) {
		if err := h.enlist(ctx, cmd, a); err != nil {
			return err
		}
	}
	return nil
}

func (h *Handlers) enlist(ctx context.Context, cmd *fsm.PutRotation, a agent) error {
	r, row := &cmd.Rotation, h.Store.Snapshot().Joined(a.ID)
	role := join.Client
	if a.Server {
		role, r.Servers = join.Server, append(r.Servers, a.ID)
	}
	switch {
	case !a.up && a.Server && r.What != rotation.Stolen:
		return refuse("server %s is down: start it, or remove it with steppe operator raft remove-peer", a.Name)
	case !a.up, row == nil && !a.Server && r.ServerLost(): // a thief could answer for a client, but not at a server's address
		r.Away = append(r.Away, a.Machine)
	case row == nil, a.ID == h.ID:
		out, err := a.follow(ctx, &msg.FollowRequest{})
		if err != nil {
			return fmt.Errorf("nothing was changed: %s does not tell its key: %w", a.Name, err)
		}
		if !row.Holds(out.Key) {
			cmd.Agents = append(cmd.Agents, join.Agent{ID: a.ID, Name: a.Name, Role: role, Key: out.Key, JoinTime: r.StartTime})
		}
	}
	return nil
}
