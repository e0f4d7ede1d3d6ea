package allocdir

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Held counts the deleted files that the processes still have open on the directory's disk.
// Dir.Usage cannot find these, and they are freed when the processes end.
func (d *Dir) Held(ctx context.Context, pids []int) (Usage, error) {
	var top unix.Stat_t
	if err := unix.Stat(filepath.Dir(d.path), &top); err != nil {
		return Usage{}, err
	}
	var disk unix.Statfs_t
	if err := unix.Statfs(filepath.Dir(d.path), &disk); err != nil {
		return Usage{}, err
	}
	var held Usage
	seen := map[[2]uint64]bool{}
	for _, pid := range pids {
		if ctx.Err() != nil {
			return Usage{}, ctx.Err()
		}
		for _, link := range deletedFiles(pid) {
			var s unix.Stat_t
			if unix.Stat(link, &s) != nil || s.Nlink > 0 {
				continue
			}
			file := [2]uint64{s.Dev, s.Ino}
			if !seen[file] && (s.Dev == top.Dev || isOverlayOn(link, &disk)) {
				held = held.Plus(Usage{Bytes: s.Blocks * 512, Inodes: 1})
			}
			seen[file] = true
		}
	}
	return held, nil
}

// deletedFiles lists the links in /proc to deleted files that a process has open or has mapped for
// writing. Read-only mappings are left out: they are programs and libraries that an upgrade replaced.
func deletedFiles(pid int) []string {
	var links []string
	for _, kind := range []string{"fd", "map_files"} {
		dir := filepath.Join("/proc", strconv.Itoa(pid), kind)
		entries, _ := os.ReadDir(dir) // the process may have ended
		for _, e := range entries {
			link := filepath.Join(dir, e.Name())
			target, err := os.Readlink(link)
			if err == nil && strings.HasSuffix(target, " (deleted)") && (kind == "fd" || isWritable(e)) {
				links = append(links, link)
			}
		}
	}
	return links
}

// isWritable reports whether a link in /proc stands for a file that was opened for writing.
func isWritable(link fs.DirEntry) bool {
	info, err := link.Info()
	return err == nil && info.Mode()&0o200 != 0
}

// isOverlayOn reports whether a file is in an overlay that writes to disk, as a container's root does.
// An overlay has device numbers of its own, but reports the size of its upper file system.
func isOverlayOn(path string, disk *unix.Statfs_t) bool {
	var s unix.Statfs_t
	return unix.Statfs(path, &s) == nil && s.Type == unix.OVERLAYFS_SUPER_MAGIC && s.Blocks == disk.Blocks && s.Bsize == disk.Bsize
}
