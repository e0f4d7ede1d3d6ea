package settings

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// These limit an app's cron jobs, which every release writes anew.
const (
	maxCrons         = 50
	maxCronWords     = 1000
	maxScheduleBytes = 1000
)

const defaultZone = "UTC"

func cronName(job *model.Job) string {
	return strings.TrimPrefix(job.ID, apps.CronID(job.ActsFor.Job, ""))
}

// cron returns the app's cron job of a name, or nil.
func (d *draft) cron(name string) *model.Job {
	return seq.Find(slices.Values(d.app.Crons), func(job *model.Job) bool { return cronName(job) == name || job.ID == name })
}

func (d *draft) removeCron(name string) error {
	if name == "" {
		return nil
	}
	job := d.cron(name)
	if job == nil {
		return model.Errorf(model.CodeNotFound, "app %q has no cron job %q: see steppe cron list %[1]s", d.app.App, name)
	}
	d.purge(job.ID)
	d.note("Cron job %s is deleted. To bring it back: steppe undo job %s", cronName(job), job.ID)
	return nil
}

func (d *draft) addCron(ctx context.Context, c *apps.Cron) error {
	if c == nil {
		return nil
	}
	switch {
	case len(c.Command) > maxCronWords || len(strings.Join(c.Command, "")) > apps.MaxValueBytes:
		return invalid("a command has at most %d words and %d KiB: put it into a script of the image", maxCronWords, apps.MaxValueBytes>>10)
	case len(c.Schedule)+len(c.TimeZone) > maxScheduleBytes:
		return invalid("a schedule with its time zone has at most %d bytes", maxScheduleBytes)
	case c.Timeout != 0 && c.Timeout < time.Second:
		return invalid("a run's time limit is at least a second, and not %v", c.Timeout)
	}
	units, err := d.services()
	if err != nil {
		return err
	}
	u, name := units[0], c.Name
	periodic := &model.PeriodicConfig{Enabled: true, Spec: c.Schedule, TimeZone: cmp.Or(c.TimeZone, defaultZone), ProhibitOverlap: true}
	for _, job := range d.app.Crons { // a script that is run again must not double the work
		sameTime := job.Periodic.Spec == periodic.Spec && job.Periodic.TimeZone == periodic.TimeZone
		if name == "" && len(d.write.Purge) == 0 && sameTime && job.ActsFor.Job == u.Job.ID && slices.Equal(apps.CommandOf(job), c.Command) {
			name = cronName(job)
		}
	}
	for n := 1; name == ""; n++ {
		if d.cron(strconv.Itoa(n)) == nil {
			name = strconv.Itoa(n)
		}
	}
	id := apps.CronID(u.Job.ID, name)
	switch now := d.snap.Job(d.namespace, id); {
	case len(c.Command) == 0 || c.Command[0] == "":
		return invalid("a cron job needs a command")
	case !plainName().MatchString(name):
		return invalid("%.70q cannot name a cron job: use up to 63 lower-case letters, digits and -", name)
	case now != d.cron(name):
		return conflict("another job or service has the name %s: choose another -name", name)
	case now == nil && len(d.app.Crons) >= maxCrons:
		return conflict("app %q has %d cron jobs, which is the limit", d.app.App, maxCrons)
	}
	job := apps.Derive(u.Job, u.Group.Name, u.Task.Name, id, c.Command)
	job.Periodic, job.TaskGroups[0].MaxRunDuration = periodic, c.Timeout
	if c.Source != nil {
		return d.addEnvSource(ctx, u, job, *c.Source)
	}
	d.register(job)
	d.note("Cron job %s runs at %q (%s). To run it now: steppe cron run %s %[1]s",
		name, c.Schedule, periodic.TimeZone, hint.InNamespace(d.namespace, d.app.App))
	d.explainSchedule(job)
	for _, label := range apps.UnsharedVolumes(u.Group) {
		d.warn("it runs without the volume %s, which only one instance may use", u.Group.Volumes[label].Source)
	}
	return nil
}

// explainSchedule shows how a schedule is read, because other programs read the same text differently.
func (d *draft) explainSchedule(job *model.Job) {
	next := seq.Map(nextRuns(job, time.Now()), func(at time.Time) string { return at.Format("Mon 2006-01-02 15:04:05") })
	if len(next) == 0 {
		d.warn("the schedule has no time in the future, so it runs only when you ask")
	} else {
		d.note("Its next runs: %s.", strings.Join(next, ", "))
	}
	if fields := strings.Fields(job.Periodic.Spec); len(fields) == 6 {
		d.warn("of six fields, the first is the minute and the last is the year. If the first means seconds, write seven: '%s *'", strings.Join(fields, " "))
	}
}
