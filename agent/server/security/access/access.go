// Package access handles the writes of access control: enabling it, the bootstrap, policies, roles, tokens and
// logins. Package auth enforces them, and package query reads them.
//
// Contract and invariants:
//
//   - Access control starts only when every server, and every node that is not down, enforces it.
//   - The leader makes ids, secrets and times, and parses policies, before it proposes.
//   - Secrets are sealed before they are proposed.
//   - Global tokens are not made in a region that follows another: package federation copies them from there.
//
// Example:
//
//	handlers := access.New(settings, access.Deps{Store: store, Proposer: host, ...})
//	handlers.Register(server)
//	loop.RunTasks(ctx, store, log, handlers.LeaderTasks()...) // on the leader
package access

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// Config comes from the agent's configuration. Zero durations mean the defaults.
type Config struct {
	Enabled bool
	// Dir holds the files for bootstrap and reset; "" for none.
	Dir string
	// MinTTL and MaxTTL bound the lifetime of tokens that expire.
	MinTTL, MaxTTL time.Duration
	// KeepExpired is how long an expired token is kept before it is deleted. Until then its use is refused as
	// expired rather than unknown.
	KeepExpired time.Duration
	// Parse reads a policy, whose syntax is that of agent files.
	Parse func(name string, src []byte) (acl.Rules, error)
}

// Deps are the dependencies of Handlers. All fields are required.
type Deps struct {
	// TimeInDoubt, if set, reports whether the cluster's clock may be wrong. Expired tokens are not deleted meanwhile, so that
	// they work again once the clock is corrected.
	TimeInDoubt func() bool
	// Unconfirmed, if set, returns the other regions that may still accept a deleted token.
	Unconfirmed func(ctx context.Context, accessor string) []string

	Store    *state.Store
	Proposer admit.Proposer
	Secrets  *secrets.Handlers
	Now      func() time.Time
	Logger   *slog.Logger
}

// Handlers answers the calls of this package.
type Handlers struct {
	cfg  Config
	deps Deps

	// ending is held from checkNotLast until the write, so that two requests cannot each rely on the other's token.
	ending sync.Mutex

	key     string // the HMAC key that derive uses
	mu      sync.Mutex
	issuers map[*acl.AuthMethod]*issuer
	spent   map[string]time.Time // the OAuth state parameters of completed logins, to refuse replays
}

// New makes the handlers.
func New(cfg Config, deps Deps) *Handlers {
	cfg.MinTTL, cfg.MaxTTL = cmp.Or(cfg.MinTTL, acl.DefaultMinTTL), cmp.Or(cfg.MaxTTL, acl.DefaultMaxTTL)
	cfg.KeepExpired = cmp.Or(cfg.KeepExpired, time.Hour)
	return &Handlers{cfg: cfg, deps: deps, key: rand.Text(), issuers: map[*acl.AuthMethod]*issuer{}, spent: map[string]time.Time{}}
}

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.ACLBootstrap, h.bootstrap)
	rpc.Handle(srv, msg.ACLPut, whenOn(h, h.put))
	rpc.Handle(srv, msg.ACLDelete, whenOn(h, h.delete))
	rpc.Handle(srv, msg.ACLOneTime, whenOn(h, h.oneTime))
	rpc.Handle(srv, msg.ACLInvite, whenOn(h, h.invite))
	rpc.Handle(srv, msg.ACLExchange, whenOn(h, h.exchange))
	rpc.Handle(srv, msg.ACLLogin, whenOn(h, h.login))
	rpc.Handle(srv, msg.ACLAuthURL, whenOn(h, h.authURL))
	rpc.Handle(srv, msg.ACLCompleteAuth, whenOn(h, h.completeAuth))
}

// whenOn wraps a handler. The wrapper fails if access control is off, and otherwise passes h a snapshot that
// contains every acknowledged write.
func whenOn[Req, Resp any](d *Handlers, h func(context.Context, *state.Snapshot, *Req) (*Resp, error)) func(context.Context, *Req) (*Resp, error) {
	return func(ctx context.Context, r *Req) (*Resp, error) {
		if _, err := d.deps.Proposer.ReadIndex(ctx); err != nil {
			return nil, err
		}
		snap := d.deps.Store.Snapshot()
		if snap.ACLSettings() == nil {
			return nil, fsm.ErrNoACL
		}
		return h(ctx, snap, r)
	}
}

// propose commits a command, and answers with the row that it wrote.
func (h *Handlers) propose(ctx context.Context, requestID string, body fsm.Body) (*msg.ACLRowResponse, error) {
	out, err := proposal.Writer{Store: h.deps.Store, Proposer: h.deps.Proposer}.Propose(ctx, requestID, body)
	if err != nil {
		return nil, err
	}
	resp := &msg.ACLRowResponse{WriteMeta: msg.WriteMeta{Index: out.Index}}
	if row, ok := out.Value.(*acl.Row); ok {
		resp.Row = row.Public()
		if row.Token != nil {
			resp.Row, _ = h.deps.Secrets.OpenRow(ctx, *row) // error ignored: the update succeeded even if the secret cannot be decrypted
		}
	}
	return resp, nil
}

func invalid(format string, args ...any) error {
	return model.Errorf(model.CodeInvalid, format, args...)
}

func denied(format string, args ...any) error { return model.Errorf(model.CodeDenied, format, args...) }
