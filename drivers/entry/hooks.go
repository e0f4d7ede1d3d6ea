package entry

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/opencontainers/runc/libcontainer/configs"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/shim"
)

const (
	// hookTimeout is the timeout for a hook that does not set its own.
	hookTimeout = 30 * time.Second
	// hookGrace is how long a start may take beyond the timeouts of its hooks.
	hookGrace = 30 * time.Second
	hookPath  = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
)

// giveDevicesToUser lets a task that is not root open its devices, whatever their mode on the machine.
func (s *Spec) giveDevicesToUser() {
	for _, d := range s.Config.Devices {
		if slices.Contains(s.UserDevices, d.Path) {
			d.Uid = uint32(s.UID)
			d.Gid = uint32(s.GID)
		}
	}
}

// prepareHooks gives the container's hooks what an OCI runtime would: a bundle whose config.json names the root
// file system. The caller must call done when the hooks have run.
func (s *Spec) prepareHooks(report *shim.Report) (done func(), err error) {
	if len(s.Config.Hooks) == 0 {
		return func() {}, nil
	}
	bundle, err := json.Marshal(specs.Spec{
		Version: specs.Version, Root: &specs.Root{Path: s.Config.Rootfs, Readonly: s.Config.Readonlyfs},
		Process: &specs.Process{Cwd: s.Cwd, User: specs.User{UID: uint32(s.UID), GID: uint32(s.GID)}}, Linux: &specs.Linux{},
	})
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(s.Root, "config.json"), bundle, 0o600); err != nil {
		return nil, err
	}
	// Hooks run as root on the host, so the job must not influence them. Drop the job's labels, which could name another
	// bundle. Also give each hook its own environment, or it would inherit the job's PATH.
	s.Config.Labels = []string{"bundle=" + s.Root}
	limit := hookGrace
	var programs []string
	for _, list := range s.Config.Hooks {
		for _, h := range list {
			command := h.(configs.CommandHook).Command // safe: hooks decoded from JSON always have this type
			limit += completeHook(command)
			programs = append(programs, command.Path)
		}
	}
	slices.Sort(programs)
	// An overall timeout is needed: libcontainer kills a hook that times out, but then waits for any child that inherited the hook's output.
	timer := time.AfterFunc(limit, func() {
		report.Failed(fmt.Errorf("the container did not start: a hook of its devices (%s), or a child of it, has not ended within %v",
			strings.Join(slices.Compact(programs), ", "), limit))
		_ = unix.Kill(-os.Getpid(), unix.SIGKILL) // kills the hooks too, which are in the launcher's process group
	})
	return func() { timer.Stop() }, nil
}

// completeHook fills in a hook's defaults, and returns its timeout.
func completeHook(c *configs.Command) time.Duration {
	if !slices.ContainsFunc(c.Env, func(kv string) bool { return strings.HasPrefix(kv, "PATH=") }) {
		c.Env = append(c.Env, hookPath)
	}
	if c.Timeout == nil {
		c.Timeout = new(hookTimeout)
	}
	return *c.Timeout
}
