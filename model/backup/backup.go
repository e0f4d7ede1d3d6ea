// Package backup defines the cluster's records of its backups, and the retention rules. The backup data itself is handled by
// drivers/storage/backup.
//
// Contract and invariants:
//
//   - The address is the truth about which backups exist. Run and Volume.Points are a copy that is renewed as a run goes on.
//   - The newest run is always kept. It names the last good backup of every volume that it failed to save.
//
// Example:
//
//	keep := settings.Keep.Select(starts, zone)
package backup

import (
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
)

// Defaults and limits of Settings.
const (
	DefaultSchedule    = "0 3 * * *"
	DefaultVerifyEvery = 7 * 24 * time.Hour
	MinVerifyEvery     = time.Minute
	// MaxRecent limits the number of runs that Retention.Hours keeps. MaxPeriods limits the sum of the other Retention fields.
	MaxRecent  = 100
	MaxPeriods = 200
	MaxHours   = 24 * 366
)

// The files of a backup of the cluster's state. KeysDir has the server keys for which IsSavedKey is true.
const (
	SnapshotFile = "state.snap"
	RegionFile   = "region"
	KeysDir      = "keys"
)

// IsSavedKey reports whether a server key is included in backups. Only the keys that decrypt the secrets in the state are.
func IsSavedKey(name string) bool {
	id, ok := strings.CutPrefix(name, "variables-")
	return ok && id != "" && strings.Trim(id, "0123456789abcdef") == ""
}

// The phases of a Restore.
const (
	Waiting  = "waiting"
	Running  = "running"
	Missing  = "missing" // no backup exists or the job's restore failed; the volume stays closed
	Restored = "restored"
	Skipped  = "skipped" // the volume was opened with the data already on its node
	Failed   = "failed"
)

// DefaultSettings returns the settings that backups begin with.
func DefaultSettings() Settings {
	return Settings{Schedule: DefaultSchedule, Keep: Retention{Hours: 24, Daily: 7, Weekly: 4, Monthly: 6}, VerifyEvery: DefaultVerifyEvery}
}

// IsDirectory reports whether the address is a directory of one machine.
func (d Destination) IsDirectory() bool { return strings.HasPrefix(d.Address, "/") }

// String returns the address, with its machine if it is a directory.
func (d Destination) String() string {
	if d.IsDirectory() {
		return d.MachineName + ":" + d.Address
	}
	return d.Address
}

// Recovering reports whether the cluster was restored from a backup and has not resumed scheduling. c may be nil.
func (c *Config) Recovering() bool { return c != nil && c.Recovery != nil && c.Recovery.ResumedAt == 0 }

// Follows reports whether the cluster is a standby that has not been released. c may be nil.
func (c *Config) Follows() bool {
	return c.Recovering() && c.Recovery.Following != nil && c.Recovery.ReleasedAt == 0
}

// CheckOwnsVolumes refuses to change a volume of a standby cluster, which takes its copies to equal their backups. c may be nil.
func (c *Config) CheckOwnsVolumes() error {
	if !c.Follows() {
		return nil
	}
	return model.Errorf(model.CodeConflict, "this is a standby cluster, whose volumes are copies: change them in the original, or after steppe backup resume")
}

// HoldText tells operators why scheduling is on hold, and how to resume it. c may be nil.
func (c *Config) HoldText() string {
	const held = "scheduling is on hold, because the cluster was restored from a backup: "
	switch {
	case !c.Recovering():
		return model.SnapshotHoldText
	case c.Follows():
		return "scheduling is on hold, because this is a standby cluster: no job runs, and the next backup undoes changes, until you run: steppe backup resume"
	case c.Recovery.ReleasedAt == 0:
		return held + "no job runs, whatever the old nodes have last reported, until you run: steppe backup resume"
	}
	return held + "it is resumed, and jobs start once the registered and static volumes are back: see steppe backup status"
}

// IsListedAs reports whether until is the last nanosecond of the second that contains at. Lists show backup times in whole seconds.
func IsListedAs(at, until int64) bool {
	const second = int64(time.Second)
	return until == at-at%second+second-1
}

// OK reports whether the activity's last run had no failure, or it has never run.
func (a Activity) OK() bool { return a.Problem == "" && a.Failed == 0 }

// Pending reports whether the restore has yet to end. r may be nil.
func (r *Restore) Pending() bool {
	return r != nil && (r.Phase == Waiting || r.Phase == Running || r.Phase == Missing)
}

// Last returns the newest backup, or nil. v may be nil.
func (v *Volume) Last() *Point {
	if v == nil || len(v.Points) == 0 {
		return nil
	}
	return &v.Points[0]
}

// Check returns an error if a number is out of range.
func (r Retention) Check() error {
	switch {
	case min(r.Hours, r.Daily, r.Weekly, r.Monthly) < 0:
		return model.Errorf(model.CodeInvalid, "a number of backups to keep cannot be negative")
	case r.Hours > MaxHours:
		return model.Errorf(model.CodeInvalid, "all backups are kept for at most %d hours", MaxHours)
	case max(r.Daily, r.Weekly, r.Monthly) > MaxPeriods || r.Daily+r.Weekly+r.Monthly > MaxPeriods:
		return model.Errorf(model.CodeInvalid, "at most %d daily, weekly and monthly backups are kept in all", MaxPeriods)
	}
	return nil
}

// Select decides which runs to keep, given their start times, newest first. Ages are measured from the newest run, and periods
// without a run are not counted, so that old backups do not expire while no new ones are made.
func (r Retention) Select(starts []int64, zone *time.Location) []bool {
	keep := make([]bool, len(starts))
	for i, at := range starts {
		keep[i] = i == 0 || i < MaxRecent && starts[0]-at < int64(r.Hours)*int64(time.Hour)
	}
	lastOfEach := func(count int, period func(time.Time) (int, int)) {
		var newer [2]int
		for i := 0; i < len(starts) && count > 0; i++ {
			year, number := period(time.Unix(0, starts[i]).In(zone))
			if this := [2]int{year, number}; this != newer {
				keep[i], newer = true, this
				count--
			}
		}
	}
	lastOfEach(r.Daily, func(t time.Time) (int, int) { return t.Year(), t.YearDay() })
	lastOfEach(r.Weekly, time.Time.ISOWeek)
	lastOfEach(r.Monthly, func(t time.Time) (int, int) { return t.Year(), int(t.Month()) })
	return keep
}
