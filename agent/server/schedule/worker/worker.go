// Package worker runs the scheduler to turn evaluations into plans. Workers run in parallel, each on its own
// snapshot, and leave conflicts to the planner.
//
//	broker ──evaluations──► worker ──plans──► planner
//
// Contract and invariants:
//
//   - A worker submits its plan and takes the next evaluation without waiting for the commit. The outcome shows
//     in the store.
//   - The scheduler runs on a state that contains the evaluation. It gives the same plan for the same state,
//     because its random seed is derived from the evaluation and the state's index.
//   - A panic in the scheduler counts as a failed attempt of the evaluation, and does not crash the server.
//
// Example:
//
//	w := worker.New(worker.Config{Evals: evals, View: view, Planner: planner, ...})
//	err := w.Run(ctx)
package worker

import (
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched"
	"github.com/steppe-project/steppe/sched/place/rank"
)

// Planner takes plans; it blocks while its queue is full.
type Planner interface {
	Submit(ctx context.Context, eval *model.Evaluation, plan *model.Plan) error
}

// Config is what Workers need. All fields are required but OnDecision.
type Config struct {
	// Count is the initial number of workers. Resize changes it.
	Count int
	// Evals are handed out by the broker.
	Evals    <-chan *model.Evaluation
	View     *fleet.View
	Planner  Planner
	Proposer loop.Proposer
	Now      func() time.Time
	Steady   func() model.SteadyClock // tells whether Now has jumped; nil if it never does
	Restored func() time.Time         // when a snapshot was last restored; nil if never
	Logger   *slog.Logger
	// OnDecision, if set, is called with the duration of each scheduling decision. It must not block.
	OnDecision func(jobType string, took time.Duration)
}

// Workers is a resizable pool of goroutines that run the scheduler on evaluations.
type Workers struct {
	cfg Config
	// decide is sched.Process; tests put a faulty one here.
	decide func(sched.State, *model.Evaluation, sched.Env) sched.Result
	memory sync.Pool // holds a *rank.Pool for each scheduling decision in progress

	count   atomic.Int64
	resized chan struct{}
}

// New makes the workers of one term of leadership.
func New(cfg Config) *Workers {
	if cfg.Steady == nil {
		cfg.Steady = func() model.SteadyClock { return model.SteadyClock{} }
	}
	if cfg.Restored == nil {
		cfg.Restored = func() time.Time { return time.Time{} }
	}
	w := &Workers{cfg: cfg, decide: sched.Process, resized: make(chan struct{}, 1)}
	w.Resize(cfg.Count)
	return w
}

// Resize sets the number of workers. A surplus worker finishes its evaluation first.
func (w *Workers) Resize(count int) {
	w.count.Store(int64(count))
	wake.Signal(w.resized)
}

// Run runs the workers until ctx ends.
func (w *Workers) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	var quits []chan struct{}
	for {
		select {
		case <-w.resized:
		case <-ctx.Done():
			return nil
		}
		count := int(w.count.Load())
		for len(quits) < count {
			quit := make(chan struct{})
			quits = append(quits, quit)
			running.Go(func() { w.one(ctx, quit) })
		}
		for _, quit := range quits[count:] {
			close(quit)
		}
		quits = quits[:count]
	}
}

// one is a worker's loop.
func (w *Workers) one(ctx context.Context, quit <-chan struct{}) {
	for {
		select {
		case eval := <-w.cfg.Evals:
			w.Work(ctx, eval)
		case <-quit:
			return
		case <-ctx.Done():
			return
		}
	}
}

// Work schedules one evaluation and submits its plan, on the caller's goroutine. Run calls it for each evaluation,
// and the single-threaded simulator calls it directly.
func (w *Workers) Work(ctx context.Context, eval *model.Evaluation) {
	basis, err := w.cfg.View.At(ctx, eval.ModifyIndex)
	if err != nil {
		return // this server is no longer the leader
	}
	began := time.Now()
	plan, err := w.plan(basis, eval)
	if w.cfg.OnDecision != nil {
		w.cfg.OnDecision(eval.Type, time.Since(began))
	}
	if err != nil {
		w.cfg.Logger.Error("cannot schedule an evaluation", "eval", eval.ID, "job", eval.JobID, "error", err)
		w.giveBack(ctx, eval, err)
		return
	}
	// Ignore the error: Submit fails only when leadership ends, and the next leader schedules the evaluation again.
	_ = w.cfg.Planner.Submit(ctx, eval, plan)
}

// plan runs the scheduler, and turns a panic into an error.
func (w *Workers) plan(basis *fleet.Basis, eval *model.Evaluation) (plan *model.Plan, err error) {
	defer func() {
		if r := recover(); r != nil {
			w.cfg.Logger.Error("the scheduler panicked", "eval", eval.ID, "panic", r, "stack", string(debug.Stack()))
			err = fmt.Errorf("the scheduler failed unexpectedly: %v", r)
		}
	}()
	env := basis.Env(eval, w.cfg.Now())
	env.Steady, env.Restored = w.cfg.Steady(), w.cfg.Restored()
	// Many evaluations are named after a log index. Without this, two clusters on one machine could give instances the same control group.
	env.Seed = uint64(eval.CreateTime)
	env.HeldClasses = eval.HeldClasses
	env.Pulls = true
	if env.Memory, _ = w.memory.Get().(*rank.Pool); env.Memory == nil {
		env.Memory = new(rank.Pool)
	}
	plan = w.decide(basis, eval, env).Plan
	w.memory.Put(env.Memory)
	return plan, nil
}

// giveBack makes the evaluation pending again, and counts the failed attempt.
func (w *Workers) giveBack(ctx context.Context, eval *model.Evaluation, cause error) {
	c := *eval
	c.Status, c.HeldClasses = model.EvalPending, nil
	c.StatusDescription = cause.Error()
	c.Attempts = eval.Attempts + 1
	_, err := w.cfg.Proposer.Propose(ctx, proposal.Of(&fsm.UpsertEvals{Evals: []*model.Evaluation{&c}}))
	if err != nil && ctx.Err() == nil {
		// The broker retries it after AnswerTimeout.
		w.cfg.Logger.Warn("cannot requeue an evaluation", "eval", eval.ID, "error", err)
	}
}
