// Package session keeps a node connected to the servers. One stream to one server carries the registration, lease renewals,
// assignments and status reports. A second stream, the tunnel, lets the servers call the node's RPC handlers.
//
//	Register ─▶ Registered ─▶ { Assign, Catalog, Renewed, Reported }*
//	                          { Renew, Report, Synced, Update }*
//
// Contract and invariants:
//
//   - Losing the servers changes nothing on the node. A broken session is reopened with the next server.
//     After each round through all servers there is a growing pause, with jitter (Rota).
//   - In a new session every unconfirmed report is sent again; the servers answer
//     with the full assignment.
//   - A server that has more sessions than others asks some nodes to move to another one. A node does so
//     unless its tunnel is in use.
//   - A server that does not confirm the lease for its whole duration is left for
//     another one, if there is another.
//   - The node's lease counts from when the newest confirmed renewal was sent
//     (model.HeldLease); a registration does not extend it.
//   - A changed description of the node is sent as soon as it changes.
//
// Example:
//
//	s := session.New(session.Config{Servers: servers, Node: board.Node, Apply: set.Apply, ...})
//	err := s.Run(ctx)
package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/client/report"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// PauseMin and PauseMax bound the backoff between attempts to open a session. PauseMax is shorter
	// than a lease, so that after a long outage every node reconnects before the servers mark it down.
	PauseMin = 20 * time.Millisecond
	PauseMax = 1700 * time.Millisecond
	// distrust is how long a server is avoided after a session with it ended, if there are others.
	distrust = 10 * time.Second
	// RegisterTimeout bounds the wait for a registration, and allows for a leader election. The shorter
	// RegisterPatience applies if there is another server, which may be able to reach the leader.
	RegisterTimeout  = 15 * time.Second
	RegisterPatience = 3 * time.Second
	// Silence is how long a server may stay silent after a renewal was due before the node pings it. Strikes is how
	// many pings, each with ProbeTimeout, it may miss before the node abandons it. So a node leaves a stopped or
	// partitioned server before its lease expires, but a thousand nodes do not all leave one that is merely busy. In
	// large clusters, where nodes renew rarely, both waits grow to half the renewal interval.
	Silence       = 700 * time.Millisecond
	ProbeTimeout  = time.Second
	ProbeInterval = 500 * time.Millisecond
	Strikes       = 2
	// A lease renewal is delayed so that it coincides with those of the server's other nodes. The constant "together"
	// is the longest such delay, which is also limited to 1/waitShare of the renewal interval.
	together  = 150 * time.Millisecond
	waitShare = 8
	// tunnelPause is the delay before reopening the tunnel, the stream through which servers call this node.
	tunnelPause = 500 * time.Millisecond
)

// Servers is the set of servers that a node may connect to.
type Servers interface {
	// Addrs are the known servers, none while none are known.
	Addrs() []string
	// At returns a caller for the server at addr.
	At(addr string) rpc.Caller
}

// Config holds the dependencies of a Session.
type Config struct {
	Servers Servers
	// Others, if set, returns servers that are tried only after those of Servers.
	Others func() []string
	// Node returns the node's current description, including its secret. changed is closed when there is a newer
	// one.
	Node func() (node *model.Node, changed <-chan struct{})
	// Reports queues the allocation updates to send.
	Reports *report.Queue
	// Apply receives the node's assignments. Confirmed receives the allocation updates that the servers have
	// committed.
	Apply     func(context.Context, *msg.NodeAssign) error
	Confirmed func([]*model.AllocUpdate)
	// Catalog receives the cluster's service catalogue. It may be nil.
	Catalog Catalog
	// Handlers serves the servers' calls through the tunnel. If it is nil, no tunnel is opened.
	Handlers *rpc.Server
	// Lease is the node's lease. If it is nil, the session creates one.
	Lease *Lease
	// Registered, if set, is called whenever a session has been established.
	Registered func()
	// Guarded is called, if set, whenever a server says that access control is on.
	Guarded func()
	Logger  *slog.Logger
}

// Session keeps one session open.
type Session struct {
	cfg Config

	mu      sync.Mutex
	learned []string // server addresses learned at the last registration
	server  string   // the server of the current session, or ""
}

// New makes a Session; Run opens it.
func New(cfg Config) *Session {
	if cfg.Lease == nil {
		cfg.Lease = NewLease(time.Time{}, 0, time.Now, nil)
	}
	return &Session{cfg: cfg}
}

// Server returns the server of the current session, or "" if there is none.
func (s *Session) Server() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.server
}

// Servers returns all servers that the node knows of.
func (s *Session) Servers() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := slices.Clone(s.cfg.Servers.Addrs())
	more := s.learned
	if s.cfg.Others != nil {
		more = slices.Concat(more, s.cfg.Others())
	}
	for _, addr := range more {
		seq.AddOnce(&all, addr)
	}
	return all
}

// Run keeps a session open until ctx ends.
func (s *Session) Run(ctx context.Context) error {
	var rota Rota
	next := "" // the server to which the previous server redirected this node
	for ctx.Err() == nil {
		addr := next
		next = ""
		if addr == "" {
			addr = rota.Next(time.Now(), s.cfg.Servers.Addrs(), s.Servers(), rand.IntN)
		}
		if addr == "" {
			wake.Sleep(ctx, retry.Jitter(PauseMin))
			continue
		}
		established, err := s.once(ctx, addr)
		if ctx.Err() != nil {
			return nil
		}
		pause := rota.Ended(time.Now(), addr, established, s.Servers())
		if m := (*moved)(nil); errors.As(err, &m) {
			next = m.to
			s.cfg.Logger.Info("the session moved to another server", "from", addr, "to", next)
			continue
		}
		s.cfg.Logger.Warn("session with server ended", "server", addr, "error", err, "again_in", pause)
		wake.Sleep(ctx, retry.Jitter(pause))
	}
	return nil
}

// moved is the error that ends a session when the server redirects the node to another one.
type moved struct{ to string }

func (m *moved) Error() string { return "the server asked to go on with " + m.to }

// once runs one session to its end. established is true if the node registered.
func (s *Session) once(ctx context.Context, addr string) (established bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	caller := s.cfg.Servers.At(addr)
	stream, err := msg.NodeSession.Open(ctx, caller)
	if err != nil {
		return false, err
	}
	defer stream.Close()
	c := &connection{s: s, stream: stream, confirmed: time.Now(), begun: time.Now(), due: time.NewTimer(time.Hour)}
	defer c.due.Stop()
	c.pace(model.LeaseTTL, 0)
	var wg sync.WaitGroup
	defer wg.Wait()
	run := func(f func(context.Context) error) {
		wg.Go(func() {
			if err := f(ctx); err != nil {
				cancel(err)
			}
		})
	}
	run(func(ctx context.Context) error { return c.probe(ctx, caller) })
	node, changed := s.cfg.Node()
	s.cfg.Lease.back()
	registered, err := c.register(ctx, cancel, node)
	if err != nil {
		err = cause(ctx, err)
		cancel(nil)
		return false, err
	}
	ttl := cmp.Or(registered.LeaseTTL, model.LeaseTTL)
	s.cfg.Lease.begin(ttl)
	c.pace(ttl, registered.Every)
	s.setServer(addr, registered.Servers)
	defer s.setServer("", nil)
	s.cfg.Reports.Reset()
	run(c.receive)
	run(c.renew)
	run(c.report)
	run(func(ctx context.Context) error { return c.describe(ctx, changed) })
	if s.cfg.Catalog != nil {
		run(c.confirmCatalog)
	}
	if s.cfg.Handlers != nil {
		run(func(ctx context.Context) error { return s.tunnel(ctx, caller, node) })
	}
	<-ctx.Done()
	stream.Close()
	return true, context.Cause(ctx)
}

// mayMove reports whether the node accepts a redirect to another server. It does only if it knows that server, and no log or
// exec stream would be interrupted.
func (s *Session) mayMove(to string) bool {
	return slices.Contains(s.cfg.Servers.Addrs(), to) && to != s.Server() && (s.cfg.Handlers == nil || !s.cfg.Handlers.Busy())
}

// setServer records the server of the current session.
func (s *Session) setServer(addr string, servers []string) {
	s.mu.Lock()
	s.server = addr
	if len(servers) > 0 {
		s.learned = servers
	}
	s.mu.Unlock()
	if addr != "" && s.cfg.Registered != nil {
		s.cfg.Registered()
	}
}

// cause returns the reason why ctx was cancelled, if one was given, and otherwise err.
func cause(ctx context.Context, err error) error {
	if why := context.Cause(ctx); why != nil && !errors.Is(why, context.Canceled) {
		return why
	}
	return err
}

// tunnel keeps the tunnel open for as long as the session lasts.
func (s *Session) tunnel(ctx context.Context, caller rpc.Caller, node *model.Node) error {
	for ctx.Err() == nil {
		err := rpc.ServeTunnel(ctx, caller, rpc.NodeHello{NodeID: node.ID, Secret: node.SecretID}, s.cfg.Handlers)
		if ctx.Err() != nil {
			return nil
		}
		s.cfg.Logger.Debug("tunnel ended", "error", err)
		wake.Sleep(ctx, tunnelPause)
	}
	return nil
}

// connection is the stream of one session.
type connection struct {
	s      *Session
	stream *rpc.Stream[msg.NodeUp, msg.NodeDown]
	sendMu sync.Mutex
	ttl    atomic.Int64 // lease duration, in nanoseconds
	every  atomic.Int64 // renewal interval, in nanoseconds
	due    *time.Timer  // fires when the next renewal is due
	sent   atomic.Int64 // when the newest renewal went out, nanoseconds since begun
	begun  time.Time

	catalogued atomic.Bool // the server sends the catalogue

	mu        sync.Mutex
	confirmed time.Time // when the server last confirmed the lease; used to detect a dead server
}

func (c *connection) send(m *msg.NodeUp) error {
	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	return c.stream.Send(m)
}

// register sends the first message and waits for its answer.
func (c *connection) register(ctx context.Context, cancel context.CancelCauseFunc, node *model.Node) (*msg.NodeRegistered, error) {
	limit := RegisterTimeout
	if len(c.s.Servers()) > 1 {
		limit = RegisterPatience
	}
	timer := time.AfterFunc(limit, func() {
		cancel(model.Errorf(model.CodeUnavailable, "no answer to the registration within %v", limit))
	})
	defer timer.Stop()
	if err := c.send(&msg.NodeUp{Register: &msg.NodeRegister{Node: node}}); err != nil {
		if _, why := c.stream.Recv(); why != nil {
			err = why // the server's error says more than "the stream has ended"
		}
		return nil, err
	}
	m, err := c.stream.Recv()
	if err != nil {
		return nil, err
	}
	if m.Registered == nil {
		return nil, errors.New("protocol error: the first message is not the answer to the registration")
	}
	c.confirm()
	return m.Registered, ctx.Err()
}

// receive handles what the server sends.
func (c *connection) receive(ctx context.Context) error {
	for {
		m, err := c.stream.Recv()
		if err != nil {
			return fmt.Errorf("the server ended the session: %w", err)
		}
		if m.Guarded && c.s.cfg.Guarded != nil {
			c.s.cfg.Guarded()
		}
		switch {
		case m.Assign != nil:
			if err := c.s.cfg.Apply(ctx, m.Assign); err != nil {
				return err
			}
		case m.Catalog != nil && c.s.cfg.Catalog != nil:
			c.catalogued.Store(true)
			c.s.cfg.Catalog.Apply(m.Catalog)
		case m.Renewed != nil:
			c.confirm()
			c.s.cfg.Lease.confirmed(m.Renewed.Seq, m.Renewed.TTL)
			if m.Renewed.Every > 0 {
				c.pace(cmp.Or(m.Renewed.TTL, time.Duration(c.ttl.Load())), m.Renewed.Every)
			}
			c.postpone()
		case m.Reported != nil:
			c.s.cfg.Confirmed(c.s.cfg.Reports.Acked(m.Reported.Seq))
		case m.Move != nil:
			if c.s.mayMove(m.Move.Server) {
				return &moved{m.Move.Server}
			}
		case m.Registered != nil: // the server registered the node again
			c.confirm()
		}
	}
}

// pace sets the lease duration and the renewal interval.
func (c *connection) pace(ttl, every time.Duration) {
	if every <= 0 || every > ttl/2 {
		every = model.LeaseInterval(ttl, 0)
	}
	c.ttl.Store(int64(ttl))
	c.every.Store(int64(every))
}

func (c *connection) confirm() {
	c.mu.Lock()
	c.confirmed = time.Now()
	c.mu.Unlock()
}

func (c *connection) sinceConfirmed() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.confirmed)
}

// probe pings a silent server, and abandons it if it does not answer and there are other servers.
func (c *connection) probe(ctx context.Context, caller rpc.Caller) error {
	for missed := 0; ctx.Err() == nil; {
		every := time.Duration(c.every.Load())
		wait := every + max(Silence, every/2) - c.sinceConfirmed()
		if wait <= 0 && len(c.s.Servers()) < 2 {
			wait = ProbeInterval
		}
		if wait > 0 {
			missed = 0
			wake.Sleep(ctx, wait)
			continue
		}
		next := time.Now().Add(ProbeInterval)
		asked, cancel := context.WithTimeout(ctx, max(ProbeTimeout, every/2))
		_, err := rpc.Ping.Call(asked, caller, &rpc.Nothing{})
		cancel()
		if err == nil || ctx.Err() != nil {
			missed = 0
		} else {
			missed++
		}
		if missed == Strikes {
			return model.Errorf(model.CodeUnavailable, "the server does not answer any more: %w", err)
		}
		wake.Sleep(ctx, time.Until(next))
	}
	return nil
}

// renew sends lease renewals, and abandons a server that does not confirm them. The first is sent at once, because
// registering does not extend the lease.
func (c *connection) renew(ctx context.Context) error {
	for seq := uint64(1); ; seq++ {
		c.sent.Store(int64(time.Since(c.begun)))
		c.due.Reset(time.Duration(c.every.Load()))
		c.s.cfg.Lease.sent(seq) // record the time before sending: the lease counts from here
		if err := c.send(&msg.NodeUp{Renew: &msg.NodeRenew{Seq: seq}}); err != nil {
			return err
		}
		select {
		case <-c.due.C:
		case <-ctx.Done():
			return nil
		}
		every := time.Duration(c.every.Load())
		if silent := c.sinceConfirmed(); silent > time.Duration(c.ttl.Load())+every && len(c.s.Servers()) > 1 {
			return model.Errorf(model.CodeUnavailable, "the server has not confirmed the lease for %v", silent.Round(time.Millisecond))
		}
	}
}

// postpone moves the next renewal to one interval after the last confirmation, if that came promptly. A server
// confirms leases in batches, so this makes its nodes renew in batches too, which saves it wake-ups, the main cost
// of a renewal. A late confirmation, as after an election, is ignored, or all nodes would end up in one batch.
func (c *connection) postpone() {
	every := time.Duration(c.every.Load())
	took := time.Since(c.begun) - time.Duration(c.sent.Load())
	if took < min(together, every/waitShare) {
		c.due.Reset(every)
	}
}

// report sends allocation status updates as they are queued.
func (c *connection) report(ctx context.Context) error {
	for {
		seq, updates, err := c.s.cfg.Reports.Next(ctx)
		if err != nil {
			return nil // the session ends
		}
		if len(updates) == 0 {
			continue
		}
		if err := c.send(&msg.NodeUp{Report: &msg.NodeReport{Seq: seq, Updates: updates}}); err != nil {
			return err
		}
	}
}

// describe sends the node's description whenever it changes.
func (c *connection) describe(ctx context.Context, changed <-chan struct{}) error {
	for {
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
		var node *model.Node
		node, changed = c.s.cfg.Node()
		if err := c.send(&msg.NodeUp{Update: node}); err != nil {
			return err
		}
	}
}
