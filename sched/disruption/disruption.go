// Package disruption says how many instances of a group may be away at once because
// somebody chose so: one rule for drains and everything else that moves what runs.
//
//	Choose    who of a node's instances may be asked to leave     (migrate, disruption_budget)
//	Ledger    whether one may be ended now, while a plan is made  (disruption_budget)
//	          and when it is verified
//
// Contract and invariants:
//
//   - Nobody chooses to end an available instance of a group with a disruption_budget that
//     keeps all that are. What is lost counts; operators' own words are not held.
//   - Of a group no more than migrate.max_parallel fewer than its count are healthy
//     because instances were asked to leave, whoever asked.
//   - What is not healthy is not missed, but no more than max_parallel leave at once. What
//     runs and has only not run for long enough does its work: it is not asked before it is
//     healthy, unless it should have been for long (migrate.healthy_deadline).
//   - Equal inputs give equal outputs.
//
// Example:
//
//	leave, again := disruption.Choose(g, snap.AllocsByJob(ns, job.ID), candidates, now)
package disruption

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// Choose returns those of the candidates (instances of g, of a service, that nobody asked to
// leave yet) that may be asked to leave now. allocs are all of their job. again is when
// one that has run for too short a time will count as healthy; zero for never.
func Choose(g *model.TaskGroup, allocs iter.Seq[*model.Allocation], candidates []*model.Allocation, now time.Time) (leave []*model.Allocation, again time.Time) {
	c := counter{policy: g.Migrate, now: now}
	if c.policy == nil {
		c.policy = model.NewMigrateStrategy()
	}
	healthy, away := 0, 0
	for a := range allocs {
		switch {
		case a.TaskGroup != g.Name || a.Terminal():
		case a.Migrating():
			away++
		case c.healthy(a):
			healthy++
		}
	}
	parallel := max(1, c.policy.MaxParallel)
	room := healthy - (g.Count - parallel)
	candidates = slices.Clone(candidates)
	slices.SortFunc(candidates, func(a, b *model.Allocation) int {
		return cmp.Or(compareBools(c.healthy(a), c.healthy(b)), cmp.Compare(a.Index(), b.Index()), cmp.Compare(a.ID, b.ID))
	})
	var budget *Budget
	if g.DisruptionBudget != nil { // what was asked to leave is promised
		budget = read(g, allocs, func(a *model.Allocation) bool { return !a.Migrating() }, now)
		c.lookAt(budget.Again)
	}
	for _, a := range candidates {
		if budget != nil && budget.Keeps(a) {
			continue
		}
		switch well := c.healthy(a); {
		case well && room > 0:
			room--
		case !well && !c.comes(a) && away < parallel: // nobody misses it
		default:
			continue
		}
		if budget != nil {
			budget.Take(a)
		}
		away++
		leave = append(leave, a)
	}
	return leave, c.again
}

// counter judges instances at one moment.
type counter struct {
	policy *model.MigrateStrategy
	now    time.Time
	again  time.Time
}

// healthy tells whether an instance has run long enough; one that will have is
// looked at again then.
func (c *counter) healthy(a *model.Allocation) bool {
	since, ok := reconcile.PassingSince(a, c.policy.HealthCheck)
	if !ok {
		return false
	}
	at := since.Add(c.policy.MinHealthyTime)
	if !at.After(c.now) {
		return true
	}
	c.lookAt(at)
	return false
}

// comes tells whether an instance that is not healthy runs, and is expected to be soon.
func (c *counter) comes(a *model.Allocation) bool {
	if _, runs := reconcile.StartedAt(a); !runs || a.Unhealthy() {
		return false
	}
	at := reconcile.WellBy(a, c.policy.MinHealthyTime, c.policy.HealthyDeadline)
	if !at.After(c.now) {
		return false
	}
	c.lookAt(at)
	return true
}

// lookAt has the next look come no later than at; zero for never.
func (c *counter) lookAt(at time.Time) {
	if !at.IsZero() && (c.again.IsZero() || at.Before(c.again)) {
		c.again = at
	}
}

func compareBools(x, y bool) int {
	switch {
	case x == y:
		return 0
	case y:
		return -1
	}
	return 1
}
