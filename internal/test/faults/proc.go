package faults

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Mark is the environment variable that identifies the tasks of one test cluster, even after they were reparented.
// Its last word keeps the random value from being marked as a secret, which a fork would replace.
const Mark = "STEPPE_FAULTS_SITE_NAME"

// process is a process that belongs to the test cluster.
type process struct {
	pid    int
	kind   string // agent, driver, network, tunnel, ingress, shim or task
	driver string // for a driver: its name
	agent  string // the agent that the process belongs to; not set for tasks
	task   string // for a task: <alloc id>/<task>
}

// processes lists the site's living processes.
func (s *Site) processes() []process {
	dirs, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		s.t.Error(err)
	}
	var out []process
	for _, dir := range dirs {
		p := process{}
		if p.pid, err = strconv.Atoi(filepath.Base(dir)); err != nil || !alive(dir) {
			continue
		}
		if exe, err := os.Readlink(filepath.Join(dir, "exe")); err == nil && strings.HasPrefix(exe, s.dir+"/") {
			p.agent, _, _ = strings.Cut(strings.TrimPrefix(exe, s.dir+"/"), "/")
			p.kind, p.driver = role(dir)
			out = append(out, p)
			continue
		}
		if strangeShim(dir) {
			continue
		}
		if env := environment(dir); bytes.Contains(env, []byte(Mark+"="+s.tag+"\x00")) {
			p.kind, p.task = "task", variable(env, "NOMAD_ALLOC_ID")+"/"+variable(env, "NOMAD_TASK_NAME")
			out = append(out, p)
		}
	}
	return out
}

// strangeShim reports whether a process is a task shim of an agent outside this test cluster. Such a shim's environment is
// always empty, so it is skipped to avoid waiting for the environment to appear.
func strangeShim(dir string) bool {
	b, err := os.ReadFile(filepath.Join(dir, "cmdline"))
	return err == nil && (bytes.HasPrefix(b, []byte("steppe-shim ")) || bytes.HasPrefix(b, []byte("steppe\x00__logs\x00")))
}

// alive tells whether a process is more than a zombie.
func alive(dir string) bool {
	b, err := os.ReadFile(filepath.Join(dir, "stat"))
	if err != nil {
		return false
	}
	_, rest, _ := strings.Cut(string(b[max(0, bytes.LastIndexByte(b, ')')):]), " ")
	return !strings.HasPrefix(rest, "Z") && !strings.HasPrefix(rest, "X")
}

// role determines from its arguments what kind of Steppe process a process is.
func role(dir string) (kind, driver string) {
	b, err := os.ReadFile(filepath.Join(dir, "cmdline"))
	if err != nil {
		return "gone", ""
	}
	args := strings.Split(string(b), "\x00")
	if i := slices.Index(args, "__driver"); i >= 0 && i+1 < len(args) {
		return "driver", args[i+1]
	}
	if filepath.Base(filepath.Dir(args[0])) == "plugins" {
		return "driver", filepath.Base(args[0])
	}
	if slices.Contains(args, "__network") {
		return "network", ""
	}
	if slices.Contains(args, "__tunnel") {
		return "tunnel", ""
	}
	if slices.Contains(args, "__ingress") {
		return "ingress", ""
	}
	if slices.Contains(args, "agent") {
		return "agent", ""
	}
	return "shim", ""
}

// environment reads a process's environment, or returns nil if the process is gone. During an exec, the environment appears
// empty for a few milliseconds. Kernel threads always have an empty environment, and are recognized by having no executable.
func environment(dir string) []byte {
	for range 50 {
		env, err := os.ReadFile(filepath.Join(dir, "environ"))
		if err != nil || len(env) > 0 {
			return env
		}
		if _, err := os.Readlink(filepath.Join(dir, "exe")); err != nil {
			return nil
		}
		time.Sleep(2 * time.Millisecond)
	}
	return nil
}

func variable(env []byte, name string) string {
	for v := range strings.SplitSeq(string(env), "\x00") {
		if value, ok := strings.CutPrefix(v, name+"="); ok {
			return value
		}
	}
	return ""
}

// Tasks maps <alloc id>/<task> to the lowest process id of that task.
func (s *Site) Tasks() map[string]int {
	out := map[string]int{}
	for _, p := range s.processes() {
		if old, ok := out[p.task]; p.kind == "task" && (!ok || p.pid < old) {
			out[p.task] = p.pid
		}
	}
	return out
}

// Drivers maps driver names to the process ids of an agent's drivers.
func (a *Agent) Drivers() map[string]int {
	out := map[string]int{}
	for _, p := range a.site.processes() {
		if p.kind == "driver" && p.agent == a.Name {
			out[p.driver] = p.pid
		}
	}
	return out
}

// Left returns an error that lists the processes which are neither an agent nor a plugin of a running agent. It
// should be nil when no job runs.
func (s *Site) Left() error {
	var errs []error
	for _, p := range s.processes() {
		if p.kind == "shim" || p.kind == "task" {
			errs = append(errs, fmt.Errorf("process %d is left: %s of %s%s", p.pid, p.kind, p.agent, p.task))
		}
	}
	return errors.Join(errs...)
}

// killAll kills every process of the site until none is left, also the tasks that lack its mark, as databases do.
func (s *Site) killAll() error {
	var left []int
	for range 200 {
		left = nil
		for _, p := range s.processes() {
			left = append(left, p.pid)
		}
		for _, a := range s.agents {
			left = append(left, a.machinePIDs()...)
		}
		if len(left) == 0 {
			return nil
		}
		for _, pid := range left {
			if err := syscall.Kill(pid, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
				return fmt.Errorf("kill %d: %w", pid, err)
			}
		}
		s.thawGroups()
		time.Sleep(pollEvery)
	}
	return fmt.Errorf("processes that do not end: %v", left)
}

// thawGroups lets frozen tasks die. On cgroup v1 a driver freezes a task's group while it kills
// the task, and the group stays frozen if the driver is killed at that moment.
func (s *Site) thawGroups() {
	for _, group := range s.Groups() {
		if strings.HasPrefix(group, "/sys/fs/cgroup/freezer/") {
			_ = os.WriteFile(filepath.Join(group, "freezer.state"), []byte("THAWED"), 0) // the group may be gone
		}
	}
}

// Groups lists the control groups of the site's allocations.
func (s *Site) Groups() []string {
	ours := map[string]bool{}
	for _, dir := range s.allocDirs() {
		ours[filepath.Base(dir)] = true
	}
	var out []string
	for _, pattern := range []string{"/sys/fs/cgroup/*/nomad/*-*.*", "/sys/fs/cgroup/*/nomad/*/*-*.*", "/sys/fs/cgroup/nomad.slice/*/*-*.*"} {
		found, _ := filepath.Glob(pattern) // the patterns are valid
		for _, group := range found {
			if id, _, _ := strings.Cut(filepath.Base(group), "."); ours[id] {
				out = append(out, group)
			}
		}
	}
	return out
}

// allocDirs lists the allocation directories of all agents.
func (s *Site) allocDirs() []string {
	var out []string
	for _, a := range s.agents {
		for _, pattern := range []string{filepath.Join(a.DataDir, "alloc", "*-*"), filepath.Join(s.dir, a.Name, "steppe-dev-*", "alloc", "*-*")} {
			found, err := filepath.Glob(pattern)
			if err != nil {
				s.t.Error(err)
			}
			out = append(out, found...)
		}
	}
	return out
}

// removeGroups removes the cgroups that a killed agent left behind.
func (s *Site) removeGroups() error {
	var errs []error
	for _, dir := range s.Groups() {
		err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
			if err == nil && d.IsDir() && path != dir {
				return syscall.Rmdir(path)
			}
			return err
		})
		if err == nil || errors.Is(err, os.ErrNotExist) {
			err = syscall.Rmdir(dir)
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, fmt.Errorf("control group %s: %w", dir, err))
		}
	}
	return errors.Join(errs...)
}
