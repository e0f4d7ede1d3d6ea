package faults

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// PowerFails kills all processes on all machines of the site at once. Agents started afterwards see a new boot ID.
// The site must use Namespaces.
func (s *Site) PowerFails() {
	s.t.Helper()
	for _, p := range s.processes() { // stop all first, so that none can report another's exit
		if err := syscall.Kill(p.pid, syscall.SIGSTOP); err != nil && !errors.Is(err, syscall.ESRCH) {
			s.t.Fatal(err)
		}
	}
	if err := s.killAll(); err != nil {
		s.t.Fatal(err)
	}
	for _, a := range s.agents {
		a.reap()
		a.newBoot()
	}
}

// PowerOff kills all processes of one machine at once, and removes its mounts. Its next start sees a new boot ID.
// The site must use Namespaces.
func (a *Agent) PowerOff() {
	s := a.site
	s.t.Helper()
	s.Await(a.Name+" is off", Patience, func() error {
		pids := a.machinePIDs()
		for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} {
			for _, pid := range pids {
				_ = syscall.Kill(pid, signal) // it may have exited; the next iteration checks
			}
		}
		if len(pids) > 0 {
			return fmt.Errorf("processes are left: %v", pids)
		}
		return nil
	})
	a.reap()
	for _, path := range slices.Backward(s.Mounts()) {
		if strings.HasPrefix(path, a.DataDir+"/") {
			_ = syscall.Unmount(path, syscall.MNT_DETACH) // it may already have been unmounted along with another mount
		}
	}
	a.newBoot()
}

// machinePIDs lists the agent's own processes and those of its tasks.
func (a *Agent) machinePIDs() (pids []int) {
	isOurs := func(allocID string) bool {
		_, err := os.Stat(filepath.Join(a.DataDir, "alloc", allocID))
		return allocID != "" && err == nil
	}
	for _, p := range a.site.processes() {
		if id, _, _ := strings.Cut(p.task, "/"); p.agent == a.Name || isOurs(id) {
			pids = append(pids, p.pid)
		}
	}
	// The shim of a container has left the host's mounts, so only its title tells whose it is. If it survived, it would record a crash.
	titles, _ := filepath.Glob("/proc/[0-9]*/cmdline") // the pattern is valid
	for _, file := range titles {
		title, _ := os.ReadFile(file) // the process may have exited
		task, isShim := strings.CutPrefix(string(title), "steppe-shim ")
		if id, _, _ := strings.Cut(task, "/"); isShim && isOurs(id) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			pids = append(pids, pid)
		}
	}
	// Also search the cgroups: some programs, such as postgres, overwrite their environment, including the variable that
	// identifies them as this test's tasks.
	for _, group := range a.site.Groups() {
		if id, _, _ := strings.Cut(filepath.Base(group), "."); !isOurs(id) {
			continue
		}
		text, _ := os.ReadFile(filepath.Join(group, "cgroup.procs"))
		for field := range strings.FieldsSeq(string(text)) {
			if pid, _ := strconv.Atoi(field); pid > 0 {
				pids = append(pids, pid)
			}
		}
	}
	return pids
}

// KeepMounts has the agent start in its present mount namespace until done is called. After a power cut, each start gets a new one for
// its boot_id, in which it would not see the secrets that its plugins and tasks still use.
func (a *Agent) KeepMounts() (done func()) {
	space, err := os.Open(fmt.Sprintf("/proc/%d/ns/mnt", a.PID()))
	if err != nil {
		a.site.t.Fatal(err)
	}
	a.mounts = fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), space.Fd())
	a.site.t.Cleanup(func() { space.Close() }) // the start opens the path in its own time
	return func() { a.mounts = "" }
}

func (a *Agent) newBoot() {
	a.boot++
	if err := os.WriteFile(a.bootPath(), fmt.Appendf(nil, "%s-boot-%d\n", a.site.tag, a.boot), 0o644); err != nil {
		a.site.t.Fatal(err)
	}
}

// bootPath returns the file that stands in for the kernel's boot_id.
func (a *Agent) bootPath() string { return filepath.Join(a.site.dir, a.Name, "boot_id") }
