package state

import (
	"cmp"
	"iter"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/backup"
)

// The tables of backups.
const (
	TableBackupConfig  Table = "backup_config"
	TableBackupRuns    Table = "backup_runs"
	TableBackupVolumes Table = "backup_volumes"
	TableBackupLogs    Table = "backup_logs"
)

const backupConfigKey = "config"

var (
	backupConfigSchema = declare(keyed(TableBackupConfig, 67, func(*backup.Config) string { return backupConfigKey }).called("backups"))
	backupRunSchema    = declare(keyed(TableBackupRuns, 68, func(r *backup.Run) string { return r.ID }))
	backupLogSchema    = declare(keyed(TableBackupLogs, 95, func(l *backup.Log) string { return l.ID }))
)

const backupVolumesByName = 1

var backupVolumeSchema = declare(schema[backup.Volume]{
	name: TableBackupVolumes, section: 69,
	key: func(v *backup.Volume) string { return v.ID },
	indexes: []index[backup.Volume]{
		{order: func(a, b *backup.Volume) int { return strings.Compare(a.ID, b.ID) }},
		{order: func(a, b *backup.Volume) int {
			return cmp.Or(comparePair(a.Namespace, a.Name, b.Namespace, b.Name), strings.Compare(a.ID, b.ID))
		}},
	},
})

// BackupConfig returns the configuration of backups, or nil if they are not set up.
func (s *Snapshot) BackupConfig() *backup.Config { return backupConfigSchema.get(s, backupConfigKey) }

// HoldText returns the message that explains to users why scheduling is on hold (SchedulerConfiguration.RestoreHold).
func (s *Snapshot) HoldText() string { return s.BackupConfig().HoldText() }

// BackupRuns yields the stored backup runs, oldest first.
func (s *Snapshot) BackupRuns() iter.Seq[*backup.Run] { return backupRunSchema.all(s) }

// BackupVolume returns the backups of the volume with an ID, or nil.
func (s *Snapshot) BackupVolume(id string) *backup.Volume { return backupVolumeSchema.get(s, id) }

// BackupVolumes yields the backups of all volumes, including deleted ones, by ID.
func (s *Snapshot) BackupVolumes() iter.Seq[*backup.Volume] { return backupVolumeSchema.all(s) }

// BackupLog returns a database's shipped log, or nil.
func (s *Snapshot) BackupLog(id string) *backup.Log { return backupLogSchema.get(s, id) }

// BackupLogs yields the logs of all databases, including deleted ones, oldest first.
func (s *Snapshot) BackupLogs() iter.Seq[*backup.Log] { return backupLogSchema.all(s) }

// OpenLog returns the log that a database writes to, or nil.
func (s *Snapshot) OpenLog(namespace, name string) *backup.Log {
	return seq.Find(s.BackupLogs(), func(l *backup.Log) bool { return l.Source != nil && l.Namespace == namespace && l.Name == name })
}
