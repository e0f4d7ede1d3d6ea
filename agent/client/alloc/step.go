package alloc

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// execute carries out an action that the Core has decided on, such as starting or killing a task.
func (r *Runner) execute(ctx context.Context, e Effect) {
	t, action := r.tasks[e.Task], e.Action
	for _, ev := range action.Events {
		t.note(ev)
	}
	if e.Before.Up() && !t.status.Up() || e.Seen == task.Vanished {
		r.dispose(ctx, t)
	} else {
		r.persist(ctx, t)
	}
	switch action.Verb {
	case task.VerbStart:
		r.start(ctx, t)
	case task.VerbCancel:
		if t.cancel != nil {
			t.cancel()
		}
	case task.VerbKill:
		r.kill(ctx, t, action)
	}
	r.report(e.Seen == task.Warmed || e.Before.Phase != t.status.Phase && visible(e.Before) != visible(t.status))
}

// visible returns the task's state as the API shows it. A change of it is reported at once.
func visible(s task.Status) string { return s.State(nil).State }

// note adds an event to the task's history, and drops the oldest if it is full. A progress event replaces the
// previous one.
func (t *taskRun) note(e *model.TaskEvent) {
	if last := len(t.history) - 1; last >= 0 && task.Follows(t.history[last], e) {
		t.history = t.history[:last]
	}
	t.history = append(slices.Clone(t.history), e)
	if extra := len(t.history) - model.MaxTaskEvents; extra > 0 {
		t.history = slices.Clone(t.history[extra:])
	}
}

// report queues the allocation's current status for the servers.
func (r *Runner) report(urgent bool) {
	if r.services.used && !wake.Closed(r.ended) {
		urgent = r.syncServices(r.order()) || urgent
	}
	status, words := r.core.ClientStatus()
	if ended(status) && !r.finished() {
		return // report the end later, or the servers would reassign resources still in use
	}
	if r.awaitsDrivers() {
		return // a stale "running" from before the reboot would let dependent groups start
	}
	if ended(status) && r.core.dismissed() && !r.Assigned().Alloc.ServerTerminal() {
		status = model.ClientLost
		words = "Stopped on the wish of servers that a snapshot has taken back since"
		if r.order().Hard {
			words = "Stopped by its node, which has left the cluster"
		}
	}
	if status == model.ClientFailed && r.failure != "" {
		words = r.failure
	}
	u := &model.AllocUpdate{
		ID: r.id, ClientStatus: status, ClientDescription: words, TaskStates: make(map[string]*model.TaskState, len(r.tasks)),
		DeploymentStatus: r.core.Health(), NetworkStatus: r.network, Services: r.services.reported, DebugStates: r.debugStates(),
	}
	for _, t := range r.tasks {
		state := t.status.State(t.history)
		state.Image = r.digest(t.task.Name)
		state.AnonymousVolumes = r.passesOn(t)
		state.TemplateChange = t.trial.change
		if t.status.Phase != task.Dead {
			state.TemplateProblem = cmp.Or(t.templateProblem, t.trial.waiting)
		}
		u.TaskStates[t.task.Name] = state
	}
	r.mu.Lock()
	urgent = urgent || r.last != nil && r.last.ClientStatus != status
	r.last = u
	r.mu.Unlock()
	if r.parent != nil {
		r.parent.post(event{task: -1, apply: func() { r.parent.report(urgent) }})
		return
	}
	r.deps.Reports.Put(u, urgent)
	r.withdraw()
}

func ended(status string) bool {
	return status == model.ClientComplete || status == model.ClientFailed || status == model.ClientLost
}

// recorder saves a task's record. The loop updates the status and history, and the goroutine of a start updates
// the id and handle. The mutex keeps their writes in order.
type recorder struct {
	key    string
	mu     sync.Mutex
	record db.TaskRecord
}

// change updates the record and starts writing it. The channel receives the result.
func (c *recorder) change(ctx context.Context, store *db.DB, allocID string, f func(*db.TaskRecord)) (<-chan error, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f(&c.record)
	return store.Begin(ctx, db.PutTask(allocID, c.key, &c.record))
}

// changeLater is like change, for updates that need not reach the disk at once.
func (c *recorder) changeLater(ctx context.Context, store *db.DB, allocID string, f func(*db.TaskRecord)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	f(&c.record)
	return store.WriteLater(ctx, db.PutTask(allocID, c.key, &c.record))
}

// fill copies the task's current state into its record.
func (t *taskRun) fill(rec *db.TaskRecord) {
	rec.Status, rec.Events = t.status, t.history
	rec.Change, rec.Rejected = t.trial.change, t.trial.rejected
}

// persist saves a task's state in the background.
func (r *Runner) persist(ctx context.Context, t *taskRun) {
	err := t.recorder.changeLater(ctx, r.deps.DB, r.id, t.fill)
	if err != nil && ctx.Err() == nil {
		r.log.Error("cannot keep the task's state", "task", t.task.Name, "error", err)
	}
}
