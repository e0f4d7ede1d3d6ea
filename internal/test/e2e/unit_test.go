package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/steppe-project/steppe/internal/test/faults"
)

// unit is the control group that a service manager would run the agent in.
type unit []string

// newUnit makes it in the hierarchies by which systemd finds the processes of a service.
func newUnit(name string) (unit, error) {
	root := "/sys/fs/cgroup"
	roots := []string{filepath.Join(root, "systemd"), filepath.Join(root, "unified")}
	if _, err := os.Stat(filepath.Join(root, "cgroup.controllers")); err == nil {
		roots = []string{root}
	}
	var u unit
	for _, root := range roots {
		dir := filepath.Join(root, name)
		switch err := os.Mkdir(dir, 0o755); {
		case err == nil:
			u = append(u, dir)
		case !errors.Is(err, os.ErrNotExist):
			return nil, err
		}
	}
	return u, nil
}

// run is a command line that runs a program in the unit. Where that is allowed, it is
// spared when memory runs out, as the packaged unit has it.
func (u unit) run(program string, args []string) (string, []string) {
	script := "{ echo -900 >/proc/self/oom_score_adj; } 2>/dev/null; "
	for _, dir := range u {
		script += fmt.Sprintf("echo $$ >%s/cgroup.procs && ", dir)
	}
	return "/bin/sh", append([]string{"-c", script + `exec "$0" "$@"`, program}, args...)
}

func (u unit) processes() (pids []int, err error) {
	for _, dir := range u {
		b, err := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
		if err != nil {
			return nil, err
		}
		for _, field := range strings.Fields(string(b)) {
			pid, err := strconv.Atoi(field)
			if err != nil {
				return nil, err
			}
			pids = append(pids, pid)
		}
	}
	return pids, nil
}

// signal reaches every process of the unit, as systemd's signals do by default.
func (u unit) signal(sig os.Signal) error {
	pids, err := u.processes()
	for _, pid := range pids {
		if killed := syscall.Kill(pid, sig.(syscall.Signal)); !errors.Is(killed, syscall.ESRCH) {
			err = errors.Join(err, killed)
		}
	}
	return err
}

// empty waits until no process is left: systemd would kill it.
func (u unit) empty() error {
	for range faults.Attempts(patience) {
		if pids, err := u.processes(); err != nil || len(pids) == 0 {
			return err
		}
	}
	pids, err := u.processes()
	return errors.Join(err, fmt.Errorf("processes %v of the unit did not end", pids))
}

func (u unit) remove() (err error) {
	for _, dir := range u {
		err = errors.Join(err, os.Remove(dir))
	}
	return err
}
