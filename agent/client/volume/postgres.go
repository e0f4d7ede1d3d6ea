package volume

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/drivers/storage/postgres"
	"github.com/steppe-project/steppe/model"
)

// backUpPostgres saves the volume of a running server without pausing that. Its error matches postgres.ErrNotServing if the
// volume has to be saved like any other.
func (c *Copier) backUpPostgres(ctx context.Context, start *msg.CopyStart, path string, to *backup.Repository, progress backup.Progress,
) (*msg.CopyResult, error) {
	server := start.Server
	if !slices.ContainsFunc(c.claimants(&start.Volume), func(a Allocation) bool { return a.Assigned().Alloc.ID == server.AllocID }) {
		return nil, postgres.ErrNotServing
	}
	b := &postgres.Backup{Volume: path, Dir: server.Dir, Scratch: c.Dir}
	b.Exec = func(session context.Context, command []string, in io.Reader, out io.Writer) error {
		session, cancel := context.WithCancel(session)
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		return c.Converse(session, server.AllocID, server.Task, command, in, out)
	}
	defer b.Close()
	info, err := to.Save(ctx, backup.Input{Online: b, Scratch: c.Dir, Progress: progress, Yield: yieldToTasks()})
	if err != nil {
		return nil, err
	}
	if err := b.Confirm(); err != nil {
		return nil, err
	}
	return &msg.CopyResult{
		BackupID: info.ID, Files: info.Files, Size: info.Size, Transferred: info.Stored, At: info.At, Warnings: b.Warnings(),
		LogEnd: b.End, Timeline: b.Timeline,
	}, nil
}

// replayLog applies a database's log to the directory into which its backup was restored, and returns the time of the data.
func replayLog(ctx context.Context, start *msg.CopyStart, store backup.Store, dir string) (int64, error) {
	l := start.Log
	key, err := backup.KeyFrom(l.Key)
	if err != nil {
		return 0, err
	}
	r := &postgres.Replay{
		Log: backup.NewLog(backup.Sub(store, backup.ServedLog), key), Room: roomFor(&start.Volume, dir),
		Mount: l.Mount, Dir: l.Dir, From: l.From, Until: l.Until, End: l.End,
	}
	reached, err := r.Apply(ctx, dir)
	if errors.Is(err, backup.ErrDamaged) {
		return 0, model.Errorf(model.CodeConflict, "%v. Nothing was replaced. Restore an earlier time, or one after the next backup", err)
	}
	return reached, explainFull(err)
}
