// Package netpolicy turns the cluster's network policies into filters for the allocations of one node, and hands those to
// the network plugin.
//
// Contract and invariants:
//
//   - The plugin is told nothing before the first Apply: it keeps what an earlier run of the agent told it.
//   - Admit succeeds only once the plugin has the filters that follow from all policies older than the node's
//     assignment. That also holds after a boot without servers.
//   - Without policies and boundaries, the plugin is not called.
//
// Example:
//
//	g := guard.New(guard.Config{NodeID: id, Plugin: provider.Get, ...})
//	go g.Run(ctx)
//	g.Apply(catalogue)
//	err := g.Admit(ctx) // before an allocation gets its networks
package netpolicy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// retryPause is the delay before a failed update of the plugin is retried.
	retryPause = 2 * time.Second
	// patience bounds the wait for the catalogue, and a call to the plugin.
	patience = 30 * time.Second
	// restFactor sets the pause between updates, as a multiple of the last update's duration. The pause is at most maxRest.
	restFactor = 3
	maxRest    = 300 * time.Millisecond
)

// Config holds the dependencies of a Guard. All fields are required.
type Config struct {
	NodeID string
	// Marker is the path of a file that exists while the cluster has network policies or boundaries.
	Marker string
	Plugin func(context.Context) (plugins.Network, error)
	// Allocs lists the node's allocations that have not ended.
	Allocs func() []*msg.AssignedAlloc
	// Metadata has the ranges at which clouds hand out the machine's credentials.
	Metadata []netip.Prefix
	// ProblemChanged is called when the result of Problem changes.
	ProblemChanged func()
	Logger         *slog.Logger
}

// Catalog is the part of the catalogue that network policies need. It must not be changed once it has been passed to Apply.
type Catalog struct {
	// Index is msg.CatalogUpdate.PolicyIndex.
	Index      uint64
	Boundaries *reach.Boundaries
	// If no instance can have rules, Policies is nil and the fields below are empty.
	Policies  *policy.Set
	Instances []*policy.Instance
	Peers     map[string]*mesh.Peer
	// Members has the addresses of each node.
	Members map[string][]string
	Routed  []Routed
}

func (c *Catalog) isEmpty() bool { return c.Policies == nil && c.Boundaries == nil }

// Guard keeps the network plugin's packet filters in sync with the network policies.
type Guard struct {
	cfg   Config
	woken chan struct{}

	mu       sync.Mutex
	catalog  *Catalog // nil before the first Apply
	expected bool     // there were policies when the agent last ran
	required uint64
	applied  chan struct{} // closed and replaced by Apply
	problem  string

	// syncing is held during calls to the plugin.
	syncing sync.Mutex
	sent    *plugins.PolicyUpdate // the update that the plugin currently has, or nil
	marked  bool
	routed  routedPorts
	memo    memo
	// sentIndex is the Catalog.Index of sent, and sentRound the number of the update that made it.
	sentIndex, sentRound uint64
	// rounds counts the updates that have begun.
	rounds atomic.Uint64
}

// New returns a guard that knows no policy yet.
func New(cfg Config) *Guard {
	_, err := os.Stat(cfg.Marker)
	return &Guard{cfg: cfg, woken: make(chan struct{}, 1), applied: make(chan struct{}), expected: err == nil, marked: err == nil, routed: routedPorts{}}
}

// Apply takes a new catalogue. It does not wait for the plugin.
func (g *Guard) Apply(c *Catalog) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.catalog = c
	close(g.applied)
	g.applied = make(chan struct{})
	g.Wake()
}

// Require records the policy index (msg.NodeAssign.PolicyIndex) that an assignment needs. Call it before the assignment's allocations start.
func (g *Guard) Require(index uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.required = index
}

// Wake makes the guard recheck the node's allocations.
func (g *Guard) Wake() { wake.Signal(g.woken) }

// Problem returns the reason why the filters are out of date, or "" if they are not.
func (g *Guard) Problem() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.problem
}

// Admit waits until the network plugin has the packet filters of all allocations. Its errors are marked as recoverable, so the
// task start is retried.
func (g *Guard) Admit(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	earlier := g.rounds.Load()
	for {
		g.mu.Lock()
		c, applied := g.catalog, g.applied
		unused := c == nil && !g.expected && g.required == 0
		required := g.required
		current := c != nil && c.Index >= required
		g.mu.Unlock()
		switch {
		case unused, current && c.isEmpty():
			return nil
		case current:
			return plugins.Recoverable(g.cover(ctx, required, earlier))
		}
		select {
		case <-applied:
		case <-ctx.Done():
			return plugins.Recoverable(errors.New("the node has not yet got the cluster's network policies from the servers"))
		}
	}
}

// cover makes sure that the plugin has the filters of the allocations that the node had after a round, from a catalogue that is not older
// than index. In a burst of starts, one update serves all that have waited for it.
func (g *Guard) cover(ctx context.Context, index, round uint64) error {
	g.syncing.Lock()
	defer g.syncing.Unlock()
	isNew := func(a *msg.AssignedAlloc) bool { return g.memo.targets[a] == nil }
	isCurrent := g.sent != nil && g.sentIndex >= index
	if isCurrent && (g.sentRound > round || !slices.ContainsFunc(g.cfg.Allocs(), isNew)) {
		return nil
	}
	return g.syncLocked(ctx)
}

// Run passes changes on to the plugin until ctx ends.
func (g *Guard) Run(ctx context.Context) error {
	var again <-chan time.Time
	for {
		select {
		case <-g.woken:
		case <-again:
		case <-ctx.Done():
			return nil
		}
		began := time.Now()
		if g.sync(ctx) != nil {
			again = time.After(retryPause)
		}
		wake.Sleep(ctx, min(restFactor*time.Since(began), maxRest))
	}
}

// sync sends the filters to the plugin, unless it is already up to date.
func (g *Guard) sync(ctx context.Context) error {
	g.syncing.Lock()
	defer g.syncing.Unlock()
	return g.syncLocked(ctx)
}

func (g *Guard) syncLocked(ctx context.Context) error {
	g.mu.Lock()
	c := g.catalog
	g.mu.Unlock()
	if c == nil || c.isEmpty() && !g.marked {
		return nil
	}
	err := g.send(ctx, c)
	problem := ""
	if err != nil {
		err = fmt.Errorf("enforcing the network policies: %w", err)
		problem = err.Error()
	}
	if ctx.Err() == nil {
		g.setProblem(problem)
	}
	return err
}

func (g *Guard) send(ctx context.Context, c *Catalog) error {
	if !g.marked {
		if err := durable.WriteFile(g.cfg.Marker, nil, 0o600); err != nil {
			g.cfg.Logger.Warn("cannot record that there are network policies: after a boot without servers, tasks may start before them", "error", err)
		}
		g.marked = true
	}
	if g.routed.follow(c.Routed, time.Now()) {
		time.AfterFunc(routedGrace, g.Wake)
	}
	round := g.rounds.Add(1)
	u := compile(c, g.cfg.NodeID, g.cfg.Allocs(), g.routed, &g.memo)
	if c.Boundaries != nil {
		u.Metadata, u.MetadataNamespaces = g.cfg.Metadata, c.Boundaries.Metadata
	}
	if !reflect.DeepEqual(u, g.sent) {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		g.sent = nil
		enforcer, err := g.enforcer(ctx)
		if err == nil {
			err = enforcer.SyncPolicy(ctx, u)
		}
		if err != nil {
			return err
		}
		g.sent = u
	}
	g.sentIndex, g.sentRound = c.Index, round
	if !c.isEmpty() {
		return nil
	}
	g.marked = false
	return durable.Remove(g.cfg.Marker)
}

func (g *Guard) enforcer(ctx context.Context) (plugins.PolicyEnforcer, error) {
	plugin, err := g.cfg.Plugin(ctx)
	if err != nil {
		return nil, err
	}
	enforcer, ok := plugin.(plugins.PolicyEnforcer)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return enforcer, nil
}

func (g *Guard) setProblem(problem string) {
	g.mu.Lock()
	changed := problem != g.problem
	g.problem = problem
	g.mu.Unlock()
	if !changed {
		return
	}
	if problem != "" {
		g.cfg.Logger.Error("network policies are out of date on this node, and new instances wait", "error", problem)
	}
	g.cfg.ProblemChanged()
}

// Refused returns the counts of the traffic that an allocation's filters have dropped.
func (g *Guard) Refused(ctx context.Context, allocID string) (r policy.Refused, err error) {
	enforcer, err := g.enforcer(ctx)
	if err == nil {
		r.Inbound, r.Outbound, err = enforcer.Refused(ctx, allocID)
	}
	return r, err
}

// Clear removes all filters. Call it after Run has returned, when the node leaves the cluster permanently.
func (g *Guard) Clear(ctx context.Context) error {
	g.Apply(&Catalog{})
	return g.sync(ctx)
}
