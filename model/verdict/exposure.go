package verdict

import (
	"cmp"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
)

// The codes of Protection.
const (
	NoBackups     Code = "no_backups"
	BackupFailed  Code = "backup_failed"
	BackupDamaged Code = "backup_damaged"
	NotSavedYet   Code = "not_saved_yet"
	BackupOverdue Code = "backup_overdue"
	OneMachine    Code = "one_machine"
	LocalFailed   Code = "local_copy_failed"
	LogStuck      Code = "log_stuck"
	LogBaseless   Code = "log_baseless"
	TrialFailed   Code = "trial_failed"
)

// logPatience is how long the log of a running database may stand still. The leader records even an idle one every minute.
const logPatience = 3 * time.Minute

const seeBackups = "see steppe backup status"

// Exposure lists what endangers the data of a volume that should be backed up, or nothing if its backups can be relied on.
func Exposure(s Storage, v *model.HostVolume, now time.Time) (found []Finding) {
	config, database := s.BackupConfig(), s.DatabaseOn(v)
	if config != nil && !v.BackedUp() {
		return []Finding{{NoBackups, "it is NOT BACKED UP, because its volume is left out", "steppe backup include " + hint.InNamespace(v.Namespace, v.Name)}}
	}
	saved := Backup(s, v)
	// A new primary has the backups of the former one.
	if f := Saved(config, s.BackupVolume(v.ID), now); f.Code != NotSavedYet || !saved.Exists() {
		found = append(found, f)
	}
	if elsewhere := func(id string) bool { return id != v.NodeID }; saved.Exists() && !Best(s, []*model.HostVolume{v}, elsewhere).Exists() {
		found = append(found, Finding{OneMachine, "its backups are ON ITS OWN MACHINE, and would be lost with that", "see steppe backup init -help"})
	}
	if local := s.BackupVolume(v.ID).LocalOf(v); local.Problem != "" && !config.Covers(v) {
		remedy := "see steppe backup list " + hint.InNamespace(v.Namespace, v.Name)
		found = append(found, Finding{LocalFailed, "its last copy on its own machine FAILED", remedy})
	}
	if config != nil && database != nil {
		found = append(found, ofLog(s, database, now)...)
	}
	return slices.DeleteFunc(found, func(f Finding) bool { return f.Code == "" })
}

// Saved is the part of Exposure that follows from the cluster's settings and a volume's record of backups. Either may be nil.
func Saved(config *backup.Config, record *backup.Volume, now time.Time) Finding {
	if config == nil {
		return Finding{NoBackups, "it is NOT BACKED UP, because the cluster has no backups", "see steppe backup init -help"}
	}
	record = cmp.Or(record, &backup.Volume{})
	last := cmp.Or(record.Last(), &backup.Point{})
	// A run that fails as a whole, as without its bucket, records no problem for any volume.
	missed := config.Saving.Problem != "" && !config.Saving.Canceled && last.At < config.Saving.Started
	switch {
	case config.Settings.Disabled:
		return Finding{NoBackups, "it is NOT BACKED UP, because backups are off", "steppe backup enable"}
	case record.Problem != "" || missed:
		return Finding{BackupFailed, "its last backup FAILED", seeBackups}
	case last.Damaged || record.Damage != "":
		return Finding{BackupDamaged, "its last backup is DAMAGED", seeBackups}
	case record.Last() == nil:
		return Finding{NotSavedYet, "it has no backup yet", "steppe backup run makes the first one now"}
	case Overdue(config, now):
		return Finding{BackupOverdue, "the cluster's backups are OVERDUE", seeBackups}
	}
	return Finding{}
}

// Overdue reports whether no backup has saved everything for longer than the schedule allows.
func Overdue(config *backup.Config, now time.Time) bool {
	return !config.Settings.Disabled && now.UnixNano() >= config.OverdueAt
}

// OverdueIn returns how long it is until Overdue turns true, if no backup succeeds.
func OverdueIn(config *backup.Config, now time.Time) time.Duration {
	return time.Duration(config.OverdueAt - now.UnixNano())
}

func ofLog(s Storage, database *model.Job, now time.Time) (found []Finding) {
	l := s.OpenLog(database.Namespace, database.ID)
	if l == nil {
		return nil
	}
	found = append(found, Shipping(s, database, now))
	if len(s.RestoreWindows(database.Namespace, database.ID)) > 0 && !s.HasBase(l) {
		found = append(found, Finding{Code: LogBaseless, Cause: "its present data can be restored only after the next backup, which begins by itself"})
	}
	if l.Check.Problem != "" {
		found = append(found, Finding{Code: TrialFailed, Cause: "its last trial restore FAILED: " + l.Check.Problem})
	}
	return found
}

// Shipping says why the newest commits of a PostgreSQL database are in no backup.
func Shipping(s Storage, database *model.Job, now time.Time) Finding {
	const unsaved = "its newest commits are NOT BACKED UP, because "
	l, config := s.OpenLog(database.Namespace, database.ID), s.BackupConfig()
	if l == nil || config == nil {
		return Finding{}
	}
	if l.Problem != "" {
		return Finding{Code: LogStuck, Cause: unsaved + l.Problem}
	}
	expected := !database.Stop && !config.Settings.Disabled && !config.Recovering()
	if through := time.Unix(0, max(l.Through, l.Began)); expected && now.Sub(through) > logPatience {
		return Finding{Code: LogStuck, Cause: unsaved + "its log has not been shipped since " + through.UTC().Format("2006-01-02 15:04 UTC")}
	}
	return Finding{}
}
