package disruption

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// State is the part of the cluster state that budgets are computed from.
type State interface {
	Job(namespace, id string) *model.Job
	// AllocsByJob returns all allocations of a job, each with its Job set.
	AllocsByJob(namespace, id string) []*model.Allocation
	Node(id string) *model.Node
	// Leaving reports whether a plan that is not committed yet stops this allocation.
	Leaving(id string) bool
}

// Budget is the availability of a group with a disruption_budget at one moment.
//
// An instance is available if it runs on a node that is up and is healthy, either by its deployment's verdict or
// because it has run long enough. Unpromoted canaries do not count. Two allocations with the same name count once:
// the group does not need the second, and a missing instance may be waiting for its resources.
type Budget struct {
	Keep      int       // how many instances must stay available
	Available int       // how many are available, not counting those passed to Take
	Again     time.Time // when the next instance will have run long enough to be available; zero for never
	since     map[string]time.Time
	named     map[string]int      // number of available allocations, by name
	taken     map[string]int      // number of allocations passed to Take, by name
	allocs    []*model.Allocation // the group's allocations that should be running
}

// Allowed returns how many available instances may be stopped.
func (b *Budget) Allowed() int { return b.Available - b.Keep }

// WasAvailable reports whether an allocation was available when the budget was computed.
func (b *Budget) WasAvailable(id string) bool { _, ok := b.since[id]; return ok }

// Protects reports whether the disruption budget forbids stopping an allocation. That is so if it is the only available
// allocation of its instance, and the group has no available instances to spare.
func (b *Budget) Protects(a *model.Allocation) bool {
	return b.WasAvailable(a.ID) && b.Allowed() <= 0 && b.named[a.Name]-b.taken[a.Name] <= 1
}

// Take counts an allocation as stopped. Call it at most once per allocation.
func (b *Budget) Take(a *model.Allocation) {
	if !b.WasAvailable(a.ID) {
		return
	}
	if b.taken == nil {
		b.taken = make(map[string]int)
	}
	b.taken[a.Name]++
	if b.taken[a.Name] == b.named[a.Name] {
		b.Available--
	}
}

// Clone returns a copy on which Take does not affect the original.
func (b *Budget) Clone() *Budget {
	c := *b
	c.taken = maps.Clone(b.taken)
	return &c
}

// WaitMessage returns the message that explains why the group's instances are not being stopped.
func (b *Budget) WaitMessage() string {
	return fmt.Sprintf("waits until its disruption_budget lets more instances leave: %d are available, and %d have to be", b.Available, b.Keep)
}

// GrewSince reports whether the budget may allow more stops now than it did at the given log index and time. That
// is so if an instance has become available since then and the group can spare one, or if an instance has become
// unavailable, so that stopping it costs nothing.
func (b *Budget) GrewSince(index uint64, at time.Time) bool {
	for _, a := range b.allocs {
		since, available := b.since[a.ID]
		switch {
		case available && !b.Protects(a) && (a.ModifyIndex > index || since.After(at)):
			return true
		case !available && a.CreateIndex <= index && a.ModifyIndex > index:
			return true
		}
	}
	return false
}

// read computes the budget of a group. up reports whether an allocation is still present on its node.
func read(g *model.TaskGroup, allocs iter.Seq[*model.Allocation], up func(a *model.Allocation) bool, now time.Time) *Budget {
	b := &Budget{Keep: g.DisruptionBudget.Keeps(g.Count), since: make(map[string]time.Time), named: make(map[string]int)}
	for a := range allocs {
		if a.TaskGroup != g.Name || a.Terminal() || a.IsCanary() {
			continue
		}
		b.allocs = append(b.allocs, a)
		at, ok := healthyAt(a)
		switch {
		case !ok || !up(a):
		case !at.After(now):
			b.since[a.ID] = at
			b.named[a.Name]++
		case b.Again.IsZero() || at.Before(b.Again):
			b.Again = at
		}
	}
	b.Available = len(b.named)
	return b
}

// healthyAt returns when an instance became healthy, or will if nothing changes. With health_check = "manual", it
// counts as healthy after healthy_deadline: the operator may never answer, and whatever waits for the budget would
// then be stuck.
func healthyAt(a *model.Allocation) (time.Time, bool) {
	g := reconcile.Find(a.Job, a.TaskGroup)
	if g == nil {
		return time.Time{}, false
	}
	if at, ok := verdict.HealthyAt(a, a.Job, g); ok {
		return at, true
	}
	since, runs := verdict.StartedAt(a)
	if u := a.Job.DeploymentStrategy(g); runs && !a.Unhealthy() && u != nil && u.HealthCheck == model.HealthCheckManual {
		return since.Add(u.HealthyDeadline), true
	}
	return time.Time{}, false
}

// groupKey names a group of a job.
type groupKey struct{ namespace, job, group string }

// Ledger tracks the budgets of all groups during one scheduling decision, including the stops that the decision has
// made so far. A group without a budget costs only a lookup of its job.
//
// Budgets are checked when a plan is made and when it is verified. Checking only when a drain marks an instance
// would be too early, because another instance may be lost in between.
type Ledger struct {
	state   State
	now     time.Time
	budgets map[groupKey]*Budget // nil for a group without a budget
}

// NewLedger returns a ledger for the given state and time.
func NewLedger(s State, now time.Time) *Ledger {
	return &Ledger{state: s, now: now, budgets: make(map[groupKey]*Budget)}
}

// Clone returns a copy on which Take does not affect the original.
func (l *Ledger) Clone() *Ledger {
	c := *l
	c.budgets = maps.Clone(l.budgets)
	for k, b := range c.budgets {
		if b != nil {
			c.budgets[k] = b.Clone()
		}
	}
	return &c
}

// Of returns the budget of a group according to the newest version of its job, or nil if it has none. Stopped and
// purged jobs have no budgets.
func (l *Ledger) Of(namespace, job, group string) *Budget {
	key := groupKey{namespace, job, group}
	b, known := l.budgets[key]
	if known {
		return b
	}
	if j := l.state.Job(namespace, job); j != nil && !j.Stop {
		if g := reconcile.Find(j, group); g != nil && g.DisruptionBudget != nil {
			b = read(g, slices.Values(l.state.AllocsByJob(namespace, job)), l.present, l.now)
		}
	}
	l.budgets[key] = b
	return b
}

func (l *Ledger) present(a *model.Allocation) bool {
	n := l.state.Node(a.NodeID)
	return n != nil && n.Status != model.NodeStatusDown && !l.state.Leaving(a.ID)
}

// Protects reports whether its group's budget forbids stopping an allocation.
func (l *Ledger) Protects(a *model.Allocation) bool {
	b := l.Of(a.Namespace, a.JobID, a.TaskGroup)
	return b != nil && b.Protects(a)
}

// Take counts an allocation as stopped, for whatever reason. Call it at most once per allocation.
func (l *Ledger) Take(a *model.Allocation) {
	if b := l.Of(a.Namespace, a.JobID, a.TaskGroup); b != nil {
		b.Take(a)
	}
}
