package backup

import (
	"time"

	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/operation"
)

// Access holds the connection settings and credentials for a bucket. It is write-only: the API never returns it.
type Access struct {
	Endpoint        string `json:",omitempty"`
	Region          string `json:",omitempty"`
	AccessKeyID     string `json:",omitempty"`
	SecretAccessKey string `json:",omitempty"`
	SessionToken    string `json:",omitempty"`
	// CACert holds the CA certificates, in PEM, for verifying the endpoint.
	CACert string `json:",omitempty"`
}

// Warning says why backups with these credentials will stop working, or returns "".
func (a Access) Warning() string {
	if a.SessionToken == "" {
		return ""
	}
	return "The credentials are temporary (AWS_SESSION_TOKEN), and all backups fail once they expire, usually within hours. " +
		"Store a lasting access key with: steppe backup set -credentials"
}

// Setup is the request to configure where backups are stored.
type Setup struct {
	Address string
	// Machine is the name or ID of the agent on which a destination directory is located.
	Machine string `json:",omitempty"`
	Access  Access
	// Key is the encryption key of the backups already at the destination. Without it, the destination must be empty.
	Key string `json:",omitempty"`
	// Replace abandons the current destination. TakeOver makes this cluster the writer of a destination that another cluster owns.
	Replace  bool `json:",omitempty"`
	TakeOver bool `json:",omitempty"`
	// RunID is set only after the cluster's state was restored from that run, so that its volumes are restored too.
	RunID string `json:",omitempty"`
	// WithoutLogs stops databases at that run, even if it is the newest. Otherwise their logs then bring them to their last commits.
	WithoutLogs bool `json:",omitempty"`
	// Follow makes a new cluster a standby: it is put on hold, and restores the newest backup at the destination and each later one.
	Follow bool `json:",omitempty"`
}

// SetupResult holds the stored configuration, and the encryption key if it is new. No other response contains the key.
type SetupResult struct {
	Config *Config
	Key    string `json:",omitempty"`
	// Warnings describe settings that work now but will cause problems later.
	Warnings []string `json:",omitempty"`
}

// Change updates the backup settings. Only fields that are set, including those of Access, replace the stored values.
type Change struct {
	Schedule, TimeZone                            *string        `json:",omitempty"`
	KeepHours, KeepDaily, KeepWeekly, KeepMonthly *int           `json:",omitempty"`
	VerifyEvery                                   *time.Duration `json:",omitempty"`
	Disabled                                      *bool          `json:",omitempty"`
	Access                                        *Access        `json:",omitempty"`
	TakeOver                                      bool           `json:",omitempty"`
}

// Apply returns the settings that result from applying the change.
func (c *Change) Apply(s Settings) Settings {
	optional.Assign(&s.Schedule, c.Schedule)
	optional.Assign(&s.TimeZone, c.TimeZone)
	optional.Assign(&s.Keep.Hours, c.KeepHours)
	optional.Assign(&s.Keep.Daily, c.KeepDaily)
	optional.Assign(&s.Keep.Weekly, c.KeepWeekly)
	optional.Assign(&s.Keep.Monthly, c.KeepMonthly)
	optional.Assign(&s.VerifyEvery, c.VerifyEvery)
	optional.Assign(&s.Disabled, c.Disabled)
	return s
}

// Status is the state of the cluster's backups.
type Status struct {
	// Config is nil if backups are not set up.
	Config *Config
	// OnHold is set while a restored cluster runs nothing and writes no backups.
	OnHold bool
	// In a standby cluster, DataAt is the time of the oldest data, and LookedAt is when the leader last listed the backups.
	DataAt   int64 `json:",omitempty"`
	LookedAt int64 `json:",omitempty"`
	// LastRun is the newest backup, if there is one. It may be partial.
	LastRun *Run `json:",omitempty"`
	// Saving and Verifying are set while the leader is making or verifying backups.
	Saving, Verifying bool
	// Volumes lists the volumes that are backed up or being restored, each with only its newest backup.
	Volumes   []*Volume
	Uncovered []Uncovered
	// Hidden counts the entries omitted from the two lists because the caller may not read volumes in their namespace.
	Hidden int `json:",omitempty"`
}

// Uncovered is data that backups do not include.
type Uncovered struct {
	Namespace string
	// Name is a volume's name or an absolute path, and Kind says what it is, such as "static volume".
	Name, Kind string
	NodeName   string `json:",omitempty"`
	// Remedy is the command that adds the data to backups, or advice on what to do instead.
	Remedy string
}

// Inclusion is the request to include a volume in backups or exclude it. Set either Volume, a name or an ID, or Path.
type Inclusion struct {
	Volume string `json:",omitempty"`
	Path   string `json:",omitempty"`
	// NodeID is required if Path is set. If Volume is set, it chooses among several volumes with that name.
	NodeID  string `json:",omitempty"`
	Exclude bool   `json:",omitempty"`
}

// RestoreRequest asks to restore a volume of the request's namespace.
type RestoreRequest struct {
	// Volume is a name, the beginning of an ID, or NODE:/PATH. The volume may have been deleted.
	Volume string
	// PointID selects a backup. If it is empty, the newest backup is used, or the newest up to At if At is set.
	PointID string `json:",omitempty"`
	At      int64  `json:",omitempty"`
	// As is the name of a new volume that gets the data.
	As     string `json:",omitempty"`
	NodeID string `json:",omitempty"`
	// Skip makes a volume that is waiting for a restore usable, with whatever data its node has.
	Skip bool `json:",omitempty"`
	// Cancel aborts an in-place restore that has not started to swap the data, along with the restores started with it.
	Cancel bool `json:",omitempty"`
	// DryRun only says what would be done.
	DryRun bool `json:",omitempty"`
}

// RestorePlan says what a RestoreRequest does.
type RestorePlan struct {
	// Volume is the volume to restore into.
	Volume  *model.HostVolume
	Restore Restore
	// Replaces is set if the restore overwrites existing data. LostNodeName is set if that data is on an unreachable node.
	Replaces     bool
	LostNodeName string `json:",omitempty"`
	// Occupied is set, along with Replaces, if the volume is new to the node but its path there may already contain data.
	Occupied bool `json:",omitempty"`
	// Others names the volumes that share a writer with this volume but are not restored with it. Job is one of the jobs that write to both.
	Others []string `json:",omitempty"`
	Job    string   `json:",omitempty"`
	// Warnings name the releases since the backup.
	Warnings []string `json:",omitempty"`
	// Operation follows the restore until the volume's apps can work again. A dry run has none.
	Operation *operation.Operation `json:",omitempty"`
}

// JobRestoreRequest asks to restore the volumes that a job writes to. If another job also writes to one of them, the other
// volumes that it writes to are restored too.
type JobRestoreRequest struct {
	Job string
	// PointID selects a run, or a backup of one of the volumes. If it is empty, the newest backups are used, or the newest up
	// to At if At is set.
	PointID string `json:",omitempty"`
	At      int64  `json:",omitempty"`
	// NodeID is the target node for volumes that were deleted or whose node is lost.
	NodeID string `json:",omitempty"`
	// Expect holds the backup IDs that a dry run returned. If it is set, the request fails unless it would restore exactly those backups.
	Expect []string `json:",omitempty"`
	// DryRun only says what would be done.
	DryRun bool `json:",omitempty"`
}

// JobRestorePlan says what a JobRestoreRequest does.
type JobRestorePlan struct {
	Volumes []RestorePlan
	// Warnings lists data that is not restored, backups that are not from the same point in time, and the releases since them.
	Warnings []string `json:",omitempty"`
	// Operation is as in RestorePlan.
	Operation *operation.Operation `json:",omitempty"`
}

// Release is the request to resume scheduling in a cluster that is on hold after a restore.
type Release struct {
	// Force proceeds even if the destination has newer backups than the restored one, or a standby cluster has warnings.
	Force  bool `json:",omitempty"`
	DryRun bool `json:",omitempty"`
}

// ReleaseResult is the result of a Release, which lets a cluster that was restored from a backup resume scheduling.
type ReleaseResult struct {
	// Held is false if scheduling was not paused after a restore, in which case nothing was done.
	Held bool
	// At is set for a standby cluster, to the time of the backup that it starts from. Warnings names any data of another time.
	At int64 `json:",omitempty"`
	// Newer is the time of the newest backup at the destination, if an older one was restored.
	Newer    int64    `json:",omitempty"`
	Warnings []string `json:",omitempty"`
	// Notes name the restored backup's tokens and, in a cluster that is no standby, the volumes whose data is older than it.
	Notes []string `json:",omitempty"`
}
