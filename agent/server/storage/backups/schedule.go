package backups

import (
	"cmp"
	"errors"
	"time"

	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/cron"
)

const (
	// firstRetry is the pause after a failure. It doubles with each further one, up to lastRetry.
	firstRetry = 30 * time.Second
	lastRetry  = time.Hour
	// After a missed backup, backups count as overdue at the next scheduled time, but no sooner than leastGrace and no later than mostGrace.
	leastGrace = 15 * time.Minute
	mostGrace  = 6 * time.Hour
	// firstAfter is how soon the first backup follows the set-up. It leaves time to exclude a volume.
	firstAfter = time.Minute
	// never stands for "no next scheduled time", in unix nanoseconds.
	never = 1 << 62
)

func scheduleOf(s backup.Settings) (*cron.Schedule, error) {
	return cron.Of(&model.PeriodicConfig{Spec: s.Schedule, SpecType: "cron", TimeZone: s.TimeZone})
}

func checkSettings(s backup.Settings, now time.Time) error {
	_, badSpec := cron.Parse(s.Schedule)
	schedule, err := scheduleOf(s)
	if err = cmp.Or(badSpec, err); err != nil {
		return invalid("the schedule %.100q: %v", s.Schedule, err)
	}
	if schedule.Next(now).IsZero() {
		return invalid("the schedule %.100q has no time in the future", s.Schedule)
	}
	if s.VerifyEvery != 0 && (s.VerifyEvery < backup.MinVerifyEvery || s.VerifyEvery > backup.MaxHours*time.Hour) {
		return invalid("the time between two verifications is from a minute to a year, or 0 for none")
	}
	return s.Keep.Check()
}

// slotAfter returns the first time of the schedule after an instant, in unix nanoseconds.
func slotAfter(s backup.Settings, at int64) int64 {
	if schedule, err := scheduleOf(s); err == nil && at < never {
		if next := schedule.Next(time.Unix(0, at)); !next.IsZero() {
			return next.UnixNano()
		}
	}
	return never
}

// overdueAfter returns the time at which backups become overdue, unless a complete backup succeeds before then.
func overdueAfter(s backup.Settings, now time.Time) int64 {
	next := slotAfter(s, now.UnixNano())
	return next + min(max(slotAfter(s, next)-next, int64(leastGrace)), int64(mostGrace))
}

func reschedule(c *backup.Config, now time.Time) {
	scheduleRuns(c, now)
	scheduleVerification(c, now)
}

func scheduleRuns(c *backup.Config, now time.Time) {
	slot := slotAfter(c.Settings, now.UnixNano())
	if c.Saving.Started == 0 && c.Saving.Next != 0 { // a new schedule does not put the first backup off
		slot = min(slot, c.Saving.Next)
	}
	c.Saving.Next = slot
	c.OverdueAt = overdueAfter(c.Settings, now)
}

func scheduleVerification(c *backup.Config, now time.Time) {
	c.Verifying.Next = 0
	if c.Settings.VerifyEvery > 0 {
		c.Verifying.Next = now.Add(c.Settings.VerifyEvery).UnixNano()
	}
}

// retryAt returns when work that has failed is tried again, in unix nanoseconds.
func retryAt(a backup.Activity) int64 {
	return a.Ended + int64(retry.Delay(a.Attempts, firstRetry, lastRetry))
}

// conclude records the result of a backup or verification in a. before is the value that a had when the work began.
func conclude(a *backup.Activity, before backup.Activity, started, ended time.Time, failed int, err error) {
	a.Served, a.Started, a.Ended = before.Requested, started.UnixNano(), ended.UnixNano()
	a.Problem, a.Failed = problem(err), failed
	a.Canceled = errors.Is(err, errCanceled)
	a.Attempts++
	if a.OK() {
		a.Succeeded, a.Attempts = a.Ended, 0
	}
}
