// Package peering keeps a node in the cluster's WireGuard overlay network. It passes the peers from the catalogue to the
// network plugin. It tells the servers the node's public key, its address, and when it needs more blocks of IP addresses.
//
// Contract and invariants:
//
//   - The plugin is told nothing before the first Apply: it keeps what an earlier run of the agent told it.
//   - After an error, and when its process is new, the plugin gets all peers. Otherwise it gets the changes.
//   - A node joins only once the plugin has accepted the range.
//   - While the network is off, nothing runs and no key exists.
//
// Example:
//
//	p := peering.New(peering.Config{NodeID: id, Plugin: provider.Running, ...})
//	go p.Run(ctx)
//	p.Apply(ctx, change) // from the catalogue
package peering

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// checkInterval is how often the plugin's status is read and failed calls are retried.
	checkInterval = 5 * time.Second
	// callTimeout bounds a call to the plugin or a server, and probeTimeout a probe.
	callTimeout  = 30 * time.Second
	probeTimeout = 5 * time.Second
	// joinPatience is how long new networks wait for the node's first address block.
	joinPatience = 10 * time.Second
)

// Config holds the dependencies of a Node. All fields are required.
type Config struct {
	NodeID string
	// KeyFile holds the private key, which is made when it is first needed.
	KeyFile string
	// Address is the agent's advertised address.
	Address netip.Addr
	// Plugin waits for the network plugin; done closes when its process has ended.
	Plugin func(context.Context) (n plugins.Network, done <-chan struct{}, err error)
	// Observe and Join call msg.MeshObserve and msg.MeshJoin.
	Observe func(context.Context, *msg.MeshObserveRequest) (*msg.MeshObserveResponse, error)
	Join    func(ctx context.Context, peer mesh.Peer, blocks int) error
	// ProblemChanged is called when the result of Problem or Unreached changes.
	ProblemChanged func()
	Logger         *slog.Logger
}

// Change is an update to the part of the catalogue that describes the cluster's network.
type Change struct {
	// Full is set if the change replaces all previous state. Config is read only in that case, and is nil if the network is off.
	Full   bool
	Config *mesh.Config
	// Peers holds the changed peers. A nil value means that the node has left the network.
	Peers map[string]*mesh.Peer
	// Down updates the down status of the nodes that it lists.
	Down map[string]bool
}

// Node manages this node's membership in the cluster's overlay network.
type Node struct {
	cfg       Config
	woken     chan struct{}
	problem   atomic.Pointer[string]
	unreached atomic.Pointer[string]
	active    atomic.Bool
	settled   gate

	// mu is held during calls to the plugin.
	mu       sync.Mutex
	table    *table          // nil before the first Apply
	told     <-chan struct{} // identifies the plugin process that has been sent the full peer list
	key      *key
	status   *plugins.MeshStatus // nil unless the plugin accepted the last update
	failure  error               // the error of the last plugin update
	refusal  error               // the error of the last attempt to join
	observed bool                // nat holds the current server's answer
	nat      string
}

// New returns a node that knows nothing of the network yet.
func New(cfg Config) *Node { return &Node{cfg: cfg, woken: make(chan struct{}, 1)} }

// Apply passes a change to the plugin, and returns once the plugin has applied or refused it.
func (n *Node) Apply(ctx context.Context, c *Change) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if c.Full {
		n.table = newTable(n.cfg.NodeID, c.Config)
		n.observed = false
		n.refusal = nil
		n.active.Store(c.Config.Active())
	}
	n.table.apply(c)
	n.sync(ctx)
	n.Wake()
}

// Wake makes the node recheck its networks, after one was created or removed.
func (n *Node) Wake() { wake.Signal(n.woken) }

// Active reports whether the network is on, in which case the plugin must keep running when the agent exits.
func (n *Node) Active() bool { return n.active.Load() }

// Await waits, with a timeout, until new networks can get their proper addresses.
func (n *Node) Await(ctx context.Context) { n.settled.await(ctx, joinPatience) }

// Problem returns the reason why the node's part of the network does not work, or "" if it does.
func (n *Node) Problem() string {
	if p := n.problem.Load(); p != nil {
		return *p
	}
	return ""
}

// Run keeps the plugin and the servers informed until ctx ends.
func (n *Node) Run(ctx context.Context) error {
	var last sentRequest
	for {
		var again <-chan time.Time
		if n.Active() || n.Problem() != "" {
			again = time.After(checkInterval)
		}
		select {
		case <-n.woken:
		case <-again:
		case <-ctx.Done():
			return nil
		}
		n.mu.Lock()
		if n.Active() || n.failure != nil {
			n.sync(ctx)
		}
		n.mu.Unlock()
		if n.Active() {
			n.join(ctx, &last)
		}
	}
}

// sync sends pending changes to the plugin, and reads its status. The caller holds n.mu.
func (n *Node) sync(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	n.status, n.failure = n.updatePlugin(limited)
	if n.failure != nil {
		n.told = nil
	}
	// Ignore the error if the cluster's network is off and the node cannot create networks at all, because there is nothing to tear down.
	if !n.Active() && (errors.Is(n.failure, errors.ErrUnsupported) || plugins.IsRecoverable(n.failure)) {
		n.failure = nil
	}
	if ctx.Err() == nil {
		n.publish()
	}
}

func (n *Node) updatePlugin(ctx context.Context) (*plugins.MeshStatus, error) {
	provider, process, err := n.provider(ctx)
	if err != nil {
		return nil, err
	}
	u := n.table.update(process != n.told)
	if n.Active() {
		if n.key == nil {
			if n.key, err = loadKey(n.cfg.KeyFile, n.cfg.NodeID); err != nil {
				return nil, err
			}
		}
		u.PrivateKey, u.Address = n.key.private, n.cfg.Address
	}
	n.told = process
	return provider.SyncMesh(ctx, u)
}

func (n *Node) provider(ctx context.Context) (plugins.MeshProvider, <-chan struct{}, error) {
	plugin, process, err := n.cfg.Plugin(ctx)
	if err != nil {
		return nil, nil, err
	}
	provider, ok := plugin.(plugins.MeshProvider)
	if !ok {
		return nil, nil, errors.ErrUnsupported
	}
	return provider, process, nil
}

// publish updates the node's reported status from the results of the last calls. The caller holds n.mu.
func (n *Node) publish() {
	problem := ""
	if err := errors.Join(n.failure, n.refusal); err != nil {
		problem = err.Error()
	} else if n.status != nil {
		problem = n.status.Problem
	}
	n.settled.set(!n.table.config.InUse() || n.table.self() != nil || problem != "")
	if problem == n.Problem() {
		return
	}
	n.problem.Store(&problem)
	if problem != "" {
		n.cfg.Logger.Warn("the cluster's network does not fully work on this node", "error", problem)
	}
	n.cfg.ProblemChanged()
}

// Probe answers msg.ClientMeshProbe.
func (n *Node) Probe(ctx context.Context, r *msg.MeshProbeRequest) (*msg.MeshProbeResponse, error) {
	n.mu.Lock()
	joined := n.table != nil && n.table.self() != nil
	kernel := n.status != nil && n.status.Kernel
	n.mu.Unlock()
	if !joined {
		return nil, model.Errorf(model.CodeConflict, "the node has not joined the cluster's network: see steppe network status")
	}
	provider, _, err := n.provider(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	links, err := provider.ProbeMesh(ctx, r.Peers)
	out := &msg.MeshProbeResponse{Kernel: kernel}
	for _, l := range links {
		link := mesh.Link{NodeID: l.ID, Via: l.Via, RoundTrip: int64(l.RoundTrip), MTU: l.MTU, Problem: l.Problem}
		if l.RoundTrip > 0 && l.Problem != "" {
			link.RoundTrip = 0
			link.Blocked = true
		}
		if l.Endpoint.IsValid() {
			link.Endpoint = l.Endpoint.String()
		}
		if !l.Handshake.IsZero() {
			link.Handshake = l.Handshake.UnixNano()
		}
		out.Links = append(out.Links, link)
	}
	return out, err
}

// Clear removes the machine from the cluster's network and deletes its key. Call it after Run has returned, when the node
// leaves the cluster permanently.
func (n *Node) Clear(ctx context.Context) error {
	err := os.Remove(n.cfg.KeyFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the node never joined the network
	}
	n.Apply(ctx, &Change{Full: true})
	n.mu.Lock()
	defer n.mu.Unlock()
	return errors.Join(err, n.failure)
}
