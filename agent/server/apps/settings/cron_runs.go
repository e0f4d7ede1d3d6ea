package settings

import (
	"cmp"
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/cron"
	"github.com/steppe-project/steppe/model/standing"
)

// Crons describes the cron jobs of the app of a name.
func Crons(snap *state.Snapshot, namespace, name string, now time.Time) ([]apps.CronStatus, error) {
	t, err := find(snap, namespace, name)
	if err != nil {
		return nil, err
	}
	return CronStatuses(snap, t, now), nil
}

// CronStatuses describes an app's cron jobs with their runs.
func CronStatuses(snap *state.Snapshot, t *apps.Target, now time.Time) []apps.CronStatus {
	return seq.Map(t.Crons, func(job *model.Job) apps.CronStatus {
		s := apps.CronStatus{Cron: cronView(snap, t, job), Next: []int64{}, Runs: []apps.CronRun{}}
		if service := snap.Job(job.Namespace, job.ActsFor.Job); service != nil && !service.Stop {
			s.Next = append(s.Next, seq.Map(nextRuns(job, now), time.Time.UnixNano)...)
		}
		for _, run := range snap.NewestRuns(job) {
			s.Runs = append(s.Runs, runView(snap, run))
		}
		return s
	})
}

func cronOf(job *model.Job) apps.Cron {
	return apps.Cron{
		Name: cronName(job), Schedule: job.Periodic.Spec, TimeZone: job.Periodic.TimeZone, Command: apps.CommandOf(job),
		Timeout: job.TaskGroups[0].MaxRunDuration, Job: job.ID, Stopped: job.Stop, Source: apps.EnvSourceOf(job),
	}
}

func cronView(snap *state.Snapshot, t *apps.Target, job *model.Job) apps.Cron {
	c, g := cronOf(job), job.TaskGroups[0]
	if u, found := apps.UnitOf(snap.Job(job.Namespace, job.ActsFor.Job), g.Name, g.Tasks[0].Name); found {
		c.Service = t.Label(u)
	}
	return c
}

// nextRuns returns enough times to show a schedule's rhythm, in its time zone.
func nextRuns(job *model.Job, now time.Time) (times []time.Time) {
	for at := cron.NextLaunch(job, now); !at.IsZero() && len(times) < 3; at = cron.NextLaunch(job, at) {
		times = append(times, at)
	}
	return times
}

func runView(snap *state.Snapshot, job *model.Job) apps.CronRun {
	run := apps.CronRun{Job: job.ID, Status: model.JobStatusPending, StartTime: job.SubmitTime}
	allocs := slices.Collect(snap.AllocsByJob(job.Namespace, job.ID))
	if len(allocs) == 0 {
		if job.Stop {
			run.Status, run.EndTime = standing.Stopped, job.SubmitTime
		}
		return run
	}
	a := slices.MaxFunc(allocs, func(a, b *model.Allocation) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) })
	status := standing.OfAlloc(standing.Stub(a))
	run.AllocID, run.Status, run.Cause, run.StartTime = a.ID, status.Word, status.Cause, a.CreateTime
	switch {
	case a.ClientStatus == model.ClientLost && job.Stop:
		run.Status, run.Cause = standing.Stopped, ""
	case a.ClientDescription == apps.CutOff: // its node need not be lost
		run.Cause = "it was cut off"
	case a.Overran():
		run.Cause = "it reached its time limit of " + model.FormatDuration(job.TaskGroups[0].MaxRunDuration)
	}
	if a.ClientTerminal() {
		run.EndTime = a.ModifyTime
	}
	return run
}
