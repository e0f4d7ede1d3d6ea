package segments

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/durable"
)

const (
	segmentSuffix = ".wal" // chosen by raft-wal
	fileMode      = 0o600
)

// files is the file system interface for raft-wal. It records failed writes. It also syncs the directory at a
// file's first sync, even for a file that already existed.
type files struct {
	note   func(error) error
	spares *spares
}

// ListDir implements types.VFS.
func (v *files) ListDir(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if e.Type().IsRegular() {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// Create implements types.VFS. On a full disk it takes the spare segment, and without that the file grows as it is written.
func (v *files) Create(dir, name string, size uint64) (types.WritableFile, error) {
	path := filepath.Join(dir, name)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, fileMode)
	if err == nil {
		err = errors.Join(allocate(f, withOverhang(int64(size))), f.Close())
	} else if !durable.OutOfSpace(err) {
		return nil, v.note(err)
	}
	if lacksRoom(err) {
		if err := v.spares.use(spareSegment, path, nil); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, v.note(err)
		}
	}
	if f, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE, fileMode); err != nil {
		return nil, v.note(err)
	}
	return &file{File: f, dir: dir, files: v}, nil
}

// Delete implements types.VFS.
func (v *files) Delete(dir, name string) error {
	if err := os.Remove(filepath.Join(dir, name)); err != nil && !os.IsNotExist(err) {
		return v.note(err)
	}
	return v.note(durable.SyncDir(dir))
}

// OpenReader implements types.VFS.
func (v *files) OpenReader(dir, name string) (types.ReadableFile, error) {
	return os.Open(filepath.Join(dir, name))
}

// OpenWriter implements types.VFS.
func (v *files) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	_ = allocate(f, withOverhang(v.spares.segmentBytes)) // a repair may have cut it short; a real lack of space shows when appending
	return &file{File: f, dir: dir, files: v}, nil
}

// file is a segment that is written to.
type file struct {
	*os.File
	dir   string
	files *files
	named bool // its directory entry has been synced
}

// WriteAt implements types.WritableFile.
func (f *file) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(p, off)
	return n, f.files.note(err)
}

// Sync implements types.WritableFile. It syncs the contents and size and, the first time, the directory entry.
func (f *file) Sync() error {
	for {
		err := unix.Fdatasync(int(f.Fd()))
		if err == nil {
			break
		}
		if err != unix.EINTR {
			return f.files.note(&fs.PathError{Op: "sync", Path: f.Name(), Err: err})
		}
	}
	f.files.spares.restock()
	if f.named {
		return nil
	}
	err := durable.SyncDir(f.dir)
	f.named = err == nil
	return f.files.note(err)
}
