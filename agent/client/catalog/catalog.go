// Package catalog keeps a node's copy of the service catalogue. It passes every change on to the network plugin, the ingress
// proxy and the node's part of the cluster's overlay network.
//
// Contract and invariants:
//
//   - The plugin is told nothing before a whole catalogue has arrived: it keeps what an
//     earlier run of the agent told it. After a boot, or when no server answers soon, the
//     catalogue that the last run kept on disk stands in.
//   - Without a leader, the node's own instances are listed from its tasks' actual state. Instances are used
//     only as a last resort if gossip has lost their node, or if their node reports that it no longer serves
//     them.
//   - The catalogue of another cluster's servers is not passed on.
//   - After an error, and when its process is new, the plugin gets the whole catalogue.
//
// Example:
//
//	c := catalog.New(catalog.Config{NodeID: id, Plugin: provider.Running, ...})
//	go c.Run(ctx)
//	c.Apply(update) // from the session
package catalog

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/client/netpolicy"
	"github.com/steppe-project/steppe/agent/client/peering"
	"github.com/steppe-project/steppe/agent/client/routes"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// pollInterval is how often the catalogue is re-evaluated while a node is unreachable or the servers belong to
	// another cluster.
	pollInterval = 500 * time.Millisecond
	// retryPause is the delay before a failed update of the plugin is retried.
	retryPause = 2 * time.Second
	// syncTimeout limits a call to the plugin, in case it hangs.
	syncTimeout = time.Minute
)

// Config holds the dependencies of a Catalog. All fields are required.
type Config struct {
	NodeID string
	// Marker is the path of a file that exists while the network plugin has services configured.
	Marker string
	// File is where the last catalogue is saved. Booted is true if the machine has rebooted since then.
	File   string
	Booted bool
	// Led reports whether the servers have a leader, which keeps the catalogue current. It must not call the Catalog.
	Led func() bool
	// Own lists the node's own service instances, sorted by id. Peer returns another node's state according to
	// gossip.
	Own  func() []*msg.CatalogEndpoint
	Peer func(nodeID string) (alive bool, unserved uint64)
	// Plugin waits for the network plugin; done closes when its process has ended.
	Plugin func(context.Context) (n plugins.Network, done <-chan struct{}, err error)
	// Routes passes changes in the routing part of the catalogue to the ingress, and returns once the ingress uses it.
	Routes func(context.Context, *routes.Update)
	// Mesh passes peer changes to the node's end of the cluster's network, and returns once they are applied.
	Mesh func(context.Context, *peering.Change)
	// Guard passes the network policies to the node's netpolicy.Guard, without waiting for them to be applied.
	Guard func(*netpolicy.Catalog)
	// Foreign reports whether the servers belong to a different cluster than this node.
	Foreign func() bool
	// Replaced is called after a full catalogue has replaced the local copy. The new one may lack this node's services, which
	// then need to be reported again.
	Replaced func()
	// ProblemChanged is called when the result of Problem changes.
	ProblemChanged func()
	Logger         *slog.Logger
}

// Catalog is the node's copy of the service catalogue.
type Catalog struct {
	cfg     Config
	updated chan struct{}

	unserved        atomic.Uint64
	unservedChanged chan struct{}

	unsaved    chan struct{}
	file       durable.Journal
	saveFailed bool // only one goroutine saves at a time

	routes routeQueue

	mu       sync.Mutex
	parts    []*msg.CatalogUpdate // the parts received so far of a multi-part update
	view     *view                // nil before the first whole catalogue
	full     bool                 // the plugin's next update must be a full one
	synced   uint64
	draining []string
	advanced chan struct{} // closed and replaced after each sync, and when draining changes
	problem  string
	// changes are the updates that the file lacks. They do not suffice if isReplaced is set.
	changes    []*msg.CatalogUpdate
	isReplaced bool
}

// New returns an empty Catalog.
func New(cfg Config) *Catalog {
	c := &Catalog{
		cfg: cfg, updated: make(chan struct{}, 1), unsaved: make(chan struct{}, 1), advanced: make(chan struct{}), unservedChanged: make(chan struct{}, 1),
	}
	c.file.Path = cfg.File
	if cfg.Booted {
		c.unserved.Store(allUnserved)
	}
	return c
}

// Apply merges an update from the servers. It does not wait for the plugin to be updated.
func (c *Catalog) Apply(u *msg.CatalogUpdate) {
	if c.apply(u) {
		c.cfg.Replaced()
	}
}

func (c *Catalog) apply(u *msg.CatalogUpdate) (replaced bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if u.Full {
		c.parts = nil
	}
	c.parts = append(c.parts, u)
	if u.More {
		return false
	}
	if replaced = c.parts[0].Full; replaced {
		next := newView(c.cfg.NodeID, c.parts[0].Range)
		if c.view != nil {
			next.doubtful = c.view.doubtful
		}
		c.view, c.full = next, true
	}
	for _, part := range c.parts {
		if c.view != nil {
			c.view.apply(part, time.Now())
		}
	}
	if c.view != nil && !c.view.restored {
		c.changes, c.isReplaced = append(c.changes, c.parts...), c.isReplaced || replaced
		wake.Signal(c.unsaved)
	}
	c.parts = nil
	wake.Signal(c.updated)
	return replaced
}

// Synced returns the index of the last catalogue that was passed to the plugin and the ingress, and the value of
// SetDraining. advanced is closed when either may have changed.
func (c *Catalog) Synced() (index uint64, draining []string, advanced <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.synced, c.draining, c.advanced
}

// SetDraining records the deregistered service instances to which the ingress proxy still has requests in flight.
func (c *Catalog) SetDraining(ids []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.draining = ids
	c.advance()
}

// advance wakes the goroutines that wait on the channel from Synced. The caller holds c.mu.
func (c *Catalog) advance() {
	close(c.advanced)
	c.advanced = make(chan struct{})
}

// Problem returns the reason why services do not work on this node, or "" if they do.
func (c *Catalog) Problem() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.problem
}

// InUse reports whether the plugin has services, in which case it must keep running when the agent exits.
func (c *Catalog) InUse() bool {
	_, err := os.Stat(c.cfg.Marker)
	return err == nil
}

// Run passes changes on to the plugin until ctx ends.
func (c *Catalog) Run(ctx context.Context) error {
	var process <-chan struct{} // identifies the plugin process that was last updated
	var again <-chan time.Time
	var keeping sync.WaitGroup
	keeping.Go(func() { c.saveLoop(ctx) })
	defer func() {
		keeping.Wait()
		c.routes.finish()
		if len(c.unsaved) > 0 || c.file.HasChanges() { // an earlier release reads only the first update
			c.save(true)
		}
	}()
	patience := time.NewTimer(serversPatience)
	defer patience.Stop()
	if c.cfg.Booted {
		patience.Reset(0)
	}
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		select {
		case <-c.updated:
		case <-again:
		case <-patience.C:
			c.restore()
			if !c.refreshLocal() {
				continue
			}
		case <-tick.C:
			if !c.refreshLocal() || process == nil { // a failed update is repeated only when the retry timer fires
				continue
			}
		case <-process:
			process = nil
		case <-ctx.Done():
			return nil
		}
		if c.cfg.Foreign() {
			again = time.After(pollInterval)
			continue
		}
		var pause time.Duration
		if process, pause = c.sync(ctx, process); pause > 0 {
			again = time.After(pause)
		}
	}
}

// refreshLocal applies what the node knows from its own tasks and from gossip to its copy of the catalogue, and
// reports whether the plugin needs an update.
func (c *Catalog) refreshLocal() bool {
	l := c.gatherLocal()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.view == nil {
		return false
	}
	c.view.observe(l)
	mask := c.view.unserved()
	if c.unserved.Swap(mask) != mask {
		wake.Signal(c.unservedChanged)
	}
	return c.full || len(c.view.changed) > 0
}

// sync sends pending changes to the network plugin. told identifies the plugin process that was last updated; if the plugin has
// restarted since, it gets the full catalogue. sync returns the process that is now up to date, and the delay before the next
// sync, if one is needed.
func (c *Catalog) sync(ctx context.Context, told <-chan struct{}) (process <-chan struct{}, pause time.Duration) {
	limited, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	plugin, process, err := c.cfg.Plugin(limited)
	c.mu.Lock()
	v := c.view
	if v == nil {
		c.mu.Unlock()
		return nil, 0
	}
	u := v.update(c.full || process != told, time.Now())
	routed, guarded := v.routes(), v.guarded()
	peers := v.mesh.take(c.full || process != told)
	index, used := v.index, len(v.services) > 0
	c.full = false
	if len(v.away) > 0 {
		pause = pollInterval
	}
	c.mu.Unlock()
	if guarded != nil {
		c.cfg.Guard(guarded)
	}
	if peers != nil { // update peers first, so that tunnels exist before traffic is routed into them
		c.cfg.Mesh(ctx, peers)
	}
	if routed != nil {
		c.routes.add(func() { c.cfg.Routes(ctx, routed) })
	}
	if !c.routes.await() { // the index is acknowledged once the ingress has caught up
		index, pause = c.acknowledged(), pollInterval
	}
	if err == nil && u != nil {
		err = c.updatePlugin(limited, plugin, u, used)
	}
	problem := ""
	if err != nil {
		process = nil
		pause = retryPause
		if used {
			problem = err.Error()
		}
	}
	if ctx.Err() == nil {
		c.finishSync(index, problem)
	}
	return process, pause
}

func (c *Catalog) updatePlugin(ctx context.Context, plugin plugins.Network, u *plugins.ServiceUpdate, used bool) error {
	balancer, ok := plugin.(plugins.ServiceBalancer)
	if !ok {
		return errors.New("the network plugin has no virtual addresses")
	}
	problem := balancer.SyncServices(ctx, u)
	if problem != nil && !errtext.NodePortsClosed.In(problem) {
		return problem
	}
	var err error
	if !used {
		err = os.Remove(c.cfg.Marker)
	} else if !c.InUse() {
		err = os.WriteFile(c.cfg.Marker, nil, 0o600)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.cfg.Logger.Warn("cannot record whether the network plugin has services", "error", err)
	}
	return problem
}

func (c *Catalog) acknowledged() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.synced
}

// finishSync records the result of a sync. It acknowledges the catalogue index even after an error, because tasks on other
// nodes wait for that acknowledgement before they stop.
func (c *Catalog) finishSync(index uint64, problem string) {
	c.mu.Lock()
	changed := problem != c.problem
	c.synced, c.problem = index, problem
	c.advance()
	c.mu.Unlock()
	if !changed {
		return
	}
	if problem != "" {
		c.cfg.Logger.Warn("services do not fully work on this node", "error", problem)
	}
	c.cfg.ProblemChanged()
}

// Clear removes all services from the machine. Call it after Run has returned, when the node leaves the cluster permanently.
func (c *Catalog) Clear(ctx context.Context) error {
	if err := c.file.Remove(); err != nil {
		c.cfg.Logger.Warn("cannot remove the last catalogue", "error", err)
	}
	c.mu.Lock()
	used := c.view != nil && len(c.view.services) > 0
	c.mu.Unlock()
	if !used && !c.InUse() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	plugin, _, err := c.cfg.Plugin(ctx)
	if err != nil {
		return err
	}
	return c.updatePlugin(ctx, plugin, &plugins.ServiceUpdate{Full: true}, false)
}
