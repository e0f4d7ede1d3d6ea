package segments

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/durable"
)

const (
	spareSegment = "reserve.segment"
	spareMeta    = "reserve.meta"
	// spareMetaBytes is enough for a meta file that lists a few hundred segments.
	spareMetaBytes = 64 << 10
)

// errNoRoom means that a file was not allocated in advance, because that would take most of the disk's free space.
var errNoRoom = errors.New("too little free space")

func lacksRoom(err error) bool { return errors.Is(err, errNoRoom) || durable.OutOfSpace(err) }

// withOverhang returns the bytes to allocate for a segment of some size. Its last batch goes beyond that size.
func withOverhang(size int64) int64 { return size + min(size/8, 256<<10) }

// spares are the two files that the log needs to begin another segment, allocated in advance. On a full disk they are renamed
// into place. Their blocks are never free meanwhile, so no other process can take them.
type spares struct {
	dir          string
	segmentBytes int64

	mu      sync.Mutex
	stocked bool
}

// restock allocates the spares that are missing. If the disk has no room for them, the next call tries again.
func (s *spares) restock() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stocked {
		return
	}
	s.stocked = true
	for name, size := range map[string]int64{spareSegment: withOverhang(s.segmentBytes), spareMeta: spareMetaBytes} {
		f, err := os.OpenFile(filepath.Join(s.dir, name), os.O_RDWR|os.O_CREATE, fileMode)
		if err == nil {
			err = errors.Join(allocate(f, size), f.Close())
		}
		if lacksRoom(err) { // after other errors the log works without spares
			s.stocked = false
		}
	}
}

// use durably puts a spare in the place of path. If content is not nil, the file gets it first.
func (s *spares) use(name, path string, content []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stocked = false
	f, err := os.OpenFile(filepath.Join(s.dir, name), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if content != nil {
		_, err = f.Write(content)
		err = errors.Join(err, f.Truncate(int64(len(content))), f.Sync())
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	// Without this, a crash could leave a spare that already has entries.
	return durable.SyncDir(s.dir)
}

// allocate gives a file its blocks in advance, so that writes to it cannot fail for lack of space, and change less metadata.
func allocate(f *os.File, size int64) error {
	var disk unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &disk); err != nil {
		return err
	}
	if int64(disk.Bavail)*disk.Bsize < 2*size {
		return errNoRoom
	}
	if err := unix.Fallocate(int(f.Fd()), 0, 0, size); err != nil {
		return &fs.PathError{Op: "allocate", Path: f.Name(), Err: err}
	}
	return nil
}
