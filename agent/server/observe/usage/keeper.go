// Package usage records the resource usage of groups and nodes, and the traffic of routes. It runs on every server, and none of
// its data goes through Raft.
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
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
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

// Config is what a Keeper needs. All fields are required.
type Config struct {
	Store *state.Store
	// Peers returns a caller for each of the other live servers.
	Peers func() []rpc.Caller
}

// Keeper holds the nodes' latest resource usage samples on a server, and the history of their totals.
type Keeper struct {
	cfg Config
	now func() time.Time
	// warm is set once every node has had time to report.
	warm atomic.Bool

	// Reports have their own lock, so that a large history query does not block the nodes' reports.
	reportsMu sync.Mutex
	reports   map[string]*report // by node
	unshared  map[string]*report // reports from nodes that are not yet forwarded to the other servers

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

// New returns a Keeper without history.
func New(cfg Config) *Keeper {
	return &Keeper{cfg: cfg, now: time.Now, reports: map[string]*report{}, unshared: map[string]*report{}, series: map[msg.UsageKey]*series{}}
}

// Register adds the handlers to srv.
func (k *Keeper) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.UsageReport, k.fromNode)
	rpc.Handle(srv, msg.UsageShare, k.fromPeer)
	rpc.Handle(srv, msg.UsageCopy, k.copyOut)
	rpc.Handle(srv, msg.UsageGroups, k.groups)
	rpc.Handle(srv, msg.UsageRoutes, k.routes)
	rpc.Handle(srv, msg.UsageNodes, k.nodes)
}

// Run shares reports and records sums until ctx ends. It always returns nil.
func (k *Keeper) Run(ctx context.Context) error {
	started := k.now()
	copied := false
	var sharing sync.WaitGroup
	defer sharing.Wait()
	sharing.Go(func() { wake.Every(ctx, shareInterval, func() { k.share(ctx) }) })
	for wake.Sleep(ctx, usage.UntilNext(k.now(), usage.Step/2)) {
		if now := k.now(); now.Sub(started) >= warmUp {
			k.warm.Store(true)
			k.record(now)
		} else if !copied {
			copied = k.copyIn(ctx)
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
		r.Tasks = append(r.Tasks, usage.TaskSample{AllocID: a.ID, Task: t.Task, Values: values})
	}
	k.reportsMu.Lock()
	defer k.reportsMu.Unlock()
	if old := k.reports[nodeID]; old == nil || !old.at.After(at) {
		k.reports[nodeID] = r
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
