package backup

import (
	"time"

	"github.com/steppe-project/steppe/model"
)

//go:generate go tool msgp -file types.go -o codec_gen.go -tests=false -io=false

// Config holds the cluster's backup destination and schedule, and the results of the latest runs. All times in this package are
// unix nanoseconds.
type Config struct {
	Destination Destination
	Settings    Settings
	// Sealed holds the backup key and the credentials, encrypted. API responses omit it.
	Sealed string `msg:",omitempty" json:"-"`
	// FreshKeys has the digests of the keys that were made since a server was stolen. With any other key, Exposed is set, and nothing is saved.
	FreshKeys string `msg:",omitempty" json:"-"`
	Exposed   bool   `msg:",omitempty" json:"-"`

	// Saving tracks the backup runs, and Verifying tracks the verification of stored backups.
	Saving, Verifying Activity
	// OverdueAt is when backups count as overdue, unless a run has saved everything by then.
	OverdueAt int64
	// Wanted is nil unless a release has asked for a new backup.
	Wanted *Wanted `msg:",omitempty" json:"-"`
	// Displaced is set if the last run found that another cluster has taken over the destination.
	Displaced bool `msg:",omitempty" json:",omitempty"`
	// Yielded is the floating address that this cluster leaves to the one that has taken the destination over.
	Yielded string `msg:",omitempty" json:",omitempty"`
	// Unpruned is why the last run could not remove old backups.
	Unpruned string `msg:",omitempty" json:",omitempty"`
	// Recovery is set in a cluster that was restored from a backup.
	Recovery *Recovery `msg:",omitempty" json:",omitempty"`

	// CreateIndex changes whenever the destination changes.
	CreateIndex uint64
	ModifyIndex uint64
}

// Wanted has the requests for a backup that no run has served yet.
type Wanted struct {
	// Volumes has the IDs of the volumes that a release has migrated or a fork needs, each with the log index at which it asked.
	Volumes map[string]uint64
}

// WantedVolumes returns the volumes of Wanted, or nil.
func (c *Config) WantedVolumes() map[string]uint64 {
	if c.Wanted == nil {
		return nil
	}
	return c.Wanted.Volumes
}

// Destination is where backups are kept.
type Destination struct {
	// Address is s3://bucket/prefix, or an absolute path on the machine with MachineID.
	Address     string
	Endpoint    string `msg:",omitempty" json:",omitempty"`
	MachineID   string `msg:",omitempty" json:",omitempty"`
	MachineName string `msg:",omitempty" json:",omitempty"`
}

// Settings say when backups are made, and for how long they are kept.
type Settings struct {
	// Schedule is a cron expression in TimeZone, which is UTC if it is empty.
	Schedule string
	TimeZone string `msg:",omitempty" json:",omitempty"`
	Keep     Retention
	// VerifyEvery is the time between two verifications; 0 for none.
	VerifyEvery time.Duration
	// Disabled stops all writes to the destination. Volumes can still be restored from it.
	Disabled bool `msg:",omitempty" json:",omitempty"`
}

// Retention says which runs are kept: all runs of the last Hours, plus the last run of each of the given number of days, weeks
// and months. Periods without a run do not count. Partial runs count only for the volumes that they have saved.
type Retention struct{ Hours, Daily, Weekly, Monthly int }

// Activity tracks a recurring task of the leader: making or verifying backups. It is written when a run ends, so a new leader
// repeats a run that the old one did not finish.
type Activity struct {
	// Requested counts the runs that operators have requested. Served is the value that Requested had when the last run began.
	Requested, Served int64
	// Next is the time of the next scheduled run; 0 for none.
	Next           int64
	Started, Ended int64
	// Succeeded is when a run last ended without any failure. After a partial backup, it is the time of the oldest volume instead.
	Succeeded int64
	// Problem is why the whole run failed. Failed counts the individual volumes that failed.
	Problem string `msg:",omitempty" json:",omitempty"`
	Failed  int    `msg:",omitempty" json:",omitempty"`
	// Canceled is set if an operator canceled the run. It is then not retried before Next.
	Canceled bool `msg:",omitempty" json:",omitempty"`
	// Attempts counts the failures in a row.
	Attempts int `msg:",omitempty" json:",omitempty"`
}

// Recovery describes the restore of a whole cluster.
type Recovery struct {
	// RunID identifies the backup run that was restored, and At is when that run began.
	RunID string
	At    int64
	// ReleasedAt is when an operator released the cluster's hold. ResumedAt is when scheduling resumed, which also waits for
	// the restore of host paths that jobs can mount without a volume.
	ReleasedAt int64 `msg:",omitempty" json:",omitempty"`
	ResumedAt  int64 `msg:",omitempty" json:",omitempty"`
	// Following is set in a standby cluster, which restores each new backup until it is released.
	Following *Following `msg:",omitempty" json:",omitempty"`
}

// Following describes how a standby cluster follows the backups of another.
type Following struct {
	Since int64
	// ClusterID is that of the original. Another cluster's backups are taken only after an operator has cleared it.
	ClusterID string `msg:",omitempty" json:",omitempty"`
	// Problem is why the standby is not current, as of its last look. It has had some problem since ProblemSince.
	Problem      string `msg:",omitempty" json:",omitempty"`
	ProblemSince int64  `msg:",omitempty" json:",omitempty"`
	// AsIs is set if the cluster was released with the data that it had, without waiting for newer backups of its volumes.
	AsIs bool `msg:",omitempty" json:",omitempty"`
	// Tokens are the accessors of the tokens that were made in the standby before its last restore, at the log index Index.
	Tokens []string `msg:",omitempty" json:"-"`
	Index  uint64   `json:"-"`
}

// Run summarizes one backup of the cluster.
type Run struct {
	ID             string
	Started, Ended int64
	// Volumes is the number of volumes in the run. Failed counts those that could not be saved, and so have only an earlier backup or none.
	Volumes, Failed int
	// Partial is set if the run saved only some volumes, for a release or after a failure. It has earlier backups of the others.
	Partial bool `msg:",omitempty" json:",omitempty"`
	// Older counts the volumes whose data is from before the run, and Oldest is the time of the oldest such data.
	Older  int   `msg:",omitempty" json:",omitempty"`
	Oldest int64 `msg:",omitempty" json:",omitempty"`
	// Size is the total size of the volumes' files. Stored is how much the run added to the destination.
	Size, Stored int64
	// OtherCluster is the ID of the cluster that made the run, or empty if this cluster did.
	OtherCluster string `msg:",omitempty" json:",omitempty"`
	// Unfinished is set while the run goes on, and stays if it was interrupted.
	Unfinished bool `msg:",omitempty" json:",omitempty"`
	// Damaged is set if the last verification found damage in the run's backup of the state.
	Damaged bool `msg:",omitempty" json:",omitempty"`
}

// Point is one backup of one volume.
type Point struct {
	ID string
	// At is the point in time that the backup captures.
	At                  int64
	Files, Size, Stored int64
	// Set is shared by the backups of volumes that were saved together at one point in time. It is "" for a volume saved alone.
	Set string `msg:",omitempty" json:",omitempty"`
	// Paused is for how long the volume's writers were paused.
	Paused time.Duration `msg:",omitempty" json:",omitempty"`
	// RunID identifies the backup run that made this backup. OtherCluster has the same meaning as Run.OtherCluster.
	RunID        string `msg:",omitempty" json:",omitempty"`
	OtherCluster string `msg:",omitempty" json:",omitempty"`
	// Damaged is set if the last verification found this backup to be corrupt.
	Damaged bool `msg:",omitempty" json:",omitempty"`
	// Content is set in the restores of a standby cluster. Backups of one volume with the same Content have the same files.
	Content string `msg:",omitempty" json:"-"`
	// Base is set for a backup of PostgreSQL that its log continues.
	Base *LogBase `msg:",omitempty" json:"-"`
	// Local is set for a copy on the volume's own node.
	Local bool `msg:",omitempty" json:",omitempty"`
}

// Local lists the copies that a volume's node keeps on its own disk, for a volume that backups do not cover. They take back a
// mistake, but are lost with the machine, so they never count as backups.
type Local struct {
	VolumeID string `json:"-"`
	// NodeID and Epoch are those that the volume had. The copies do not follow it to another node.
	NodeID string `json:"-"`
	Epoch  uint64 `json:"-"`
	// Points are the copies, the newest first.
	Points []Point `msg:",omitempty" json:",omitempty"`
	// Tried is when the last attempt began, and Problem why it has failed.
	Tried   int64
	Problem string `msg:",omitempty" json:",omitempty"`
}

// Volume lists the backups of a volume. After the volume is deleted, this record stays for as long as its backups are kept.
type Volume struct {
	ID, Namespace, Name string
	NodeName            string
	NamespaceID         string `msg:",omitempty" json:"-"`
	// Points are the backups, the newest first.
	Points []Point `msg:",omitempty" json:",omitempty"`
	// Problem is why the last attempt to save the volume failed, and Warnings names what the last backup left out.
	Problem  string   `msg:",omitempty" json:",omitempty"`
	Warnings []string `msg:",omitempty" json:",omitempty"`
	// Damage describes what the last verification found wrong with the newest backup. It is set only if a new backup can
	// replace the damaged one.
	Damage string `msg:",omitempty" json:",omitempty"`
	// Local has the copies on the volume's own node, which are not among Points.
	Local *Local `msg:",omitempty" json:",omitempty"`
	// Restore is the newest restore into this volume.
	Restore *Restore `msg:",omitempty" json:",omitempty"`
	// Record is the volume's last known definition, used to recreate it. It is nil for a volume of another cluster.
	Record *model.HostVolume `msg:",omitempty" json:"-"`

	// The remaining fields are set only in API responses.
	Deleted  bool      `msg:",omitempty" json:",omitempty"`
	Progress *Progress `msg:",omitempty" json:",omitempty"`
	// DamagedPoints lists all damaged backups, even if the response truncates Points.
	DamagedPoints []Point `msg:",omitempty" json:",omitempty"`
	// Unsaved names data that a restore would lack although the last backup has succeeded, such as a log that cannot be shipped.
	Unsaved string `msg:",omitempty" json:",omitempty"`
	// UntiedJobs are jobs that mount the volume's path but do not appear to be pinned to its node.
	UntiedJobs []string `msg:",omitempty" json:",omitempty"`
}

// Restore is the restore of one backup into a volume, under way or ended.
type Restore struct {
	ID    string
	Phase string
	// Job is set if the volumes of that job are restored together. Their restores have the same ID.
	Job string `msg:",omitempty" json:",omitempty"`
	// Source is the ID of the volume that Point is a backup of.
	Source string
	Point  Point
	// Until is set if a database's log is applied to Point. It is the time of the last commit that is wanted, or EndOfLog. Reaches
	// is the time that the data then has, as far as it is known.
	Until   int64 `msg:",omitempty" json:"-"`
	Reaches int64 `msg:",omitempty" json:",omitempty"`
	// LostNodeID is the node that had the volume, and is set during a Recovery. Unplaced is set until the volume has a new node.
	LostNodeID string `msg:",omitempty" json:",omitempty"`
	Unplaced   bool   `msg:",omitempty" json:",omitempty"`
	// Earlier is the backup that a standby cluster has on the node EarlierNodeID until this restore has succeeded.
	Earlier       *Point `msg:",omitempty" json:",omitempty"`
	EarlierNodeID string `msg:",omitempty" json:"-"`
	// Problem says what the restore waits for, or why it failed.
	Problem string `msg:",omitempty" json:",omitempty"`
	// Swapping is set once the node may replace the data. Until then nothing has changed.
	Swapping bool `msg:",omitempty" json:",omitempty"`
	// SetAside is where the node has put the data that was replaced.
	SetAside string `msg:",omitempty" json:",omitempty"`
	Began    int64
	Ended    int64 `msg:",omitempty" json:",omitempty"`
}

// Progress counts the bytes that a running operation has dealt with. Size is 0 if it is not known.
type Progress struct {
	// Doing is saving, verifying or restoring.
	Doing      string
	Done, Size int64
}
