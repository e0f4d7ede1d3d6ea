package rpc

import (
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/model"
)

// Pool holds one connection per address, made when first used and shared by all
// calls.
type Pool struct {
	security *port.Security
	logger   *slog.Logger

	mu     sync.Mutex
	conns  map[place]*conn
	former []*conn // connections that Redial replaced, kept for calls in flight
	closed bool
}

// place is a connection's destination: an address, and the region that the peer must belong to ("" for this
// agent's own).
type place struct{ addr, region string }

// NewPool makes an empty pool that dials through security.
func NewPool(security *port.Security, logger *slog.Logger) *Pool {
	return &Pool{security: security, logger: logger, conns: make(map[place]*conn)}
}

// Close ends all connections; calls in flight fail.
func (p *Pool) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for _, c := range p.former {
		c.close()
	}
	for at, c := range p.conns {
		c.close()
		delete(p.conns, at)
	}
}

// Redial makes further calls open new connections, which present the agent's current certificate. Calls in flight
// continue on the old ones.
func (p *Pool) Redial() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.former = slices.AppendSeq(p.former, maps.Values(p.conns))
	clear(p.conns)
}

// At returns a Caller for the server at addr (host:port). Any forwarding to the leader is done by that server.
func (p *Pool) At(addr string) Caller { return pooled{p, addr} }

type pooled struct {
	pool *Pool
	addr string
}

// Invoke implements Caller.
func (c pooled) Invoke(ctx context.Context, spec Spec, req Message, resp func() Message) (Message, error) {
	cn, err := c.pool.conn(place{addr: c.addr})
	if err != nil {
		return nil, err
	}
	return cn.Invoke(ctx, spec, req, resp)
}

// Open implements Caller.
func (c pooled) Open(ctx context.Context, spec Spec) (Wire, error) {
	cn, err := c.pool.conn(place{addr: c.addr})
	if err != nil {
		return nil, err
	}
	return cn.Open(ctx, spec)
}

func (p *Pool) conn(at place) (*conn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c, ok := p.conns[at]; ok {
		return c, nil
	}
	if p.closed {
		return nil, &notSent{cause: model.Errorf(model.CodeUnavailable, "the agent is shutting down")}
	}
	if !p.makeRoom() {
		return nil, &notSent{cause: model.Errorf(model.CodeUnavailable, "%d connections to other agents are in use, no more are opened", maxPoolConns)}
	}
	c, err := newConn(at.addr, false, func(ctx context.Context) (net.Conn, error) { return p.security.Dial(ctx, at.addr, at.region) })
	if err != nil {
		return nil, &notSent{cause: model.Errorf(model.CodeInvalid, "%w", err)}
	}
	p.conns[at] = c
	return c, nil
}

// makeRoom drops unused connections when the pool is full and reports whether
// there is room.
func (p *Pool) makeRoom() bool {
	if len(p.conns) < maxPoolConns {
		return true
	}
	for at, c := range p.conns {
		if st := c.cc.GetState(); st == connectivity.Idle || st == connectivity.TransientFailure {
			c.close()
			delete(p.conns, at)
		}
	}
	return len(p.conns) < maxPoolConns
}

// Servers is a Caller for any server in a changing list. It sticks to one server until that one becomes
// unreachable.
type Servers struct {
	pool   *Pool
	region string // the servers' region; "" for this agent's own
	list   func() []string

	mu      sync.Mutex
	current string
	bad     map[string]badServer
}

// badServer is a server that could not be reached lately.
type badServer struct {
	until   time.Time
	penalty time.Duration
}

// An unreachable server is avoided for a time that grows from badServerMin to badServerMax, unless all servers are
// unreachable.
const (
	badServerMin = 500 * time.Millisecond
	badServerMax = 10 * time.Second
)

// Servers returns a Caller for any of the RPC addresses that list returns at the time of each call. list must not
// block.
func (p *Pool) Servers(list func() []string) *Servers { return p.serversOf("", list) }

// serversOf is like Servers, for the servers of another region.
func (p *Pool) serversOf(region string, list func() []string) *Servers {
	return &Servers{pool: p, region: region, list: list, bad: make(map[string]badServer)}
}

// blame marks a server as bad for an exponentially growing time. The caller holds mu.
func (s *Servers) blame(addr string) {
	b := s.bad[addr]
	b.penalty = retry.Double(b.penalty, badServerMin, badServerMax)
	b.until = time.Now().Add(b.penalty)
	s.bad[addr] = b
	if s.current == addr {
		s.current = ""
	}
}

// candidates orders the servers: current, then good in random order, then bad.
func (s *Servers) candidates() []string {
	all := slices.Clone(s.list())
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(s.bad, func(addr string, _ badServer) bool { return !slices.Contains(all, addr) })
	rank := func(addr string) int {
		switch {
		case addr == s.current:
			return 0
		case now.Before(s.bad[addr].until):
			return 2
		}
		return 1
	}
	slices.SortStableFunc(all, func(a, b string) int { return rank(a) - rank(b) })
	return all
}

// warm dials all remaining servers of another region in parallel, unless the first is connected. If the link is
// down, their timeouts then overlap instead of adding up.
func (s *Servers) warm(left []string) {
	if s.region == "" {
		return
	}
	for i, addr := range left {
		c, err := s.pool.conn(place{addr, s.region})
		if err != nil || i == 0 && c.cc.GetState() == connectivity.Ready {
			return
		}
		c.cc.Connect()
	}
}

// try calls the function do on one server after another until one is reachable. If the call is safe to retry, it also moves on
// when a server reports that it is temporarily unavailable.
func (s *Servers) try(spec Spec, do func(*conn) error) error {
	err := error(&notSent{cause: model.Errorf(model.CodeUnavailable, "no servers are known")})
	all := s.candidates()
	for i, addr := range all {
		s.warm(all[i:])
		var c *conn
		if c, err = s.pool.conn(place{addr, s.region}); err == nil {
			err = do(c)
		}
		if isNotSent(err) {
			s.mu.Lock()
			s.blame(addr)
			s.mu.Unlock()
			continue
		}
		s.mu.Lock()
		s.current = addr
		delete(s.bad, addr)
		s.mu.Unlock()
		if err == nil || !spec.retriable() || model.CodeOf(err) != model.CodeUnavailable {
			return err
		}
	}
	return err
}

// Invoke implements Caller.
func (s *Servers) Invoke(ctx context.Context, spec Spec, req Message, resp func() Message) (Message, error) {
	var out Message
	err := s.try(spec.of(req), func(c *conn) error {
		var err error
		out, err = c.Invoke(ctx, spec, req, resp)
		return err
	})
	return out, err
}

// Open implements Caller.
func (s *Servers) Open(ctx context.Context, spec Spec) (Wire, error) {
	var out Wire
	err := s.try(spec, func(c *conn) error {
		var err error
		out, err = c.Open(ctx, spec)
		return err
	})
	return out, err
}
