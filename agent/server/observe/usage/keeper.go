// Package usage records the resource usage of groups and nodes, and the traffic of routes. It runs on every server. Only the
// figures of sizes.go go through Raft.
//
//	node ─ report ─► its server ─ in batches ─► the other servers
//
// Contract and invariants:
//
//   - Once a step, a server adds up the newest report of each node, whenever that arrived. So a late or repeated
//     report changes no sum. A report counts for the time fresh, and not for allocations that have ended.
//   - A node speaks only for its own allocations, and for routes that exist.
//   - A server that has just started records nothing until all nodes can have been heard. Meanwhile it copies the
//     history of another server.
//   - Memory is bounded by fullSeries and maxSeries. The series of purged jobs and nodes are dropped.
//   - Means of five minutes and of hours go to disk, also of jobs and nodes that are later purged. They fill the memory after
//     a restart, and answer for windows longer than a day. A server fetches the hours that it lacks from the others.
//   - Servers keep their own sums, which may differ by a step.
//
// Example:
//
//	k := usage.New(usage.Config{Store: store, Peers: others})
//	k.Register(srv)
//	go k.Run(ctx)
//	instances := k.Latest("default", "web")
package usage

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
)

const (
	// fresh is how long a node's report stays valid. It allows one usage.Step for forwarding, one until the next report, and
	// one for a lost report.
	fresh = 3*usage.Step + usage.Step/2
	// warmUp is how long it takes until every node's report has reached a new server.
	warmUp = 2*usage.Step + usage.Step/2
	// shareInterval is how long a node's usage report waits before it is passed on to the other servers. It is short, because
	// the leader's autoscaler is waiting for it.
	shareInterval = usage.Step / 5
	// peerPatience is the timeout for calls to other servers, so that a hung server does not delay the next step.
	peerPatience = usage.Step / 3
)

// Config is what a Keeper needs. Limits and Logger are needed only to keep the history on disk.
type Config struct {
	Store *state.Store
	// Peers returns a caller for each of the other live servers.
	Peers  func() []rpc.Caller
	Limits Limits
	Logger *slog.Logger
}

// Keeper holds the nodes' latest resource usage samples on a server, and the history of their totals.
type Keeper struct {
	cfg Config
	now func() time.Time
	// warm is set once every node has had time to report.
	warm atomic.Bool

	disk      *disk // nil if nothing is stored
	diskReads *keylock.Pool

	// Reports have their own lock, so that a large history query does not block the nodes' reports.
	reportsMu sync.Mutex
	reports   map[string]*report    // by node
	unshared  map[string]*report    // reports from nodes that are not yet forwarded to the other servers
	filters   map[string]nodeFilter // by node; they outlast the reports

	mu      sync.RWMutex
	series  map[msg.UsageKey]*series
	full    int // number of series that keep a whole day of history
	demands int // number of tasks whose resource demand is tracked
}

// report is a node's usage report after validation. It is immutable.
type report struct {
	usage.Report
	at     time.Time
	routes map[usage.RouteID]usage.RouteSample
}

// New returns a Keeper whose memory is empty. If the history on disk cannot be opened, it works without.
func New(cfg Config) *Keeper {
	k := &Keeper{
		cfg: cfg, now: time.Now, diskReads: keylock.NewPool(maxDiskReads), series: map[msg.UsageKey]*series{},
		reports: map[string]*report{}, unshared: map[string]*report{}, filters: map[string]nodeFilter{},
	}
	if cfg.Limits.Dir != "" {
		var err error
		if k.disk, err = openDisk(cfg.Limits, cfg.Logger); err != nil {
			cfg.Logger.Error("usage is kept only in memory until the agent restarts", "error", err)
		}
	}
	return k
}

// Register adds the handlers to srv.
func (k *Keeper) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.UsageReport, k.fromNode)
	rpc.Handle(srv, msg.UsageShare, k.fromPeer)
	rpc.Handle(srv, msg.UsageCopy, k.copyOut)
	rpc.Handle(srv, msg.UsageGroups, k.groups)
	rpc.Handle(srv, msg.UsageRoutes, k.routes)
	rpc.Handle(srv, msg.UsageNodes, k.nodes)
	rpc.Handle(srv, msg.UsageNamespaces, k.namespaces)
	rpc.Handle(srv, msg.UsageHours, k.hoursOut)
}

// Run shares reports and records sums until ctx ends. It always returns nil.
func (k *Keeper) Run(ctx context.Context) error {
	started := k.now()
	copied := false
	var background sync.WaitGroup
	background.Go(func() { wake.Every(ctx, shareInterval, func() { k.share(ctx) }) })
	if k.disk != nil {
		if err := k.restore(ctx, started); err != nil && ctx.Err() == nil {
			k.cfg.Logger.Warn("cannot read the usage of the last day", "error", err)
		}
		background.Go(func() { wake.Every(ctx, time.Minute, k.maintainer(ctx)) })
	}
	for wake.Sleep(ctx, usage.UntilNext(k.now(), usage.Step/2)) {
		if now := k.now(); now.Sub(started) >= warmUp {
			k.warm.Store(true)
			k.record(now)
		} else if !copied {
			copied = k.copyIn(ctx)
		}
	}
	background.Wait()
	if k.disk != nil {
		if err := k.disk.close(); err != nil {
			k.cfg.Logger.Warn("cannot close the history of usage", "error", err)
		}
	}
	return nil
}

func (k *Keeper) fromNode(_ context.Context, r *msg.UsageReportRequest) (*msg.Empty, error) {
	node := k.cfg.Store.Snapshot().Node(r.NodeID)
	if node == nil {
		return nil, model.Errorf(model.CodeUnavailable, "node %s is not registered here yet", r.NodeID)
	}
	if !node.HasSecret(r.SecretID) {
		return nil, model.Errorf(model.CodeDenied, "Permission denied: the secret is not the one that node %s registered with", r.NodeID)
	}
	checked := k.accept(node.ID, r.Report, k.now())
	k.reportsMu.Lock()
	defer k.reportsMu.Unlock()
	k.unshared[node.ID] = checked
	return &msg.Empty{}, nil
}

func (k *Keeper) fromPeer(_ context.Context, r *msg.UsageShareRequest) (*msg.Empty, error) {
	now := k.now()
	for _, shared := range r.Reports {
		k.accept(shared.NodeID, shared.Report, now.Add(-max(shared.Age, 0)))
	}
	return &msg.Empty{}, nil
}

// accept stores the samples of a report that belong to the node's own tasks, unless a newer report has already arrived by another path.
func (k *Keeper) accept(nodeID string, in usage.Report, at time.Time) *report {
	snap := k.cfg.Store.Snapshot()
	r := &report{Report: usage.Report{Node: in.Node.Checked()}, at: at}
	if len(in.Logs) <= maxFilter {
		r.Logs = in.Logs
	}
	r.acceptRoutes(snap, in.Ingress)
	r.Scraped = checkedReadings(snap, nodeID, in.Scraped)
	seen := map[[2]string]bool{}
	for _, t := range in.Tasks {
		a := snap.Alloc(t.AllocID)
		if a == nil || a.NodeID != nodeID || given(a, t.Task) == nil || seen[[2]string{a.ID, t.Task}] {
			continue
		}
		seen[[2]string{a.ID, t.Task}] = true
		values := t.Values.Checked()
		values[usage.Instances] = usage.Gap() // the server counts the instances itself
		r.Tasks = append(r.Tasks, usage.TaskSample{AllocID: a.ID, Task: t.Task, Values: values, Held: min(max(t.Held, 0), maxHeld)})
	}
	k.reportsMu.Lock()
	defer k.reportsMu.Unlock()
	if old := k.reports[nodeID]; old == nil || !old.at.After(at) {
		k.reports[nodeID] = r
		if node := snap.Node(nodeID); node != nil {
			k.filters[nodeID] = nodeFilter{r.Logs, node.Name, at}
		}
	}
	return r
}

// given returns the resources of an allocation's task, or nil if it has no such task.
func given(a *model.Allocation, task string) *model.AllocatedTaskResources {
	if a.AllocatedResources == nil {
		return nil
	}
	return a.AllocatedResources.Tasks[task]
}

// freshReports returns the reports that have not expired, by node, and drops the others.
func (k *Keeper) freshReports(now time.Time) map[string]*report {
	k.reportsMu.Lock()
	defer k.reportsMu.Unlock()
	out := make(map[string]*report, len(k.reports))
	for id, r := range k.reports {
		if now.Sub(r.at) > fresh {
			delete(k.reports, id)
		} else {
			out[id] = r
		}
	}
	return out
}
