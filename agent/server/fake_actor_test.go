package server_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// taskRun is what a task does after one start. Times count from that.
type taskRun struct {
	// passes is when its check passes, or 0 for never.
	passes time.Duration
	// end is exit, oom, boot, sick or refuse, or "" if it keeps running.
	end   string
	code  int
	after time.Duration
}

// play is the runs that the tasks of the job notes go through, on whichever machine. The last is repeated.
type play struct {
	runs     []taskRun
	failures []time.Time
}

func (p *play) next() taskRun {
	run := p.runs[0]
	if len(p.runs) > 1 {
		p.runs = p.runs[1:]
	}
	return run
}

// actor is a task that follows the site's play. Its events come from the node's own state machine.
type actor struct {
	site    *site
	status  task.Status
	events  []*model.TaskEvent
	desired task.Desired
	run     taskRun
	// health is the node's word in the deployment healthOf.
	health   *model.AllocDeploymentStatus
	healthOf string
	reported string
}

func (c *actor) step(seen task.Observed) {
	next, action := task.Step(c.status, c.desired, seen, time.Now())
	c.status, c.events = next, slices.Concat(c.events, action.Events)
	c.events = c.events[max(0, len(c.events)-model.MaxTaskEvents):]
	switch action.Verb {
	case task.VerbStart:
		if c.run = c.site.play.next(); c.run.end == "refuse" {
			c.fail(task.Observed{Kind: task.StartFailed, Err: "no such program", Recoverable: true})
		} else {
			c.step(task.Observed{Kind: task.Started})
		}
	case task.VerbKill:
		c.step(task.Observed{Kind: task.Exited, Exit: &plugins.ExitResult{ExitCode: 143}})
		c.step(task.Observed{})
	}
}

func (c *actor) fail(seen task.Observed) {
	c.site.play.failures = append(c.site.play.failures, time.Now())
	c.step(seen)
}

func (c *actor) restart(unhealthy string) {
	c.desired.RestartNonce++
	c.desired.Unhealthy = unhealthy
}

func (c *actor) vanish() {
	c.desired.Hold = true
	c.step(task.Observed{Kind: task.Vanished, Err: string(errtext.MachineBooted)})
}

func (c *actor) passesSince() (time.Time, bool) {
	at := c.status.StartedAt.Add(c.run.passes)
	return at, c.status.Up() && c.run.passes > 0 && !time.Now().Before(at)
}

// act does what is due, and returns a report if there is news.
func (c *actor) act(a *model.Allocation) *model.AllocUpdate {
	g, d := a.Job.TaskGroups[0], &c.desired
	d.Start, d.Stop, d.RestartOnSuccess, d.Policy = true, a.ServerTerminal(), true, *g.RestartPolicy
	if d.Hold, d.StayDown = a.Suspended != "", a.Suspended != ""; d.Hold && c.status.Up() {
		c.restart("")
	}
	if c.status.Up() && c.run.end != "" && time.Since(c.status.StartedAt) >= c.run.after {
		c.end()
	}
	c.step(task.Observed{})
	update := taskUpdate(a, model.ClientPending, c.status.State(c.events))
	since, passes := c.passesSince()
	switch {
	case c.status.Failed:
		update.ClientStatus = model.ClientFailed
	case c.status.Phase == task.Dead:
		update.ClientStatus = model.ClientComplete
	case c.status.Up():
		update.ClientStatus = model.ClientRunning
		check := &model.CheckState{Name: "ready", Status: model.CheckPending, Since: c.status.StartedAt.UnixNano(), Unmet: !passes}
		if passes {
			check.Status, check.Since = model.CheckPassing, since.UnixNano()
		}
		update.Services = []*model.AllocService{{ID: a.ID, Name: a.JobID, Status: check.Status, Checks: []*model.CheckState{check}}}
	case c.status.Started:
		update.ClientStatus = model.ClientRunning
	}
	isHealthy := passes && time.Since(since) >= g.Update.MinHealthyTime
	isLate := time.Since(time.Unix(0, a.CreateTime)) >= g.Update.HealthyDeadline
	if c.healthOf != a.DeploymentID && (isHealthy || isLate) {
		c.healthOf, c.health = a.DeploymentID, &model.AllocDeploymentStatus{Healthy: &isHealthy, Timestamp: time.Now(), ModifyIndex: a.AllocModifyIndex}
		if !isHealthy {
			c.events = append(c.events, task.Event(model.EventUnhealthy, time.Now(), "its check has not passed"))
			update.TaskStates = taskUpdate(a, "", c.status.State(c.events)).TaskStates
		}
	}
	update.DeploymentStatus = c.health
	news := fmt.Sprint(c.status, passes, c.healthOf, a.AllocModifyIndex)
	if news == c.reported && a.ClientStatus != model.ClientUnknown {
		return nil
	}
	c.reported = news
	return update
}

func (c *actor) end() {
	switch c.run.end {
	case "boot":
		c.step(task.Observed{Kind: task.Vanished, Err: string(errtext.MachineBooted)})
	case "sick":
		c.restart("its check is critical")
		c.fail(task.Observed{})
	case "oom":
		c.fail(task.Observed{Kind: task.Exited, Exit: &plugins.ExitResult{ExitCode: 137, OOMKilled: true, Err: "OOM Killed"}})
	default:
		c.fail(task.Observed{Kind: task.Exited, Exit: &plugins.ExitResult{ExitCode: c.run.code}, Stderr: "no such table"})
	}
}

// actorOf returns the actor of an allocation. The caller has the lock.
func (m *fakeMachine) actorOf(allocID string) *actor {
	if m.actors[allocID] == nil {
		m.actors[allocID] = &actor{site: m.site}
	}
	return m.actors[allocID]
}
