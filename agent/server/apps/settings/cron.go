package settings

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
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
	d.write.Purge = append(d.write.Purge, msg.JobDeregisterRequest{WriteOptions: msg.WriteOptions{Namespace: d.namespace}, JobID: job.ID, Purge: true})
	d.note("Cron job %s is deleted. To bring it back: steppe undo job %s", cronName(job), job.ID)
	return nil
}

func (d *draft) addCron(c *apps.Cron) error {
	if c == nil {
		return nil
	}
	switch {
	case len(c.Command) > maxCronWords || len(strings.Join(c.Command, "")) > apps.MaxValueBytes:
		return invalid("a command has at most %d words and %d KiB: put it into a script of the image", maxCronWords, apps.MaxValueBytes>>10)
	case len(c.Schedule)+len(c.TimeZone) > maxScheduleBytes:
		return invalid("a schedule with its time zone has at most %d bytes", maxScheduleBytes)
	}
	units, err := d.services()
	if err != nil {
		return err
	}
	u, name := units[0], c.Name
	periodic := &model.PeriodicConfig{Enabled: true, Spec: c.Schedule, TimeZone: cmp.Or(c.TimeZone, "UTC"), ProhibitOverlap: true}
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
	job.Periodic = periodic
	d.register(job)
	d.note("Cron job %s runs at %q (%s). To run it now: steppe job periodic force %s", name, c.Schedule, periodic.TimeZone, id)
	for _, label := range apps.UnsharedVolumes(u.Group) {
		d.warn("it runs without the volume %s, which only one instance may use", u.Group.Volumes[label].Source)
	}
	return nil
}
