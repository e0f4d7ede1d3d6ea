// Package frontdoor keeps the cluster reachable when a machine dies. The leader keeps the records of the connected DNS
// zones, chooses the holder of the floating address, and finds the hosts that lead only to dead machines.
//
// Contract and invariants:
//
//   - The state has only the connections. Which records are the cluster's is written in the zone itself, so a new leader and
//     a cluster from an old backup know it too.
//   - Other records are never changed, and a name in use never loses its last address.
//   - Clients are sent to the nodes that reach most instances. If all are equally bad, none is avoided.
//   - A restored cluster that is on hold calls no provider, and gives the floating address to no node. Nor does a cluster
//     whose backups were taken over by one with the same floating address.
//
// Example:
//
//	door := frontdoor.New(cfg)
//	door.Register(srv)
//	loop.RunTasks(term, state, log, door.LeaderTasks()...)
package frontdoor

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/routing"
)

// Host is the Raft host.
type Host interface {
	loop.Proposer
	ReadIndex(ctx context.Context) (uint64, error)
	Servers() ([]consensus.Server, uint64)
}

// Secrets encrypts and decrypts; see package secrets.
type Secrets interface {
	Sealer(ctx context.Context) (func(owner, plain string) string, error)
	OpenText(ctx context.Context, owner, text string) (string, error)
}

// Resolver is a net.Resolver.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupNS(ctx context.Context, name string) ([]*net.NS, error)
}

// Config is what a Door needs. Only Command and Unsure may be empty.
type Config struct {
	// Planning is set if nothing is to come of the writes, so that none reaches a zone.
	Planning bool

	Store    *state.Store
	Host     Host
	Secrets  Secrets
	Resolver Resolver
	// Cloudflare is the URL of that API, and Command the path of the user's program for DNS.
	Cloudflare, Command string
	// ServerName is in the certificates of all servers, and Servers returns the RPC addresses of the live ones.
	ServerName string
	Servers    func() []string
	// Unsure reports whether the leader is about to learn whether another cluster has replaced this one.
	Unsure func() bool
	Node   func(id string) rpc.Caller
	Logger *slog.Logger
}

// Door answers the calls of this package, and does the leader's work.
type Door struct {
	cfg    Config
	writer proposal.Writer

	mu      sync.Mutex // guards what the leader knows in its term
	leading bool
	zones   map[string]*outcome
	float   election
	verdict verdict
	// settled is when the verdict can be relied on.
	settled time.Time
	dead    map[string]string // by host, the dead machines that it leads to
}

// New makes a Door.
func New(cfg Config) *Door {
	return &Door{cfg: cfg, writer: proposal.Writer{Store: cfg.Store, Proposer: cfg.Host}}
}

// Register adds the handlers to srv.
func (d *Door) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.DNSStatus, d.status)
	rpc.Handle(srv, msg.DNSConnect, d.connect)
	rpc.Handle(srv, msg.DNSDisconnect, d.disconnect)
	rpc.Handle(srv, msg.StatusAddresses, d.addresses)
	rpc.Handle(srv, msg.IngressFloat, d.report)
}

// LeaderTasks begins a term of leadership, and returns its work.
func (d *Door) LeaderTasks() []loop.Task {
	d.reset(true)
	zones := loop.Continuous(d.keepZones, state.TableZones)
	zones.Close = func() { d.reset(false) }
	return []loop.Task{zones, d.watchHosts(), loop.Continuous(d.watchLinks, state.TableZones, state.TableIngressSettings)}
}

func (d *Door) reset(leading bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.leading = leading
	d.zones = map[string]*outcome{}
	d.float = election{}
	d.dead = nil
	d.verdict, d.settled = verdict{}, time.Now().Add(settleTime)
}

func held(snap *state.Snapshot) bool { return snap.SchedulerConfig().RestoreHold }

// yielded reports whether the floating address now belongs to the cluster that has replaced this one.
func yielded(snap *state.Snapshot) bool {
	c := snap.BackupConfig()
	return c != nil && c.Yielded != "" && c.Yielded == snap.IngressSettings().Floating()
}

var errHeld = errors.New("this cluster was restored and is on hold, so it leaves DNS and the floating address to the original")

func (d *Door) status(ctx context.Context, _ *msg.StatusRequest) (*msg.DNSStatusResponse, error) {
	if _, err := d.cfg.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	snap := d.cfg.Store.Snapshot()
	out := routing.DNSStatus{Floating: d.floating(snap)}
	avoided := d.lastVerdict().avoided
	for _, id := range seq.SortedKeys(avoided) {
		if n := snap.Node(id); n != nil {
			out.Avoided = append(out.Avoided, routing.NodeProblem{Node: n.Name, Problem: avoided[id]})
		}
	}
	for z := range snap.Zones() {
		last := d.outcomeOf(z)
		s := routing.ZoneStatus{Zone: *z, CheckedAt: last.at, Problem: last.problem}
		s.Secret = ""
		for _, name := range seq.SortedKeys(last.names) {
			s.Names = append(s.Names, last.names[name])
		}
		out.Zones = append(out.Zones, s)
	}
	return &msg.DNSStatusResponse{Status: out}, nil
}

func (d *Door) addresses(context.Context, *msg.StatusRequest) (*msg.AddressesResponse, error) {
	snap := d.cfg.Store.Snapshot()
	members, _ := d.cfg.Host.Servers() // also those that are down for the moment
	servers := hostsOf(seq.Map(members, func(s consensus.Server) string { return s.Addr }))
	out := routing.APIAddresses{ServerName: d.cfg.ServerName, Servers: servers}
	if held(snap) { // the stable ones lead to the original
		return &msg.AddressesResponse{Addresses: out}, nil
	}
	if address := snap.IngressSettings().Floating(); address != "" && d.lastVerdict().lonely == "" {
		out.Stable = []string{address}
	}
	for z := range snap.Zones() {
		out.Stable = append(out.Stable, apiName(z))
	}
	return &msg.AddressesResponse{Addresses: out}, nil
}

// hostsOf returns the sorted hosts of addresses with a port.
func hostsOf(addresses []string) []string {
	hosts := seq.Map(addresses, func(address string) string {
		host, _, _ := net.SplitHostPort(address)
		return host
	})
	slices.Sort(hosts)
	return slices.Compact(hosts)
}
