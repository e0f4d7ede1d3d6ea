package rpc

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// DefaultMaxTunnels limits the nodes connected to one server. It lets a single surviving server take a fleet of
// ten thousand.
const DefaultMaxTunnels = 12_000

// TunnelsConfig is what Tunnels needs.
type TunnelsConfig struct {
	// Authorize checks who opens a tunnel; nil accepts all. Its error reaches
	// the node.
	Authorize func(ctx context.Context, hello NodeHello) error
	// Max bounds the number of tunnels; zero means DefaultMaxTunnels.
	Max int
	// Logger receives tunnel errors.
	Logger *slog.Logger
}

// Tunnels are the client agents connected to this server, by node id.
type Tunnels struct {
	cfg TunnelsConfig

	mu     sync.Mutex
	byNode map[string]*tunnel

	heard sync.Mutex        // guards where
	where map[string]string // node id to the server that last had its tunnel
}

// maxWhere limits the cache of which server each node is connected to. The cache is cleared when it is full.
const maxWhere = 100_000

// tunnel is the tunnel of one connected node.
type tunnel struct {
	caller *lazyConn
	close  func() // closes the tunnel
}

// NewTunnels makes an empty registry.
func NewTunnels(cfg TunnelsConfig) *Tunnels {
	cfg.Max = cmp.Or(cfg.Max, DefaultMaxTunnels)
	return &Tunnels{cfg: cfg, byNode: make(map[string]*tunnel), where: make(map[string]string)}
}

// Get returns a Caller for a node that is connected to this server.
func (t *Tunnels) Get(nodeID string) (Caller, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	tn, ok := t.byNode[nodeID]
	if !ok {
		return nil, false
	}
	return tn.caller, true
}

// Nodes lists the ids of the nodes connected here, sorted.
func (t *Tunnels) Nodes() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return seq.SortedKeys(t.byNode)
}

func (t *Tunnels) add(nodeID string, tn *tunnel) {
	t.mu.Lock()
	old := t.byNode[nodeID]
	t.byNode[nodeID] = tn
	t.mu.Unlock()
	if old != nil {
		old.close()
	}
}

func (t *Tunnels) remove(nodeID string, tn *tunnel) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byNode[nodeID] == tn {
		delete(t.byNode, nodeID)
	}
}

// serve handles one node's tunnel stream until it ends.
func (t *Tunnels) serve(ctx context.Context, st *Stream[tunnelFrame, tunnelFrame], owner *tally) error {
	hello, err := st.Recv()
	if err != nil {
		return err
	}
	if hello.nodeID == "" {
		return model.Errorf(model.CodeInvalid, "a tunnel needs a node id")
	}
	if t.cfg.Authorize != nil {
		if err := t.cfg.Authorize(ctx, NodeHello{NodeID: hello.nodeID, Secret: hello.secret}); err != nil {
			return err
		}
	}
	t.mu.Lock()
	full := len(t.byNode) >= t.cfg.Max
	t.mu.Unlock()
	if full {
		return model.Errorf(model.CodeUnavailable, "this server already serves %d nodes, its limit", t.cfg.Max)
	}
	if err := st.Send(&tunnelFrame{}); err != nil {
		return err
	}
	tc := newTunnelConn(st, nil, owner)
	lazy := &lazyConn{name: "node " + hello.nodeID, nc: tc}
	tn := &tunnel{caller: lazy, close: func() { _ = tc.Close() }}
	t.add(hello.nodeID, tn)
	defer lazy.close()
	defer t.remove(hello.nodeID, tn)
	defer tn.close()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-tc.closed:
		return model.Errorf(model.CodeUnavailable, "the node opened another tunnel, or this one broke")
	case <-tc.broken:
		if errors.Is(tc.end, io.EOF) {
			return nil
		}
		return tc.end
	}
}

// lazyConn is the gRPC client of a tunnel, made when first used: most tunnels of
// a large fleet idle, and a client costs several goroutines.
type lazyConn struct {
	name string
	nc   net.Conn

	mu     sync.Mutex
	conn   *conn
	closed bool
}

// get returns the client.
func (l *lazyConn) get() (*conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.closed:
		return nil, &notSent{cause: model.Errorf(model.CodeUnavailable, "%s has disconnected", l.name)}
	case l.conn != nil:
		return l.conn, nil
	}
	var once sync.Once
	c, err := newConn(l.name, true, func(context.Context) (net.Conn, error) {
		err := error(net.ErrClosed) // a tunnel can be dialled only once
		once.Do(func() { err = nil })
		return l.nc, err
	})
	if err != nil {
		return nil, &notSent{cause: model.Errorf(model.CodeInternal, "%w", err)}
	}
	l.conn = c
	return c, nil
}

func (l *lazyConn) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	if l.conn != nil {
		l.conn.close()
	}
}

// Invoke implements Caller.
func (l *lazyConn) Invoke(ctx context.Context, spec Spec, req Message, resp func() Message) (Message, error) {
	c, err := l.get()
	if err != nil {
		return nil, err
	}
	return c.Invoke(ctx, spec, req, resp)
}

// Open implements Caller.
func (l *lazyConn) Open(ctx context.Context, spec Spec) (Wire, error) {
	c, err := l.get()
	if err != nil {
		return nil, err
	}
	return c.Open(ctx, spec)
}

// Node returns a Caller for a client agent. If this server does not hold the node's tunnel, it asks the other
// servers. Calls to a node that is not connected fail with CodeUnavailable.
func (s *Server) Node(nodeID string) Caller { return nodeCaller{srv: s, nodeID: nodeID} }

// ReadyNode is like Node, but for a node that is known to have registered. The stream through which servers call a node may
// open a moment after its registration, so calls wait for it.
func (s *Server) ReadyNode(nodeID string) Caller {
	return nodeCaller{srv: s, nodeID: nodeID, until: time.Now().Add(tunnelWait)}
}

const tunnelWait, tunnelLook = 2 * time.Second, 100 * time.Millisecond

type nodeCaller struct {
	srv    *Server
	nodeID string
	until  time.Time // how long to wait for the tunnel to open
}

// Invoke implements Caller.
func (n nodeCaller) Invoke(ctx context.Context, spec Spec, req Message, resp func() Message) (Message, error) {
	return atNode(ctx, n, func(ctx context.Context, c Caller) (Message, error) {
		return c.Invoke(ctx, spec, req, resp)
	})
}

// Open implements Caller.
func (n nodeCaller) Open(ctx context.Context, spec Spec) (Wire, error) {
	return atNode(ctx, n, func(ctx context.Context, c Caller) (Wire, error) {
		// Opening a stream does not reveal whether this server has the tunnel, so ping first, while another server
		// can still be tried.
		if _, err := Ping.Call(ctx, c, new(Nothing)); err != nil {
			return nil, err
		}
		return c.Open(ctx, spec)
	})
}

// atNode calls the function do with a connection to the node. If the node is not connected to this server, it tries the other
// servers in turn until it finds the one that the node is connected to.
func atNode[T any](ctx context.Context, n nodeCaller, do func(context.Context, Caller) (T, error)) (T, error) {
	var zero T
	t := n.srv.cfg.Tunnels
	if c, ok := t.Get(n.nodeID); ok {
		return do(ctx, c)
	}
	if n.srv.cfg.Router != nil {
		passed := outgoing(ctx, nodeKey, n.nodeID)
		if ctx.Value(leaderCtx{}) != nil {
			passed = outgoing(passed, leaderKey, "true")
		}
		for _, addr := range t.guess(n.nodeID, n.srv.cfg.Router.Servers()) {
			out, err := do(passed, n.srv.cfg.Pool.At(addr))
			if errors.Is(err, errNotHere) || isNotSent(err) {
				continue
			}
			t.remember(n.nodeID, addr)
			return out, err
		}
	}
	if time.Now().Before(n.until) && wake.Sleep(ctx, tunnelLook) {
		return atNode(ctx, n, do)
	}
	return zero, &notSent{cause: model.Errorf(model.CodeUnavailable, "node %s is not connected to any server", n.nodeID)}
}

// guess orders the servers to try, starting with the one that the node was last connected to.
func (t *Tunnels) guess(nodeID string, servers []string) []string {
	t.heard.Lock()
	last := t.where[nodeID]
	t.heard.Unlock()
	servers = slices.Clone(servers)
	if i := slices.Index(servers, last); i > 0 {
		servers[0], servers[i] = servers[i], servers[0]
	}
	return servers
}

func (t *Tunnels) remember(nodeID, addr string) {
	t.heard.Lock()
	defer t.heard.Unlock()
	if len(t.where) >= maxWhere {
		clear(t.where)
	}
	t.where[nodeID] = addr
}

// passToNode carries a call or stream on to a node connected here, undecoded.
func (s *Server) passToNode(st grpc.ServerStream, nodeID, name string) error {
	if s.cfg.Tunnels == nil {
		return errNotHere
	}
	s.cfg.Tunnels.mu.Lock()
	tn := s.cfg.Tunnels.byNode[nodeID]
	s.cfg.Tunnels.mu.Unlock()
	if tn == nil {
		return errNotHere
	}
	c, err := tn.caller.get()
	if err != nil {
		return err
	}
	out, err := c.open(s.vouch(st.Context()), methodPrefix+name)
	if err != nil {
		return err
	}
	return s.splice(st, out)
}
