package volume

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
)

// A mount point cannot be renamed, so its new data is written to the subdirectory partialName. Renaming that to wholeName
// commits the data, and the entries are then moved up into the mount point. After a crash, partialName is removed, and the move
// out of wholeName is finished. Data that replaces disposable files is committed as nextName, and renamed once those are removed.
const (
	partialName = ".steppe-partial"
	wholeName   = ".steppe-whole"
	nextName    = ".steppe-next"
	lostFound   = "lost+found"
)

func isMountPoint(path string) bool {
	mounted, _ := mountinfo.Mounted(path) // a missing path is an error, and counts as not mounted
	return mounted
}

// checkNoMountsBelow returns an error if the data to be replaced contains a mount. The mount's files are in no backup, and
// would be removed with the old data.
func checkNoMountsBelow(path string) error {
	mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(path))
	for _, m := range mounts {
		if m.Mountpoint != path {
			return model.Errorf(model.CodeConflict,
				"%s is a mount point inside the volume, and would be set aside with the old data, so nothing was replaced: "+
					"unmount it, try again, and then mount it again", m.Mountpoint)
		}
	}
	return err
}

// checkVacant returns an error if a mount point contains data. The old data could only be set aside inside the mount point,
// where tasks would see it.
func checkVacant(v *model.HostVolume, path string) error {
	entries, err := os.ReadDir(path)
	if errors.Is(err, unix.ENOTDIR) {
		return model.Errorf(model.CodeConflict, "the file %s is a mount point, so it cannot be replaced: unmount it, and try again", path)
	}
	found, _ := os.ReadDir(filepath.Join(path, lostFound)) // most file systems have no lost+found
	isData := func(e fs.DirEntry) bool {
		return e.Name() != partialName && (e.Name() != lostFound || !e.IsDir() || len(found) > 0)
	}
	i := slices.IndexFunc(entries, isData)
	if i < 0 {
		return err
	}
	next := "Stop the jobs that use it, move its files elsewhere, and try again"
	if v.Closed == model.VolumeRestoring {
		next = "Move its files elsewhere, and the restore goes on. To keep them instead, run steppe volume restore -skip " +
			hint.InNamespace(v.Namespace, v.Name)
	}
	return model.Errorf(model.CodeConflict, "%s is a mount point, which can only be filled while it is empty, and it has %.64q. %s",
		path, entries[i].Name(), next)
}

func hasDraft(dir string) bool {
	return durable.Exists(filepath.Join(dir, partialName)) || durable.Exists(filepath.Join(dir, wholeName)) || durable.Exists(filepath.Join(dir, nextName))
}

// checkFilled returns an error if a path's new data has not been completely moved into place.
func checkFilled(path string) error {
	if hasDraft(path) && isMountPoint(path) {
		return fmt.Errorf("a restore or an import has not finished filling %s: wait for it, or repeat it", path)
	}
	return nil
}

// fillMountPoint implements Replace for an empty mount point. The volume's tasks stay stopped throughout, because they would
// see the partial data, and have nothing to serve anyway.
func (r *replacement) fillMountPoint(ctx context.Context, path string) (err error) {
	c, v, backupID := r.Copier, r.volume, r.backupID
	r.resumable = r.resumable && v.Closed == model.VolumeRestoring // keep partial data only if no task can start and see it
	home, err := c.makeHome(v)
	if err != nil {
		return err
	}
	if !c.keepsDraft(v.ID) {
		if err := settleAt(home.dir, path); err != nil {
			return err
		}
	}
	receipt := fmt.Sprintln(v.NodeID, v.CreateIndex, v.Epoch, backupID)
	if err := checkVacant(v, path); err != nil {
		// The leader repeats the restore of a closed volume if it missed the result, so check whether this restore has already been done.
		last, _ := os.ReadFile(filepath.Join(home.dir, filledName))
		if v.Closed == model.VolumeRestoring && backupID != "" && string(last) == receipt {
			return nil
		}
		if !r.disposable {
			return err
		}
	}
	resume, err := c.suspend(ctx, v, path)
	if err != nil {
		return err
	}
	defer resume()
	if err := durable.WriteFile(filepath.Join(home.dir, fillingName), []byte(path), 0o600); err != nil {
		return err
	}
	err = r.commitDraft(ctx, path, receipt)
	if err != nil && c.keepsDraft(v.ID) {
		return err
	}
	if err := errors.Join(err, settle(home.dir)); err != nil {
		return err
	}
	return c.restartUsers(ctx, v, path)
}

// commitDraft writes a mount point's new data, and commits it with a rename.
func (r *replacement) commitDraft(ctx context.Context, path, receipt string) error {
	c, v := r.Copier, r.volume
	home, draft := c.home(v), filepath.Join(path, partialName)
	if err := r.fetch(path, draft); err != nil {
		return err
	}
	if info, err := os.Lstat(draft); err == nil && !info.IsDir() {
		return model.Errorf(model.CodeConflict, "the backup is of a single file, and %s is the mount point of a directory: unmount it, and try again", path)
	}
	if hasDraft(draft) {
		return model.Errorf(model.CodeConflict,
			"the new data has %s, %s or %s at its top, and Steppe needs these names in a mount point: put it into another volume",
			partialName, wholeName, nextName)
	}
	// Check again: tasks may have written while stopping, and tasks that mount the path without a claim may have started since.
	if err := checkVacant(v, path); err != nil && !r.disposable {
		return err
	}
	if v.Managed() {
		if err := writeEpoch(home, epoch{number: v.Epoch}); err != nil {
			return err
		}
	}
	if err := durable.WriteFile(filepath.Join(home.dir, filledName), []byte(receipt), 0o600); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err := meet(ctx, r.set, (*plannedSwap)(nil), c.swapAll); err != nil {
		return err
	}
	if r.disposable {
		return rename(draft, filepath.Join(path, nextName))
	}
	return rename(draft, filepath.Join(path, wholeName))
}

// makeWay empties a mount point for the data that is committed as nextName, if any. It is idempotent.
func makeWay(path string) error {
	next := filepath.Join(path, nextName)
	if !durable.Exists(next) {
		return nil
	}
	entries, err := os.ReadDir(path)
	err = errors.Join(err, checkNoMountsBelow(path))
	for _, e := range entries {
		stays := e.Name() == nextName || e.Name() == lostFound && !durable.Exists(filepath.Join(next, lostFound))
		if err == nil && !stays {
			err = os.RemoveAll(filepath.Join(path, e.Name()))
		}
	}
	if err := errors.Join(err, durable.SyncDir(path)); err != nil {
		return err
	}
	return rename(next, filepath.Join(path, wholeName))
}

// settle finishes or rolls back an interrupted restore into a mount point, as recorded in the volume's home directory. The
// record is kept while the disk is not mounted.
func settle(home string) error {
	path := beingFilled(home)
	if path == "" {
		return nil
	}
	if err := settleAt(home, path); err != nil {
		return err
	}
	return os.Remove(filepath.Join(home, fillingName))
}

// beingFilled returns the mount point that is getting new data according to the volume's home directory, or "".
func beingFilled(home string) string {
	if path, err := os.ReadFile(filepath.Join(home, fillingName)); err == nil && isMountPoint(string(path)) {
		return string(path)
	}
	return ""
}

func settleAt(home, path string) error {
	if draft := filepath.Join(path, partialName); durable.Exists(draft) {
		if err := errors.Join(checkNoMountsBelow(draft), os.RemoveAll(filepath.Join(home, filledName))); err != nil {
			return err
		}
		if err := errors.Join(durable.SyncDir(home), os.RemoveAll(draft)); err != nil {
			return err
		}
	}
	return moveUp(path)
}

// moveUp moves the entries of a committed draft, if any, up into the mount point, and applies the draft's metadata. It is idempotent.
func moveUp(path string) error {
	whole := filepath.Join(path, wholeName)
	if err := makeWay(path); err != nil || !durable.Exists(whole) {
		return err
	}
	top, err := tree.Dir(whole).Top()
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(path) // os.Root keeps a task's symlinks from leading out of the volume
	if err != nil {
		return err
	}
	defer root.Close()
	entries, err := os.ReadDir(whole)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() == lostFound {
			_ = root.Remove(lostFound) // fails if lost+found has entries, which is reported below
		}
		if _, err := root.Lstat(e.Name()); err == nil {
			return fmt.Errorf("%q was written to %s while its new data was put in place: move it away, and try again", e.Name(), path)
		}
		if err := root.Rename(filepath.Join(wholeName, e.Name()), e.Name()); err != nil {
			return err
		}
	}
	target := tree.NewRoot(path)
	defer target.Close()
	if err := errors.Join(target.SetMetadata(top), durable.SyncDir(path)); err != nil {
		return err
	}
	if err := root.Remove(wholeName); err != nil {
		return err
	}
	return errors.Join(target.SetMetadata(top), durable.SyncDir(path)) // the removal has changed the directory's modification time
}
