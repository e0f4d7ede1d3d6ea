// Package simnode simulates nodes that connect to real servers, for benchmarks. Each node runs the production session code on
// its own connection, and reports tasks as running as soon as they are assigned. The nodes do not take part in gossip.
//
// Example:
//
//	f, err := simnode.New(simnode.Config{Servers: addrs, Key: key, Nodes: 1000, Logger: log})
//	defer f.Stop()
//	f.Start(f.Nodes...)
package simnode

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/agent/client/report"
	"github.com/steppe-project/steppe/agent/client/session"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
)

// attributes is the number of filler attributes that make a node as large as a real one.
const attributes = 60

// Config describes a Fleet.
type Config struct {
	// Servers are the servers' RPC addresses, and Key is the region's encryption key.
	Servers []string
	Key     []byte
	Nodes   int
	// Network makes the nodes join the cluster's network, which must be enabled.
	Network bool
	Logger  *slog.Logger
}

// Fleet is all simulated nodes.
type Fleet struct {
	Nodes  []*Node
	cancel context.CancelFunc
	ctx    context.Context
	wg     sync.WaitGroup
}

// Node is one simulated machine.
type Node struct {
	peer    *peer
	joins   bool // Config.Network
	desc    *model.Node
	pool    *rpc.Pool
	session *session.Session
	reports *report.Queue
	renewed atomic.Int64 // when the newest confirmed renewal was sent, Unix nanoseconds

}

// machines limits the number of nodes that connect at the same moment. Every real node has a processor of its
// own for its half of the handshake; here all share one, and without the bound they would time out on each other.
const machines = 32

// reach holds the server addresses and connection pool of a simulated node.
type reach struct {
	addrs []string
	pool  *rpc.Pool
	gate  chan struct{}
}

// paced is a Caller that limits how many nodes connect at once.
type paced struct {
	rpc.Caller
	gate chan struct{}
}

// Open implements rpc.Caller.
func (p paced) Open(ctx context.Context, spec rpc.Spec) (rpc.Wire, error) {
	select {
	case p.gate <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { <-p.gate }()
	return p.Caller.Open(ctx, spec)
}

// Addrs implements session.Servers.
func (r reach) Addrs() []string { return r.addrs }

// At implements session.Servers.
func (r reach) At(addr string) rpc.Caller { return paced{r.pool.At(addr), r.gate} }

// New creates the nodes without starting them.
func New(c Config) (*Fleet, error) {
	f := &Fleet{}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	log := c.Logger
	// All nodes share one certificate. That is realistic enough, because a real node creates its certificate only once, not per connection.
	security, err := port.FromKey(c.Key, uuid.NewString(), model.DefaultRegion)
	if err != nil {
		return nil, err
	}
	gate := make(chan struct{}, machines)
	for i := range c.Nodes {
		reports := report.New()
		n := &Node{desc: describe(i), pool: rpc.NewPool(security, log), reports: reports}
		n.desc.ReportsFrom = reports.From()
		config := session.Config{
			Servers: reach{c.Servers, n.pool, gate}, Node: func() (*model.Node, <-chan struct{}) { return n.desc, nil },
			Reports: n.reports, Apply: n.apply, Confirmed: func([]*model.AllocUpdate) {},
			Handlers: rpc.NewServer(rpc.Config{Logger: log}),
			Lease:    session.NewLease(time.Time{}, 0, time.Now, func(from time.Time, _ time.Duration) { n.renewed.Store(from.UnixNano()) }),
			Logger:   log,
		}
		n.peer, n.joins = newPeer(n.desc, i), c.Network
		config.Catalog = n.peer
		if n.joins {
			n.desc.Attributes[mesh.AttrSupported] = "1"
		}
		n.session = session.New(config)
		f.Nodes = append(f.Nodes, n)
	}
	return f, nil
}

func describe(i int) *model.Node {
	attrs := model.ReleaseAttributes()
	attrs["kernel.name"], attrs["driver.raw_exec"] = "linux", "1"
	for k := range attributes {
		attrs[fmt.Sprintf("platform.simulated.attribute%d", k)] = fmt.Sprintf("value-%d", k)
	}
	return &model.Node{
		ID: uuid.NewString(), SecretID: uuid.NewString(), Name: fmt.Sprintf("node-%d", i), Datacenter: "dc1", NodePool: model.DefaultNodePool,
		Attributes: attrs,
		NodeResources: &model.NodeResources{
			Cpu: model.NodeCpuResources{CpuShares: 4000, TotalCpuCores: 4}, Memory: model.NodeMemoryResources{MemoryMB: 8192},
			Disk: model.NodeDiskResources{DiskMB: 100_000},
		},
		Drivers: map[string]*model.DriverInfo{"raw_exec": {Detected: true, Healthy: true}},
	}
}

// Start opens the sessions of some nodes at once.
func (f *Fleet) Start(nodes ...*Node) {
	for _, n := range nodes {
		f.wg.Go(func() { _ = n.session.Run(f.ctx) }) // Run returns only when ctx is canceled
		if n.joins {
			f.wg.Go(func() { n.join(f.ctx) })
		}
	}
}

// Stop ends all sessions.
func (f *Fleet) Stop() {
	f.cancel()
	f.wg.Wait()
	for _, n := range f.Nodes {
		n.pool.Close()
	}
}

// apply simulates running the allocations assigned to the node.
func (n *Node) apply(_ context.Context, a *msg.NodeAssign) error {
	for _, x := range a.Allocs {
		if x.Alloc.ServerTerminal() {
			if !x.Alloc.ClientTerminal() {
				n.reports.Put(&model.AllocUpdate{ID: x.Alloc.ID, ClientStatus: model.ClientComplete}, false)
			}
			continue
		}
		if x.Alloc.ClientStatus == model.ClientRunning {
			continue
		}
		states := map[string]*model.TaskState{}
		for _, group := range x.Job.TaskGroups {
			for _, t := range group.Tasks {
				states[t.Name] = &model.TaskState{State: model.TaskRunning, StartedAt: time.Now()}
			}
		}
		update := &model.AllocUpdate{ID: x.Alloc.ID, ClientStatus: model.ClientRunning, TaskStates: states}
		if n.joins {
			update.NetworkStatus = &model.AllocNetworkStatus{Address: n.peer.nextAddress()}
		}
		if x.Alloc.DeploymentID != "" {
			update.DeploymentStatus = &model.AllocDeploymentStatus{Healthy: new(true), Timestamp: time.Now()}
		}
		n.reports.Put(update, false)
	}
	return nil
}

// Fresh counts the nodes whose lease was renewed after the given time.
func (f *Fleet) Fresh(at time.Time) int {
	return seq.Count(slices.Values(f.Nodes), func(x *Node) bool { return x.renewed.Load() > at.UnixNano() })
}

// On counts how many nodes are connected to each server.
func (f *Fleet) On() map[string]int {
	out := map[string]int{}
	for _, x := range f.Nodes {
		out[x.session.Server()]++
	}
	return out
}
