package backup

// AppRestoreRequest asks to restore an app's databases and volumes from one backup, with the release that was live then.
type AppRestoreRequest struct {
	// PointID selects a run. If it is empty, the newest run that has all of the data is used, or the newest up to At if At is set.
	PointID string `json:",omitempty"`
	At      int64  `json:",omitempty"`
	// NodeID is the target node for volumes that were deleted or whose node is lost.
	NodeID string `json:",omitempty"`
	// Keep names databases and volumes that stay as they are. Shared allows the restore of those that other apps use too.
	Keep   []string `json:",omitempty"`
	Shared bool     `json:",omitempty"`
	// KeepRelease leaves the code and variables as they are.
	KeepRelease bool `json:",omitempty"`
	// Expect is that of a dry run's plan. If it is set, the request fails unless it would restore the same backups and release.
	Expect []string `json:",omitempty"`
	DryRun bool     `json:",omitempty"`
}

// AppRestorePlan says what an AppRestoreRequest does.
type AppRestorePlan struct {
	JobRestorePlan
	// At is the time of the data.
	At int64
	// Release is the number of the release that comes back, or 0 if the code and variables stay.
	Release int
	Notes   []string `json:",omitempty"`
	Expect  []string
}
