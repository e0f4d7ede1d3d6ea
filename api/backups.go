package api

import (
	"context"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
)

// Backups is the API for the backups of the cluster and its volumes.
type Backups struct{ c *Client }

// Backups returns the API for backups.
func (c *Client) Backups() Backups { return Backups{c} }

// Status returns the settings, the outcome and progress of the work, and the data that backups do not cover.
func (b Backups) Status(ctx context.Context) (*backup.Status, error) {
	return withoutMeta(getObject[backup.Status](ctx, b.c, "/v1/backup", nil))
}

// Setup tests a destination, and configures backups to use it. The result contains the encryption key, which no later call reveals.
func (b Backups) Setup(ctx context.Context, s *backup.Setup) (*backup.SetupResult, error) {
	return put[backup.SetupResult](ctx, b.c, "/v1/backup/init", nil, s)
}

// Change changes settings or credentials.
func (b Backups) Change(ctx context.Context, c *backup.Change) (*backup.Config, error) {
	return put[backup.Config](ctx, b.c, "/v1/backup/settings", nil, c)
}

// Run requests a backup now. The backup has finished once Saving.Served in Status reaches the result's Saving.Requested.
func (b Backups) Run(ctx context.Context) (*backup.Config, error) {
	return put[backup.Config](ctx, b.c, "/v1/backup/run", nil, nil)
}

// Cancel ends the backup that is under way or waits to be repeated. The volumes that it has saved stay saved.
func (b Backups) Cancel(ctx context.Context) (*backup.Config, error) {
	return put[backup.Config](ctx, b.c, "/v1/backup/cancel", nil, nil)
}

// Verify requests a verification now. Track it as described for Run, using Verifying instead of Saving.
func (b Backups) Verify(ctx context.Context) (*backup.Config, error) {
	return put[backup.Config](ctx, b.c, "/v1/backup/verify", nil, nil)
}

// Runs lists the backups of the cluster, the newest first.
func (b Backups) Runs(ctx context.Context) ([]*backup.Run, error) {
	return withoutMeta(get[[]*backup.Run](ctx, b.c, "/v1/backup/runs", nil))
}

// Volumes lists the backups of the volumes whose name or ID prefix is volume, or of all volumes if it is empty.
func (b Backups) Volumes(ctx context.Context, volume string, q *Query) ([]*backup.Volume, error) {
	return withoutMeta(get[[]*backup.Volume](ctx, b.c, "/v1/backup/volumes", with(q, "volume", volume)))
}

// Include sets whether backups include a volume or a host path. It returns the affected volumes.
func (b Backups) Include(ctx context.Context, in *backup.Inclusion, q *Query) ([]*model.HostVolume, error) {
	out, err := put[[]*model.HostVolume](ctx, b.c, "/v1/backup/include", q, in)
	return *out, err
}

// Restore starts restoring a volume. Call Volumes to see the progress.
func (b Backups) Restore(ctx context.Context, r *backup.RestoreRequest, q *Query) (*backup.RestorePlan, error) {
	return put[backup.RestorePlan](ctx, b.c, "/v1/backup/restore", q, r)
}

// RestoreJob begins to restore the volumes of a job together. Canceling the restore of one of them cancels all.
func (b Backups) RestoreJob(ctx context.Context, r *backup.JobRestoreRequest, q *Query) (*backup.JobRestorePlan, error) {
	return put[backup.JobRestorePlan](ctx, b.c, "/v1/backup/restore/job", q, r)
}

// Release ends the scheduling pause of a cluster that was restored from a backup.
func (b Backups) Release(ctx context.Context, r backup.Release) (*backup.ReleaseResult, error) {
	return put[backup.ReleaseResult](ctx, b.c, "/v1/backup/release", nil, r)
}

// NoBackupHeader has the value "true" for Config.NoBackup.
const NoBackupHeader = "X-Steppe-No-Backup"

// WithoutBackup returns a client of the same agent that has Config.NoBackup.
func (c *Client) WithoutBackup() *Client {
	other := *c
	other.cfg.NoBackup = true
	return &other
}
