package backup

import (
	"time"

	"github.com/steppe-project/steppe/model"
)

// Access says how a bucket is reached. It is only ever written.
type Access struct {
	Endpoint        string `json:",omitempty"`
	Region          string `json:",omitempty"`
	AccessKeyID     string `json:",omitempty"`
	SecretAccessKey string `json:",omitempty"`
	SessionToken    string `json:",omitempty"`
	// CACert has the certificates, in PEM, of the authorities that the endpoint's certificate may be from.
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

// Setup asks to keep backups at an address.
type Setup struct {
	Address string
	// Machine is the name or ID of the agent that has a directory.
	Machine string `json:",omitempty"`
	Access  Access
	// Key is that of the backups which the address has already. Without it, the address must be empty.
	Key string `json:",omitempty"`
	// Replace gives up the present address. TakeOver makes this cluster the writer of an address that another one has.
	Replace  bool `json:",omitempty"`
	TakeOver bool `json:",omitempty"`
	// RunID is only for a cluster that has just restored the state of that run, and is to get its volumes back.
	RunID string `json:",omitempty"`
}

// SetupResult has the stored configuration, and the key if it is new. No other answer has the key.
type SetupResult struct {
	Config *Config
	Key    string `json:",omitempty"`
	// Warnings name what works now and will cause trouble later.
	Warnings []string `json:",omitempty"`
}

// Change changes the settings that it has. The fields of Access that are set replace the stored ones.
type Change struct {
	Schedule, TimeZone                            *string        `json:",omitempty"`
	KeepHours, KeepDaily, KeepWeekly, KeepMonthly *int           `json:",omitempty"`
	VerifyEvery                                   *time.Duration `json:",omitempty"`
	Disabled                                      *bool          `json:",omitempty"`
	Access                                        *Access        `json:",omitempty"`
	TakeOver                                      bool           `json:",omitempty"`
}

// Apply returns the settings with the change.
func (c *Change) Apply(s Settings) Settings {
	set(&s.Schedule, c.Schedule)
	set(&s.TimeZone, c.TimeZone)
	set(&s.Keep.Hours, c.KeepHours)
	set(&s.Keep.Daily, c.KeepDaily)
	set(&s.Keep.Weekly, c.KeepWeekly)
	set(&s.Keep.Monthly, c.KeepMonthly)
	set(&s.VerifyEvery, c.VerifyEvery)
	set(&s.Disabled, c.Disabled)
	return s
}

func set[T any](field, value *T) {
	if value != nil {
		*field = *value
	}
}

// Status is the state of the cluster's backups.
type Status struct {
	// Config is nil if backups are not set up.
	Config *Config
	// OnHold is set while a restored cluster runs nothing and writes no backups.
	OnHold bool
	// Saving and Verifying are set while the leader does that.
	Saving, Verifying bool
	// Volumes are those that are included or being restored, each with its newest backup only.
	Volumes   []*Volume
	Uncovered []Uncovered
	// Hidden counts what the two lists leave out, because the caller may not read the volumes of its namespace.
	Hidden int `json:",omitempty"`
}

// Uncovered is data that backups do not include.
type Uncovered struct {
	Namespace string
	// Name is a volume's name or an absolute path, and Kind says what it is, such as "static volume".
	Name, Kind string
	NodeName   string `json:",omitempty"`
	// Remedy is the command that includes it, or else what to do instead.
	Remedy string
}

// Inclusion includes a volume in backups, or leaves it out. It has Volume, which is a name or an ID, or Path.
type Inclusion struct {
	Volume string `json:",omitempty"`
	Path   string `json:",omitempty"`
	// NodeID is needed with Path. With Volume, it selects one of several with that name.
	NodeID  string `json:",omitempty"`
	Exclude bool   `json:",omitempty"`
}

// RestoreRequest asks to restore a volume of the request's namespace.
type RestoreRequest struct {
	// Volume is a name, the beginning of an ID, or NODE:/PATH. The volume may have been deleted.
	Volume string
	// PointID names a backup. Without it, the newest one is used that is not after At, if that is set.
	PointID string `json:",omitempty"`
	At      int64  `json:",omitempty"`
	// As is the name of a new volume that gets the data.
	As     string `json:",omitempty"`
	NodeID string `json:",omitempty"`
	// Skip opens a volume that waits for its data, with what its node has.
	Skip bool `json:",omitempty"`
	// Cancel ends a restore in place that has not begun to swap the data, and those that were begun together with it.
	Cancel bool `json:",omitempty"`
	// DryRun only says what would be done.
	DryRun bool `json:",omitempty"`
}

// RestorePlan says what a RestoreRequest does.
type RestorePlan struct {
	// Volume gets the data.
	Volume  *model.HostVolume
	Restore Restore
	// Replaces is set if the volume has data now. LostNodeName is set if that is on a node which does not answer.
	Replaces     bool
	LostNodeName string `json:",omitempty"`
	// Occupied is set, with Replaces, if the volume is not on the node yet, and its path there is not known to be free.
	Occupied bool `json:",omitempty"`
	// Others names the volumes that share a writer with this one, and are not restored with it. Job is such a writer.
	Others []string `json:",omitempty"`
	Job    string   `json:",omitempty"`
}

// JobRestoreRequest asks to restore the volumes that a job writes to, and all that share a writer with them.
type JobRestoreRequest struct {
	Job string
	// PointID names a run, or a backup of one of the volumes. Without it, the newest backups are used that are not
	// after At, if that is set.
	PointID string `json:",omitempty"`
	At      int64  `json:",omitempty"`
	// NodeID gets the volumes that were deleted, or whose node is lost.
	NodeID string `json:",omitempty"`
	// Expect has the IDs of the backups in the plan of a dry run. If it is set, any other plan is refused.
	Expect []string `json:",omitempty"`
	// DryRun only says what would be done.
	DryRun bool `json:",omitempty"`
}

// JobRestorePlan says what a JobRestoreRequest does.
type JobRestorePlan struct {
	Volumes []RestorePlan
	// Warnings names the data that stays as it is, and backups that are not of one instant.
	Warnings []string `json:",omitempty"`
}

// Release asks to end the hold of a restored cluster.
type Release struct {
	// Force goes on although the address has newer backups than the restored one.
	Force  bool `json:",omitempty"`
	DryRun bool `json:",omitempty"`
}

// ReleaseResult says what a Release does.
type ReleaseResult struct {
	// Held is false if the cluster was not on hold, so that nothing was done.
	Held bool
	// Newer is the time of the newest backup at the address, if that is not the restored one.
	Newer    int64    `json:",omitempty"`
	Warnings []string `json:",omitempty"`
}
