package auth

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// catchUpTime bounds waiting for the leader's newest entries.
const catchUpTime = 2 * time.Second

// Latch remembers across restarts that access control is on. It is needed because a restarted agent has no cluster
// state yet.
type Latch struct {
	// Keep persists the fact that the latch is set.
	Keep func()
	on   atomic.Bool
}

// Set records that access control is on. It cannot be undone.
func (l *Latch) Set() {
	if !l.on.Load() && !l.on.Swap(true) && l.Keep != nil {
		l.Keep()
	}
}

// IsSet tells whether Set was called.
func (l *Latch) IsSet() bool { return l.on.Load() }

// Server is the Source of an agent with the server role. It answers from the local state.
type Server struct {
	Store  *state.Store
	Latch  *Latch
	Region string
	Now    func() time.Time
	// Configured is the agent's acl.enabled setting. It is enforced even before the leader has recorded it in the
	// state.
	Configured bool
	// Preview returns the state with all of this server's log applied, committed or not. Leaderless returns the same
	// while no leader is known, and nil otherwise. Both functions may be nil.
	Preview, Leaderless func() *state.Snapshot

	leader   rpc.Caller
	caughtUp atomic.Bool
	verified cache[verified]
}

// verified is a cached workload identity whose signature was valid. Checking a signature costs as much as a whole
// request.
type verified struct {
	token *identity.Token
	keys  uint64 // index of the table with the signing keys
}

// Register adds the handlers that other agents ask.
func (s *Server) Register(srv *rpc.Server, readIndex func(context.Context) (uint64, error)) {
	s.leader = srv.Caller()
	rpc.Handle(srv, msg.AuthIndex, func(ctx context.Context, _ *msg.Empty) (*msg.WriteMeta, error) {
		_, err := readIndex(ctx)
		return &msg.WriteMeta{Index: s.Store.Snapshot().Index()}, err
	})
	rpc.Handle(srv, msg.AuthResolve, func(ctx context.Context, r *msg.AuthResolveRequest) (*msg.AuthResolveResponse, error) {
		who, err := s.Resolve(ctx, r.Secret)
		if who == everybody && r.Always {
			who, err = s.check(ctx, r.Secret)
		} else if who == everybody {
			who = nil
		}
		return &msg.AuthResolveResponse{Principal: who}, err
	})
}

// Run sets the Latch as soon as the state shows that access control is on. It returns when ctx ends.
func (s *Server) Run(ctx context.Context) error {
	w := s.Store.Watch(state.TopicTable(state.TableACLSettings))
	defer w.Close()
	for {
		s.On()
		select {
		case <-w.C():
		case <-ctx.Done():
			return nil
		}
	}
}

// On implements Source.
func (s *Server) On() bool {
	if !s.Latch.IsSet() && s.Store.Snapshot().ACLSettings() != nil {
		s.Latch.Set()
	}
	return s.Latch.IsSet()
}

func (s *Server) enforces() bool { return s.On() || s.Configured }

// catchUp waits until this server has applied what the leader has.
func (s *Server) catchUp(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(rpc.WithCredential(ctx, rpc.Credential{}), catchUpTime)
	defer cancel()
	at, err := msg.AuthIndex.Call(ctx, s.leader, &msg.Empty{})
	if err == nil {
		_, err = s.Store.SnapshotAt(ctx, at.Index)
	}
	if err != nil {
		return err
	}
	s.caughtUp.Store(true)
	return nil
}

// Resolve implements Source.
func (s *Server) Resolve(ctx context.Context, secret string) (*acl.Principal, error) {
	if !s.enforces() && !identity.IsAccountToken(secret) {
		return everybody, nil
	}
	return s.check(ctx, secret)
}

// check looks up a secret. If it is unknown, it may be newer than the local state, so check catches up with the
// leader and tries again.
func (s *Server) check(ctx context.Context, secret string) (*acl.Principal, error) {
	who, err := s.lookup(s.newest(ctx), secret)
	if err == nil || errors.Is(err, errExpired) {
		return who, err
	}
	if s.catchUp(ctx) != nil {
		return nil, model.Errorf(model.CodeUnavailable, "this server does not know the token, and no cluster leader answers")
	}
	return s.lookup(s.Store.Snapshot(), secret)
}

// newest returns the newest state that this server can know. After a restart the store is only as new as the last
// snapshot, and later log entries may have created or deleted any token.
func (s *Server) newest(ctx context.Context) *state.Snapshot {
	if s.Preview == nil {
		return s.Store.Snapshot()
	}
	if snap := s.Leaderless(); snap != nil {
		return snap
	}
	if !s.caughtUp.Load() && s.catchUp(ctx) != nil {
		return s.Preview()
	}
	return s.Store.Snapshot()
}

// Peek implements Source.
func (s *Server) Peek(secret string) *acl.Principal {
	who, _ := s.lookup(s.Store.Snapshot(), secret)
	return who
}

var errExpired = model.Errorf(model.CodeDenied, "%s expired", errtext.Token)

func expired(who *acl.Principal, now time.Time) bool {
	return who.Expires != 0 && now.UnixNano() >= who.Expires
}

// lookup resolves a secret in the state without caching. That takes a microsecond, and nothing can go stale.
func (s *Server) lookup(snap *state.Snapshot, secret string) (*acl.Principal, error) {
	if secret == "" {
		return &acl.Principal{Kind: acl.KindAnonymous, Rules: identity.RulesOf(snap, &acl.Token{Policies: []string{acl.Anonymous}})}, nil
	}
	if identity.IsToken(secret) {
		return s.workload(snap, secret)
	}
	t := snap.ACLTokenOf(secret)
	if t == nil {
		return nil, model.Errorf(model.CodeDenied,
			"%s not found in region %q: it is mistyped or deleted, or of another region, and not copied here (see steppe region status)",
			errtext.Token, s.Region)
	}
	who := &acl.Principal{Kind: acl.KindToken, ID: t.AccessorID, Name: t.Holder(), Management: t.Type == acl.TokenManagement}
	if t.ExpirationTime != nil {
		who.Expires = t.ExpirationTime.UnixNano()
		if expired(who, s.Now()) {
			return nil, errExpired
		}
	}
	who.Rules = identity.RulesOf(snap, t)
	return who, nil
}

func (s *Server) workload(snap *state.Snapshot, token string) (*acl.Principal, error) {
	keys := snap.TableIndex(state.TableConfig)
	v, ok := s.verified.get(token)
	if !ok || v.keys != keys {
		parsed, err := identity.Parse(snap, token)
		if err != nil {
			return nil, err
		}
		v = verified{parsed, keys}
		s.verified.put(token, v)
	}
	who, parent := v.token.Delegation()
	if who == nil {
		return v.token.Principal(snap, s.Now())
	}
	if s.On() || identity.IsAccountToken(parent) {
		if _, err := s.lookup(snap, parent); err != nil {
			return nil, err
		}
	}
	return who, nil
}

// Find implements Source.
func (s *Server) Find(ctx context.Context, kind rpc.ObjectKind, id string) (Place, error) {
	place, err := find(s.Store.Snapshot(), kind, id)
	if err != nil && s.Leaderless != nil {
		if snap := s.Leaderless(); snap != nil {
			return find(snap, kind, id)
		}
	}
	if err != nil && s.catchUp(ctx) == nil {
		return find(s.Store.Snapshot(), kind, id)
	}
	return place, err
}

func find(snap *state.Snapshot, kind rpc.ObjectKind, id string) (Place, error) {
	switch kind {
	case rpc.ObjectDeployment:
		if d := snap.Deployment(id); d != nil {
			return Place{Namespace: d.Namespace}, nil
		}
		return Place{}, model.Errorf(model.CodeNotFound, "deployment not found")
	case rpc.ObjectEval:
		if e := snap.Eval(id); e != nil {
			return Place{Namespace: e.Namespace}, nil
		}
		return Place{}, model.Errorf(model.CodeNotFound, "eval not found")
	}
	if a := snap.Alloc(id); a != nil {
		return Place{a.Namespace, a.NodeID}, nil
	}
	return Place{}, model.Errorf(model.CodeNotFound, "Unknown allocation %q", id)
}
