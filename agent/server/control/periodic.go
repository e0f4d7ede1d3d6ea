package control

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/cron"
	"github.com/steppe-project/steppe/model/verdict"
)

// launchGrace is how long after its scheduled time a launch still counts as on time. It is several times the
// duration of a leader election.
const launchGrace = time.Minute

const (
	// maxLaunches bounds the launches of one step.
	maxLaunches = 256
	// maxLaunchSleep is the longest sleep, so that a clock set ahead is noticed soon.
	maxLaunchSleep = 10 * time.Second
	// staleHealth is how long a new leader may take a database for healthy that has lost power along with the servers.
	staleHealth = 30 * time.Second
	// longestHold bounds how late that makes a launch, because each of several elections in a row would hold it anew.
	longestHold = launchGrace * 3 / 4
)

// Launcher launches periodic jobs on schedule.
//
// Invariants:
//
//   - The state machine accepts each scheduled time (slot) once, in order, and only for the schedule in force
//     (state.Launches). So no retry, election or clock change launches a slot twice.
//   - Every slot that is at most launchGrace late is launched, so an election loses none.
//   - Older slots are missed. With catch_up = "last" the newest of them is launched, unless a later
//     slot is due.
//   - A run that has not begun when its job changes gets the new version.
//   - The state machine decides on prohibit_overlap, because this loop may see a child too late.
type Launcher struct {
	jobs map[string]*timetable // the jobs with an active schedule, by state.JobKey
	runs map[string]*model.Job // the runs of apps' cron jobs that have not ended
	// began is the time of this leader's first step.
	began time.Time
}

// timetable tracks the schedule of one job.
type timetable struct {
	key      string
	job      *model.Job
	schedule *cron.Schedule
	row      *state.Launches // the stored launch record from which the field next was computed
	next     time.Time       // the next launch time; zero if there is none
	followed uint64          // for a cron job of an app, the JobModifyIndex of the service that it was last compared with
	reviewed bool            // correctRuns has looked at the runs of earlier versions
}

// NewLauncher makes the component.
func NewLauncher() *Launcher {
	return &Launcher{jobs: make(map[string]*timetable), runs: make(map[string]*model.Job)}
}

// Name implements loop.Component.
func (l *Launcher) Name() string { return "periodic" }

// Reads implements loop.Component.
func (l *Launcher) Reads() []state.Table { return []state.Table{state.TableJobs, state.TableLaunches} }

// Reset implements loop.Component.
func (l *Launcher) Reset(snap *state.Snapshot) {
	clear(l.jobs)
	clear(l.runs)
	l.began = time.Time{}
	for job := range snap.Jobs(state.Range{}) {
		l.note(state.JobKey(job.Namespace, job.ID), job)
	}
}

// Observe implements loop.Component.
func (l *Launcher) Observe(changes []state.Change) {
	observe(changes, state.TableJobs, l.note)
}

// note records a job's current version. job is nil if it was purged.
func (l *Launcher) note(key string, job *model.Job) {
	delete(l.runs, key)
	if job != nil && job.ActsFor != nil && job.ParentID != "" && !job.Stop && job.Status != model.JobStatusDead {
		l.runs[key] = job
	}
	if job == nil || job.Periodic == nil || job.Stop || !job.Periodic.Enabled {
		delete(l.jobs, key)
		return
	}
	if t := l.jobs[key]; t != nil && t.job.JobModifyIndex == job.JobModifyIndex {
		t.job = job
		return
	}
	schedule, err := cron.Of(job.Periodic)
	if err != nil {
		delete(l.jobs, key) // the schedule passed admission, so this machine must lack its time zone
		return
	}
	l.jobs[key] = &timetable{key: key, job: job, schedule: schedule}
}

// Step implements loop.Component.
func (l *Launcher) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	if l.began.IsZero() {
		l.began = now
	}
	cmds := l.stopOrphans(now, snap)
	var due []*timetable
	updates := map[string]fsm.Command{}
	wake := now.Add(maxLaunchSleep)
	for _, t := range l.jobs {
		if update := t.follow(snap); update != nil {
			updates[t.key] = proposal.Of(update)
		}
		cmds = append(cmds, t.correctRuns(now, snap)...)
		t.findNext(snap)
		switch settled := l.holdsUntil(t.next); {
		case t.next.IsZero() || actsForStopped(snap, t.job):
		case !t.next.After(now) && now.Before(settled) && usesDatabase(snap, t.job):
			if settled.Before(wake) {
				wake = settled
			}
		case !t.next.After(now):
			due = append(due, t)
		case t.next.Before(wake):
			wake = t.next
		}
	}
	if len(l.jobs) == 0 {
		return cmds, time.Time{}
	}
	slices.SortFunc(due, func(a, b *timetable) int { return strings.Compare(a.key, b.key) })
	for _, key := range seq.SortedKeys(updates) {
		cmds = append(cmds, updates[key])
	}
	for _, t := range due {
		if len(cmds) >= maxLaunches {
			break
		}
		slots := t.due(now)
		for _, slot := range slots {
			cmds = append(cmds, t.launch(now, slot))
		}
		if len(slots) == 0 { // all scheduled launches were missed
			if t.next = t.schedule.Next(now); t.next.Before(wake) && !t.next.IsZero() {
				wake = t.next
			}
		}
	}
	return cmds, wake
}

// holdsUntil returns from when this leader launches a slot of a job that needs its database.
func (l *Launcher) holdsUntil(slot time.Time) time.Time {
	settled, latest := l.began.Add(staleHealth), slot.Add(longestHold)
	if latest.After(l.began) && latest.Before(settled) {
		return latest
	}
	return settled
}

// stopOrphans stops the cron runs whose service has been deleted.
func (l *Launcher) stopOrphans(now time.Time, snap *state.Snapshot) (cmds []fsm.Command) {
	for _, key := range seq.SortedKeys(l.runs) {
		run := l.runs[key]
		if service := snap.Job(run.Namespace, run.ActsFor.Job); service != nil && service.CreateIndex < run.CreateIndex {
			continue
		}
		eval := &model.Evaluation{
			ID: proposal.ID("orphan", key, strconv.FormatUint(run.JobModifyIndex, 10)), Namespace: run.Namespace, JobID: run.ID, Type: run.Type,
			Priority: run.Priority, TriggeredBy: model.TriggerJobDeregister, Status: model.EvalPending, CreateTime: now.UnixNano(), ModifyTime: now.UnixNano(),
		}
		cmds = append(cmds, proposal.Of(&fsm.DeregisterJob{Namespace: run.Namespace, ID: run.ID, Eval: eval}))
	}
	return cmds
}

// correctRuns gives the job's present version to the runs that have not begun, which might otherwise wait for ever on a mistake.
// A run that happens at most once is left alone, because it may have begun without the servers knowing.
func (t *timetable) correctRuns(now time.Time, snap *state.Snapshot) (cmds []fsm.Command) {
	if t.reviewed {
		return nil
	}
	t.reviewed = true
	for run := range snap.JobsByParent(t.job.Namespace, t.job.ID) {
		if run.JobModifyIndex > t.job.JobModifyIndex || apps.AtMostOnce(run) || !verdict.IsUnbegun(snap, run) {
			continue
		}
		id := proposal.ID("corrected", run.Namespace, run.ID, strconv.FormatUint(snap.Index(), 10))
		eval := proposal.Eval(id, model.TriggerJobRegister, model.NamespacedID{Namespace: run.Namespace, ID: run.ID}, run, now)
		corrected := t.job.PeriodicChild(run.ID)
		corrected.SubmitTime = run.SubmitTime
		cmds = append(cmds, proposal.Of(&fsm.RegisterJob{Job: corrected, Eval: eval, EnforceIndex: true, JobModifyIndex: run.JobModifyIndex}))
	}
	return cmds
}

// usesDatabase reports whether a job is a cron job of a service that has a database.
func usesDatabase(snap *state.Snapshot, job *model.Job) bool {
	return job.ActsFor != nil && len(apps.DatabasesOf(snap.Job(job.Namespace, job.ActsFor.Job))) > 0
}

// findNext finds the job's next scheduled time that has been neither launched nor skipped. It does nothing for a job
// whose latest change has not been observed yet, because the stored launch record would belong to another schedule.
func (t *timetable) findNext(snap *state.Snapshot) {
	if job := snap.Job(t.job.Namespace, t.job.ID); job == nil || job.JobModifyIndex != t.job.JobModifyIndex {
		t.row, t.next = nil, time.Time{}
		return
	}
	row := snap.Launches(t.job.Namespace, t.job.ID)
	if row == t.row {
		return
	}
	t.row, t.next = row, time.Time{}
	if row != nil {
		t.next = t.schedule.Next(time.Unix(row.Slot, 0))
	}
}

// due returns the scheduled times that must be launched now.
func (t *timetable) due(now time.Time) []time.Time {
	decided := time.Unix(t.row.Slot, 0)
	late := now.Add(-launchGrace)
	if !decided.Before(late) {
		return t.schedule.Slots(decided, now, maxLaunches)
	}
	if slots := t.schedule.Slots(late, now, maxLaunches); len(slots) > 0 || t.job.Periodic.CatchUp == model.CatchUpSkip {
		return slots
	}
	if missed := t.schedule.Last(decided, late); !missed.IsZero() {
		return []time.Time{missed}
	}
	return nil
}

func (t *timetable) launch(now, slot time.Time) fsm.Command {
	j := t.job
	id := model.PeriodicID(j.ID, slot.Unix())
	return proposal.Of(&fsm.LaunchJob{
		Namespace: j.Namespace, ParentID: j.ID, ID: id, Schedule: t.row.Schedule, Slot: slot.Unix(),
		Eval: &model.Evaluation{
			ID: proposal.ID("slot", j.Namespace, id, strconv.FormatUint(t.row.Schedule, 10)), TriggeredBy: model.TriggerPeriodicJob,
			Status: model.EvalPending, CreateTime: now.UnixNano(), ModifyTime: now.UnixNano(),
		},
	})
}

// actsForStopped reports whether a job is a cron job of an app that does not run.
func actsForStopped(snap *state.Snapshot, job *model.Job) bool {
	if job.ActsFor == nil {
		return false
	}
	source := snap.Job(job.Namespace, job.ActsFor.Job)
	return source == nil || source.Stop
}

// follow updates an app's cron job once its service is healthy after a change that was no release, such as `job run`.
func (t *timetable) follow(snap *state.Snapshot) *fsm.RegisterJob {
	if t.job.ActsFor == nil || actsForStopped(snap, t.job) {
		return nil
	}
	source := snap.Job(t.job.Namespace, t.job.ActsFor.Job)
	deploys := func(g *model.TaskGroup) bool { return g.Count > 0 && source.DeploymentStrategy(g) != nil }
	if source.JobModifyIndex <= max(t.followed, t.job.JobModifyIndex) || !source.Stable && slices.ContainsFunc(source.TaskGroups, deploys) {
		return nil
	}
	if slices.ContainsFunc(snap.Releases(source.Namespace, apps.NameOf(source)), func(r *apps.Record) bool { return r.Status.Active() }) {
		return nil
	}
	t.followed = source.JobModifyIndex
	next := apps.FollowCron(t.job, source)
	if next == nil {
		return nil
	}
	return &fsm.RegisterJob{Job: next, EnforceIndex: true, JobModifyIndex: t.job.JobModifyIndex}
}
