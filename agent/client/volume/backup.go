package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/storage/archive"
	"github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/drivers/storage/postgres"
	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model"
)

// storeOn returns a client for the store that the server provides over a stream. It hides Close, because the stream is still needed
// to send the result.
func storeOn(conn *msg.CopyConn) backup.Store { return backup.Remote(struct{ io.ReadWriter }{conn}) }

func repositoryIn(store backup.Store, start *msg.CopyStart) (*backup.Repository, error) {
	key, err := backup.KeyFrom(start.Key)
	if err != nil {
		return nil, err
	}
	return backup.NewRepository(store, key), nil
}

// backUp handles msg.CopyBackup.
func (c *Copier) backUp(ctx context.Context, start *msg.CopyStart, conn *msg.CopyConn) (*msg.CopyResult, error) {
	return c.save(ctx, start, conn, func() (*backup.Repository, error) { return repositoryIn(storeOn(conn), start) })
}

// save backs a volume up into the repository that open returns.
func (c *Copier) save(ctx context.Context, start *msg.CopyStart, conn *msg.CopyConn, open func() (*backup.Repository, error)) (*msg.CopyResult, error) {
	defer debug.FreeOSMemory() // free the buffers now; an idle agent would keep them for minutes
	v := &start.Volume
	path, err := c.find(ctx, v)
	if err != nil {
		return nil, err
	}
	from, err := c.checkSource(v, path)
	if err != nil {
		return nil, err
	}
	skipped, err := c.BeforeBackup(ctx, v)
	if err != nil {
		return nil, err
	}
	if err := durable.MkdirAll(c.Dir, 0o711); err != nil {
		return nil, err
	}
	repository, err := open()
	if err != nil {
		return nil, err
	}
	var result *msg.CopyResult
	if start.Server != nil {
		result, err = c.backUpPostgres(ctx, start, path, repository, reporter(conn))
	}
	if start.Server == nil || errors.Is(err, postgres.ErrNotServing) {
		result, err = c.backUpInstant(ctx, start, repository, reporter(conn))
	}
	if err != nil {
		return nil, err
	}
	result.Warnings = slices.Concat(c.noteSource(v, from, result.Files), skipped, result.Warnings)
	return result, nil
}

// backUpInstant saves a volume as of one instant, together with the others of its set.
func (c *Copier) backUpInstant(ctx context.Context, start *msg.CopyStart, to *backup.Repository, progress backup.Progress) (*msg.CopyResult, error) {
	v, others := &start.Volume, c.setOf(start)
	if _, err := others.agree(ctx, false); err != nil { // wait for the other volumes' before_backup commands, which may write here
		return nil, err
	}
	live, err := c.Live(ctx, v)
	if err != nil {
		return nil, err
	}
	var instant *Instant
	defer func() { c.closeInstant(instant) }()
	info, err := to.Save(ctx, backup.Input{
		Live: live, Scratch: c.Dir, Progress: progress, Yield: yieldToTasks(),
		Quiet: func(known tree.Listing) (_ tree.Source, _ time.Time, err error) {
			c.closeInstant(instant)
			instant, err = c.quietWith(ctx, others, v, known)
			if err != nil {
				return nil, time.Time{}, err
			}
			return instant, instant.At, nil
		},
	})
	if err != nil {
		return nil, err
	}
	return &msg.CopyResult{
		BackupID: info.ID, Files: info.Files, Size: info.Size, Transferred: info.Stored, At: info.At,
		Paused: int64(instant.Paused), Warnings: instant.Warnings(),
	}, nil
}

// closeInstant closes an Instant, which may be nil. Files that it fails to remove are cleaned up later.
func (c *Copier) closeInstant(instant *Instant) {
	if instant == nil {
		return
	}
	if err := instant.Close(); err != nil {
		c.Logger.Warn("cannot remove the temporary copy of a volume", "error", err)
	}
}

// restore handles msg.CopyRestore.
func (c *Copier) restore(ctx context.Context, start *msg.CopyStart, conn *msg.CopyConn) (*msg.CopyResult, error) {
	store := storeOn(conn)
	repository, err := repositoryIn(store, start)
	if err != nil {
		return nil, err
	}
	return c.restoreFrom(ctx, start, conn, repository, store)
}

// restoreFrom gives a volume a backup. If that is damaged, the volume's data is left unchanged. store has the log, if one is asked for.
func (c *Copier) restoreFrom(ctx context.Context, start *msg.CopyStart, conn *msg.CopyConn, repository *backup.Repository, store backup.Store,
) (*msg.CopyResult, error) {
	defer debug.FreeOSMemory()
	restored := &backup.Restored{Info: backup.Info{ID: start.BackupID}}
	r := &replacement{Copier: c, volume: &start.Volume, backupID: start.BackupID, set: c.setOf(start), resumable: true, disposable: start.Disposable}
	if start.Log != nil { // what an attempt has left fits only the same request
		r.backupID += fmt.Sprint(" until ", start.Log.Until)
	}
	var reached int64
	r.fill = func(dir string) (err error) {
		options := backup.RestoreOptions{Progress: reporter(conn), MarkDamage: true, Resume: true, Room: roomFor(r.volume, dir)}
		restored, err = repository.Extract(ctx, start.BackupID, dir, options)
		if err != nil {
			return explainFull(err)
		}
		if start.Log != nil {
			if reached, err = replayLog(ctx, start, store, dir); err != nil {
				return err
			}
		}
		return conn.AwaitConsent() // wait for the go-ahead, in case the restore was canceled meanwhile
	}
	result, err := r.run(ctx)
	if errors.As(err, new(*backup.Damage)) {
		return nil, model.Errorf(model.CodeConflict, "%w. Nothing was replaced. Restore an earlier backup, or save the other files with steppe backup extract",
			err)
	}
	if err != nil {
		return nil, err
	}
	result.BackupID, result.At = restored.ID, max(restored.At, reached)
	result.Files, result.Size = restored.Files, restored.Size
	unnoted := c.noteSource(&start.Volume, source{Mount: mountOf(withoutLinks(result.HostPath))}, restored.Files)
	result.Warnings = append(restored.Warnings, unnoted...)
	return result, nil
}

// roomFor returns a function that keeps writes to the draft directory from using up the disk's reserve. It returns nil for a
// disk image, whose space was allocated when it was created.
func roomFor(v *model.HostVolume, draft string) func(int64) error {
	if v.SizeMB > 0 {
		return nil
	}
	return (&tree.Room{Dir: filepath.Dir(draft)}).Take
}

func isFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

func explainFull(err error) error {
	if isFull(err) {
		return model.Errorf(model.CodeConflict, "there is no room for the new data beside the old, so nothing was replaced: %w. "+
			"Or use a new volume on another node, or delete this one first", err)
	}
	return err
}

// export handles msg.CopyExport.
func (c *Copier) export(ctx context.Context, start *msg.CopyStart, conn *msg.CopyConn) (*msg.CopyResult, error) {
	instant, err := c.Quiet(ctx, &start.Volume, nil)
	if err != nil {
		return nil, err
	}
	defer c.closeInstant(instant)
	sum, err := archive.Export(ctx, instant, filepath.Base(start.Volume.HostPath), conn)
	if err != nil {
		if ctx.Err() == nil { // log the cause here: the caller only sees its stream break
			c.Logger.Warn("the export of a volume has failed", "volume", start.Volume.Name, "error", err)
		}
		return nil, err
	}
	return &msg.CopyResult{Files: sum.Files, Size: sum.Size, At: instant.At.UnixNano(), Paused: int64(instant.Paused), Warnings: instant.Warnings()}, nil
}

// importArchive handles msg.CopyImport.
func (c *Copier) importArchive(ctx context.Context, start *msg.CopyStart, conn *msg.CopyConn) (*msg.CopyResult, error) {
	defer debug.FreeOSMemory()
	top, err := c.topOf(ctx, &start.Volume)
	if err != nil {
		return nil, err
	}
	var sum archive.Summary
	result, err := c.Replace(ctx, &start.Volume, "", func(dir string) (err error) {
		sum, err = archive.Import(ctx, conn, dir, archive.Options{Strip: start.Strip, Top: top, Room: roomFor(&start.Volume, dir)})
		return explainFull(err)
	})
	if errors.As(err, new(archive.InvalidError)) {
		return nil, model.Errorf(model.CodeInvalid, "%w. Nothing was changed", err)
	}
	if err != nil {
		return nil, err
	}
	result.Files, result.Size, result.Warnings = sum.Files, sum.Size, sum.Warnings
	return result, nil
}

// topOf returns the owner and mode that a volume's directory has, or would get.
func (c *Copier) topOf(ctx context.Context, v *model.HostVolume) (tree.Entry, error) {
	top := tree.Entry{Path: ".", Mode: tree.TypeDir | 0o777, UID: uint32(os.Geteuid()), GID: uint32(os.Getegid()), ModTime: time.Now().UnixNano()}
	path, err := c.find(ctx, v)
	if err != nil {
		return top, nil // Replace will create the volume, or report the error
	}
	var st syscall.Stat_t
	if err := syscall.Stat(path, &st); err != nil {
		return top, &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	if st.Mode&tree.TypeMask != tree.TypeDir {
		return top, model.Errorf(model.CodeInvalid, "%s is a single file, and an archive can only replace a directory", path)
	}
	top.Mode, top.UID, top.GID = st.Mode, st.Uid, st.Gid
	return top, nil
}
