package disruption

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/readiness"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// State is what budgets are read from.
type State interface {
	Job(namespace, id string) *model.Job
	// AllocsByJob returns all allocations of a job, each with its Job set.
	AllocsByJob(namespace, id string) []*model.Allocation
	Node(id string) *model.Node
	// Leaving tells of an allocation that a plan on its way into the log ends.
	Leaving(id string) bool
}

// Budget is what there is of a group with a disruption_budget at one moment.
//
// An instance is available when it runs on a node that is there and does well: as its
// deployment said, else for as long as it takes that to be believed. A canary that is not
// promoted is none. Two that have one name are one: the group wants no second, and what is
// missing may wait for its room.
type Budget struct {
	Keep      int       // as many have to stay available
	Available int       // as many are, less those that were taken
	Again     time.Time // when time alone makes the next one available; zero for never
	since     map[string]time.Time
	named     map[string]int      // how many available ones have a name
	taken     map[string]int      // how many of these were taken
	allocs    []*model.Allocation // that the servers want
}

// Room is how many available instances may leave.
func (b *Budget) Room() int { return b.Available - b.Keep }

// Counts tells whether an instance was available.
func (b *Budget) Counts(id string) bool { _, ok := b.since[id]; return ok }

// Keeps tells whether an instance has to stay: it is available, no other one has its name,
// and its group cannot spare one.
func (b *Budget) Keeps(a *model.Allocation) bool {
	return b.Counts(a.ID) && b.Room() <= 0 && b.named[a.Name]-b.taken[a.Name] <= 1
}

// Take counts an instance as gone. Each is taken once.
func (b *Budget) Take(a *model.Allocation) {
	if !b.Counts(a.ID) {
		return
	}
	if b.taken == nil {
		b.taken = make(map[string]int)
	}
	if b.taken[a.Name]++; b.taken[a.Name] == b.named[a.Name] {
		b.Available--
	}
}

// Clone is one of which more may be taken without the first.
func (b *Budget) Clone() *Budget {
	c := *b
	c.taken = maps.Clone(b.taken)
	return &c
}

// Waits says, of the group itself, why instances do not leave.
func (b *Budget) Waits() string {
	return fmt.Sprintf("waits until its disruption_budget lets more instances leave: %d are available, and %d have to be", b.Available, b.Keep)
}

// News tells whether more may leave than a decision found, made at a time on a state of an
// index: an instance has become available since, and can be spared; or one is not any more,
// so that nobody misses it.
func (b *Budget) News(index uint64, at time.Time) bool {
	for _, a := range b.allocs {
		since, available := b.since[a.ID]
		switch {
		case available && !b.Keeps(a) && (a.ModifyIndex > index || since.After(at)):
			return true
		case !available && a.CreateIndex <= index && a.ModifyIndex > index:
			return true
		}
	}
	return false
}

// read counts a group's instances; up tells of a node whether what it ran is still there.
func read(g *model.TaskGroup, allocs iter.Seq[*model.Allocation], up func(a *model.Allocation) bool, now time.Time) *Budget {
	b := &Budget{Keep: g.DisruptionBudget.Keeps(g.Count), since: make(map[string]time.Time), named: make(map[string]int)}
	for a := range allocs {
		if a.TaskGroup != g.Name || a.Terminal() || a.IsCanary() {
			continue
		}
		b.allocs = append(b.allocs, a)
		at, ok := wellAt(a)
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

// wellAt is since when an instance does well, or when it will should nothing happen. One
// that waits for an operator's word is believed after healthy_deadline: the word may never
// come, and what waits for the budget would never go on.
func wellAt(a *model.Allocation) (time.Time, bool) {
	g := reconcile.Find(a.Job, a.TaskGroup)
	if g == nil {
		return time.Time{}, false
	}
	if at, ok := readiness.HealthyAt(a, a.Job, g); ok {
		return at, true
	}
	since, runs := reconcile.StartedAt(a)
	if u := a.Job.DeploymentStrategy(g); runs && !a.Unhealthy() && u != nil && u.HealthCheck == model.HealthCheckManual {
		return since.Add(u.HealthyDeadline), true
	}
	return time.Time{}, false
}

// groupKey names a group of a job.
type groupKey struct{ namespace, job, group string }

// Ledger holds the budgets of all groups while something is decided, with what the decision
// takes of them. Groups without a budget cost a look at their job.
//
// Budgets are checked when a plan is made and verified. A check when a drain asks would be
// too early: another instance may be lost in between.
type Ledger struct {
	state   State
	now     time.Time
	budgets map[groupKey]*Budget // nil: has none
}

// NewLedger makes one of a state at a time.
func NewLedger(s State, now time.Time) *Ledger {
	return &Ledger{state: s, now: now, budgets: make(map[groupKey]*Budget)}
}

// Clone is one in which more may be taken without the first.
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

// Of is the budget of a group, as the newest version of its job says; nil for none. Of a
// job that is stopped or gone nothing is kept.
func (l *Ledger) Of(namespace, job, group string) *Budget {
	key := groupKey{namespace, job, group}
	b, known := l.budgets[key]
	if known {
		return b
	}
	if j := l.state.Job(namespace, job); j != nil && !j.Stop {
		if g := reconcile.Find(j, group); g != nil && g.DisruptionBudget != nil {
			b = read(g, slices.Values(l.state.AllocsByJob(namespace, job)), l.there, l.now)
		}
	}
	l.budgets[key] = b
	return b
}

func (l *Ledger) there(a *model.Allocation) bool {
	n := l.state.Node(a.NodeID)
	return n != nil && n.Status != model.NodeStatusDown && !l.state.Leaving(a.ID)
}

// Keeps tells whether an allocation has to stay for its group's budget.
func (l *Ledger) Keeps(a *model.Allocation) bool {
	b := l.Of(a.Namespace, a.JobID, a.TaskGroup)
	return b != nil && b.Keeps(a)
}

// Take counts an allocation as gone, whoever decided that. Each is taken once.
func (l *Ledger) Take(a *model.Allocation) {
	if b := l.Of(a.Namespace, a.JobID, a.TaskGroup); b != nil {
		b.Take(a)
	}
}
