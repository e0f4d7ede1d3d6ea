// Package routes keeps the node's ingress proxy in step with the catalogue. It adds what the catalogue does not carry:
// the secrets, which it fetches from a server, and the ports that the node's tasks have.
//
// Contract and invariants:
//
//   - The proxy is told nothing before the first Publish, so it keeps what an earlier run of the agent told it.
//   - Routes and instances never wait for a secret.
//   - What comes from a variable is never written to disk.
//
// Example:
//
//	m := routes.New(routes.Config{Proxy: runner, ...})
//	go m.Run(ctx)
//	m.Publish(ctx, update)
package routes

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/ingress"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	// drainPoll is how often the proxy is polled while a stopping instance waits for in-flight requests to finish.
	drainPoll = 100 * time.Millisecond
	// statusPoll is how often a proxy is asked whether it works, and the retry interval if it could not start or bind a port.
	statusPoll = 2 * time.Second
	// answerPatience is how long a proxy may take over that question before DNS and the floating address avoid the node.
	answerPatience = 4 * time.Second
	// firewallPoll is how often a node with routes reads its firewall.
	firewallPoll = 15 * time.Second
	// syncTimeout limits the calls to the proxy. It is longer than the time after which the runner kills a proxy that hangs.
	syncTimeout = 30 * time.Second
)

// Proxy is the node's ingress process; see ingress.Runner.
type Proxy interface {
	Sync(ctx context.Context, t *routing.Table, changes *routing.Changes, yield map[int]string) (ingress.Status, error)
	Status(ctx context.Context) (ingress.Status, error)
	Ended() <-chan struct{}
}

// Config holds the dependencies of a Manager. All fields are required.
type Config struct {
	Proxy Proxy
	// Ports are the ports that the ingress listens on. If there are none, the ingress is disabled.
	Ports []int
	// File caches the certificates that the cluster has obtained, so that the node has them if it boots while the servers are unreachable.
	File string
	// Secrets fetches the routes' certificates and users from a server.
	Secrets func(context.Context, *msg.IngressSecretsRequest) (*msg.IngressSecretsResponse, error)
	// TaskPorts returns the ports of the node's allocations, by number.
	TaskPorts func() map[int]TaskPort
	// Firewall describes a firewall that closes the ports to all other machines or, if public is set, to the internet. It returns ""
	// if none does.
	Firewall func(public bool) string
	// Loopback is set if the node's own address is a loopback address, as a dev agent's is.
	Loopback bool
	// Bridge is the subnet of the node's containers that are not in the cluster's network.
	Bridge netip.Prefix
	// StatusChanged is called when the result of Status or Closed changes.
	StatusChanged func()
	Logger        *slog.Logger
}

// TaskPort identifies the job that uses a port of the node.
type TaskPort struct{ Namespace, JobID string }

// Update is a change in the part of the service catalogue that the ingress proxy needs. It is immutable.
type Update struct {
	// Full is set if the update replaces all earlier ones.
	Full bool
	// Entries are all that are in force. Added and Removed are their difference to those of the last update, unless Full is set.
	Entries, Added, Removed []*routing.Entry
	// Services, as in routing.Table, and Certificates have only what has changed. What is gone is nil.
	Services     map[string]*routing.Service
	Certificates map[string]*msg.CatalogCertificate

	// The remaining fields are always whole.
	Settings msg.CatalogIngress
	Logins   *routing.Logins
	// NodePorts maps the node ports of all services to their names.
	NodePorts map[int]string
	// Owners records who owns each address. It is nil unless a route leads to an address that is set explicitly in a job.
	// Machine is this node's number in Owners.
	Owners  *routing.Owners
	Machine int
}

// Manager keeps the proxy's routing table up to date.
type Manager struct {
	cfg     Config
	secrets *secrets
	recheck chan struct{}

	syncing        sync.Mutex // held during calls to the proxy; guards the fields below
	catalog        *Update    // the last one; nil before the first Publish
	table          *table
	yielded        map[int]string
	stale          bool           // the proxy may lack the newest table
	proxy          ingress.Status // the status that the proxy last reported
	askedAt        time.Time      // when the proxy was last asked for its status
	firewall       string         // the last result of Config.Firewall for all machines
	publicFirewall string         // and that for the internet
	firewallAt     time.Time

	mu      sync.Mutex
	status  ingress.Status
	closed  string
	proxied bool
}

// New makes a manager. It starts no process.
func New(cfg Config) *Manager {
	m := &Manager{cfg: cfg, recheck: make(chan struct{}, 1)}
	m.secrets = newSecrets(cfg)
	return m
}

// Publish hands an update to the proxy, and returns once the proxy uses it or has failed to. The first one must be full.
func (m *Manager) Publish(ctx context.Context, u *Update) {
	if len(m.cfg.Ports) == 0 {
		u = &Update{Full: true} // an empty catalogue stops a proxy left from before the ingress was disabled
	}
	m.syncing.Lock()
	defer m.syncing.Unlock()
	if u.Full {
		m.table = newTable(m.cfg)
	}
	m.catalog = u
	m.table.apply(u)
	m.secrets.want(u)
	m.stale = true
	m.sync(ctx)
	m.Recheck() // wake Run: there may be a new proxy process to watch, or requests to drain
}

// Recheck makes the manager look at the ports of the node's allocations again.
func (m *Manager) Recheck() { wake.Signal(m.recheck) }

// Status returns the proxy's last status. Its Problem also reports a firewall that blocks the ports.
func (m *Manager) Status() ingress.Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.status
}

// Closed returns the value of routing.AttrClosed.
func (m *Manager) Closed() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.closed
}

// Proxied reports whether the cluster has trusted proxies, which may be all that the firewall has to admit.
func (m *Manager) Proxied() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.proxied
}

// Run fetches secrets, and restarts a proxy that has died or hangs, until ctx ends.
func (m *Manager) Run(ctx context.Context) error {
	var fetching sync.WaitGroup
	defer fetching.Wait()
	fetched := make(chan struct{}, 1)
	fetching.Go(func() { m.secrets.run(ctx, func() { wake.Signal(fetched) }) })
	for {
		ended := m.cfg.Proxy.Ended()
		var poll <-chan time.Time
		if status := m.Status(); len(status.Draining) > 0 {
			poll = time.After(drainPoll)
		} else if status.Problem != "" || ended != nil {
			poll = time.After(statusPoll)
		}
		stale := false
		select {
		case <-ended:
			stale = wake.Sleep(ctx, drainPoll) // avoid a busy loop if the proxy keeps crashing
		case <-fetched:
			stale = true
		case <-m.recheck:
		case <-poll:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return nil
		}
		m.syncing.Lock()
		m.stale = m.stale || stale
		m.sync(ctx)
		m.syncing.Unlock()
	}
}

// sync sends the proxy a new table if it needs one, and records its status. The caller holds m.syncing.
func (m *Manager) sync(ctx context.Context) {
	if m.catalog == nil {
		return
	}
	// The firewall comes first, because the first deploy may be over, and have looked for warnings, before the proxy has started.
	closed := m.closedPorts()
	m.recordClosed()
	limited, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	var tasks map[int]TaskPort
	if len(m.catalog.Entries) > 0 {
		tasks = m.cfg.TaskPorts()
	}
	yield := m.takenPorts(tasks)
	m.secrets.handTo(m.table)
	hasNews := m.table.followPorts(m.catalog, tasks)
	status, err := m.proxy, error(nil)
	switch {
	case m.stale || hasNews || !maps.Equal(yield, m.yielded):
		status, err = m.cfg.Proxy.Sync(limited, &m.table.Table, m.table.unsent(), yield)
		m.table.markSent(err == nil)
	case len(status.Draining) > 0 || status.Problem != "" || time.Since(m.askedAt) >= statusPoll:
		status, err = m.askStatus(limited)
	}
	m.yielded = yield
	m.stale = err != nil
	if err != nil {
		status = ingress.Status{Problem: err.Error()}
	}
	m.proxy = status
	status.Problem = strings.Trim(status.Problem+"; "+closed, "; ")
	if ctx.Err() == nil {
		m.record(status)
	}
}

// askStatus returns the proxy's status, and meanwhile reports a proxy that is slow to give it. The caller holds m.syncing.
func (m *Manager) askStatus(ctx context.Context) (ingress.Status, error) {
	m.askedAt = time.Now()
	reported := make(chan struct{})
	late := time.AfterFunc(answerPatience, func() {
		defer close(reported)
		m.record(ingress.Status{Draining: m.proxy.Draining, Problem: "its proxy does not answer, and is replaced if that lasts"})
	})
	status, err := m.cfg.Proxy.Status(ctx)
	if !late.Stop() {
		<-reported
	}
	return status, err
}

// closedPorts describes a firewall that blocks clients from reaching the routes, or returns "". The caller holds m.syncing.
func (m *Manager) closedPorts() string {
	if len(m.catalog.Entries) == 0 {
		return ""
	}
	if time.Since(m.firewallAt) >= firewallPoll {
		m.firewall, m.publicFirewall = m.cfg.Firewall(false), m.cfg.Firewall(true)
		m.firewallAt = time.Now()
	}
	return m.firewall
}

func (m *Manager) record(status ingress.Status) {
	m.mu.Lock()
	before := m.status
	m.status = status
	m.mu.Unlock()
	if status.Problem != before.Problem && status.Problem != "" {
		m.cfg.Logger.Warn("the ingress does not fully work on this node", "error", status.Problem)
	}
	if status.Problem != before.Problem || !slices.Equal(status.Draining, before.Draining) {
		m.cfg.StatusChanged()
	}
}

// recordClosed notes whether the firewall keeps the routes' visitors out. The caller holds m.syncing.
func (m *Manager) recordClosed() {
	proxied := len(m.catalog.Settings.TrustedProxies) > 0
	closed := m.publicFirewall
	if proxied {
		closed = m.firewall
	}
	isPublic := func(e *routing.Entry) bool { return e.Served() && reach.OfHost(e.Host) == reach.Everybody }
	if closed != "" && !slices.ContainsFunc(m.catalog.Entries, isPublic) {
		closed = ""
	}
	m.mu.Lock()
	changed := closed != m.closed
	m.closed, m.proxied = closed, proxied
	m.mu.Unlock()
	if changed {
		m.cfg.StatusChanged()
	}
}
