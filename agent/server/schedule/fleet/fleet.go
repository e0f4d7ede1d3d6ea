// Package fleet keeps the scheduler's index of all nodes (place.Fleet) current, and hands it out together with
// the matching snapshot.
//
// Contract and invariants:
//
//   - A Basis is a snapshot and a fleet at exactly the same index, plus reservations for placements that are
//     verified but not yet committed. So resources granted to one plan are not offered to the next.
//   - A reservation ends when its allocation appears in the change feed, or by Release, and is never counted
//     twice. Resources are freed only once their stop is committed, so plans may commit in any order, or not
//     at all.
//   - One View serves all workers and the planner of a term of leadership.
//
// Example:
//
//	view := fleet.New(store)
//	go view.Run(ctx)
//	basis, err := view.At(ctx, eval.ModifyIndex)
//	result := sched.Process(basis, eval, env)
package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/sched"
	"github.com/steppe-project/steppe/sched/place"
)

// Basis is the state on which a scheduling decision is made. It implements sched.State.
type Basis struct {
	Snapshot *state.Snapshot
	fleet    *place.Fleet
	leaving  map[string]bool
	podPlans []*model.Plan
}

// Fleet returns the scheduler's index of the snapshot's nodes, including the reservations of uncommitted plans.
func (b *Basis) Fleet() *place.Fleet { return b.fleet }

// Leaving reports whether an uncommitted plan stops an allocation that counts towards a disruption budget.
func (b *Basis) Leaving(id string) bool { return b.leaving[id] }

// Index returns the index of the snapshot's last log entry.
func (b *Basis) Index() uint64 { return b.Snapshot.Index() }

// Job returns a job, or nil.
func (b *Basis) Job(namespace, id string) *model.Job { return b.Snapshot.Job(namespace, id) }

// JobsWithService implements links.State.
func (b *Basis) JobsWithService(namespace, name string) iter.Seq[*model.Job] {
	return b.Snapshot.JobsWithService(namespace, name)
}

// Node returns a node, or nil.
func (b *Basis) Node(id string) *model.Node { return b.Snapshot.Node(id) }

// Alloc returns an allocation, or nil.
func (b *Basis) Alloc(id string) *model.Allocation { return b.Snapshot.Alloc(id) }

// MayServe is false for the replica of a database.
func (b *Basis) MayServe(a *model.Allocation) bool { return b.Snapshot.MayServe(a) }

// LastRun implements sched.State.
func (b *Basis) LastRun(parent *model.Job) *model.Job { return b.Snapshot.LastRun(parent) }

// HoldText explains why scheduling is on hold.
func (b *Basis) HoldText() string { return b.Snapshot.HoldText() }

// AllocsByJob returns all allocations of a job.
func (b *Basis) AllocsByJob(namespace, id string) []*model.Allocation {
	return slices.Collect(b.Snapshot.AllocsByJob(namespace, id))
}

// AllocsByNode returns all allocations of a node.
func (b *Basis) AllocsByNode(nodeID string) []*model.Allocation {
	return slices.Collect(b.Snapshot.AllocsByNode(nodeID))
}

// EvalsByJob returns all evaluations of a job.
func (b *Basis) EvalsByJob(namespace, id string) []*model.Evaluation {
	return slices.Collect(b.Snapshot.EvalsByJob(namespace, id))
}

// Env returns the scheduler's other inputs for an evaluation. The random seed depends only on the evaluation's ID
// and the state's index.
func (b *Basis) Env(eval *model.Evaluation, now time.Time) sched.Env {
	h := fnv.New64a()
	fmt.Fprintf(h, "%s/%d", eval.ID, b.Snapshot.Index())
	env := sched.Env{Now: now, Seed: h.Sum64(), Config: b.Snapshot.SchedulerConfig()}
	env.SkipsCanaries = b.Snapshot.FeatureLevel() >= feature.Newest
	env.Dependents = b.StoppingDependents(eval.Namespace, eval.JobID)
	if job := b.Snapshot.Job(eval.Namespace, eval.JobID); job != nil {
		env.Overrides = tenancy.Overrides(b.Snapshot.Namespace(job.Namespace), b.Snapshot.NodePool(job.NodePool))
		env.ChecksImages = b.Snapshot.Namespace(job.Namespace).RestrictsContainers()
		env.TakingBack = b.Snapshot.IsTakenBack(job)
		env.MapsUsers = b.Snapshot.Namespace(job.Namespace).MapsUsers(job)
		for d := range b.Snapshot.DeploymentsByJob(eval.Namespace, eval.JobID) {
			env.Deployment = d
			break
		}
	}
	return env
}

// reservation holds the resources of a placement that is verified but not yet committed.
type reservation struct {
	node  string
	grant *model.AllocatedResources
}

// View keeps the scheduler's index of nodes up to date with the state, and adds the resources that uncommitted plans have reserved.
type View struct {
	store *state.Store

	mu       sync.Mutex
	snap     *state.Snapshot
	sub      *state.Subscription
	fleet    *place.Fleet
	early    []state.Change // read from the feed, newer than snap
	reserved map[string]reservation
	// leaving holds the allocations that uncommitted plans stop, for groups with a disruption budget. Each Basis
	// shares the map, so it is copied on write.
	leaving map[string]bool
	// podPlans are the uncommitted plans that place Kubernetes pods. The slice is shared in the same way.
	podPlans []*model.Plan
}

var tables = []state.Table{state.TableNodes, state.TableAllocs}

// New returns a View of a store. The caller must call Close, or Run, which closes the View when it returns.
func New(store *state.Store) *View {
	v := &View{store: store, reserved: make(map[string]reservation)}
	v.rebuild()
	return v
}

// rebuild reads the whole state.
func (v *View) rebuild() {
	if v.sub != nil {
		v.sub.Close()
	}
	v.snap, v.sub = v.store.Subscribe(tables...)
	v.fleet, v.early = Of(v.snap), nil
	for id, h := range v.reserved {
		if v.snap.Alloc(id) != nil {
			delete(v.reserved, id)
		} else {
			v.fleet.Place(h.node, h.grant)
		}
	}
}

// Run follows the store's change feed until ctx ends, so that the view never lags, and then closes the view.
func (v *View) Run(ctx context.Context) error {
	defer v.Close()
	for {
		v.mu.Lock()
		v.advance()
		ready := v.sub.Ready()
		v.mu.Unlock()
		select {
		case <-ready:
		case <-ctx.Done():
			return nil
		}
	}
}

// Close ends the view.
func (v *View) Close() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.sub.Close()
}

// At waits until the log entry at index has been applied, and returns the newest snapshot together with the scheduler's index of nodes.
func (v *View) At(ctx context.Context, index uint64) (*Basis, error) {
	if _, err := v.store.SnapshotAt(ctx, index); err != nil {
		return nil, err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.advance()
	fork := v.fleet.Fork()
	fork.SetNodePorts(v.snap)
	fork.SetVolumes(v.snap)
	basis := &Basis{Snapshot: v.snap, fleet: fork, leaving: v.leaving, podPlans: v.podPlans}
	fork.SetPods(basis)
	return basis, nil
}

// advance updates the snapshot and the scheduler's index of nodes to the newest log entry.
func (v *View) advance() {
	snap := v.store.Snapshot()
	if snap == v.snap {
		return
	}
	changes := v.early
	v.early = nil
	for {
		more, err := v.sub.Poll()
		if err != nil {
			if errors.Is(err, state.ErrClosed) {
				return
			}
			v.rebuild()
			return
		}
		if len(more) == 0 {
			break
		}
		changes = append(changes, more...)
	}
	// The feed may be ahead of the snapshot. Newer changes are kept for the next call.
	at := len(changes)
	for at > 0 && changes[at-1].Index > snap.Index() {
		at--
	}
	for i := range changes[:at] {
		v.apply(&changes[i])
	}
	v.early = slices.Clone(changes[at:])
	v.snap = snap
	v.fleet.SetIndex(snap.Index())
}

func (v *View) apply(c *state.Change) {
	if c.Table == state.TableAllocs && c.Before == nil {
		if a, ok := c.After.(*model.Allocation); ok && v.becomes(a) {
			return
		}
		v.end(c.Key)
	} else if c.Table == state.TableAllocs && len(v.reserved) > 0 {
		if before, after := state.Rows[model.Allocation](c); after == nil || !place.Equal(before.AllocatedResources, after.AllocatedResources) {
			v.end(growthOf(c.Key))
		}
	}
	Follow(v.fleet, c)
}

// becomes replaces a reservation with the committed allocation, if both have the same node and resources. They nearly always
// do, and then the fleet needs no update.
func (v *View) becomes(a *model.Allocation) bool {
	h, ok := v.reserved[a.ID]
	if !ok || a.Terminal() || a.NodeID != h.node || !place.Equal(a.AllocatedResources, h.grant) {
		return false
	}
	delete(v.reserved, a.ID)
	return true
}

// end cancels the reservation of an allocation, if there is one.
func (v *View) end(id string) {
	if h, ok := v.reserved[id]; ok {
		delete(v.reserved, id)
		v.fleet.Remove(h.node, h.grant)
	}
}

// Hold reserves the resources of a verified plan's placements, and those that its instances gain in place, until they appear in
// the change feed.
func (v *View) Hold(plan *model.Plan) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.leave(plan, true)
	if workloadOf(v.snap, v.snap.Job(plan.Namespace, plan.JobID)) != nil {
		v.podPlans = append(slices.Clip(v.podPlans), plan)
	}
	for _, g := range plan.Groups {
		for _, p := range g.Placements {
			grant := cmp.Or(p.Resources, g.Resources)
			if v.snap.Alloc(p.ID) != nil {
				continue // a repeated plan: the allocation already exists, so reserve nothing
			}
			v.end(p.ID)
			v.reserved[p.ID] = reservation{p.NodeID, grant}
			v.fleet.Place(p.NodeID, grant)
		}
		for _, u := range g.InPlace {
			v.holdGrowth(u)
		}
	}
}

// growthOf returns the key of the reservation for what an allocation gains in place.
func growthOf(allocID string) string { return "growth of " + allocID }

func (v *View) holdGrowth(u *model.InPlaceUpdate) {
	a := v.snap.Alloc(u.ID)
	if a == nil || u.Resources == nil {
		return
	}
	was, is := place.DemandOf(a.AllocatedResources), place.DemandOf(u.Resources)
	cpu, memory, disk := max(0, is.CPU-was.CPU), max(0, is.Memory-was.Memory), max(0, is.Disk-was.Disk)
	if cpu+memory+disk == 0 {
		return
	}
	more := &model.AllocatedResources{
		Tasks: map[string]*model.AllocatedTaskResources{
			"": {Cpu: model.AllocatedCpuResources{CpuShares: cpu}, Memory: model.AllocatedMemoryResources{MemoryMB: memory}},
		},
		Shared: model.AllocatedSharedResources{DiskMB: disk},
	}
	v.end(growthOf(u.ID))
	v.reserved[growthOf(u.ID)] = reservation{a.NodeID, more}
	v.fleet.Place(a.NodeID, more)
}

// Release cancels a plan's remaining reservations. Call it once the plan has been applied to this store, or has
// failed.
func (v *View) Release(plan *model.Plan) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.advance() // committed placements end their own reservations
	v.leave(plan, false)
	v.podPlans = seq.Select(v.podPlans, func(held *model.Plan) bool { return held != plan })
	for _, g := range plan.Groups {
		for _, p := range g.Placements {
			v.end(p.ID)
		}
		for _, u := range g.InPlace {
			v.end(growthOf(u.ID))
		}
	}
}

// leave adds the allocations that a plan stops to v.leaving, if their group has a disruption budget. If the argument
// "on" is false, it removes them instead.
func (v *View) leave(plan *model.Plan, on bool) {
	var next map[string]bool
	for _, s := range plan.Stops {
		if s.KeepDesired || v.leaving[s.ID] == on || on && !budgeted(v.snap, v.snap.Alloc(s.ID)) {
			continue
		}
		if next == nil {
			next = make(map[string]bool, len(v.leaving)+1)
			maps.Copy(next, v.leaving)
		}
		next[s.ID] = true
		if !on {
			delete(next, s.ID)
		}
	}
	if next != nil {
		v.leaving = next
	}
}

func budgeted(snap *state.Snapshot, a *model.Allocation) bool {
	if a == nil {
		return false
	}
	g := snap.Job(a.Namespace, a.JobID).Group(a.TaskGroup)
	return g != nil && g.DisruptionBudget != nil
}
