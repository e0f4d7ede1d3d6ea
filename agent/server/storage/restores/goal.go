package restores

import (
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
)

// usersServe is the goal that the instances on a change's volumes serve.
func usersServe(run *operations.Run) (verdict.Goal, error) {
	var c Change
	if err := run.Data(&c); err != nil {
		return verdict.Goal{}, err
	}
	names := c.volumeNames()
	goal := c.goal(run, mounting(run.Snapshot(), run.Namespace, names...))
	goal.Volumes = names
	return goal, nil
}

// mounting names the jobs that mount one of some volumes.
func mounting(snap *state.Snapshot, namespace string, volumes ...string) (jobs []string) {
	for job := range snap.JobsWithVolumes(namespace) {
		if slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool { return verdict.Mounting(g, volumes) > 0 }) {
			jobs = append(jobs, job.ID)
		}
	}
	return jobs
}

// appServes is the goal that all services of a restored app serve, and its databases.
func appServes(run *operations.Run) (verdict.Goal, error) {
	var c Change
	if err := run.Data(&c); err != nil {
		return verdict.Goal{}, err
	}
	snap := run.Snapshot()
	return c.goal(run, append(jobsOfApp(snap, run.Namespace, run.Subject), databasesOn(snap, c.Volumes)...)), nil
}

func jobsOfApp(snap *state.Snapshot, namespace, app string) []string {
	return seq.Map(snap.Target(namespace, app).Jobs, func(job *model.Job) string { return job.ID })
}

func (c *Change) volumeNames() []string {
	return seq.Map(c.Volumes, func(v Volume) string { return v.Name })
}

// goal returns the goal that some jobs serve. Their failures count from the moment at which the data was in place, unless a later
// step may have mended their cause, as a database's password.
func (c *Change) goal(run *operations.Run, jobs []string) verdict.Goal {
	goal, snap := run.Starts(jobs...), run.Snapshot()
	if !c.Began.IsZero() {
		goal.Asked = c.Began
	}
	if len(databasesOn(snap, c.Volumes)) > 0 || c.App.Release != 0 {
		goal.Since, goal.Asked = run.Began, run.Began
		return goal
	}
	ended := int64(0)
	for _, v := range c.Volumes {
		if r := restoreOf(snap, c, v); r != nil {
			ended = max(ended, r.Ended)
		} else if move := snap.VolumeCopies(v.ID).Move; move != nil && move.ID == c.ID {
			ended = max(ended, move.EndedAt)
		}
	}
	if ended != 0 {
		goal.Since = time.Unix(0, ended)
	}
	return goal
}
