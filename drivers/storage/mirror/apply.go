package mirror

import (
	"errors"
	"fmt"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

// maxSyncs is the most files that are synced one by one. Syncing the file system is faster for many, but also waits
// for what other tasks have written.
const maxSyncs = 128

// applier applies records to a tree.
type applier struct {
	path string
	root *tree.Root
	// open holds the entries whose metadata is not set yet: directories, possibly followed by the entry of the open file.
	open []*tree.Entry
	file *os.File
	// unsynced holds the paths that have changed, unless syncAll is set.
	unsynced map[string]bool
	syncAll  bool
}

func newApplier(path string) *applier {
	return &applier{path: path, root: tree.NewRoot(path), unsynced: map[string]bool{}}
}

func (a *applier) close() {
	_ = a.file.Close() // it is only open after a failure
	a.root.Close()
}

func (a *applier) apply(r record) error {
	switch r.kind {
	case kindData:
		_, err := a.file.WriteAt(r.data, r.offset)
		return err
	case kindZero:
		return tree.Zero(a.file, r.offset, r.length)
	case kindEnd:
		return a.leaveFor(".")
	case kindRename:
		return a.rename(r.entry.LinkTo, r.entry.Path)
	}
	if err := a.leaveFor(r.entry.Path); err != nil {
		return err
	}
	if r.kind == kindUpdate {
		return a.update(r.entry)
	}
	if err := a.root.Remove(r.entry.Path); err != nil || r.kind == kindRemove {
		return err
	}
	file, err := a.root.Create(r.entry)
	if err != nil {
		return err
	}
	a.file = file
	a.syncAll = a.syncAll || !r.entry.IsDir() && !r.entry.HasData() // only directories and regular files can be synced individually
	if r.entry.LinkTo == "" {
		a.open = append(a.open, r.entry)
	}
	return nil
}

func (a *applier) rename(from, to string) error {
	a.changed(parent(to))
	a.changed(to)                                                      // sync it, since earlier changes may have been written under its old name
	if a.root.Type(from) == 0 && a.root.Type(to) == tree.TypeRegular { // already renamed: these changes are being replayed
		return nil
	}
	return a.root.Rename(from, path.Base(to))
}

// changed records that a path must be synced to disk.
func (a *applier) changed(path string) {
	a.syncAll = a.syncAll || len(a.unsynced) == maxSyncs
	if !a.syncAll {
		a.unsynced[path] = true
	}
}

func (a *applier) update(e *tree.Entry) (err error) {
	if a.root.Type(e.Path) != e.Type() {
		return fmt.Errorf("%q is missing in the copy in %s", e.Path, a.path)
	}
	a.open = append(a.open, e)
	if e.IsDir() {
		return nil
	}
	if a.file, err = a.root.OpenFile(e.Path); err != nil {
		return err
	}
	return a.file.Truncate(e.Size)
}

// leaveFor completes the open entries that are not ancestors of path.
func (a *applier) leaveFor(path string) error {
	if file := a.file; file != nil {
		a.file = nil
		if !a.syncAll { // start writeback now, while more data arrives
			_ = unix.SyncFileRange(int(file.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE)
		}
		if err := file.Close(); err != nil {
			return err
		}
	}
	for n := len(a.open); n > 0 && !tree.Below(path, a.open[n-1].Path); n-- {
		e := a.open[n-1]
		a.open = a.open[:n-1]
		if err := a.root.SetMetadata(e); err != nil {
			return err
		}
		a.changed(e.Path)
	}
	return nil
}

// sync flushes all changes that have been applied so far to disk.
func (a *applier) sync() error {
	defer clear(a.unsynced)
	if a.syncAll {
		a.syncAll = false
		f, err := os.Open(a.path)
		if err != nil {
			return err
		}
		return errors.Join(os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd()))), f.Close())
	}
	for path := range a.unsynced {
		if a.root.Type(path) == 0 { // a later change has removed it, so there is nothing to sync
			continue
		}
		if err := a.root.Sync(path); err != nil {
			return err
		}
	}
	return nil
}
