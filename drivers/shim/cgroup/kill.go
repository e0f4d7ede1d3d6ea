package cgroup

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// killRounds bounds the sweeps over a group whose members keep forking.
const (
	killRounds = 100
	killPause  = 5 * time.Millisecond
)

// Kill kills all processes in a group (v2, or v1 freezer) and in the groups below it.
// It reports whether none is left.
func Kill(dir string) bool {
	for range killRounds {
		if len(readPIDs(dir)) == 0 {
			return true
		}
		if set(dir, "cgroup.kill", "1") != nil {
			killFrozen(dir)
		}
		time.Sleep(killPause)
	}
	return false
}

// killFrozen kills each process, after freezing the group so that none can fork if there is a freezer.
func killFrozen(dir string) {
	_ = set(dir, "freezer.state", "FROZEN")
	for _, pid := range readPIDs(dir) {
		_ = unix.Kill(pid, unix.SIGKILL)
	}
	// Thaw every cgroup: a frozen process cannot die, and a task may have frozen child cgroups of its own.
	for _, group := range subtree(dir) {
		_ = set(group, "freezer.state", "THAWED")
	}
}

// set writes a control file, if the kernel offers it.
func set(dir, name, value string) error {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteString(value)
	return err
}

// subtree is a group and all groups below it, parents first.
func subtree(dir string) []string {
	groups := []string{dir}
	for i := 0; i < len(groups); i++ {
		entries, _ := os.ReadDir(groups[i]) // a group that is gone has no children
		for _, e := range entries {
			if e.IsDir() {
				groups = append(groups, filepath.Join(groups[i], e.Name()))
			}
		}
	}
	return groups
}

// readPIDs lists the processes in a group and below it.
func readPIDs(dir string) []int {
	var pids []int
	for _, group := range subtree(dir) {
		text, _ := os.ReadFile(filepath.Join(group, "cgroup.procs")) // a group that is gone is empty
		for _, f := range bytes.Fields(text) {
			// Processes of a foreign PID namespace are listed as 0.
			if pid, err := strconv.Atoi(string(f)); err == nil && pid > 1 {
				pids = append(pids, pid)
			}
		}
	}
	return pids
}
