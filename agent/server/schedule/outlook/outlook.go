// Package outlook says what the loss or the drain of machines would cost, and keeps that answer for the loss of any one. Package whatif
// simulates where instances would go. The state tells the rest: copies of data, images, the majority of the servers, the ingress, and
// who needs what.
//
// Contract and invariants:
//
//   - Nothing is written, and a new leader begins with nothing.
//   - A small cluster is simulated when somebody asks. A large one is simulated in the background, with a fiftieth of one processor.
//   - An answer that is out of date names an older copy of the data, and so never understates that loss.
package outlook

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/loss"
)

const (
	// horizon is how soon an instance must be replaced for its app not to count as down.
	horizon = 15 * time.Minute
	// A cluster of at most smallNodes and smallJobs is simulated for a request, and requestBudget is how long that may take.
	// Every deploy and every app's status asks, and a job costs a quarter of a millisecond.
	smallNodes, smallJobs = 16, 200
	requestBudget         = time.Second
	// restFactor is how many times longer than it has worked the leader then rests.
	restFactor = 50
)

// tables are what a simulation depends on most.
var tables = []state.Table{state.TableNodes, state.TableJobs, state.TableAllocs, state.TableVolumes}

// Server is a server that votes.
type Server struct {
	ID, Name string
	Down     bool
}

// Config is what a Keeper needs.
type Config struct {
	Store *state.Store
	// Without is whatif.Handlers.Without.
	Without func(ctx context.Context, nodeID string, after time.Duration) (*state.Snapshot, error)
	// Place returns another node that could have a volume and run its jobs, or why there is none.
	Place  func(context.Context, *model.HostVolume) (n *model.Node, why string, err error)
	Voters func() []Server
	Now    func() time.Time
}

// Keeper answers msg.LossOutlook.
type Keeper struct {
	cfg Config

	mu     sync.Mutex
	trials map[string]*trial // by node

	// composing guards the last answer for a large cluster, which is used until its rest is over.
	composing sync.Mutex
	last      *loss.Outlook
	restUntil time.Time
}

// New makes a Keeper.
func New(cfg Config) *Keeper { return &Keeper{cfg: cfg, trials: map[string]*trial{}} }

// Register adds the handler to srv.
func (k *Keeper) Register(srv *rpc.Server) { rpc.Handle(srv, msg.LossOutlook, k.answer) }

// Scenario is a simulated loss or drain of some nodes.
type Scenario struct {
	// Before is the state in which it happens, and After that at its end.
	Before, After *state.Snapshot
	Lost, Drained []string
}

// Assess returns the risks of a scenario.
func (k *Keeper) Assess(ctx context.Context, s Scenario) ([]loss.Risk, error) {
	t, err := k.trialOf(ctx, s)
	if err != nil {
		return nil, err
	}
	return newCluster(s.Before, k.cfg.Voters(), k.cfg.Now()).assess(s.Lost, "", t), nil
}

// LosesLeader reports whether the loss of some machines takes the majority of the servers.
func (k *Keeper) LosesLeader(lost []string) bool { return losesLeader(k.cfg.Voters(), setOf(lost)) }

// IsSmall reports whether a cluster is simulated when somebody asks.
func IsSmall(snap *state.Snapshot) bool {
	return snap.Count(state.TableNodes) <= smallNodes && snap.Count(state.TableJobs) <= smallJobs
}

// LeaderTask keeps the simulations of a large cluster current.
func (k *Keeper) LeaderTask() loop.Task {
	task := loop.Continuous(func(ctx context.Context) {
		if snap := k.cfg.Store.Snapshot(); !IsSmall(snap) {
			k.refresh(ctx, snap, func(took time.Duration) bool { return wake.Sleep(ctx, max(restFactor*took, 10*time.Millisecond)) })
		}
	}, tables...)
	task.Close = func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		clear(k.trials)
	}
	return task
}

func versionOf(snap *state.Snapshot) uint64 { return slices.Max(seq.Map(tables, snap.TableIndex)) }

// refresh simulates the nodes whose trials are out of date, the oldest first. It asks goOn after each.
func (k *Keeper) refresh(ctx context.Context, snap *state.Snapshot, goOn func(took time.Duration) bool) {
	k.mu.Lock()
	maps.DeleteFunc(k.trials, func(id string, _ *trial) bool { return !isUp(snap.Node(id)) })
	known := maps.Clone(k.trials)
	k.mu.Unlock()
	version := func(n *model.Node) uint64 { return cmp.Or(known[n.ID], &trial{}).version }
	now := versionOf(snap)
	due := slices.Collect(seq.Filter(snap.Nodes(state.Range{}), func(n *model.Node) bool { return isUp(n) && version(n) < now }))
	slices.SortStableFunc(due, func(a, b *model.Node) int { return cmp.Compare(version(a), version(b)) })
	for _, n := range due {
		began := time.Now()
		if t, err := k.try(ctx, n.ID); err == nil { // otherwise the node counts as unknown, or keeps its last trial
			k.mu.Lock()
			k.trials[n.ID] = t
			k.mu.Unlock()
		}
		if !goOn(time.Since(began)) {
			return
		}
	}
}

func isUp(n *model.Node) bool {
	return n != nil && (n.Status == model.NodeStatusReady || n.Status == model.NodeStatusAway)
}

// Current returns the outlook for all apps, which must not be changed.
func (k *Keeper) Current(ctx context.Context) *loss.Outlook {
	k.composing.Lock()
	defer k.composing.Unlock()
	snap, began := k.cfg.Store.Snapshot(), time.Now()
	if IsSmall(snap) {
		k.refresh(ctx, snap, func(time.Duration) bool { return time.Since(began) < requestBudget })
	} else if began.Before(k.restUntil) {
		return k.last
	}
	k.mu.Lock()
	trials := maps.Clone(k.trials)
	k.mu.Unlock()
	out := compose(snap, trials, k.cfg.Voters(), k.cfg.Now())
	if !IsSmall(snap) {
		k.last, k.restUntil = out, time.Now().Add(restFactor*time.Since(began))
	}
	return out
}

func (k *Keeper) answer(ctx context.Context, _ *msg.StatusRequest) (*loss.Outlook, error) {
	who, out := rpc.PrincipalOf(ctx), *k.Current(ctx)
	seesNodes := msg.WhatIf.Needs.Check(who, "") == nil
	all := out.Machines
	out.Machines = nil
	for _, m := range all {
		m.Risks = seq.Select(m.Risks, func(r loss.Risk) bool {
			return r.App == "" && seesNodes || r.App != "" && who.May(acl.Namespace, r.Namespace, acl.ReadJob)
		})
		if len(m.Risks) > 0 {
			out.Machines = append(out.Machines, m)
		}
	}
	if !seesNodes && out.Count > 1 {
		out.Count, out.Notes = 0, nil
	}
	return &out, ctx.Err()
}
