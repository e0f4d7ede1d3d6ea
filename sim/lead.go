package sim

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/server/components"
	"github.com/steppe-project/steppe/agent/server/control"
	"github.com/steppe-project/steppe/agent/server/schedule/broker"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/agent/server/schedule/planner"
	"github.com/steppe-project/steppe/agent/server/schedule/worker"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sim/engine"
	"github.com/steppe-project/steppe/sim/watch"
	"github.com/steppe-project/steppe/sim/workload"
)

const (
	// evalsAtHand is the size of the workers' queue. It is small, so that priorities and order matter.
	evalsAtHand = 4
	// stepPause is the longest delay before one of the leader's control loops notices a change.
	stepPause = 3 * time.Millisecond
	// backoffMin and backoffMax bound the delay after a failed proposal, as in loop.Runner.
	backoffMin = 20 * time.Millisecond
	backoffMax = 2 * time.Second
)

// lead is the set of control loops that a server runs while it is the leader. Its Life lasts for one Raft term.
type lead struct {
	s       *server
	life    *engine.Life
	evals   chan *model.Evaluation
	view    *fleet.View
	workers *worker.Workers
	plans   *planner.Planner
	loops   []*looper
}

func newLead(s *server) *lead {
	w := s.w
	w.Tracef("%s leads term %d from index %d", s.name, s.term, s.applied)
	l := &lead{s: s, life: w.NewLife(), evals: make(chan *model.Evaluation, evalsAtHand)}
	if s.life.Paused() {
		l.life.Pause()
	}
	l.view = fleet.New(s.store)
	l.plans = planner.New(planner.Config{View: l.view, Proposer: proposer{s}, Logger: quiet})
	l.workers = worker.New(worker.Config{Count: 1, Evals: l.evals, View: l.view, Planner: l,
		Proposer: proposer{s}, Now: s.clock, Steady: s.time.Steady, Logger: quiet})
	cfg := control.DefaultGC()
	cfg.Interval = time.Minute
	cfg.Eval = 2 * time.Minute
	cfg.BatchEval = 3 * time.Minute
	cfg.Job = 2 * time.Minute
	cfg.Node = 4 * time.Minute
	moves := workload.Rebalancing(w.cfg.Seed)
	without := []string{
		"autoscaler", "alerts", // left out, because simulated nodes report no usage
		"initial", "locks", // left out, because the simulation has no agent files or variables
	}
	if moves == nil {
		without = append(without, "rebalance") // rebalancing is never enabled with this random seed
	}
	if !workload.WithVolumesAndServices(w.cfg.Seed) {
		without = append(without, "addresses") // jobs have no services with this random seed
	}
	all := components.List(components.Config{
		Broker: broker.NewQueue(l.evals), Liveness: s.leases, GC: cfg, ClusterID: w.ID(), ServiceRange: workload.ServiceRange(w.cfg.Seed),
		History: control.HistoryConfig{Interval: time.Minute, Limits: watch.Versions},
	}, without...)
	for _, c := range append(all, workload.Settings{Preempt: w.cfg.Seed%2 == 0, Rebalance: moves}) {
		l.loops = append(l.loops, newLooper(l, c))
	}
	return l
}

// end stops the leader's components at the end of its term.
func (l *lead) end() {
	l.life.End()
	for _, c := range l.loops {
		c.sub.Close()
	}
	over, cancel := context.WithCancel(context.Background())
	cancel()
	_ = l.view.Run(over) // running with a canceled context closes the view
}

// poke schedules a step of each of the leader's control loops, after a change to the state.
func (l *lead) poke() {
	for _, c := range l.loops {
		c.poke()
	}
}

// Submit implements worker.Planner. The planner handles each plan after a random delay, and some plans are lost,
// as if their worker had died.
func (l *lead) Submit(_ context.Context, eval *model.Evaluation, plan *model.Plan) error {
	if !l.s.w.calm && l.s.w.Chance(l.s.w.checks.loseplans) {
		l.s.w.Tracef("a plan of %s is lost", eval.JobID)
		return nil
	}
	l.life.After(l.s.w.Between(0, 5*time.Millisecond), func() {
		l.life.Spawn(func(ctx context.Context) {
			for _, g := range plan.Groups {
				l.s.w.report.Placements += len(g.Placements)
			}
			_ = l.plans.Work(ctx, eval, plan) // an error only means that the leader's term has ended
		})
	})
	return nil
}

// work passes the evaluations that the broker has released to the workers.
func (l *lead) work() {
	for {
		select {
		case e := <-l.evals:
			l.life.After(l.s.w.Between(100*time.Microsecond, 10*time.Millisecond), func() {
				l.life.Spawn(func(ctx context.Context) { l.workers.Work(ctx, e) })
			})
		default:
			return
		}
	}
}

// looper is an event-driven version of loop.Runner, which runs one of the leader's control loops.
type looper struct {
	l       *lead
	c       loop.Component
	sub     *state.Subscription
	poked   bool
	busy    bool // a proposal is under way
	missed  bool // the state changed while the proposal was in progress
	backoff time.Duration
	alarm   uint64
}

func newLooper(l *lead, c loop.Component) *looper {
	p := &looper{l: l, c: c}
	p.reset()
	p.poke()
	return p
}

func (p *looper) reset() {
	if p.sub != nil {
		p.sub.Close()
	}
	snap, sub := p.l.s.store.Subscribe(p.c.Reads()...)
	p.sub = sub
	p.c.Reset(snap)
}

// poke schedules the component's next step.
func (p *looper) poke() {
	if p.busy {
		p.missed = true
		return
	}
	if p.poked {
		return
	}
	p.poked = true
	p.l.life.After(p.l.s.w.Between(0, stepPause), func() { p.poked = false; p.step() })
}

// step runs one iteration of the control loop: it reads the state, and proposes the resulting commands.
func (p *looper) step() {
	if p.busy {
		p.missed = true
		return
	}
	for {
		changes, err := p.sub.Poll()
		if err != nil {
			p.reset()
			break
		}
		if len(changes) == 0 {
			break
		}
		p.c.Observe(changes)
	}
	cmds, wake := p.c.Step(p.l.s.clock(), p.l.s.store.Snapshot())
	p.l.work()
	if len(cmds) == 0 {
		p.backoff = 0
		p.wakeAt(wake)
		return
	}
	p.busy = true
	p.l.s.w.ledger.propose(p.l.s, cmds, func(got proposed) {
		p.l.life.Run(func() { p.settle(cmds, got, wake) })
	})
}

// settle handles the result of a proposal, as loop.Runner does.
func (p *looper) settle(cmds []fsm.Command, got proposed, wake time.Time) {
	p.busy = false
	refused := 0
	for i := range got.outcomes {
		if got.outcomes[i].Err != nil {
			refused++
		}
	}
	if r, ok := p.c.(loop.Refused); ok && refused > 0 {
		r.Refused(p.l.s.clock(), cmds, got.outcomes)
	}
	if refused == 0 && got.err == nil {
		p.backoff = 0
	} else {
		p.backoff = retry.Double(p.backoff, backoffMin, backoffMax)
		if again := p.l.s.clock().Add(p.backoff); wake.IsZero() || again.Before(wake) {
			wake = again
		}
	}
	p.wakeAt(wake)
	if p.missed {
		p.missed = false
		p.poke()
	}
}

// wakeAt schedules the control loop's next step for a time on its server's clock.
func (p *looper) wakeAt(at time.Time) {
	p.alarm++
	if at.IsZero() {
		return
	}
	mine := p.alarm
	p.l.life.After(max(at.Sub(p.l.s.clock()), time.Millisecond), func() {
		if p.alarm == mine {
			p.step()
		}
	})
}
