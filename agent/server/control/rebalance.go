// This file has running services move to better nodes, a few at a time: a pure
// component.
//
//	look at some jobs ──better places?──► ask instances to move ──► evaluation
//	      ▲                                                            │
//	      └── as many a minute as the configuration says ◄── moved, or called off
//
// Contract and invariants:
//
//   - It only asks: the scheduler decides again, and leaves where it is what has no better
//     place by then. Such an instance is called off.
//   - No more than MaxMoves instances of the whole cluster move in any minute, and no more
//     are on their way; of a group no more than its migrate block lets leave.
//   - Nothing moves while nodes are drained, held by the brake or were just lost.
//   - What is under way follows from the allocations: a new leader goes on from there.
//   - Off, it holds no view of the fleet and looks at nothing.
//
// Example:
//
//	c := NewRebalancer(nil)
//	c.Reset(snap)
//	cmds, wake := c.Step(now, snap)

package control

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/agent/server/fleet"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/sched"
	"github.com/steppe-project/steppe/sched/disruption"
	"github.com/steppe-project/steppe/sched/place"
	"github.com/steppe-project/steppe/sched/rebalance"
	"github.com/steppe-project/steppe/sched/reconcile"
)

const (
	// pace is how often jobs are looked at: with the bounds below a hundredth of a core, and on
	// a cluster of 10,000 nodes, where a group takes 5 ms, 20 groups at a time.
	pace = 10 * time.Second
	// maxScores and maxInstances bound one look: groups times nodes, and instances.
	// mostOfGroup is what it sees of a group.
	maxScores    = 200_000
	maxInstances = 2000
	mostOfGroup  = 250
	// patience is how long a move is under way at most: what took its place may never do
	// well, and others must not wait for that for ever.
	patience = 10 * time.Minute
)

// Rebalancer is the component.
type Rebalancer struct {
	moved func()
	asked map[string]bool // allocations that were asked to move, as long as they count
	fleet *place.Fleet    // nil while it is off
	last  model.NamespacedID
	turn  int       // how often all jobs were looked at
	next  time.Time // when to look again
}

// NewRebalancer makes the component. moved, when set, is told of each instance that has moved.
func NewRebalancer(moved func()) *Rebalancer {
	if moved == nil {
		moved = func() {}
	}
	return &Rebalancer{moved: moved, asked: make(map[string]bool)}
}

// Name implements loop.Component.
func (r *Rebalancer) Name() string { return "rebalance" }

// Reads implements loop.Component.
func (r *Rebalancer) Reads() []state.Table {
	return []state.Table{state.TableNodes, state.TableAllocs, state.TableConfig}
}

// Reset implements loop.Component.
func (r *Rebalancer) Reset(snap *state.Snapshot) {
	clear(r.asked)
	r.fleet, r.next = nil, time.Time{}
	for a := range snap.Allocs(state.Range{}) {
		if a.Rebalancing() {
			r.asked[a.ID] = true
		}
	}
}

// Observe implements loop.Component.
func (r *Rebalancer) Observe(changes []state.Change) {
	for i := range changes {
		c := &changes[i]
		if r.fleet != nil && c.Index > r.fleet.Index() {
			fleet.Follow(r.fleet, c)
		}
		before, _ := c.Before.(*model.Allocation)
		after, _ := c.After.(*model.Allocation)
		if after == nil || !after.Rebalancing() {
			continue
		}
		if before == nil || !before.Rebalancing() {
			r.asked[after.ID] = true
		}
		if before != nil && !before.ServerTerminal() && after.ServerTerminal() && after.NextAllocation != "" {
			r.moved()
		}
	}
}

// Step implements loop.Component.
func (r *Rebalancer) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	config := snap.SchedulerConfig()
	set := config.Rebalance.WithDefaults()
	if !set.Enabled {
		r.fleet = nil
	}
	if snap.FeatureLevel() < feature.Rebalancing || !set.Enabled && len(r.asked) == 0 {
		return nil, time.Time{}
	}
	if now.Before(r.next) && !r.next.After(now.Add(pace)) {
		return nil, r.next
	}
	r.next = now.Add(pace)
	l := &look{Rebalancer: r, now: now, snap: snap, evals: make(map[model.NamespacedID]*model.Evaluation)}
	l.room = set.MaxMoves - l.underWay()
	if set.Enabled && l.room > 0 && rebalance.Unrest(snap.Nodes(state.Range{}), config, now) == "" {
		l.jobs()
	}
	return l.commands(), r.next
}

// look is one step that does something.
type look struct {
	*Rebalancer
	now   time.Time
	snap  *state.Snapshot
	room  int // how many may be asked to move
	moves []fsm.AllocTransition
	evals map[model.NamespacedID]*model.Evaluation
}

// underWay counts the instances that move, or have moved within a minute, and calls off
// those that were not moved.
func (l *look) underWay() int {
	n := 0
	for _, id := range slices.Sorted(maps.Keys(l.asked)) {
		a := l.snap.Alloc(id)
		switch {
		case a == nil || !a.Rebalancing():
			delete(l.asked, id)
		case a.NextAllocation != "":
			if !l.counts(a) {
				delete(l.asked, id)
				continue
			}
			n++
		case a.Terminal():
			delete(l.asked, id)
		default:
			n++
			l.callOff(a)
		}
	}
	return n
}

// counts tells whether an instance that moved still counts: it did within a minute, or
// what took its place does not do well yet.
func (l *look) counts(a *model.Allocation) bool {
	next := l.snap.Alloc(a.NextAllocation)
	if next == nil {
		return false
	}
	age := l.now.Sub(time.Unix(0, next.CreateTime))
	if age < time.Minute {
		return true
	}
	if age > patience || next.Terminal() {
		return false
	}
	_, runs := reconcile.StartedAt(next)
	return !runs
}

// callOff lets an instance stay for which no better place was found, once that was decided.
// If its node is drained by now, the drain asks anew.
func (l *look) callOff(a *model.Allocation) {
	for e := range l.snap.EvalsByJob(a.Namespace, a.JobID) {
		if e.Status == model.EvalPending && !e.WaitUntil.After(l.now) {
			return
		}
	}
	no := false
	l.moves = append(l.moves, fsm.AllocTransition{ID: a.ID, Transition: model.DesiredTransition{Migrate: &no}})
}

// jobs goes on where the last look ended, until it has seen enough, or everything once.
func (l *look) jobs() {
	if l.fleet == nil {
		l.fleet = fleet.Of(l.snap)
	}
	basis := fleet.NewBasis(l.snap, l.fleet)
	s := rebalance.NewSearch(basis, func(j *model.Job) sched.Env {
		return basis.Env(&model.Evaluation{ID: model.TriggerRebalance, Namespace: j.Namespace, JobID: j.ID}, l.now)
	}, l.now)
	s.Most, s.Turn = mostOfGroup, l.turn
	began := l.last
	for job := range l.snap.Jobs(state.Range{From: state.Key{Namespace: began.Namespace, ID: began.ID}}) {
		id := model.NamespacedID{Namespace: job.Namespace, ID: job.ID}
		if id == began {
			continue
		}
		if l.room <= 0 || s.Groups*l.fleet.Len() >= maxScores || s.Instances >= maxInstances {
			return
		}
		l.last = id
		l.job(job, s.Job(job))
	}
	l.last = model.NamespacedID{}
	l.turn++
}

// job asks instances of a job to move: of each group those that may leave.
func (l *look) job(job *model.Job, moves []rebalance.Move) {
	for _, g := range job.TaskGroups {
		var candidates []*model.Allocation
		for i := range moves {
			if moves[i].Alloc.TaskGroup == g.Name {
				candidates = append(candidates, moves[i].Alloc)
			}
		}
		if len(candidates) == 0 {
			continue
		}
		leave, _ := disruption.Choose(g, l.snap.AllocsByJob(job.Namespace, job.ID), candidates, l.now)
		for _, a := range leave[:min(len(leave), max(0, l.room))] {
			yes := true
			l.moves = append(l.moves, fsm.AllocTransition{ID: a.ID, Transition: model.DesiredTransition{Migrate: &yes, Rebalance: &yes}})
			l.room--
			l.evaluate(job)
		}
	}
}

func (l *look) evaluate(job *model.Job) {
	key := model.NamespacedID{Namespace: job.Namespace, ID: job.ID}
	id := proposal.ID(model.TriggerRebalance, job.Namespace, job.ID, strconv.FormatUint(l.snap.Index(), 10))
	l.evals[key] = proposal.Eval(id, model.TriggerRebalance, key, job, l.now)
}

// commands are one decision.
func (l *look) commands() []fsm.Command {
	if len(l.moves) == 0 {
		return nil
	}
	evals := slices.SortedFunc(maps.Values(l.evals), func(a, b *model.Evaluation) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.JobID, b.JobID))
	})
	return []fsm.Command{proposal.Of(&fsm.TransitionAllocs{Transitions: l.moves, Evals: evals})}
}
