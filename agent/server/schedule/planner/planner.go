// Package planner verifies and commits the scheduler's plans. It verifies them one at a time, against the newest
// state plus the plans that are not committed yet.
//
//	worker ──► verify ──► hold ──► queue ──► propose ──► release
//	           plan n+1 while n waits and commits
//
// Contract and invariants:
//
//   - No node is ever overcommitted, however scheduling decisions overlap.
//   - If only part of a plan fits, that part is committed, and the same log entry makes its evaluation pending
//     again. If nothing fits, the entry does only the latter.
//   - A plan is dropped if its evaluation has changed since the broker delivered it. That change decides what
//     happens next.
//   - A verified plan's resources are reserved before its worker takes the next evaluation. If plans queued for
//     verification instead, all but the first would be based on capacity that is already taken.
//   - At most maxFlights proposals are in flight. Plans that wait meanwhile are batched into one.
//
// Example:
//
//	p := planner.New(planner.Config{View: view, Proposer: host, Logger: log})
//	go p.Run(ctx)
//	err := p.Submit(ctx, eval, plan)
package planner

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/verify"
)

const (
	// queueLength bounds the verified plans that wait to be proposed. A longer queue would only add latency.
	queueLength = 64
	// maxBatch and maxBatchPlacements bound what one proposal carries: about two
	// megabytes, so that a commit takes milliseconds.
	maxBatch           = 64
	maxBatchPlacements = 8192
	// maxFlights bounds the proposals in flight: one being written, one being applied, one being gathered, and one
	// spare.
	maxFlights = 4
)

// Config is what a Planner needs. All fields are required but OnPlan.
type Config struct {
	View     *fleet.View
	Proposer loop.Proposer
	Logger   *slog.Logger
	// OnPlan, if set, is called for every verified plan. It must not block.
	OnPlan func(Verified)
}

// Verified is the result of verifying one plan, for metrics.
type Verified struct {
	Placements, RefusedNodes int
	Took                     time.Duration
}

// Planner verifies plans and commits them.
type Planner struct {
	cfg   Config
	queue chan *job
	turn  sync.Mutex // held while a plan is verified
}

// job is a verified plan that waits to be committed, with its evaluation as the broker delivered it.
type job struct {
	eval *model.Evaluation
	plan *model.Plan
	cmd  fsm.Command
}

// New makes the planner of one term of leadership.
func New(cfg Config) *Planner { return &Planner{cfg: cfg, queue: make(chan *job, queueLength)} }

// Waiting is how many plans wait to be committed.
func (p *Planner) Waiting() int { return len(p.queue) }

// Submit verifies a plan and queues the part that fits. eval is the evaluation as the broker delivered it. Once
// Submit returns, later scheduling decisions see the plan's placements. It blocks while the queue is full, fails
// only when ctx ends, and takes ownership of the plan.
func (p *Planner) Submit(ctx context.Context, eval *model.Evaluation, plan *model.Plan) error {
	j, err := p.verify(ctx, eval, plan)
	if err != nil || j == nil {
		return err
	}
	select {
	case p.queue <- j:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Run commits queued plans until ctx ends, and then waits for the proposals in flight.
func (p *Planner) Run(ctx context.Context) error {
	var flights errgroup.Group
	flights.SetLimit(maxFlights)
	for {
		select {
		case first := <-p.queue:
			jobs := p.gather(first)
			flights.Go(func() error { p.commit(ctx, jobs); return nil })
		case <-ctx.Done():
			return flights.Wait()
		}
	}
}

// Work verifies and commits one plan synchronously, as Submit and Run do together. It is for the simulator, which
// has a single goroutine.
func (p *Planner) Work(ctx context.Context, eval *model.Evaluation, plan *model.Plan) error {
	j, err := p.verify(ctx, eval, plan)
	if err == nil && j != nil {
		p.commit(ctx, []*job{j})
	}
	return err
}

// gather returns a batch of first and the other queued plans, up to the limits of one proposal.
func (p *Planner) gather(first *job) []*job {
	jobs := []*job{first}
	n := placements(first.plan)
	for len(jobs) < maxBatch && n < maxBatchPlacements {
		select {
		case next := <-p.queue:
			jobs = append(jobs, next)
			n += placements(next.plan)
		default:
			return jobs
		}
	}
	return jobs
}

func placements(plan *model.Plan) int {
	n := 0
	for _, g := range plan.Groups {
		n += len(g.Placements)
	}
	return n
}

// verify trims a plan to the part that fits, and reserves its resources in the view. It returns nil if the
// evaluation has changed since it was delivered.
func (p *Planner) verify(ctx context.Context, eval *model.Evaluation, plan *model.Plan) (*job, error) {
	p.turn.Lock()
	defer p.turn.Unlock()
	began := time.Now()
	basis, err := p.cfg.View.At(ctx, 0)
	if err != nil {
		return nil, err
	}
	if now := basis.Snapshot.Eval(eval.ID); now == nil || now.ModifyIndex != eval.ModifyIndex {
		p.cfg.Logger.Debug("dropped an outdated plan", "eval", eval.ID, "job", eval.JobID)
		return nil, nil
	}
	plan, result := verify.Check(basis, plan)
	account(plan, result)
	cmd, err := fsm.NewCommand(&fsm.ApplyPlan{Plan: plan})
	if err != nil {
		return nil, err
	}
	p.cfg.View.Hold(plan)
	if p.cfg.OnPlan != nil {
		p.cfg.OnPlan(Verified{Placements: placements(plan), RefusedNodes: len(result.RefusedNodes), Took: time.Since(began)})
	}
	return &job{eval, plan, cmd}, nil
}

// account resets the evaluation's attempt counter if a partly refused plan still placed something.
func account(plan *model.Plan, result *model.PlanResult) {
	if len(result.RefusedNodes) > 0 && placements(plan) > 0 && plan.Eval != nil {
		plan.Eval.Attempts = 0
	}
}

// commit proposes a batch of plans and releases their reservations. The evaluations of plans that fail become
// pending again.
func (p *Planner) commit(ctx context.Context, jobs []*job) {
	cmds := seq.Map(jobs, func(j *job) fsm.Command { return j.cmd })
	outcomes, err := p.cfg.Proposer.Propose(ctx, cmds...)
	var again []*model.Evaluation
	for i, j := range jobs {
		p.cfg.View.Release(j.plan)
		cause := err
		if err == nil {
			cause = outcomes[i].Err
		}
		if model.CodeOf(cause) == model.CodeConflict {
			p.cfg.Logger.Debug("dropped an outdated plan", "eval", j.eval.ID, "job", j.eval.JobID, "error", cause)
			continue // the evaluation was changed meanwhile, and that change decides what happens next
		}
		if cause != nil {
			c := *j.eval
			c.Status, c.Attempts = model.EvalPending, j.eval.Attempts+1
			c.StatusDescription = "the plan could not be committed: " + cause.Error()
			again = append(again, &c)
		}
	}
	if len(again) == 0 || ctx.Err() != nil || model.CodeOf(err) == model.CodeNotLeader {
		return
	}
	p.cfg.Logger.Warn("plans could not be committed", "plans", len(again), "error", again[0].StatusDescription)
	if _, err := p.cfg.Proposer.Propose(ctx, proposal.Of(&fsm.UpsertEvals{Evals: again})); err != nil && ctx.Err() == nil {
		// The broker retries them after AnswerTimeout.
		p.cfg.Logger.Warn("cannot requeue evaluations", "error", err)
	}
}
