package control

import (
	"cmp"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched"
	"github.com/steppe-project/steppe/sched/disruption"
	"github.com/steppe-project/steppe/sched/place"
	"github.com/steppe-project/steppe/sched/rebalance"
)

const (
	// rebalanceInterval is the time between two searches for allocations to move. With the limits below, rebalancing takes 1%
	// of a core: on 10,000 nodes, one search covers 20 groups at 5 ms each.
	rebalanceInterval = 10 * time.Second
	// Limits of one search for allocations to move: the number of groups times the number of nodes, the total number of
	// instances, and the instances of one group.
	maxPassScores     = 200_000
	maxPassInstances  = 2000
	maxGroupInstances = 250
	// moveTimeout is how long a move counts as under way at most. A replacement that never starts must not
	// block other moves for ever.
	moveTimeout = 10 * time.Minute
)

// Rebalancer is the control loop that marks running service allocations for migration to better nodes, a few at a time.
//
// Invariants:
//
//   - The scheduler makes the final decision. If it finds no better node, the request is withdrawn.
//   - At most MaxMoves instances of the cluster move in a minute, or are moving at once. Each group
//     also keeps to its migrate block.
//   - Nothing moves while nodes drain, are held by the brake, or were just lost.
//   - While rebalancing is disabled, the loop keeps no view of the fleet.
type Rebalancer struct {
	moved func()
	asked map[string]bool // allocations that were asked to move and still count against MaxMoves
	fleet *place.Fleet    // nil while rebalancing is disabled
	last  model.NamespacedID
	turn  int       // completed rounds over all jobs
	next  time.Time // time of the next search for allocations to move
}

// NewRebalancer makes the component. moved, if not nil, is called for each instance that has moved.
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
		before, after := state.Rows[model.Allocation](c)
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
	if !set.Enabled && len(r.asked) == 0 {
		return nil, time.Time{}
	}
	if now.Before(r.next) && !r.next.After(now.Add(rebalanceInterval)) {
		return nil, r.next
	}
	r.next = now.Add(rebalanceInterval)
	l := &rebalancePass{Rebalancer: r, now: now, snap: snap, evals: make(map[model.NamespacedID]*model.Evaluation)}
	l.room = set.MaxMoves - l.underWay()
	if set.Enabled && l.room > 0 && rebalance.PauseReason(snap.Nodes(state.Range{}), config, now) == "" {
		l.jobs()
	}
	return l.commands(), r.next
}

// rebalancePass holds the working state of one Step.
type rebalancePass struct {
	*Rebalancer
	now   time.Time
	snap  *state.Snapshot
	room  int // how many more allocations may be asked to move
	moves []fsm.AllocTransition
	evals map[model.NamespacedID]*model.Evaluation

	successors successors
}

// underWay counts the moves that count against the MaxMoves limit, and withdraws the requests that the scheduler
// declined, or whose successor does not come to serve.
func (l *rebalancePass) underWay() int {
	n := 0
	for _, id := range seq.SortedKeys(l.asked) {
		a := l.snap.Alloc(id)
		switch {
		case a == nil || !a.Rebalancing():
			delete(l.asked, id)
		case a.NextAllocation != "" || a.Terminal(): // it may have ended otherwise, after its successor was placed
			if !l.counts(cmp.Or(l.snap.Alloc(a.NextAllocation), l.successors.of(l.snap, a))) {
				delete(l.asked, id)
				continue
			}
			n++
		case a.AwaitedPull() != nil && a.AwaitedPull().Error == "":
			n++
		default:
			n++
			if successor := l.successors.of(l.snap, a); successor == nil || l.now.Sub(time.Unix(0, successor.CreateTime)) > moveTimeout {
				l.callOff(a)
			}
		}
	}
	return n
}

// counts reports whether a move still counts against the MaxMoves limit: it is less than a minute old, or its
// replacement has not started.
func (l *rebalancePass) counts(next *model.Allocation) bool {
	if next == nil {
		return false
	}
	age := l.now.Sub(time.Unix(0, next.CreateTime))
	if age < time.Minute {
		return true
	}
	if age > moveTimeout || next.Terminal() {
		return false
	}
	_, runs := verdict.StartedAt(next)
	return !runs
}

// callOff cancels the request to migrate an allocation, unless the scheduler is about to evaluate its job. That is safe even if
// the node has begun draining, because the drainer then requests the migration again.
func (l *rebalancePass) callOff(a *model.Allocation) {
	if hasEvalDue(l.snap, a, l.now) {
		return
	}
	l.moves = append(l.moves, fsm.AllocTransition{ID: a.ID, Transition: model.DesiredTransition{Migrate: new(false)}})
}

// jobs searches the jobs for allocations to move. It resumes where the previous Step stopped, and ends at the work limits or at the last job.
func (l *rebalancePass) jobs() {
	if l.fleet == nil {
		l.fleet = fleet.Of(l.snap)
	}
	basis := fleet.NewBasis(l.snap, l.fleet)
	s := rebalance.NewSearch(basis, func(j *model.Job) sched.Env {
		return basis.Env(&model.Evaluation{ID: model.TriggerRebalance, Namespace: j.Namespace, JobID: j.ID}, l.now)
	}, l.now)
	s.Most, s.Turn = maxGroupInstances, l.turn
	began := l.last
	for job := range l.snap.Jobs(state.Range{From: state.Key{Namespace: began.Namespace, ID: began.ID}}) {
		id := model.NamespacedID{Namespace: job.Namespace, ID: job.ID}
		if id == began {
			continue
		}
		if l.room <= 0 || s.Groups*l.fleet.Len() >= maxPassScores || s.Instances >= maxPassInstances {
			return
		}
		l.last = id
		l.job(job, s.Job(job))
	}
	l.last = model.NamespacedID{}
	l.turn++
}

// job requests as many of a job's moves as its groups' disruption limits allow.
func (l *rebalancePass) job(job *model.Job, moves []rebalance.Move) {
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
		leave, _ := disruption.PickMigrations(g, l.snap.AllocsByJob(job.Namespace, job.ID), candidates, l.now)
		for _, a := range leave[:min(len(leave), max(0, l.room))] {
			l.moves = append(l.moves, fsm.AllocTransition{ID: a.ID, Transition: model.DesiredTransition{Migrate: new(true), Rebalance: new(true)}})
			l.room--
			l.evaluate(job)
		}
	}
}

func (l *rebalancePass) evaluate(job *model.Job) {
	key := model.NamespacedID{Namespace: job.Namespace, ID: job.ID}
	id := proposal.ID(model.TriggerRebalance, job.Namespace, job.ID, strconv.FormatUint(l.snap.Index(), 10))
	l.evals[key] = proposal.Eval(id, model.TriggerRebalance, key, job, l.now)
}

// commands turns the decisions of this Step into one command for the Raft log.
func (l *rebalancePass) commands() []fsm.Command {
	if len(l.moves) == 0 {
		return nil
	}
	return []fsm.Command{proposal.Of(&fsm.TransitionAllocs{Transitions: l.moves, Evals: proposal.InJobOrder(l.evals)})}
}
