package allocdir

import (
	"context"
	"io/fs"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// statxFlags keep a count from waiting for the server of a network file system, of which it only needs to learn that it is a mount.
const statxFlags = unix.AT_SYMLINK_NOFOLLOW | unix.AT_NO_AUTOMOUNT | unix.AT_STATX_DONT_SYNC

// Usage is what files occupy of a disk.
type Usage struct{ Bytes, Inodes int64 }

// Plus returns the sum of two usages.
func (u Usage) Plus(other Usage) Usage {
	return Usage{Bytes: u.Bytes + other.Bytes, Inodes: u.Inodes + other.Inodes}
}

// Usage returns what the directory occupies on its disk. It leaves out mounts, and files that have a hard link outside,
// since removing the directory would not free them. Files come and go meanwhile, so unreadable ones are skipped.
func (d *Dir) Usage(ctx context.Context) (Usage, error) {
	return UsageOf(ctx, d.path)
}

// UsageOf is Dir.Usage for any directory. If ctx ends, it returns what it has counted, and an error.
func UsageOf(ctx context.Context, dir string) (Usage, error) {
	var used Usage
	names := map[uint64]uint64{} // hard links seen so far, by inode
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		var s unix.Statx_t
		if err != nil || ctx.Err() != nil || unix.Statx(unix.AT_FDCWD, path, statxFlags, unix.STATX_BASIC_STATS, &s) != nil {
			return ctx.Err()
		}
		if s.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 {
			if e.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		if links := uint64(s.Nlink); !e.IsDir() && links > 1 {
			names[s.Ino]++
			if names[s.Ino] != links {
				return nil
			}
		}
		used = used.Plus(Usage{Bytes: int64(s.Blocks) * 512, Inodes: 1})
		return nil
	})
	return used, err
}
