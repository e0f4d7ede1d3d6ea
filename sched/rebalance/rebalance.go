// Package rebalance finds running service instances that the scheduler would place elsewhere today, on nodes that
// were added, have come back, or have room again.
//
// job ──► may it move? ──► for each instance: where would it be placed today?
//
//	  │ on another node, better by the minimum gain
//	  ▼
//	Move ──► later instances are examined as if it had happened
//
// Contract and invariants:
//
//   - The target node and its score come from the scheduler's own placement code (sched/place).
//   - Only healthy instances of services move, and only if the job has no deployment or evaluation in progress.
//     Stateful groups, gangs and groups with volumes never move, and disruption budgets are respected.
//   - Rebalancing terminates: see model.RebalanceGain.
//   - The caller limits the work of a search, by going job by job and by setting Search.Most.
//
// Example:
//
//	s := rebalance.NewSearch(basis, env, now)
//	for _, m := range s.Job(job) { fmt.Println(m.Alloc.Name, m.Alloc.NodeID, "→", m.To, m.Reason()) }
package rebalance

import (
	"cmp"
	"slices"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched"
	"github.com/steppe-project/steppe/sched/disruption"
	"github.com/steppe-project/steppe/sched/place"
)

// Move proposes a better node for an instance. Before and After are the scores of the current and the new node,
// computed without the instance. Before is nil if the instance would no longer fit on its current node.
type Move struct {
	Alloc         *model.Allocation
	To            string
	Before, After *model.NodeScoreMeta
}

// Gain returns how much the move improves the score.
func (m *Move) Gain() float64 {
	if m.Before == nil {
		return m.After.NormScore + 1 // a node that does not fit counts as -1
	}
	return m.After.NormScore - m.Before.NormScore
}

// Search looks for moves in one snapshot of the state. It is not safe for concurrent use.
type Search struct {
	// Most limits how many instances of each group are examined; 0 means all. The instances are divided into
	// batches of that size, and Turn selects the batch, so that successive searches cover them all.
	Most, Turn int
	// Groups and Instances count how many were examined.
	Groups, Instances int

	state sched.State
	env   func(*model.Job) sched.Env
	now   time.Time
	fleet *place.Fleet                 // reflects the moves found so far
	moved map[string]*model.Allocation // moved allocations, with their new nodes
	hops  map[string]int               // number of moves of each allocation

	budgets *disruption.Ledger
}

// NewSearch starts a search of a state. env returns the scheduler's environment for a job.
func NewSearch(state sched.State, env func(*model.Job) sched.Env, now time.Time) *Search {
	return &Search{
		state: state, env: env, now: now, fleet: state.Fleet().Fork(),
		moved: make(map[string]*model.Allocation), hops: make(map[string]int), budgets: disruption.NewLedger(state, now),
	}
}

// Job finds the moves of a job's instances, the most useful first.
func (s *Search) Job(job *model.Job) []Move {
	if job == nil || job.Stop || job.Type != model.JobTypeService || !slices.ContainsFunc(job.TaskGroups, movable) || s.busy(job) {
		return nil
	}
	env := s.env(job)
	if env.Deployment.Active() {
		return nil
	}
	eval := &model.Evaluation{ID: model.TriggerRebalance, Namespace: job.Namespace, JobID: job.ID}
	board := place.NewBoard(s.fleet.Fork(), sched.Settings(eval, env))
	allocs := s.allocs(job)
	for _, a := range allocs {
		board.Add(a)
	}
	var config *model.RebalanceConfig
	if env.Config != nil {
		config = env.Config.Rebalance
	}
	var out []Move
	for _, g := range job.TaskGroups {
		if movable(g) {
			out = append(out, s.group(board, place.NewAsk(job, g).AsMeasured(allocs), s.candidates(job, g, allocs), config.WithDefaults())...)
		}
	}
	slices.SortStableFunc(out, func(a, b Move) int { return cmp.Compare(b.Gain(), a.Gain()) })
	return out
}

// movable reports whether a group's instances can be moved individually to any node.
func movable(g *model.TaskGroup) bool {
	return g.Count > 0 && g.Stateful == nil && g.Gang == nil && len(g.VolumeRequests()) == 0 && !g.KeepsDisk()
}

// busy reports whether a job has a pending or blocked evaluation.
func (s *Search) busy(job *model.Job) bool {
	return slices.ContainsFunc(s.state.EvalsByJob(job.Namespace, job.ID), func(e *model.Evaluation) bool {
		return e.Status == model.EvalPending || e.Status == model.EvalBlocked
	})
}

// allocs returns a job's allocations, with the moves found so far applied.
func (s *Search) allocs(job *model.Job) []*model.Allocation {
	out := slices.Clone(s.state.AllocsByJob(job.Namespace, job.ID))
	for i, a := range out {
		if m := s.moved[a.ID]; m != nil {
			out[i] = m
		}
	}
	return out
}

// candidates returns the instances of a group that may move now, oldest first.
func (s *Search) candidates(job *model.Job, g *model.TaskGroup, allocs []*model.Allocation) []*model.Allocation {
	policy := g.Migrate
	if policy == nil {
		policy = model.NewMigrateStrategy()
	}
	var out []*model.Allocation
	for _, a := range allocs {
		if a.TaskGroup != g.Name || a.Terminal() || a.JobVersion != job.Version || a.Migrating() || a.IsCanary() || a.Unhealthy() {
			continue
		}
		if a.HasAnonymousVolumes() { // it would be down while they are copied
			continue
		}
		since, ok := verdict.PassingSince(a, policy.HealthCheck)
		if n := s.state.Node(a.NodeID); ok && !since.Add(policy.MinHealthyTime).After(s.now) && n != nil && n.Ready() && !s.budgets.Protects(a) {
			out = append(out, a)
		}
	}
	slices.SortFunc(out, func(a, b *model.Allocation) int {
		return cmp.Or(cmp.Compare(a.CreateIndex, b.CreateIndex), cmp.Compare(a.ID, b.ID))
	})
	if s.Most > 0 && len(out) > s.Most {
		at := s.Turn * s.Most % len(out)
		out = append(out[at:], out[:at]...)[:s.Most]
	}
	return out
}

// group looks for better places for instances of a group, one after the other.
func (s *Search) group(board *place.Board, ask *place.Ask, list []*model.Allocation, set model.RebalanceConfig) []Move {
	if len(list) == 0 {
		return nil
	}
	s.Groups++
	var out []Move
	sel := board.Select(ask)
	defer sel.Close()
	for _, a := range list {
		s.Instances++
		gain := model.RebalanceGain(set, a, s.state.Alloc) * float64(int(1)<<s.hops[a.ID])
		sel.Free(a)
		choice, before, after := sel.NextIfBetter(a.NodeID, gain)
		if choice == nil {
			sel.Restore(a)
			continue
		}
		out = append(out, Move{Alloc: a, To: choice.NodeID, Before: before, After: after})
		next := *a
		next.NodeID = choice.NodeID
		next.AllocatedResources = choice.Resources
		if choice.Resources == nil {
			next.AllocatedResources = board.Shared(ask)
		}
		s.fleet.Remove(a.NodeID, a.AllocatedResources)
		s.fleet.Place(next.NodeID, next.AllocatedResources)
		s.moved[a.ID] = &next
		s.hops[a.ID]++
	}
	return out
}
