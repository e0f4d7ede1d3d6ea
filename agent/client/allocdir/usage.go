package allocdir

import (
	"context"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/moby/sys/mountinfo"
)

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
	mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(dir))
	if err != nil {
		return Usage{}, err
	}
	mounted := map[string]bool{}
	for _, m := range mounts {
		mounted[m.Mountpoint] = true
	}
	var used Usage
	names := map[uint64]uint64{} // hard links seen so far, by inode
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || ctx.Err() != nil {
			return ctx.Err()
		}
		if mounted[path] {
			if e.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		info, err := e.Info()
		if err != nil {
			return nil
		}
		s := info.Sys().(*syscall.Stat_t)
		if links := uint64(s.Nlink); !e.IsDir() && links > 1 {
			names[s.Ino]++
			if names[s.Ino] != links {
				return nil
			}
		}
		used = used.Plus(Usage{Bytes: s.Blocks * 512, Inodes: 1})
		return nil
	})
	return used, err
}
