package cgroup

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/wake"
)

const (
	// warmFor covers one start. warmEvery is shorter than an RCU grace period.
	warmFor   = 100 * time.Millisecond
	warmEvery = 3 * time.Millisecond
)

// Warmer takes a wait out of the start of tasks. Since Linux 6.0, the first move of a process between cgroups after a pause
// waits for an RCU grace period, 10 to 20 ms, and the moves right after it do not. So while a task is being prepared, the
// Warmer has this process join the cgroup that it is already in.
//
// The kernel's own remedies do not fit: libcontainer moves its process even if it was cloned into the cgroup, and the mount
// option favordynmods slows down every fork on the machine, and cannot be added to a mounted v1 hierarchy.
type Warmer struct{ expected chan struct{} }

// NewWarmer returns a Warmer, which does nothing until it is run.
func NewWarmer() *Warmer { return &Warmer{expected: make(chan struct{}, 1)} }

// Expect announces that a task is about to join its cgroup. w may be nil.
func (w *Warmer) Expect() {
	if w != nil {
		wake.Signal(w.expected)
	}
}

// Run works until ctx ends. w may be nil.
func (w *Warmer) Run(ctx context.Context) {
	var known, dir string
	for w != nil {
		select {
		case <-ctx.Done():
			return
		case <-w.expected:
			// Listing a cgroup's members is slow, so that is done only when this process has been moved.
			if groups, _ := os.ReadFile("/proc/self/cgroup"); string(groups) != known {
				known = string(groups)
				dir = ownGroup(mountPoint, known, os.Getpid())
			}
			warm(ctx, dir)
		}
	}
}

// warm ignores errors: without the right to move processes, there is no wait to save either.
func warm(ctx context.Context, dir string) {
	if dir == "" {
		return
	}
	procs, err := os.OpenFile(filepath.Join(dir, "cgroup.procs"), os.O_WRONLY, 0)
	if err != nil {
		return
	}
	defer procs.Close()
	for end := time.Now().Add(warmFor); time.Now().Before(end); {
		if _, err := procs.WriteString("0"); err != nil || !wake.Sleep(ctx, warmEvery) {
			return
		}
	}
}

// ownGroup returns the directory of a cgroup that contains pid, given the text of its /proc/PID/cgroup, or "". The path alone
// does not prove that: in a container, it may be relative to another root than the mount's.
func ownGroup(root, groups string, pid int) string {
	for line := range strings.Lines(groups) {
		fields := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		if len(fields) < 3 || fields[1] != "" && fields[1] != "freezer" {
			continue
		}
		dir := filepath.Join(root, fields[1], fields[2])
		members, _ := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
		if slices.Contains(strings.Fields(string(members)), strconv.Itoa(pid)) {
			return dir
		}
	}
	return ""
}
