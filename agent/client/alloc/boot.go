package alloc

import (
	"context"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/client/driverset"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/plugins"
)

// markBoot makes the allocation start from its beginning, and returns the changed records. A boot empties the memory and the network
// that prestart tasks have prepared. Other tasks that have ended stay so.
func (r *Runner) markBoot() (ops []db.Op) {
	if apps.AtMostOnce(r.assigned.Job) || r.assigned.Alloc.Terminal() || r.core.Dead() {
		return nil
	}
	for _, t := range r.tasks {
		finished := t.status.Phase == task.Dead && t.role != rolePrestart
		t.status.Booted = !finished && t.status.Phase != task.Waiting && t.role != rolePoststop
		t.fill(&t.recorder.record)
	}
	return r.records()
}

// awaitsTurn reports whether a task's first start since a boot has to wait for the tasks that start before it.
func (c *Core) awaitsTurn(t *coreTask) bool {
	return t.status.Booted && !intents(c.taskSummaries(), false, false)[t.index].start
}

// repeats reports whether a prestart task has to run again: a main task is going to start, and none can have survived the boot.
func (c *Core) repeats(t *coreTask) bool {
	if !t.status.Booted || t.role != rolePrestart || !t.status.Succeeded() || t.status.StopSeen {
		return false
	}
	mayRun := func(o *coreTask) bool { return o.role == roleMain && o.status.Up() }
	return !slices.ContainsFunc(c.tasks, mayRun) && !summarize(c.taskSummaries()).mainsDead
}

// markSurvivor takes markBoot back for a task that still runs, and if that is a main task, for all.
func (r *Runner) markSurvivor(survivor *taskRun) {
	for _, t := range r.tasks {
		if t.status.Booted && (t == survivor || survivor.role == roleMain) {
			t.status.Booted = false
			r.persist(r.ctx, t)
		}
	}
	r.resolveAfterBoot(survivor)
}

// awaitsDrivers reports whether, after a reboot, a driver has yet to say if its task survived. Nothing is reported
// about the allocation until then, because the servers assume that every report describes the current boot.
func (r *Runner) awaitsDrivers() bool {
	return slices.ContainsFunc(r.tasks, func(t *taskRun) bool { return t.unknownSinceBoot })
}

// resolveAfterBoot records that the driver has said whether a task survived the reboot. If a main task did, the
// allocation does not wait for its dependencies again.
func (r *Runner) resolveAfterBoot(t *taskRun) {
	if !t.unknownSinceBoot {
		return
	}
	t.unknownSinceBoot = false
	if r.awaitsDrivers() {
		return
	}
	for _, t := range r.tasks {
		if t.role == roleMain && t.status.Up() {
			r.deps.Gate.Open(r.id)
		}
	}
	r.report(true)
}

// reportSurvivor tells the loop that a task is still running after a reboot, as tasks of drivers for remote
// machines can be. A task that has ended is reported through WaitTask instead.
func (f *follower) reportSurvivor(ctx context.Context, d *driverset.Driver) {
	if !f.in.beforeBoot {
		return
	}
	if status, err := d.InspectTask(ctx, f.in.id); err == nil && status.State == plugins.StateExited {
		return
	}
	f.r.post(event{task: -1, apply: func() { f.r.markSurvivor(f.r.tasks[f.index]) }})
}

// Recheck makes an allocation check again whether it may start. If the message in words is not empty, it is added as
// an event to the tasks that are waiting.
func (s *Set) Recheck(id, words string) {
	r, err := s.Get(id)
	if err != nil {
		return
	}
	r.post(event{task: -1, apply: func() {
		for _, t := range r.tasks {
			if words != "" && t.role != rolePoststop && (t.status.Phase == task.Waiting || t.status.Phase == task.Delaying) {
				t.note(task.SetupEvent(time.Now(), words))
				r.persist(r.ctx, t)
			}
		}
		r.report(false)
	}})
}
