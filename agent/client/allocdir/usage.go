package allocdir

import (
	"context"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/moby/sys/mountinfo"
)

// Usage returns the bytes that the directory occupies on its disk, counting each file as at least floor bytes. It
// leaves out mounts, and files that have a hard link outside, since removing the directory would not free them. Files
// come and go meanwhile, so unreadable ones are skipped.
func (d *Dir) Usage(ctx context.Context, floor int64) (int64, error) {
	return UsageOf(ctx, d.path, floor)
}

// UsageOf is Dir.Usage for any directory. If ctx ends, it returns what it has counted, and an error.
func UsageOf(ctx context.Context, dir string, floor int64) (int64, error) {
	mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(dir))
	if err != nil {
		return 0, err
	}
	mounted := map[string]bool{}
	for _, m := range mounts {
		mounted[m.Mountpoint] = true
	}
	var bytes int64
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
		bytes += max(s.Blocks*512, floor)
		return nil
	})
	return bytes, err
}
