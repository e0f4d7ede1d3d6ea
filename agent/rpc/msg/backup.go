package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/backup"
)

// The methods for backups. The leader answers the reads too, because only it knows the progress. A caller that sets the backup
// destination receives the key, and so can read every secret of the cluster.
var (
	BackupStatus = rpc.Method[StatusRequest, BackupStatusResponse]{Name: "Backup.Status",
		Forward: rpc.Leader, Idempotent: true, Needs: operatorRead.Unaudited()}
	BackupRuns    = rpc.Method[StatusRequest, BackupRunsResponse]{Name: "Backup.Runs", Forward: rpc.Leader, Idempotent: true, Needs: operatorRead.Unaudited()}
	BackupVolumes = rpc.Method[BackupVolumeQuery, BackupVolumesResponse]{Name: "Backup.Volumes", Forward: rpc.Leader,
		Idempotent: true, Needs: list(acl.HostVolumeRead).Unaudited()}

	BackupSetup   = rpc.Method[BackupSetupRequest, BackupSetupResponse]{Name: "Backup.Setup", Forward: rpc.Leader, Needs: rpc.Management}
	BackupChange  = rpc.Method[BackupChangeRequest, BackupConfigResponse]{Name: "Backup.Change", Forward: rpc.Leader, Idempotent: true, Needs: operatorWrite}
	BackupRun     = rpc.Method[BackupStartRequest, BackupConfigResponse]{Name: "Backup.Run", Forward: rpc.Leader, Idempotent: true, Needs: operatorWrite}
	BackupCancel  = rpc.Method[BackupStartRequest, BackupConfigResponse]{Name: "Backup.Cancel", Forward: rpc.Leader, Needs: operatorWrite}
	BackupVerify  = rpc.Method[BackupStartRequest, BackupConfigResponse]{Name: "Backup.Verify", Forward: rpc.Leader, Idempotent: true, Needs: operatorWrite}
	BackupRelease = rpc.Method[BackupReleaseRequest, BackupReleaseResponse]{Name: "Backup.Release",
		Forward: rpc.Leader, Idempotent: true, Needs: rpc.Management}

	// The handlers of these methods require further permissions if data is replaced, or if the operator chose the volume's path.
	BackupInclude = rpc.Method[BackupIncludeRequest, VolumesResponse]{Name: "Backup.Include",
		Forward: rpc.Leader, Idempotent: true, Needs: named(acl.HostVolumeCreate)}
	BackupRestore = rpc.Method[BackupRestoreRequest, BackupRestoreResponse]{Name: "Backup.Restore", Forward: rpc.Leader, Needs: named(acl.HostVolumeCreate)}

	BackupRestoreJob = rpc.Method[BackupRestoreJobRequest, BackupRestoreJobResponse]{
		Name: "Backup.RestoreJob", Forward: rpc.Leader, Needs: named(acl.HostVolumeCreate),
	}
)

// ServerBackupDir and ClientBackupDir make an agent serve one of its directories as backup storage. In the stream's Start
// message, NodeID is the agent's ID, and Volume.HostPath is the directory.
var (
	ServerBackupDir = rpc.StreamMethod[CopyMessage, CopyMessage]{Name: "Backup.Directory", Inside: true, Needs: rpc.ServerOnly}
	ClientBackupDir = rpc.StreamMethod[CopyMessage, CopyMessage]{Name: "ClientBackup.Directory", Inside: true, Needs: rpc.ServerOnly}
)

// BackupStatusResponse has the state of backups.
type BackupStatusResponse struct {
	QueryMeta
	Status *backup.Status
}

// BackupRunsResponse lists runs, the newest first.
type BackupRunsResponse struct {
	QueryMeta
	Runs []*backup.Run
}

// BackupVolumeQuery selects volumes by name or by the beginning of their ID, or all if Volume is empty.
type BackupVolumeQuery struct {
	QueryOptions
	Volume string
}

// BackupVolumesResponse lists the backups of volumes.
type BackupVolumesResponse struct {
	QueryMeta
	Volumes []*backup.Volume
}

// BackupSetupRequest sets the destination of backups.
type BackupSetupRequest struct {
	WriteOptions
	Setup backup.Setup
}

// BackupSetupResponse carries the newly generated key that encrypts backups.
type BackupSetupResponse struct {
	WriteMeta
	Result backup.SetupResult
}

// BackupChangeRequest changes the settings of backups.
type BackupChangeRequest struct {
	WriteOptions
	Change backup.Change
}

// BackupStartRequest is the request for starting a backup run, for verifying backups, and for cancelling a run.
type BackupStartRequest struct{ WriteOptions }

// BackupConfigResponse has the configuration as it was written, without its secrets.
type BackupConfigResponse struct {
	WriteMeta
	Config *backup.Config
}

// BackupReleaseRequest ends the scheduling pause of a restored cluster.
type BackupReleaseRequest struct {
	WriteOptions
	Release backup.Release
}

// BackupReleaseResponse describes the effects of ending the scheduling pause of a cluster that was restored from a backup.
type BackupReleaseResponse struct {
	WriteMeta
	Result backup.ReleaseResult
}

// BackupIncludeRequest includes a volume or a path in backups, or excludes it.
type BackupIncludeRequest struct {
	WriteOptions
	Inclusion backup.Inclusion
}

// BackupRestoreRequest begins the restore of a volume.
type BackupRestoreRequest struct {
	WriteOptions
	Restore backup.RestoreRequest
}

// BackupRestoreResponse says what the restore does.
type BackupRestoreResponse struct {
	WriteMeta
	Plan backup.RestorePlan
}

// BackupRestoreJobRequest begins the restore of a job's volumes.
type BackupRestoreJobRequest struct {
	WriteOptions
	Restore backup.JobRestoreRequest
}

// BackupRestoreJobResponse says what the restore does.
type BackupRestoreJobResponse struct {
	WriteMeta
	Plan backup.JobRestorePlan
}
