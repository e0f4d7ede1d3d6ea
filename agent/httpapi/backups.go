package httpapi

import (
	"cmp"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/backup"
)

func (s *Server) backupRoutes() []Route {
	return []Route{
		get("/v1/backup", "Read the settings of backups, their outcome and progress, and the data that they do not cover.", s.backupStatus),
		put("/v1/backup/init", "Try an address and keep backups there. The answer has a new key, which is never shown again.", s.setUpBackups),
		put("/v1/backup/settings", "Change the schedule, the retention or the credentials of backups, or turn them off.", s.changeBackups),
		put("/v1/backup/run", "Ask for a backup now.", startBackups(msg.BackupRun)),
		put("/v1/backup/cancel", "Cancel the backup that is under way. The volumes that it has saved stay saved.", startBackups(msg.BackupCancel)),
		put("/v1/backup/verify", "Ask for a verification of the backups now.", startBackups(msg.BackupVerify)),
		get("/v1/backup/runs", "List the backups of the cluster.", s.listBackupRuns),
		get("/v1/backup/volumes", "List the backups and restores of the namespace's volumes, also of deleted ones; `volume` selects by name or ID.",
			s.listBackupVolumes).ofNamespace(isError),
		put("/v1/backup/include", "Include a volume or a path of a node in backups, or leave it out.", s.includeInBackups),
		put("/v1/backup/restore", "Begin to restore a volume.", s.restoreVolume),
		put("/v1/backup/restore/job", "Begin to restore the volumes of a job together.", s.restoreJob),
		put("/v1/backup/release", "End the hold of a cluster that was restored from a backup.", s.releaseBackup),
	}
}

func (s *Server) backupStatus(q *request) (any, error) {
	out, err := callRead(q, &msg.BackupStatus, q.status())
	if err != nil {
		return nil, err
	}
	out.Status.Volumes = orEmpty(out.Status.Volumes)
	out.Status.Uncovered = orEmpty(out.Status.Uncovered)
	return out.Status, nil
}

func (s *Server) setUpBackups(q *request) (any, error) {
	var in backup.Setup
	if err := q.body(&in, false); err != nil {
		return nil, err
	}
	if (backup.Destination{Address: in.Address}).IsDirectory() {
		in.Machine = cmp.Or(in.Machine, s.cfg.ID)
	}
	out, err := callWrite(q, &msg.BackupSetup, &msg.BackupSetupRequest{WriteOptions: q.writeOptions(), Setup: in})
	return out.Result, err
}

func (s *Server) changeBackups(q *request) (any, error) {
	var in backup.Change
	if err := q.body(&in, false); err != nil {
		return nil, err
	}
	out, err := callWrite(q, &msg.BackupChange, &msg.BackupChangeRequest{WriteOptions: q.writeOptions(), Change: in})
	return out.Config, err
}

func startBackups(m rpc.Method[msg.BackupStartRequest, msg.BackupConfigResponse]) Handler {
	return func(q *request) (any, error) {
		out, err := call(q, &m, &msg.BackupStartRequest{WriteOptions: q.writeOptions()})
		if err != nil {
			return nil, err
		}
		q.index(out.Index)
		return out.Config, nil
	}
}

func (s *Server) listBackupRuns(q *request) (any, error) {
	out, err := callRead(q, &msg.BackupRuns, q.status())
	return orEmpty(out.Runs), err
}

func (s *Server) listBackupVolumes(q *request) (any, error) {
	out, err := callRead(q, &msg.BackupVolumes, &msg.BackupVolumeQuery{QueryOptions: q.query, Volume: q.param("volume")})
	return orEmpty(out.Volumes), err
}

func (s *Server) includeInBackups(q *request) (any, error) {
	var in backup.Inclusion
	if err := q.body(&in, false); err != nil {
		return nil, err
	}
	out, err := call(q, &msg.BackupInclude, &msg.BackupIncludeRequest{WriteOptions: q.writeOptions(), Inclusion: in})
	if err != nil {
		return nil, err
	}
	q.index(out.Index)
	return orEmpty(out.Volumes), nil
}

func (s *Server) restoreVolume(q *request) (any, error) {
	var in backup.RestoreRequest
	if err := q.body(&in, false); err != nil {
		return nil, err
	}
	out, err := callWrite(q, &msg.BackupRestore, &msg.BackupRestoreRequest{WriteOptions: q.writeOptions(), Restore: in})
	return out.Plan, err
}

func (s *Server) restoreJob(q *request) (any, error) {
	var in backup.JobRestoreRequest
	if err := q.body(&in, false); err != nil {
		return nil, err
	}
	out, err := callWrite(q, &msg.BackupRestoreJob, &msg.BackupRestoreJobRequest{WriteOptions: q.writeOptions(), Restore: in})
	return out.Plan, err
}

func (s *Server) releaseBackup(q *request) (any, error) {
	var in backup.Release
	if err := q.body(&in, true); err != nil {
		return nil, err
	}
	out, err := callWrite(q, &msg.BackupRelease, &msg.BackupReleaseRequest{WriteOptions: q.writeOptions(), Release: in})
	return out.Result, err
}
