package alloc

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// A suspension stops an allocation's tasks without ending the allocation, so that its volumes can be copied or replaced. It
// works like a restart in which the new start is delayed. The allocation stays assigned to its node, so it can resume even if
// the node is draining.

// haltPoll is how often a caller that waits for a suspension checks whether the tasks have stopped.
const haltPoll = 5 * time.Millisecond

// reportPatience bounds the wait for servers that may be away.
const reportPatience = 5 * time.Second

// suspend stops the running tasks of a suspended allocation by requesting a restart. Core.desired then keeps them from starting again.
// A task that waits after a crash gets that request too, so that it starts as soon as it has the new data.
func (c *Core) suspend(o Order, now time.Time) {
	if !o.Suspended || o.stop() {
		return
	}
	for _, t := range c.tasks {
		hasCrashed := t.status.Phase == task.Delaying && !t.status.Repeats && t.status.WakeAt.After(now)
		if t.role != rolePoststop && (t.status.Phase == task.Running || hasCrashed) && !t.restarting() {
			t.nonce++
			t.revive = false
			t.unhealthy = ""
		}
	}
}

// halted reports whether no task has a process. An allocation that is ending must also have run its poststop tasks.
func (r *Runner) halted() bool {
	if r.Assigned().Alloc.Terminal() && !r.core.Dead() {
		return false
	}
	return !slices.ContainsFunc(r.tasks, func(t *taskRun) bool { return t.status.Alive() || !wake.Closed(t.gone) })
}

// awaitHalt waits until no task has a process, or the allocation has ended.
func (r *Runner) awaitHalt(ctx context.Context) error {
	for {
		halted := false
		err := r.ask(ctx, func() { halted = r.halted() })
		if err != nil && wake.Closed(r.ended) || err == nil && halted {
			return nil
		}
		if err != nil {
			return err
		}
		wake.Sleep(ctx, haltPoll)
	}
}

// announce adds the reason for a suspension to the history of the running tasks. It also stores it under the keys of some notices.
func (r *Runner) announce(reason string, notices ...string) {
	for _, t := range r.tasks {
		if t.status.Up() {
			e := task.SetupEvent(time.Now(), "Stopping while "+reason)
			for _, key := range notices {
				e.Details[key] = "it is stopped while " + reason
			}
			t.note(e)
		}
	}
}

// Suspend stops the allocation's tasks, and returns once none runs. They start again when resume is called, or when
// the agent restarts. The reason completes the sentence "Stopping while ...".
func (r *Runner) Suspend(ctx context.Context, reason string) (resume func(), err error) {
	r.suspensions.Add(1)
	r.post(event{task: -1, apply: func() { r.announce(reason) }})
	resume = sync.OnceFunc(func() {
		r.suspensions.Add(-1)
		r.post(event{task: -1})
	})
	if err := r.awaitHalt(ctx); err != nil {
		resume()
		return nil, err
	}
	return resume, nil
}

// AwaitReport returns once the servers have the allocation's status, or after reportPatience. They then know that its tasks were stopped.
func (r *Runner) AwaitReport(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, reportPatience)
	defer cancel()
	if r.ask(ctx, func() { r.report(true) }) != nil {
		return
	}
	for r.deps.Reports.Has(r.id) && wake.Sleep(ctx, haltPoll) {
	}
}

// Suspended reports whether the servers have suspended the allocation, and none of its tasks runs.
func (r *Runner) Suspended() bool {
	halted := false
	err := r.ask(context.Background(), func() { halted = r.halted() })
	return err == nil && halted && r.Assigned().Alloc.Suspended != ""
}

// AwaitSuspension waits until the given allocations have stopped writing, and cannot resume without the servers' permission.
// Each one has then either ended, or saved its suspension to disk and stopped its tasks.
func (s *Set) AwaitSuspension(ctx context.Context, req *msg.SuspensionRequest) (*msg.BoolResponse, error) {
	for _, id := range req.AllocIDs {
		r, err := s.awaitAssignment(ctx, id, req.Index)
		if err != nil {
			return nil, err
		}
		if a := r.Assigned().Alloc; a.Suspended == "" && !a.Terminal() {
			return nil, model.Errorf(model.CodeConflict, "allocation %s is no longer suspended", a.Name)
		}
		if err := s.saveNow(ctx, r); err != nil {
			return nil, model.Errorf(model.CodeInternal, "the suspension of allocation %.8s cannot be stored: %w", id, err)
		}
		if err := r.awaitHalt(ctx); err != nil {
			return nil, err
		}
	}
	return &msg.BoolResponse{Value: true}, nil
}

// awaitAssignment waits until the node has received an allocation's assignment as of a Raft log index.
func (s *Set) awaitAssignment(ctx context.Context, id string, index uint64) (*Runner, error) {
	for ctx.Err() == nil {
		r, err := s.Get(id)
		if err == nil && (r.Assigned().Alloc.AllocModifyIndex >= index || wake.Closed(r.ended)) {
			return r, nil
		}
		wake.Sleep(ctx, haltPoll)
	}
	return nil, ctx.Err()
}

// saveNow writes a runner's assignment, and waits for the disk.
func (s *Set) saveNow(ctx context.Context, r *Runner) error {
	var done <-chan error
	var failure error
	err := s.do(ctx, func(ctx context.Context) { done, failure = s.deps.DB.Begin(ctx, db.PutAlloc(r.Assigned())) })
	if err != nil {
		return err
	}
	if failure != nil {
		return failure
	}
	return waitFor(ctx, done)
}

// awaitsServers reports whether an allocation must not start before the servers have confirmed it. That applies if one of its
// volumes has a standby copy on another node, which may have become the primary while this agent was down.
func (r *Runner) awaitsServers(a *model.Allocation) bool {
	return !r.deps.assigned.Load() && slices.ContainsFunc(a.Volumes, func(c *model.VolumeClaim) bool { return c.Standby })
}

// explainWait adds an event to the tasks that a reboot ended, to explain why they do not restart at once.
func (r *Runner) explainWait() {
	if !r.deps.Boot || !r.awaitsServers(r.Assigned().Alloc) {
		return
	}
	for _, t := range r.tasks {
		if t.status.Phase != task.Dead && t.role != rolePoststop {
			t.note(task.SetupEvent(time.Now(), "Waiting for a server to confirm that the standby of a volume has not taken over"))
		}
	}
}

// confirmAll releases the allocations that were waiting for the servers' first full assignment, so that they can start. The caller holds mu.
func (s *Set) confirmAll() {
	if s.deps.assigned.Swap(true) {
		return
	}
	for _, r := range s.runners {
		r.post(event{task: -1})
	}
}
