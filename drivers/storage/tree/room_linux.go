package tree

import (
	"fmt"
	"io/fs"
	"os"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"
)

// A copy leaves this much of a disk free, which is a little more than a node needs to take new work.
const (
	keepPercent   = 6
	keepMaxBytes  = 12 << 30
	keepMaxInodes = 600_000
)

// roomStep is how many bytes are written between two checks of the free space.
const roomStep = 4 << 20

// noRoom is an error that counts as ENOSPC.
type noRoom string

func (e noRoom) Error() string { return string(e) }
func (noRoom) Unwrap() error   { return unix.ENOSPC }

// CheckRoom fails with ENOSPC if the disk of dir would be nearly full with size more bytes.
func CheckRoom(dir string, size int64) error {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	free := st.Bavail * uint64(st.Bsize)
	keep := min(st.Blocks*uint64(st.Bsize)/100*keepPercent, keepMaxBytes)
	if st.Blocks > 0 && free < keep+uint64(max(size, 0)) {
		return noRoom(fmt.Sprintf("the disk of %s has no room for the copy (%s must stay free): free space there, or make the disk larger",
			dir, humanize.IBytes(keep)))
	}
	if st.Ffree < min(st.Files/100*keepPercent, keepMaxInodes) {
		return noRoom(fmt.Sprintf("the disk of %s has too few free inodes for the copy: remove files there", dir))
	}
	return nil
}

// Room stops a writer before it fills a disk.
type Room struct {
	Dir     string
	checked int64 // bytes that may be written before free space is checked again
}

// Take checks that the disk has room for size more bytes. Call it before writing them.
func (r *Room) Take(size int64) error {
	if size > r.checked {
		if err := CheckRoom(r.Dir, max(size, roomStep)); err != nil {
			return err
		}
		r.checked = max(size, roomStep)
	}
	r.checked -= size
	return nil
}

// Zero punches a hole in a range of a file, or writes zeros if the file system does not support holes.
func Zero(f *os.File, offset, length int64) error {
	if length <= 0 {
		return nil
	}
	err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length)
	if err != unix.ENOTSUP {
		return os.NewSyscallError("fallocate", err)
	}
	zeros := make([]byte, min(length, chunkBytes))
	for end := offset + length; offset < end; offset += chunkBytes {
		if _, err := f.WriteAt(zeros[:min(end-offset, chunkBytes)], offset); err != nil {
			return err
		}
	}
	return nil
}
