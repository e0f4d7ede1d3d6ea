package alloc

import (
	"cmp"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/model"
)

// health records whether the node found an allocation healthy or unhealthy in its current deployment. The result is final until
// a new deployment resets it.
type health struct {
	deployment string
	since      time.Time // when this agent first saw the allocation in the deployment
	word       *model.AllocDeploymentStatus
	why        string // the check that made the allocation unhealthy
}

// checkHealth sums up the checks of an allocation's services. The zero value means healthy.
type checkHealth struct {
	failing string    // why the checks do not pass; "" when they do
	since   time.Time // when the last check started to pass
	newest  string    // the name of the check that started to pass last
	opening bool      // a service without checks is not listening on its port yet
	closed  string    // names such a port, if the allocation cannot be healthy without it
}

// seeChecks records the state of the checks. A change between two acceptable statuses, such as passing and
// warning, does not restart min_healthy_time.
func (c *Core) seeChecks(h checkHealth) {
	if h.failing == "" && !c.checks.since.IsZero() {
		h.since, h.newest = c.checks.since, c.checks.newest
	}
	c.checks = h
}

// checksFor returns the state of the checks, or the zero value if the update block does not judge health by
// checks.
func (c *Core) checksFor(u *model.UpdateStrategy) checkHealth {
	if u.HealthCheck != model.HealthCheckChecks {
		return checkHealth{}
	}
	return c.checks
}

// patience returns how long the allocation may take to become healthy.
func (c *Core) patience(u *model.UpdateStrategy) time.Duration {
	return u.HealthyDeadline + c.allowance
}

// healthySince returns since when all tasks have been running with passing checks. It returns false if that is not
// so now, or if they do not have their sizes yet.
func (c *Core) healthySince(u *model.UpdateStrategy) (time.Time, bool) {
	since, up := c.upSince()
	checks := c.checksFor(u)
	if checks.since.After(since) {
		since = checks.since
	}
	return since, up && c.resizing == 0 && cmp.Or(checks.failing, checks.closed, c.unfinished()) == ""
}

// unfinished names a task that must succeed before the allocation is healthy, and has not; "" if there is none. Its failure would
// end the allocation.
func (c *Core) unfinished() string {
	for _, t := range c.tasks {
		if t.mustEnd && !t.status.Succeeded() {
			return fmt.Sprintf("task %q has not ended: if it is meant to keep running, write sidecar = true", t.task.Name)
		}
	}
	return ""
}

// unhealthyReason names the check that kept the running tasks from becoming healthy by the deadline; "" if no
// check did.
func (c *Core) unhealthyReason(u *model.UpdateStrategy) string {
	checks := c.checksFor(u)
	if _, up := c.upSince(); !up || cmp.Or(checks.failing, checks.closed, c.unfinished(), checks.newest) == "" {
		return ""
	}
	brief := fmt.Sprintf("%s has passed for less than min_healthy_time (%v)", checks.newest, u.MinHealthyTime)
	why := cmp.Or(checks.failing, checks.closed, c.unfinished(), brief)
	return fmt.Sprintf("Not healthy by healthy_deadline (%v): %s", c.patience(u), why)
}

// Judge decides whether the allocation is healthy for its deployment, and reports whether it has just reached a
// verdict. It is healthy once all tasks have run with passing checks for min_healthy_time, without a restart. It
// is unhealthy if a task has failed, a volume cannot grow, or healthy_deadline passes first. With manual health checks only failures
// are decided here.
func (c *Core) Judge(o Order, now time.Time) bool {
	a, u := o.Assigned.Alloc, o.Assigned.Job.DeploymentStrategy(c.group)
	if a.DeploymentID != c.health.deployment {
		c.health = health{deployment: a.DeploymentID, since: now}
	}
	if o.Held || o.Suspended {
		c.health.since = now // waiting for dependencies or a volume copy does not count towards the deadline
	}
	if a.DeploymentID == "" || u == nil || c.health.word != nil || a.Terminal() {
		return false
	}
	healthy, failed := false, false
	since, up := c.healthySince(u)
	late := !now.Before(c.health.since.Add(c.patience(u)))
	for _, t := range c.tasks {
		failed = failed || t.status.Phase == task.Dead && t.status.Failed
	}
	switch {
	case failed:
	case c.resizing == 0 && c.cannotGrow != "":
		c.health.why = c.cannotGrow
	case u.HealthCheck == model.HealthCheckManual:
		return false
	case up && !now.Before(since.Add(u.MinHealthyTime)) && (late || !c.checksFor(u).opening):
		healthy = true
	case late:
		c.health.why = c.unhealthyReason(u)
	default:
		return false
	}
	c.health.word = &model.AllocDeploymentStatus{Healthy: &healthy, Timestamp: now.UTC(), ModifyIndex: a.AllocModifyIndex}
	return true
}

// Health returns the verdict of Judge, or nil if there is none yet.
func (c *Core) Health() *model.AllocDeploymentStatus { return c.health.word }

// upSince returns the time since which all required tasks have been running. It returns false if one of them is not running.
func (c *Core) upSince() (time.Time, bool) {
	var since time.Time
	for _, t := range c.tasks {
		switch {
		case t.role == rolePoststop || t.role == rolePoststart:
			continue
		case !t.role.sidecar() && t.status.Succeeded():
			continue // it has done its work, and will not run again
		case t.status.Rests():
		case t.status.Phase != task.Running || t.status.Warming:
			return time.Time{}, false
		}
		if t.status.StartedAt.After(since) {
			since = t.status.StartedAt
		}
	}
	return since, true
}

// judgeAt returns when Judge must be called again even if nothing happens; zero for never.
func (c *Core) judgeAt(o Order) time.Time {
	u := o.Assigned.Job.DeploymentStrategy(c.group)
	if c.health.deployment == "" || c.health.word != nil || u == nil || u.HealthCheck == model.HealthCheckManual || o.Assigned.Alloc.Terminal() {
		return time.Time{}
	}
	at := c.health.since.Add(c.patience(u))
	if since, up := c.healthySince(u); up && !c.checksFor(u).opening && since.Add(u.MinHealthyTime).Before(at) {
		at = since.Add(u.MinHealthyTime)
	}
	return at
}
