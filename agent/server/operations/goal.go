package operations

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/verdict"
)

const (
	// nodePatience is how long nodes may take to learn that an instance is back. A stuck one must not hold up every operation.
	nodePatience = 3 * time.Second
	// restFactor times the time that judging a goal has taken passes before it is judged again, so that large jobs cost the leader little.
	restFactor = 50
	// missedGoal begins the failure of an operation that has done all its steps.
	missedGoal = "the change is made, but its services do not serve: "
)

// HasMissedGoal reports whether an operation has done all its work, and has failed only because its services do not serve.
func HasMissedGoal(op *operation.Operation) bool { return strings.HasPrefix(op.Failure, missedGoal) }

// Starts returns the goal that some jobs of the operation's namespace serve. Their failures count from the present step on.
func (r *Run) Starts(jobs ...string) verdict.Goal {
	goal := verdict.Goal{Since: time.Unix(0, r.StepTime), Asked: time.Unix(0, r.CreateTime), Began: r.Began}
	for _, id := range jobs {
		goal.Jobs = append(goal.Jobs, model.NamespacedID{Namespace: r.Namespace, ID: id})
	}
	return goal
}

// SubjectServes is the Goal of a kind whose subject is a job.
func SubjectServes(r *Run) (verdict.Goal, error) { return r.Starts(r.Subject), nil }

// Pending turns the progress of a goal into the result of a step: nil, the error of Wait, or the failure.
func (r *Run) Pending(p verdict.Progress) error {
	switch {
	case p.Reached():
		return nil
	case p.Failed:
		return errors.New(p.Finding.String())
	}
	r.Watch(p.At)
	if !p.At.IsZero() { // it only needs time
		p.Cure = ""
	}
	return Wait("waiting for %s", p.Finding)
}

// Crash returns the failure of a step that waits for a job to start, if that has crashed, or else nil.
func (r *Run) Crash(job string) error {
	goal := r.Starts(job)
	goal.Asked = goal.Since // earlier steps may have restarted it for other reasons
	if p := goal.Progress(r.Snapshot(), time.Now()); p.Code == verdict.Crashed {
		return r.Pending(p)
	}
	return nil
}

// WaitForStart is Wait for a step that waits for a job to start. It returns the result of Crash instead, if there is one.
func (r *Run) WaitForStart(job, format string, args ...any) error {
	if err := r.Crash(job); err != nil {
		return err
	}
	return Wait(format, args...)
}

// Watch says that a step only reads the state while it waits, so that it may be called often, and at a time unless that is zero.
func (r *Run) Watch(at time.Time) {
	r.watches = true
	if !at.IsZero() && (r.wakeAt.IsZero() || at.Before(r.wakeAt)) {
		r.wakeAt = at
	}
}

// pause returns the time until the next call of a step that waits. The last call has taken the given time.
func (r *Run) pause(took time.Duration) time.Duration {
	if !r.watches {
		return min(max(time.Since(r.Began)/10, leastPause), longestPause)
	}
	pause := min(max(leastPause, restFactor*took), longestPause)
	if r.wakeAt.IsZero() {
		return pause
	}
	return min(pause, max(time.Until(r.wakeAt), time.Millisecond))
}

// AwaitNodes returns once the nodes lead connections to the instances that serve now.
func (r *Run) AwaitNodes(ctx context.Context) error {
	if r.driver.cfg.AwaitNodes == nil {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, nodePatience)
	defer cancel()
	if r.driver.cfg.AwaitNodes(limited, r.Snapshot().TableIndex(state.TableRegistrations)) != nil && ctx.Err() == nil {
		return r.Say(ctx, "Warning: some nodes have not confirmed that the services are back. Their tasks reach them once they have.")
	}
	return ctx.Err()
}

// goalStep returns what follows a kind's last step. It has no name, because an older leader would not know one: a new leader
// repeats the last step, and then this.
func goalStep(kind *Kind) Step {
	var goal *verdict.Goal
	hasWaited := false
	return Step{Run: func(ctx context.Context, run *Run) error {
		if goal == nil {
			first, err := kind.Goal(run)
			if err != nil {
				return err
			}
			goal = &first
		}
		p := goal.Progress(run.Snapshot(), time.Now())
		if p.Reached() {
			if err := run.AwaitNodes(ctx); err != nil || !hasWaited {
				return err
			}
			return run.Say(ctx, "The services are back.")
		}
		hasWaited = true
		if err := run.MakeFinal(ctx); err != nil { // cancelling would undo the work
			return err
		}
		if p.Failed {
			p.Cause = missedGoal + p.Cause
		}
		return run.Pending(p)
	}}
}
