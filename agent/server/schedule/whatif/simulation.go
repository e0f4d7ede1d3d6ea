package whatif

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/server/components"
	"github.com/steppe-project/steppe/agent/server/nodes/liveness"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/schedule/broker"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/sched"
	"github.com/steppe-project/steppe/sched/place/rank"
	"github.com/steppe-project/steppe/sched/verify"
)

const (
	// atOnce is how many evaluations are taken from the broker at a time.
	atOnce = 64
	// When at least parallelFrom evaluations wait, parallelism of them are scheduled concurrently. The number is
	// fixed, so that the answer does not depend on the machine's cores.
	parallelFrom, parallelism = 16, 2
)

// simulation runs the leader's control loops on a private copy of the state (a World), to answer one what-if request.
type simulation struct {
	Params
	w          *World
	question   *insight.Question
	began      time.Time
	before     *fleet.Basis
	answer     *insight.Answer
	dead       map[string]bool // the lost nodes, which neither renew nor report
	lost       map[string]bool // those of them that the question names
	leaderless bool            // the lost nodes take the majority of the servers

	loops     []*looper
	queue     *broker.Broker
	nodes     reactions
	decisions int
	placed    int
	memory    [parallelism]rank.Pool // one for each concurrent scheduler run
	timeline
}

// looper is one of the leader's control loops, with its subscription to state changes.
type looper struct {
	c     loop.Component
	sub   *state.Subscription
	fresh bool // has not stepped since its reset
	wake  time.Time
}

// lostMembers stands in for gossip, and reports the lost nodes as dead.
type lostMembers map[string]bool

// Dead implements liveness.Members.
func (l lostMembers) Dead(id string) bool { return l[id] }

// renewedLiveness is a Liveness in which the leases of all nodes except the lost ones never expire.
type renewedLiveness struct {
	*liveness.Liveness
	dead map[string]bool
	snap *state.Snapshot
}

// Reset implements loop.Component.
func (c *renewedLiveness) Reset(snap *state.Snapshot) {
	c.Liveness.Reset(snap)
	c.snap = snap
}

// Step implements loop.Component.
func (c *renewedLiveness) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	cmds, wake := c.Liveness.Step(now, snap)
	if c.snap == nil {
		return cmds, wake
	}
	// The first step has started the leases. Extend those of the live nodes past the end of the simulation.
	var alive []string
	for n := range c.snap.Nodes(state.Range{}) {
		if !c.dead[n.ID] {
			alive = append(alive, n.ID)
		}
	}
	c.Renew(now.Add(2*maxHorizon), alive...)
	c.snap = nil
	return cmds, wake
}

// open starts the leader's control loops for the simulation.
func (s *simulation) open() {
	s.queue = broker.New()
	without := []string{
		"periodic", "rebalance", "corrections", // their work would be mistaken for an effect of the change
		"gc", "history", // the answer needs the rows that they delete
		"autoscaler", "alerts", // future load is not known
		"addresses", "tagroutes", "cluster-id", "initial", "locks", // they do not affect placements
	}
	if len(s.dead) == 0 {
		without = append(without, "liveness") // without lost nodes no lease expires, so this loop is not needed
	}
	leases := &renewedLiveness{Liveness: liveness.New(s.LeaseTTL, lostMembers(s.dead)), dead: s.dead}
	for _, c := range components.List(components.Config{Broker: s.queue, Liveness: leases}, without...) {
		snap, sub := s.w.Store.Subscribe(c.Reads()...)
		c.Reset(snap)
		s.loops = append(s.loops, &looper{c: c, sub: sub, fresh: true})
	}
	s.nodes.open(s)
	s.timeline.open(s)
}

func (s *simulation) close() {
	for _, l := range s.loops {
		l.sub.Close()
	}
	s.nodes.close()
	s.timeline.close()
}

// now returns the virtual time elapsed since the simulation began.
func (s *simulation) now() time.Duration { return s.w.Now().Sub(s.began) }

// run advances the virtual clock until nothing more changes, or the horizon or a work limit is reached.
func (s *simulation) run(ctx context.Context) error {
	horizon := cmp.Or(s.question.Horizon, defaultHorizon)
	end := s.began.Add(horizon)
	nodes := s.before.Fleet().Len() + len(s.answer.Added)
	limit := min(maxDecisions, max(minDecisions, workRows/(nodes+100)))
	for range maxSteps {
		if err := ctx.Err(); err != nil {
			return err
		}
		if s.decisions > limit {
			s.answer.Unended = fmt.Sprintf("more than %d evaluations in a cluster of %d nodes: what comes after is not part of the answer", limit, nodes)
			return nil
		}
		moved, err := s.move(ctx)
		if err != nil {
			return err
		}
		if moved || s.Change != nil && s.promote(ctx) {
			continue
		}
		next := s.next()
		if next.IsZero() || next.After(end) {
			return s.ended(horizon)
		}
		s.w.Set(next)
	}
	s.answer.Unended = fmt.Sprintf("more than %d steps: what comes after is not part of the answer", maxSteps)
	return nil
}

// promote stands in for the release or the person that promotes the healthy canaries of the change. It reports whether it has.
func (s *simulation) promote(ctx context.Context) (promoted bool) {
	snap := s.w.Store.Snapshot()
	for _, c := range state.Diff(s.before.Snapshot, snap, state.TableDeployments) {
		before, d := state.Rows[model.Deployment](&c)
		if before != nil || !d.Active() || len(d.UnpromotedGroups()) == 0 {
			continue
		}
		id := model.NamespacedID{Namespace: d.Namespace, ID: d.JobID}
		eval := proposal.Eval(proposal.ID("what if: a promotion", d.ID), model.TriggerDeployment, id, snap.Job(d.Namespace, d.JobID), s.w.Now())
		if s.propose(ctx, proposal.Of(&fsm.PromoteDeployment{ID: d.ID, Eval: eval})) == nil { // it is refused until they are healthy
			promoted = true
		}
	}
	return promoted
}

// move runs everything that is due at the current time. It returns false if there was nothing to do.
func (s *simulation) move(ctx context.Context) (bool, error) {
	moved := false
	for _, l := range s.loops {
		did, err := s.step(ctx, l)
		if err != nil {
			return false, err
		}
		moved = moved || did
	}
	decided, err := s.decide(ctx)
	if err != nil {
		return false, err
	}
	reacted, err := s.nodes.react(ctx, s)
	if err != nil {
		return false, err
	}
	return moved || decided || reacted, s.timeline.follow(s)
}

// step passes new changes to a component, steps it if needed, and applies its commands. It reports whether
// anything happened.
func (s *simulation) step(ctx context.Context, l *looper) (bool, error) {
	changes, err := pollChanges(l.sub)
	if err != nil {
		return false, err
	}
	due := !l.wake.IsZero() && !l.wake.After(s.w.Now())
	if len(changes) == 0 && !due && !l.fresh {
		return false, nil
	}
	l.c.Observe(changes)
	cmds, wake := l.c.Step(s.w.Now(), s.w.Store.Snapshot())
	l.wake, l.fresh = wake, false
	if len(cmds) == 0 {
		return len(changes) > 0, nil
	}
	return true, s.propose(ctx, cmds...)
}

// pollChanges returns all changes that are pending on a subscription.
func pollChanges(sub *state.Subscription) ([]state.Change, error) {
	var all []state.Change
	for {
		changes, err := sub.Poll()
		if errors.Is(err, state.ErrLagged) {
			return nil, model.Errorf(model.CodeInternal, "the forecast involves too many changes: ask about fewer nodes or jobs")
		}
		if err != nil || len(changes) == 0 {
			return all, err
		}
		if all == nil {
			all = changes // usually the only batch, so avoid a copy
			continue
		}
		all = append(all, changes...)
	}
}

// decide schedules the ready evaluations: one at a time or, if there are many, a few concurrently as the workers
// would.
func (s *simulation) decide(ctx context.Context) (bool, error) {
	evals := s.queue.Deliver(s.w.Now(), atOnce)
	for rest := evals; len(rest) > 0; {
		n := 1
		if len(rest) >= parallelFrom {
			n = parallelism
		}
		if err := s.few(ctx, rest[:n]); err != nil {
			return false, err
		}
		rest = rest[n:]
	}
	return len(evals) > 0, nil
}

// countPlacements fails a forecast that would use much more memory than the real cluster's state. Without a limit,
// added nodes could hold any number of instances.
func (s *simulation) countPlacements(plan *model.Plan) error {
	for _, g := range plan.Groups {
		s.placed += len(g.Placements)
	}
	if limit := s.placementLimit(); s.placed > limit {
		return tooManyPlacements(limit)
	}
	return nil
}

// few schedules evaluations concurrently on one snapshot, and then verifies and applies their plans in order.
func (s *simulation) few(ctx context.Context, evals []*model.Evaluation) error {
	basis, err := s.w.Basis(ctx)
	if err != nil {
		return err
	}
	plans := make([]*model.Plan, len(evals))
	var wg sync.WaitGroup
	for i, e := range evals {
		decide := func() {
			env := basis.Env(e, s.w.Now())
			env.Terse, env.Memory = true, &s.memory[i%parallelism]
			plans[i] = sched.Process(basis, e, env).Plan
		}
		if len(evals) == 1 {
			decide()
		} else {
			wg.Go(decide)
		}
	}
	wg.Wait()
	for i, e := range evals {
		s.decisions++
		if err := s.countPlacements(plans[i]); err != nil {
			return err
		}
		if basis, err = s.w.Basis(ctx); err != nil {
			return err
		}
		if now := basis.Snapshot.Eval(e.ID); now == nil || now.ModifyIndex != e.ModifyIndex {
			continue
		}
		plan, _ := verify.Check(basis, plans[i])
		s.timeline.decided(s, e, plan)
		s.breaks(basis, plan)
		cmd, err := fsm.NewCommand(&fsm.ApplyPlan{Plan: plan})
		if err != nil {
			return err
		}
		if err := s.propose(ctx, cmd); err != nil {
			return err
		}
	}
	return nil
}

func (s *simulation) propose(ctx context.Context, cmds ...fsm.Command) error {
	outcomes, err := s.w.Propose(ctx, cmds...)
	if err != nil {
		return err
	}
	for _, o := range outcomes {
		if o.Err != nil {
			return o.Err
		}
	}
	return nil
}

// next returns the time of the next simulated event, or zero if there is none.
func (s *simulation) next() time.Time {
	at := s.nodes.next()
	for _, l := range s.loops {
		if !l.wake.IsZero() && (at.IsZero() || l.wake.Before(at)) {
			at = l.wake
		}
	}
	return at
}

// ended notes in the answer if a drain is still unfinished at the end of the simulation.
func (s *simulation) ended(horizon time.Duration) error {
	snap := s.w.Store.Snapshot()
	for _, n := range s.answer.Drained {
		if now := snap.Node(n.ID); now != nil && now.DrainStrategy != nil {
			left := seq.Count(snap.AllocsByNode(n.ID), func(a *model.Allocation) bool { return !a.ClientTerminal() })
			s.answer.Unended = fmt.Sprintf("after %s node %s is still being drained, with %d instances there: "+
				"batch tasks leave when they end or at the deadline, the others when there is a place for them", horizon, n.Name, left)
		}
	}
	return nil
}
