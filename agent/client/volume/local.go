package volume

import (
	"context"
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/model"
	records "github.com/steppe-project/steppe/model/backup"
)

// openLocal returns the repository of a volume's local copies.
func (c *Copier) openLocal(ctx context.Context, id string) (*backup.Repository, error) {
	if !isID(id) {
		return nil, model.Errorf(model.CodeInvalid, "no volume is named")
	}
	var disk unix.Statfs_t
	if err := unix.Statfs(c.Dir, &disk); err != nil {
		return nil, &fs.PathError{Op: "statfs", Path: c.Dir, Err: err}
	}
	local := backup.Local{
		Dir:   c.Dir,
		Limit: int64(disk.Blocks) * int64(disk.Bsize) / 100 * records.LocalPercent,
		Room:  func(size int64) error { return tree.CheckRoom(c.Dir, size) },
	}
	return local.Open(ctx, id)
}

// backUpLocally handles msg.CopyLocalBackup.
func (c *Copier) backUpLocally(ctx context.Context, start *msg.CopyStart, conn *msg.CopyConn) (*msg.CopyResult, error) {
	result, err := c.save(ctx, start, conn, func() (*backup.Repository, error) { return c.openLocal(ctx, start.Volume.ID) })
	if isFull(err) {
		return nil, model.Errorf(model.CodeConflict, "%s: %w", errtext.NoRoomForCopy, err)
	}
	return result, err
}

// restoreLocally handles msg.CopyLocalRestore.
func (c *Copier) restoreLocally(ctx context.Context, start *msg.CopyStart, conn *msg.CopyConn) (*msg.CopyResult, error) {
	repository, err := c.openLocal(ctx, start.Source)
	if err != nil {
		return nil, err
	}
	return c.restoreFrom(ctx, start, conn, repository, nil)
}

// pruneLocally handles msg.CopyLocalPrune.
func (c *Copier) pruneLocally(ctx context.Context, start *msg.CopyStart, _ *msg.CopyConn) (*msg.CopyResult, error) {
	kept, err := backup.Local{Dir: c.Dir}.Prune(ctx, start.Volume.ID, start.Keep, start.Resume)
	_ = unix.Rmdir(c.home(&start.Volume).dir) // fails, as intended, unless it is empty
	return &msg.CopyResult{Kept: kept}, err
}
