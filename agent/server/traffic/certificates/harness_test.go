package certificates

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/tenancy"
)

const (
	shop     = "shop.example.com"
	patience = time.Minute
)

var proof = msg.NodeProof{NodeID: "n1", SecretID: "secret"}

// cluster is one server with a log in memory, and a clock that the test can advance.
type cluster struct {
	*memlog.Log
	t        *testing.T
	handlers *Handlers
	caller   rpc.Caller
	ahead    atomic.Int64
	// served is what the nodes answer challenges from. It follows the state only when the leader waits for them.
	served atomic.Pointer[state.Snapshot]
	writes sync.Mutex // keeps the test's own transactions in the order of the log
	stop   func()
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{Log: memlog.New(), t: t, stop: func() {}}
	c.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "other"}})
	c.Must(&fsm.RegisterNode{Node: &model.Node{ID: proof.NodeID, SecretID: proof.SecretID, Name: "one"}})
	c.served.Store(c.Store.Snapshot())
	c.loseKeys()
	t.Cleanup(func() { c.stop() })
	return c
}

func (c *cluster) Servers() ([]consensus.Server, uint64) {
	return []consensus.Server{{ID: "a", Voter: true}}, 1
}

func (c *cluster) Propose(ctx context.Context, cmds ...fsm.Command) ([]fsm.Outcome, error) {
	c.writes.Lock()
	defer c.writes.Unlock()
	return c.Log.Propose(ctx, cmds...)
}

func (c *cluster) now() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }

// loseKeys replaces the server with one that has no sealing keys.
func (c *cluster) loseKeys() {
	c.stop()
	logger := slog.New(slog.NewTextHandler(c.t.Output(), nil))
	sealing := secrets.New(secrets.Config{ID: "a", Store: c.Store, Host: c, Logger: logger})
	c.handlers = New(Config{
		Store: c.Store, Host: c, Secrets: sealing, Now: c.now, Logger: logger,
		AwaitNodes: func(ctx context.Context, index uint64) error {
			c.writes.Lock()
			defer c.writes.Unlock()
			c.served.Store(c.Store.Snapshot())
			return nil
		},
		Lookup: func(context.Context, string) ([]netip.Addr, error) { return nil, &net.DNSError{IsNotFound: true} },
	})
	srv := rpc.NewServer(rpc.Config{})
	sealing.Register(srv)
	c.handlers.Register(srv)
	c.caller = srv.Caller()
}

// lead ends the leader's term, and begins another.
func (c *cluster) lead() {
	c.stop()
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	handlers := c.handlers
	running.Go(func() { loop.RunTasks(ctx, handlers.cfg.Store, handlers.cfg.Logger, handlers.LeaderTask()) })
	c.stop = func() {
		cancel()
		running.Wait()
	}
}

// advance sets the clock, and begins a term so that the leader notices.
func (c *cluster) advance(to int64) {
	c.stop()
	c.ahead.Store(to - time.Now().UnixNano())
	c.lead()
}

// once runs a single pass of a leader, and waits for the orders that it starts.
func (c *cluster) once(l *leader) error {
	err := l.tend(c.t.Context())
	l.workers.running.Wait()
	return err
}

// settle is once for a new leader.
func (c *cluster) settle() {
	c.t.Helper()
	c.stop()
	l := c.handlers.newLeader()
	defer l.close()
	if err := c.once(l); err != nil {
		c.t.Fatal(err)
	}
}

// settleAt is settle at a later time.
func (c *cluster) settleAt(at int64) {
	c.t.Helper()
	c.ahead.Store(at - time.Now().UnixNano())
	c.settle()
}

func (c *cluster) transact(change func(*state.Txn)) {
	c.writes.Lock()
	defer c.writes.Unlock()
	x := c.Store.Begin(c.Store.Snapshot().Index())
	change(x)
	x.Publish()
}

// route replaces all routes with one for each host.
func (c *cluster) route(namespace string, r model.Route, hosts ...string) {
	c.transact(func(x *state.Txn) {
		for _, e := range slices.Collect(x.Routes()) {
			x.Delete(e)
		}
		for i, host := range hosts {
			x.Put(&routing.Entry{Namespace: namespace, JobID: "web", Number: i, Host: host, Route: &r})
		}
	})
}

func (c *cluster) publish(hosts ...string) { c.route(model.DefaultNamespace, model.Route{}, hosts...) }

func (c *cluster) configure(s routing.Settings) { c.transact(func(x *state.Txn) { x.Put(&s) }) }

func (c *cluster) putVariable(path string, items map[string]string) {
	c.t.Helper()
	if _, err := msg.VariablePut.Call(c.t.Context(), c.caller, &msg.VariableRequest{Path: path, Items: items}); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) row(host string) *routing.Certificate { return c.Store.Snapshot().Certificate(host) }

// await returns a host's row once it meets a condition.
func (c *cluster) await(host string, done func(*routing.Certificate) bool) *routing.Certificate {
	c.t.Helper()
	changes := c.Store.Watch(state.TopicTable(state.TableCertificates))
	defer changes.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	for {
		row := c.row(host)
		if row != nil && done(row) {
			return row
		}
		if changes.Wait(ctx) != nil {
			c.t.Fatalf("%s stays at %+v", host, row)
		}
	}
}

func (c *cluster) fetch(hosts, variables []string) *msg.IngressSecretsResponse {
	c.t.Helper()
	resp, err := msg.IngressSecrets.Call(c.t.Context(), c.caller, &msg.IngressSecretsRequest{NodeProof: proof, Hosts: hosts, Variables: variables})
	if err != nil {
		c.t.Fatal(err)
	}
	return resp
}

// verify checks that a node gets a pair for the host which a client with these roots accepts.
func (c *cluster) verify(host string, roots *x509.CertPool) {
	c.t.Helper()
	got := c.fetch([]string{host}, nil).KeyPairs[host]
	if got == nil {
		c.t.Fatalf("nodes get no certificate for %s: %+v", host, c.row(host))
	}
	pair, err := tls.X509KeyPair(got.Chain, got.Key)
	if err != nil {
		c.t.Fatal(err)
	}
	options := x509.VerifyOptions{DNSName: host, Roots: roots, Intermediates: x509.NewCertPool(), CurrentTime: c.now()}
	if host == model.AnyHost {
		options.DNSName = ""
	}
	options.Intermediates.AppendCertsFromPEM(got.Chain)
	if _, err := pair.Leaf.Verify(options); err != nil {
		c.t.Errorf("%s: %v", host, err)
	}
}

func (c *cluster) ownRoots() *x509.CertPool {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.Store.Snapshot().IngressAuthority().Certificate)
	return roots
}

func (c *cluster) retry(namespace, host string) error {
	r := &msg.NameRequest{Name: host}
	r.Namespace = namespace
	_, err := c.handlers.retry(c.t.Context(), r)
	return err
}
