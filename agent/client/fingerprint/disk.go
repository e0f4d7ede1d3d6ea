package fingerprint

import (
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// Disk is the disk of the allocation directories, in bytes.
type Disk struct {
	Total, Free uint64
	// Used is the space that tasks already occupy, as far as it was counted. Capacity is Free plus Used;
	// otherwise, after an agent restart, running tasks would be charged for their space twice.
	Used uint64
}

// ReadDisk measures the disk. patience limits the time spent on adding up the space in use.
func ReadDisk(c Config, patience time.Duration) (Disk, error) {
	var s unix.Statfs_t
	if err := unix.Statfs(c.AllocDir, &s); err != nil {
		return Disk{}, err
	}
	d := Disk{Total: s.Blocks * uint64(s.Bsize), Free: s.Bavail * uint64(s.Bsize)}
	if c.DiskMB > 0 {
		d.Total = uint64(c.DiskMB) << 20
	}
	if c.DiskFreeMB > 0 {
		d.Free = uint64(c.DiskFreeMB) << 20
		return d, nil
	}
	d.Used = usage(c.AllocDir, time.Now().Add(patience))
	return d, nil
}

// CapacityMB returns the space that can be allocated to tasks.
func (d Disk) CapacityMB() int64 { return int64(min(d.Free+d.Used, d.Total) >> 20) }

// Attributes returns the disk's size and free space as node attributes.
func (d Disk) Attributes() map[string]string {
	return map[string]string{
		"unique.storage.bytestotal": strconv.FormatUint(d.Total, 10),
		"unique.storage.bytesfree":  strconv.FormatUint(min(d.Free, d.Total), 10),
	}
}

// usage adds up the disk space of the files below dir, and stops at the given time. Tasks create and delete files
// meanwhile, so unreadable ones are skipped.
func usage(dir string, until time.Time) (bytes uint64) {
	var top syscall.Stat_t
	if syscall.Stat(dir, &top) != nil {
		return 0
	}
	// Skip the mount table for an empty directory, which has no mounts. Reading the table would cause much of an idle node's
	// memory allocation.
	if entries, err := os.ReadDir(dir); err == nil && len(entries) == 0 {
		return uint64(top.Blocks) * 512
	}
	// Do not even stat mount points, because that blocks if a volume's storage server hangs.
	mounts, _ := mountinfo.GetMounts(mountinfo.PrefixFilter(dir))
	mounted := map[string]bool{}
	for _, m := range mounts {
		mounted[m.Mountpoint] = m.Mountpoint != dir
	}
	_ = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if time.Now().After(until) {
			return fs.SkipAll
		}
		if err != nil {
			return nil
		}
		if mounted[path] && e.IsDir() {
			return fs.SkipDir
		}
		info, err := e.Info()
		if err != nil {
			return nil
		}
		if s, ok := info.Sys().(*syscall.Stat_t); ok && s.Dev == top.Dev {
			size := uint64(s.Blocks) * 512
			if e.IsDir() {
				bytes += size
			} else {
				bytes += size / max(1, uint64(s.Nlink)) // split evenly between its hard links
			}
		} else if e.IsDir() {
			return fs.SkipDir // a mount
		}
		return nil
	}) // the callback skips what cannot be read, so the walk does not fail
	return bytes
}
