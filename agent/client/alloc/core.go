package alloc

import (
	"cmp"
	"hash/fnv"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// Core is the part of a Runner that makes decisions. It keeps the statuses of an allocation's tasks,
// and decides which to start and stop. It does no I/O: the time and events are arguments, and actions
// go to a callback. That lets the simulator run it too.
//
//	Order, Observed, now ──► Core ──► Effect: start, cancel, kill
type Core struct {
	id      string
	maxKill time.Duration // upper limit of kill_timeout; 0 for none
	group   *model.TaskGroup
	stopAt  time.Time // when the group's shutdown_delay ends
	tasks   []*coreTask
	health  health
	checks  checkHealth
	// allowance is what checks on Docker's schedule add to healthy_deadline.
	allowance time.Duration
	// resizing counts the tasks that are being brought to their sizes, and cannotGrow is why a volume has not got its own.
	resizing   int
	cannotGrow string
	run        runTime
}

// coreTask is a Core's state of one task.
type coreTask struct {
	index        int
	task         *model.Task
	role         role
	mustEnd      bool // see model.Job.AwaitsEnd
	status       task.Status
	nonce        uint64 // counts the restarts that were requested
	revive       bool
	unhealthy    string // the failed check that caused the last restart
	failure      string // if set, the task is stopped and fails with this message
	failureEvent string // the event type to record for failure; "" means a setup failure
	awaits       bool   // the checks of a task in its model.MetaAwaits do not pass
	routed       bool   // other nodes may still send new connections to its services
}

// Order is the desired state of a whole allocation, with the conditions on the node that affect it.
type Order struct {
	Assigned *msg.AssignedAlloc
	// Hard stops all tasks at once, regardless of the desired status from the servers.
	Hard bool
	// Silent is the time since the servers last confirmed the node's lease. Lasts is how long a lease is valid.
	Silent, Lasts time.Duration
	// Held keeps tasks from starting, except for poststop tasks.
	Held bool
	// Suspended also stops the running tasks, without ending them. It implies Held.
	Suspended bool
	// Urgent makes tasks stop without delays and almost without a kill timeout, because they are filling the disk.
	Urgent bool
}

// holds reports whether tasks of a role are kept from starting.
func (o Order) holds(r role) bool { return (o.Held || o.Suspended) && r != rolePoststop }

func (o Order) stop() bool { return o.Assigned.Alloc.Terminal() }

func (o Order) noDelay() bool {
	no := o.Assigned.Alloc.DesiredTransition.NoShutdownDelay
	return o.Urgent || no != nil && *no
}

// Effect is a change of one task's status, with the action that the runner must carry out.
type Effect struct {
	Task   int
	Before task.Status
	Seen   task.Kind
	Action task.Action
}

// NewCore returns the core of an allocation that has not started. maxKill is the upper limit of kill_timeout.
func NewCore(a *msg.AssignedAlloc, maxKill time.Duration) (*Core, error) {
	group := groupOf(a)
	if group == nil {
		return nil, model.Errorf(model.CodeInvalid, "allocation %s names group %q, which its job does not have", a.Alloc.ID, a.Alloc.TaskGroup)
	}
	c := &Core{id: a.Alloc.ID, maxKill: maxKill, group: group}
	for i, t := range group.Tasks {
		c.tasks = append(c.tasks, &coreTask{index: i, task: t, role: roleOf(t), mustEnd: a.Job.AwaitsEnd(t)})
		if ran := a.Alloc.TaskStates[t.Name]; apps.AtMostOnce(a.Job) && ran != nil && !ran.StartedAt.IsZero() {
			// Resume replaces this, unless the node has lost its records.
			c.tasks[i].status = task.Status{Phase: task.Dead, Started: true, Failed: true, Lost: true, StartedAt: ran.StartedAt, FinishedAt: ran.StartedAt}
		}
	}
	return c, nil
}

// Tasks returns the number of tasks.
func (c *Core) Tasks() int { return len(c.tasks) }

// Task returns the i-th task and its status.
func (c *Core) Task(i int) (*model.Task, task.Status) { return c.tasks[i].task, c.tasks[i].status }

// Resume restores the status that an earlier run of the agent saved for a task.
func (c *Core) Resume(i int, s task.Status) {
	c.tasks[i].status, c.tasks[i].nonce = s, s.RestartSeen
	c.run.resumed = true
}

// Adopt applies an in-place update. Tasks are matched by name, since such an update never adds or removes one.
func (c *Core) Adopt(a *msg.AssignedAlloc) {
	group := groupOf(a)
	if group == nil {
		return
	}
	c.group = group
	for _, t := range c.tasks {
		for _, next := range group.Tasks {
			if next.Name == t.task.Name {
				t.task, t.role, t.mustEnd = next, roleOf(next), a.Job.AwaitsEnd(next)
			}
		}
	}
}

// Observe handles something that happened to one task, such as its start or exit.
func (c *Core) Observe(o Order, i int, seen task.Observed, now time.Time, carry func(Effect)) {
	w := c.intents(o, o.stop(), now)[i]
	c.step(o, c.tasks[i], w, seen, now, carry)
}

// Settle advances the state machines of all tasks until none changes any more, and calls carry for each change. One
// task's change can start or stop others.
func (c *Core) Settle(o Order, now time.Time, carry func(Effect)) {
	stop := o.stop() && c.delayOver(o, now)
	c.suspend(o, now)
	for range maxFixpoint {
		moved := false
		for i, w := range c.intents(o, stop, now) {
			moved = c.step(o, c.tasks[i], w, task.Observed{}, now, carry) || moved
		}
		if !moved {
			break
		}
	}
}

// step advances one task by one transition, and reports whether anything changed.
func (c *Core) step(o Order, t *coreTask, w intent, seen task.Observed, now time.Time, carry func(Effect)) bool {
	before := t.status
	next, action := task.Step(before, c.desired(o, t, w, now), seen, now)
	if w.stop == causeLease && before.Phase != task.Dead {
		next.Fenced = true
	}
	// Mark the task as stopped by the servers, unless it exited on its own or was already stopping.
	if w.stop == causeServer && !before.StopSeen && before.Phase != task.Dead && seen.Kind != task.Exited {
		next.Dismissed = true
		next.Lost = before.Started && apps.AtMostOnce(o.Assigned.Job) // as by a drain: whatever its exit code, its work is not complete
	}
	if overruns(w, before) && (seen.Kind != task.Exited || !next.Succeeded()) { // a task that has just succeeded does not count as timed out
		next.Overran = true
	}
	if next == before && action.Verb == task.VerbNone && len(action.Events) == 0 {
		return false
	}
	t.status = next
	carry(Effect{Task: t.index, Before: before, Seen: seen.Kind, Action: action})
	return true
}

// delayOver reports whether the group's shutdown_delay has passed, or does not apply.
func (c *Core) delayOver(o Order, now time.Time) bool {
	if o.Hard || c.group.ShutdownDelay <= 0 || o.noDelay() {
		return true
	}
	if c.stopAt.IsZero() {
		if slices.ContainsFunc(c.tasks, func(t *coreTask) bool { return t.routed }) {
			return false
		}
		c.stopAt = now.Add(c.group.ShutdownDelay)
	}
	return !now.Before(c.stopAt)
}

// skipsDrain reports whether tasks stop without waiting for other nodes to stop sending them connections.
func (c *Core) skipsDrain(o Order) bool {
	fenced, _ := c.fence(o)
	return fenced || o.Hard || o.noDelay()
}

// WakeAt returns when Settle must be called again even if nothing happens; zero for never.
func (c *Core) WakeAt(o Order, now time.Time) time.Time {
	next := time.Time{}
	consider := func(at time.Time) {
		if !at.IsZero() && (next.IsZero() || at.Before(next)) {
			next = at
		}
	}
	if now.Before(c.stopAt) {
		consider(c.stopAt)
	}
	consider(c.fenceAt(o, now))
	consider(c.judgeAt(o))
	consider(c.maxRunDeadline(now))
	for _, t := range c.tasks {
		if !o.holds(t.role) && !t.status.Restarting && !c.awaitsTurn(t) || t.status.Phase != task.Delaying {
			consider(t.status.WakeAt)
		}
	}
	return next
}

// Dead reports whether all tasks have ended and will not be restarted.
func (c *Core) Dead() bool {
	for _, t := range c.tasks {
		if t.status.Phase != task.Dead {
			return false
		}
	}
	return true
}

// ClientStatus derives the allocation's status from the statuses of its tasks.
func (c *Core) ClientStatus() (status, description string) {
	status, description = clientStatus(c.taskSummaries())
	if status == model.ClientFailed && c.overran() {
		description = model.OverranText(c.group.MaxRunDuration)
	}
	return status, description
}

func (c *Core) taskSummaries() []taskSummary {
	out := make([]taskSummary, len(c.tasks))
	for i, t := range c.tasks {
		out[i] = taskSummary{
			name: t.task.Name, role: t.role, leader: t.task.Leader, inTurn: t.inTurn(), awaits: t.awaits, failsAlone: t.task.FailsAlone, status: t.status,
		}
	}
	return out
}

// killAction returns the signal and timeout for stopping the i-th task. A restarted agent uses it to repeat an
// interrupted kill.
func (c *Core) killAction(o Order, i int, now time.Time) task.Action {
	d := c.desired(o, c.tasks[i], c.intents(o, o.stop(), now)[i], now)
	return task.Action{Verb: task.VerbKill, Timeout: d.KillTimeout, Signal: d.KillSignal}
}

// desired translates the decision to start or stop a task into the input of task.Step.
func (c *Core) desired(o Order, t *coreTask, w intent, now time.Time) task.Desired {
	d := task.Desired{
		Start: w.start, Hold: o.holds(t.role), Stop: w.stop != causeNone, Fails: t.status.Overran || overruns(w, t.status),
		NoDelay:      o.noDelay() || w.stop == causeNever,
		RestartNonce: t.nonce, Revive: t.revive, GroupDelay: c.group.ShutdownDelay,
		RestartOnSuccess: t.role.restartsOnSuccess(o.Assigned.Job.Type), Once: apps.AtMostOnce(o.Assigned.Job),
		KillTimeout: t.task.KillTimeout, KillSignal: t.task.KillSignal, ShutdownDelay: t.task.ShutdownDelay,
		Seed: seedOf(c.id, t.task.Name), Routed: t.routed && !c.skipsDrain(o), Unhealthy: t.unhealthy, Warms: t.task.Warms(),
	}
	if t.role == roleMain && c.group.OnSuccess != "" {
		d.RestartOnSuccess, d.FailOnSuccess = false, c.group.OnSuccess == model.SuccessFails
		d.RepeatOnSuccess = c.group.OnSuccess == model.SuccessRepeats
	}
	d.AwaitsTurn, d.Repeat = c.awaitsTurn(t), c.repeats(t)
	d.StayUp, d.StayDown = c.restartTurn(t)
	d.StayDown = d.StayDown || o.Suspended && t.role != rolePoststop
	if pod := o.Assigned.Alloc.Pod; pod != nil && pod.Grace != nil {
		grace := *pod.Grace
		d.ShutdownDelay = min(d.ShutdownDelay, grace)
		d.KillTimeout = grace - d.ShutdownDelay
		if c.group.StopAfter() > 0 { // the servers count on the job's timeout when they replace a lost instance
			d.KillTimeout = min(d.KillTimeout, t.task.KillTimeout)
		}
	}
	if c.maxKill > 0 {
		d.KillTimeout = min(d.KillTimeout, c.maxKill)
	}
	if o.Urgent {
		d.KillTimeout, d.GroupDelay = urgentKillTimeout, 0
	}
	switch {
	case t.task.RestartPolicy != nil:
		d.Policy = *t.task.RestartPolicy
	case c.group.RestartPolicy != nil:
		d.Policy = *c.group.RestartPolicy
	default:
		d.Policy = *model.NewRestartPolicy(o.Assigned.Job.Type)
	}
	if t.failure != "" {
		d.Stop = true
		d.Fails = true
		d.StopEvent = task.Event(cmp.Or(t.failureEvent, model.EventSetupFailure), now, t.failure)
	}
	switch w.stop {
	case causeSibling:
		d.StopEvent = task.SiblingFailedEvent(now, w.sibling)
	case causeLeader:
		d.StopEvent = task.LeaderDeadEvent(now)
	case causeMain:
		d.StopEvent = task.MainTasksDeadEvent(now)
	case causeLease:
		d.StopEvent, d.NoDelay = task.DisconnectedEvent(now, c.group.StopAfter()), true
	case causeOverran:
		d.StopEvent = task.OverranEvent(now, c.group.MaxRunDuration)
	}
	return d
}

// seedOf returns the seed of a task's restart jitter. It differs between tasks, and survives a restart of the
// agent.
func seedOf(parts ...string) uint64 {
	h := fnv.New64a()
	for _, p := range parts {
		h.Write([]byte(p))
		h.Write([]byte{0})
	}
	return h.Sum64()
}
