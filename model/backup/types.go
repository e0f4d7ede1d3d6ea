package backup

import (
	"time"

	"github.com/steppe-project/steppe/model"
)

//go:generate go tool msgp -file types.go -o codec_gen.go -tests=false -io=false

// Config is the cluster's one record of where and when backups are made, and of how that has gone. All times of this
// package are unix nanoseconds.
type Config struct {
	Destination Destination
	Settings    Settings
	// Sealed has the key and the credentials. Answers leave it out.
	Sealed string `msg:",omitempty" json:"-"`

	// Saving is about the runs that make backups, and Verifying about the checks of what they have stored.
	Saving, Verifying Activity
	// OverdueAt is when backups count as overdue, unless a run has saved everything by then.
	OverdueAt int64
	// Displaced is set if the last run found that another cluster has taken the address over.
	Displaced bool `msg:",omitempty" json:",omitempty"`
	// Unpruned is why the last run could not remove old backups.
	Unpruned string `msg:",omitempty" json:",omitempty"`
	// Recovery is set in a cluster that was restored from a backup.
	Recovery *Recovery `msg:",omitempty" json:",omitempty"`

	// CreateIndex changes with the address.
	CreateIndex uint64
	ModifyIndex uint64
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
	// Disabled stops all writing to the address. Volumes can still be restored from it.
	Disabled bool `msg:",omitempty" json:",omitempty"`
}

// Retention says which runs are kept: all of the last Hours, and the last one of so many days, weeks and months
// that have any.
type Retention struct{ Hours, Daily, Weekly, Monthly int }

// Activity is the record of a recurring work of the leader. It is written when the work has ended, so a new leader
// repeats what the old one has only begun.
type Activity struct {
	// Requested counts the operators' requests, and Served is its value when the work last began.
	Requested, Served int64
	// Next is the time of the next scheduled turn; 0 for none.
	Next           int64
	Started, Ended int64
	// Succeeded is when the work last ended without any failure.
	Succeeded int64
	// Problem is why the work failed as a whole. Failed counts the volumes for which it did.
	Problem string `msg:",omitempty" json:",omitempty"`
	Failed  int    `msg:",omitempty" json:",omitempty"`
	// Canceled is set if an operator has ended the work, which is then not repeated before Next.
	Canceled bool `msg:",omitempty" json:",omitempty"`
	// Attempts counts the failures in a row.
	Attempts int `msg:",omitempty" json:",omitempty"`
}

// Recovery describes the restore of a whole cluster.
type Recovery struct {
	// RunID names the backup that was restored, and At is when that began.
	RunID string
	At    int64
	// ReleasedAt is when an operator released the cluster. ResumedAt is when scheduling began, which also waits for
	// the paths that jobs can mount without a volume.
	ReleasedAt int64 `msg:",omitempty" json:",omitempty"`
	ResumedAt  int64 `msg:",omitempty" json:",omitempty"`
}

// Run summarizes one backup of the cluster.
type Run struct {
	ID             string
	Started, Ended int64
	// Volumes counts those that the run includes. For Failed of them it has only an earlier backup, or none.
	Volumes, Failed int
	// Size is that of the volumes' files, and Stored what the run added to the address.
	Size, Stored int64
	// OtherCluster is the ID of the cluster that made the run, unless that is this one.
	OtherCluster string `msg:",omitempty" json:",omitempty"`
	// Unfinished is set while the run goes on, and stays if it was interrupted.
	Unfinished bool `msg:",omitempty" json:",omitempty"`
	// Damaged is set if the last verification found damage in the run's backup of the state.
	Damaged bool `msg:",omitempty" json:",omitempty"`
}

// Point is one backup of one volume.
type Point struct {
	ID string
	// At is the instant of the data.
	At                  int64
	Files, Size, Stored int64
	// Set is the same in the backups of all volumes that were saved as of this instant; "" for a volume by itself.
	Set string `msg:",omitempty" json:",omitempty"`
	// Paused is for how long the volume's writers were paused.
	Paused time.Duration `msg:",omitempty" json:",omitempty"`
	// RunID names the run that made the backup, and OtherCluster is as in that Run.
	RunID        string `msg:",omitempty" json:",omitempty"`
	OtherCluster string `msg:",omitempty" json:",omitempty"`
	// Damaged is set if the last verification found damage in it.
	Damaged bool `msg:",omitempty" json:",omitempty"`
}

// Volume lists the backups of a volume. It outlives the volume for as long as these are kept.
type Volume struct {
	ID, Namespace, Name string
	NodeName            string
	// Points are the backups, the newest first.
	Points []Point `msg:",omitempty" json:",omitempty"`
	// Problem is why the last attempt to save the volume failed, and Warnings names what the last backup left out.
	Problem  string   `msg:",omitempty" json:",omitempty"`
	Warnings []string `msg:",omitempty" json:",omitempty"`
	// Damage is what the last verification found in the newest backup, if a new one can take its place.
	Damage string `msg:",omitempty" json:",omitempty"`
	// Restore is the newest restore into this volume.
	Restore *Restore `msg:",omitempty" json:",omitempty"`
	// Record is the volume as it last was, from which it is made again. It is nil for a volume of another cluster.
	Record *model.HostVolume `msg:",omitempty" json:"-"`

	// The other fields are only set in answers.
	Deleted  bool      `msg:",omitempty" json:",omitempty"`
	Progress *Progress `msg:",omitempty" json:",omitempty"`
	// DamagedPoints are all backups with Damaged, also where an answer shortens Points.
	DamagedPoints []Point `msg:",omitempty" json:",omitempty"`
	// UntiedJobs mount the volume's path, and nothing is seen to keep them on its node.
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
	// LostNodeID is set in a Recovery, to the node that had the volume. Unplaced is set until it has a new one.
	LostNodeID string `msg:",omitempty" json:",omitempty"`
	Unplaced   bool   `msg:",omitempty" json:",omitempty"`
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
