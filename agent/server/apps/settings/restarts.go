package settings

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/model/verdict/exits"
)

// lookForOutdated is how often the leader looks for outdated databases. An undo or a rollback can bring one back.
const lookForOutdated = time.Minute

// renewer renews an outdated database once it is down or has restarted for another reason, so that an upgrade interrupts none.
type renewer struct {
	*Handlers
	// started has the start of each outdated database's server, as it was first seen. A pair has two, which their nodes tell apart.
	started map[serverID]time.Time
}

type serverID struct{ namespace, job, pairedOn string }

// RenewalTask returns the task of one term.
func (h *Handlers) RenewalTask() loop.Task {
	r := &renewer{Handlers: h, started: map[serverID]time.Time{}}
	snap := h.Store.Snapshot()
	for _, job := range outdated(snap) { // at once, because after a power cut the nodes are about to report new starts
		r.due(snap, job)
	}
	return loop.Task{Run: r.run, Interval: lookForOutdated, Failure: "cannot bring the job of a database up to date"}
}

func outdated(snap *state.Snapshot) []*model.Job {
	return slices.Collect(seq.Filter(snap.JobsWith(state.Database, ""), apps.Outdated))
}

// run returns when no database is outdated.
func (r *renewer) run(ctx context.Context) error {
	ctx = rpc.AsLeader(ctx, "steppe")
	for ctx.Err() == nil {
		jobs := outdated(r.Store.Snapshot())
		if len(jobs) == 0 {
			clear(r.started)
			return nil
		}
		if err := r.round(ctx, jobs); err != nil {
			return err
		}
	}
	return nil
}

// round renews the jobs that are due, and waits for a change.
func (r *renewer) round(ctx context.Context, jobs []*model.Job) (failure error) {
	topics := []state.Topic{state.TopicTable(state.TableOperations), state.TopicTable(state.TablePairs)}
	for _, job := range jobs {
		topics = append(topics, state.TopicJob(job.Namespace, job.ID), state.TopicJobAllocs(job.Namespace, job.ID))
	}
	changes := r.Store.Watch(topics...)
	defer changes.Close()
	for _, job := range jobs {
		_, err := r.commit(ctx, msg.WriteOptions{Namespace: job.Namespace}, "", func(d *draft) error { return r.renewIfDue(ctx, d, job.ID) })
		if err != nil {
			failure = errors.Join(failure, fmt.Errorf("%s in %s: %w", job.ID, job.Namespace, err))
		}
	}
	if failure == nil {
		select {
		case <-changes.C():
		case <-time.After(lookForOutdated):
		case <-ctx.Done():
		}
	}
	return failure
}

func (r *renewer) renewIfDue(ctx context.Context, d *draft, name string) error {
	job := d.snap.Job(d.namespace, name)
	if job == nil || !apps.Outdated(job) || !r.due(d.snap, job) {
		return nil
	}
	next, err := d.renewDatabase(job)
	if err != nil {
		return err
	}
	same, err := message.SameSpec(job, next)                     // its digest is not known before it has run
	if err == nil && !same && d.checkRollout(ctx, next) == nil { // nobody is there to accept a loss
		d.register(next)
	}
	return err
}

// due reports whether a database may be renewed now, and notes its start. After a restart it waits until the server is healthy,
// because one that is still starting may ignore the signal to stop. A pair waits until both of its servers have restarted.
func (r *renewer) due(snap *state.Snapshot, job *model.Job) bool {
	server, pair := serverOf(job), snap.Pair(job.Namespace, job.ID)
	due := pair == nil || pair.Mode == replica.InSync || job.Stop
	for a := range seq.Filter(snap.AllocsByJob(job.Namespace, job.ID), func(a *model.Allocation) bool { return !a.Terminal() }) {
		id, task := serverID{namespace: job.Namespace, job: job.ID}, a.TaskStates[server.Task.Name]
		if apps.Replicated(job) {
			id.pairedOn = a.NodeID
		}
		if task == nil || a.Suspended != "" { // it is about to start, or its volume is being moved or restored
			due = false
			continue
		}
		if task.State == model.TaskRunning && r.started[id].IsZero() {
			r.started[id] = task.StartedAt
		}
		_, healthy := verdict.PassingSince(a, model.HealthCheckChecks)
		crashed := task.State == model.TaskPending && exits.Last(task).IsFailure()
		hasRestarted := healthy && !task.StartedAt.Equal(r.started[id])
		due = due && (crashed || hasRestarted)
	}
	held := seq.Any(snap.ActiveOperations(), func(o *operation.Operation) bool {
		return o.Namespace == job.Namespace && slices.Contains(o.Holds, operation.HoldJob(job.ID))
	})
	released := slices.ContainsFunc(snap.Releases(job.Namespace, job.ID), func(r *apps.Record) bool { return r.Status.Active() })
	isBusy := held || released || snap.SchedulerConfig().RestoreHold
	return due && !isBusy
}
