package cgroup

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/seq"
)

// Scope is one task's cgroup. The zero Scope, and a Scope of a Tree without cgroups, has no directories, and its
// methods do nothing.
type Scope struct {
	version   Version
	name      string            // <alloc>.<task>
	dirs      map[string]string // v1: by controller; v2: under ""
	tree      *Tree
	cores     string       // list of allowed cores; empty = all
	processes int64        // limit; 0 = none
	peak      atomic.Int64 // highest memory use that Usage has read
}

// Scope returns a task's cgroup. If reserved is true, it is placed among those of the tasks that have dedicated
// cores. Characters that are not allowed in a directory name are replaced.
func (t *Tree) Scope(allocID, task string, reserved bool) *Scope {
	s := &Scope{version: t.version, name: clean(allocID) + "." + clean(task), dirs: map[string]string{}, tree: t}
	switch t.version {
	case V1:
		for _, c := range controllersV1 {
			if _, err := os.Stat(filepath.Join(t.root, c)); err == nil {
				s.dirs[c] = filepath.Join(t.root, c, parentV1, s.name)
			}
		}
	case V2:
		slice := shareSlice
		if reserved {
			slice = reserveSlice
		}
		s.dirs[""] = filepath.Join(t.root, parentV2, slice, s.name+scopeSuffix)
	}
	return s
}

func clean(name string) string {
	return strings.Map(func(r rune) rune {
		if r == '/' || r < ' ' || r == 0x7f {
			return '_'
		}
		return r
	}, name)
}

// Version of the scope's tree.
func (s *Scope) Version() Version { return s.version }

// Path is the scope's path below the mount point of a controller, as
// libcontainer wants it; empty without control groups.
func (s *Scope) Path() string {
	switch s.version {
	case V1:
		return "/" + parentV1 + "/" + s.name
	case V2:
		return strings.TrimPrefix(s.dirs[""], s.tree.root)
	}
	return ""
}

// Create makes the scope's directories.
func (s *Scope) Create() error {
	if s.version == V2 {
		s.tree.enable.Do(s.tree.enableControllers)
	}
	for _, dir := range s.dirs {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return fmt.Errorf("create the task's control group: %w", err)
		}
	}
	return errors.Join(s.setProcesses(), s.setCores())
}

// JoinFiles returns the files to which a process writes its PID to join the scope.
func (s *Scope) JoinFiles() []string {
	var files []string
	for _, c := range append([]string{"", cpuset}, controllersV1...) {
		if dir, ok := s.dirs[c]; ok {
			files = append(files, filepath.Join(dir, "cgroup.procs"))
		}
	}
	return files
}

// KillDir returns the directory to pass to Kill to end all processes of the scope. It is empty without cgroups.
func (s *Scope) KillDir() string {
	if s.version == V1 {
		return s.dirs["freezer"]
	}
	return s.dirs[""]
}

// SetCPUWeight sets the scope's CPU weight from the MHz that the job requests. The weight matters only when the
// machine is busy. Errors are ignored.
func (s *Scope) SetCPUWeight(mhz int64) {
	if mhz <= 0 {
		return
	}
	switch s.version {
	case V1:
		if dir, ok := s.dirs["cpu"]; ok {
			_ = os.WriteFile(filepath.Join(dir, "cpu.shares"), []byte(strconv.FormatInt(max(2, mhz), 10)), 0o644)
		}
	case V2:
		_ = os.WriteFile(filepath.Join(s.dirs[""], "cpu.weight"), []byte(strconv.FormatUint(WeightOfShares(mhz), 10)), 0o644)
	}
}

// WeightOfShares maps v1 cpu.shares (2 to 262144) onto v2 cpu.weight (1 to
// 10000), linearly as container runtimes do.
func WeightOfShares(shares int64) uint64 {
	s := min(max(shares, 2), 262144)
	return uint64(1 + (s-2)*9999/262142)
}

// PIDs lists the processes of the scope, and of the groups that its task made below it.
func (s *Scope) PIDs() []int {
	dir := s.KillDir()
	if dir == "" {
		return nil
	}
	return readPIDs(dir)
}

// A cgroup stays busy for a moment while its processes die, so removal is retried.
const (
	removeTries = 50
	removePause = 2 * time.Millisecond
)

// Remove deletes the scope's directories. On v1 it checks every controller, because containers join them all. A
// directory that the task's next run already uses is kept.
func (s *Scope) Remove() error {
	errs := seq.Map(s.allDirs(), removeDir)
	return errors.Join(errs...)
}

func (s *Scope) allDirs() []string {
	if s.version != V1 {
		return slices.Collect(maps.Values(s.dirs))
	}
	controllers, err := os.ReadDir(s.tree.root)
	if err != nil {
		return nil
	}
	var dirs []string
	for _, c := range controllers {
		if c.IsDir() {
			dirs = append(dirs, filepath.Join(s.tree.root, c.Name(), parentV1, s.name))
		}
	}
	return dirs
}

func removeDir(dir string) error {
	for try := 0; ; try++ {
		err := unix.Rmdir(dir)
		switch {
		case err == nil, err == unix.ENOENT, err == unix.ENOTDIR:
			return nil
		case err == unix.ENOTEMPTY || err == unix.EBUSY:
			if removeChildren(dir) {
				continue
			}
			if len(readPIDs(dir)) > 0 || try >= removeTries {
				return nil
			}
			time.Sleep(removePause)
		default:
			return fmt.Errorf("remove control group %s: %w", dir, err)
		}
	}
}

// removeChildren removes the groups that a task made below its own.
func removeChildren(dir string) bool {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return false
	}
	removed := false
	for _, e := range entries {
		if e.IsDir() {
			child := filepath.Join(dir, e.Name())
			removeChildren(child)
			removed = unix.Rmdir(child) == nil || removed
		}
	}
	return removed
}
