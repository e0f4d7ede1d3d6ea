package rpc

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// Guard is access control. A Server asks it at two places:
//
//   - A client's certificate is checked where its call arrives (admitPeer), because a
//     forwarded call has the certificate of a server.
//   - A token is checked where the call is answered (intercept), whichever way it came.
//     A certificate adds nothing to the rights of a token.
type Guard interface {
	// Resolve returns the principal that a token's secret belongs to; "" is the anonymous caller.
	Resolve(ctx context.Context, secret string) (*acl.Principal, error)
	// Judge returns an error if the principal lacks the permissions for the request.
	Judge(ctx context.Context, who *acl.Principal, needs Needs, req any) error
	// Record adds a write request and its result to the audit log.
	Record(ctx context.Context, who *acl.Principal, action string, req any, result error)
}

// Blocking is implemented by reads that may wait for a change.
type Blocking interface {
	Blocks() bool
}

// recheckEvery is how often the permissions of a long-running call are checked again.
const recheckEvery = time.Second

// nobody is the principal of calls that are not authorized by a token.
var nobody = &acl.Principal{Kind: acl.KindAnonymous}

var errNoServer = model.Errorf(model.CodeDenied, "Permission denied: this needs a server, and the certificate is a client's")

// admitHeaders rejects a call from a client agent that sets the routing headers reserved for servers.
func admitHeaders(peer Peer, md metadata.MD) error {
	if peer.Role == RoleClient && len(md[hopKey])+len(md[nodeKey])+len(md[regionHopKey])+len(md[leaderKey]) > 0 {
		return errNoServer
	}
	return nil
}

// admitPeer refuses a client agent that calls a server-only method, or acts on behalf of another node.
func (s *Server) admitPeer(ctx context.Context, spec Spec, req Message) error {
	peer := PeerOf(ctx)
	needs := spec.needs(req)
	switch {
	case peer.Role != RoleClient || !needs.ofAgents():
		return nil
	case needs.Who == WhoServer:
		return errNoServer
	case peer.AgentID == "" || s.cfg.Guard == nil: // no node ID in the certificate; the node's secret is checked instead
		return nil
	}
	var about any = req
	if f, ok := req.(*tunnelFrame); ok {
		about = NodeHello{NodeID: f.nodeID}
	}
	return s.cfg.Guard.Judge(ctx, &acl.Principal{Kind: acl.KindNode, ID: peer.AgentID}, needs, about)
}

// Pass tracks the authorization of one request. It is also a context that carries the caller's current principal.
type Pass struct {
	context.Context
	guard   Guard
	needs   Needs
	action  string
	req     any
	vouched *acl.Principal
	who     atomic.Pointer[acl.Principal]
	noted   atomic.Bool
	command atomic.Pointer[string]
}

// Enter authorizes a request. The caller must pass the request's result to Finish, even if Enter denied it.
func Enter(ctx context.Context, g Guard, needs Needs, action string, req any) (*Pass, error) {
	if r, ok := req.(Credited); ok && CredentialOf(ctx) == (Credential{}) {
		ctx = WithCredential(ctx, r.Credential())
	}
	p := &Pass{Context: ctx, guard: g, needs: needs, action: action, req: req, vouched: vouched(ctx)}
	p.who.Store(nobody)
	return p, p.check()
}

// Value implements context.Context.
func (p *Pass) Value(key any) any {
	if key == (principalCtx{}) {
		return p.who.Load()
	}
	if key == (passCtx{}) {
		return p
	}
	return p.Context.Value(key)
}

type passCtx struct{}

// SetCommand tells the audit log what users call a request, where that depends on the state. It does nothing if the
// handler of the method named action only does a part of another request.
func SetCommand(ctx context.Context, action, command string) {
	if p, ok := ctx.Value(passCtx{}).(*Pass); ok && p.action == action {
		p.command.Store(&command)
	}
}

// SetCaller tells the audit log whom a request without a token has turned out to be from, as a login does.
func SetCaller(ctx context.Context, t *acl.Token) {
	if p, ok := ctx.Value(passCtx{}).(*Pass); ok && p.needs.Who == WhoPublic {
		p.who.Store(&acl.Principal{Kind: acl.KindToken, ID: t.AccessorID, Name: t.Holder()})
	}
}

// CommandOf returns what SetCommand has set, or "".
func CommandOf(ctx context.Context) string {
	if p, ok := ctx.Value(passCtx{}).(*Pass); ok && p.command.Load() != nil {
		return *p.command.Load()
	}
	return ""
}

func (p *Pass) check() (err error) {
	if p.needs.Who == WhoPublic {
		return nil
	}
	who := p.vouched
	if who == nil {
		if who, err = p.guard.Resolve(p.Context, CredentialOf(p.Context).Secret); err != nil {
			return err
		}
	}
	p.who.Store(who)
	if err := p.guard.Judge(p.Context, who, p.needs, p.req); err != nil {
		return err
	}
	return checkUndoable(who, p.needs, p.action, p.req)
}

// Finish writes the result of an audited request to the audit log, at most once. A node skips requests that a server forwarded
// to it, because the server records those.
func (p *Pass) Finish(result error) {
	if p.needs.audited && p.vouched == nil && model.CodeOf(result) != model.CodeNotLeader && !p.noted.Swap(true) {
		p.guard.Record(p, p.who.Load(), p.action, p.req, result)
	}
}

// Hold runs a long request, and cancels it if the caller loses the permission for it.
func (p *Pass) Hold(run func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(p)
	defer cancel(nil)
	var again func()
	again = func() {
		if ctx.Err() != nil {
			return
		}
		p.Finish(nil) // audit it now, because a command may run for days
		if err := p.check(); err != nil {
			cancel(err)
			return
		}
		time.AfterFunc(recheckEvery, again)
	}
	defer time.AfterFunc(recheckEvery, again).Stop()
	err := run(ctx)
	if p.Err() == nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// intercept wraps a handler with the guard's checks. No reference to the unchecked handler is kept elsewhere.
func (s *Server) intercept(h *handler) {
	if bare := h.unary; bare != nil {
		h.unary = func(ctx context.Context, req Message) (Message, error) { return s.guardCall(ctx, h.spec, req, bare) }
	} else if h.spec.Needs.Who != WhoPublic {
		bare := h.stream
		h.stream = func(ctx context.Context, w Wire) error { return s.guardStream(ctx, h, w, bare) }
	}
}

func (s *Server) enter(ctx context.Context, spec Spec, req Message) (*Pass, error) {
	needs := spec.needs(req)
	needs.audited = needs.audited || spec.Forward == Leader && !needs.unaudited
	return Enter(ctx, s.cfg.Guard, needs, spec.Name, req)
}

func (s *Server) guardCall(ctx context.Context, spec Spec, req Message, bare func(context.Context, Message) (Message, error)) (out Message, err error) {
	if spec.needs(req).ofAgents() {
		return bare(WithPrincipal(ctx, nobody), req)
	}
	p, err := s.enter(ctx, spec, req)
	defer func() { p.Finish(err) }()
	if err != nil {
		return nil, err
	}
	if r, ok := req.(interface{ OwnKey(owner string) }); ok && !PrincipalOf(p).Management {
		r.OwnKey(PrincipalOf(p).ID)
	}
	if r, ok := req.(interface{ RequestNamespace() string }); ok && s.cfg.Mask != nil {
		defer func() {
			if err == nil {
				out = s.cfg.Mask(PrincipalOf(p), r.RequestNamespace(), out)
			}
		}()
	}
	if p.needs.audited && s.cfg.Notice != nil {
		done := s.cfg.Notice(p)
		defer func() {
			text := done()
			if r, takesOne := out.(interface{ SetNotice(string) }); takesOne && err == nil && text != "" {
				r.SetNotice(text)
			}
		}()
	}
	if r, ok := req.(Blocking); !ok || !r.Blocks() {
		return bare(p, req)
	}
	err = p.Hold(func(ctx context.Context) (err error) {
		if out, err = bare(ctx, req); err != nil {
			return err
		}
		return p.check()
	})
	return out, err
}

// guardStream authorizes a stream based on its first message.
func (s *Server) guardStream(ctx context.Context, h *handler, w Wire, bare func(context.Context, Wire) error) (err error) {
	first, err := w.Recv(h.newReq)
	if err != nil {
		return err
	}
	guarded := &guardedWire{Wire: w, first: first}
	if h.spec.needs(first).ofAgents() {
		if err := s.admitPeer(ctx, h.spec, first); err != nil {
			return err
		}
		return bare(WithPrincipal(ctx, nobody), guarded)
	}
	p, err := s.enter(ctx, h.spec, first)
	defer func() { p.Finish(err) }()
	if err != nil {
		return err
	}
	if !p.needs.once {
		guarded.pass = p
	}
	if h.spec.Forward == Leader { // Hold would audit a success before the result is known
		return bare(p, guarded)
	}
	err = p.Hold(func(ctx context.Context) error { return bare(ctx, guarded) })
	if guarded.answered.Load() && errors.Is(err, context.Canceled) {
		p.Finish(nil) // not a failure: callers hang up once they have their answer
	}
	return err
}

// guardedWire replays the first message, which the guard consumed, and rechecks the caller's permission for
// each further one.
type guardedWire struct {
	Wire
	first    Message
	pass     *Pass
	answered atomic.Bool
}

func (w *guardedWire) Recv(empty func() Message) (Message, error) {
	if m := w.first; m != nil {
		w.first = nil
		return m, nil
	}
	m, err := w.Wire.Recv(empty)
	if err == nil && w.pass != nil {
		err = w.pass.check()
	}
	return m, err
}

func (w *guardedWire) Send(m Message) error {
	if w.pass != nil {
		if err := w.pass.check(); err != nil {
			return err
		}
	}
	w.answered.Store(true)
	return w.Wire.Send(m)
}

// vouch resolves the caller's token for a call that another server is relaying to a node. The node then checks the
// principal's permissions. The leader's own work has no token, and needs what ServerOnly does, which admitHeaders has checked.
func (s *Server) vouch(ctx context.Context) context.Context {
	if s.cfg.Guard == nil {
		return ctx
	}
	if header(ctx, leaderKey) != "" {
		return WithPrincipal(ctx, leaderFor("the leader"))
	}
	who, err := s.cfg.Guard.Resolve(ctx, CredentialOf(ctx).Secret)
	if err != nil {
		who = nobody
	}
	return WithPrincipal(ctx, who)
}

// Listed is a registered method, for the table of permissions.
type Listed struct {
	Spec
	Stream     bool
	NewRequest func() Message
}

// Methods lists the registered methods by name.
func (s *Server) Methods() []Listed {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var out []Listed
	for _, name := range seq.SortedKeys(s.handlers) {
		h := s.handlers[name]
		out = append(out, Listed{h.spec, h.stream != nil, h.newReq})
	}
	return out
}
