package oci

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/moby/profiles/seccomp"
	"github.com/opencontainers/runc/libcontainer"
	"github.com/opencontainers/runc/libcontainer/configs"
	libseccomp "github.com/opencontainers/runc/libcontainer/seccomp"
	"github.com/opencontainers/runc/libcontainer/specconv"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/steppe-project/steppe/drivers/entry"
)

// filters remembers profiles by their inputs: reading one takes a millisecond,
// and tasks rarely differ in them.
var filters sync.Map

// Filtered tells whether this binary can filter system calls.
const Filtered = libseccomp.Enabled

// Unfiltered says what a binary without the filter means, and how to get one.
const Unfiltered = "tasks run without a system call filter and cannot gain privileges: this binary was built without the tag seccomp (make build sets it)"

// Filter is the profile that container engines use by default; some of
// its rules depend on the capabilities that the task may have. It allows system
// calls of the machine's own architecture and of its 32-bit sibling. It is nil if
// the binary has none.
func Filter(caps []string) (*configs.Seccomp, error) {
	if !Filtered {
		return nil, nil
	}
	key := strings.Join(caps, ",")
	if f, ok := filters.Load(key); ok {
		return f.(*configs.Seccomp), nil
	}
	profile, err := seccomp.GetDefaultProfile(&specs.Spec{
		Process: &specs.Process{Capabilities: &specs.LinuxCapabilities{Bounding: caps}},
	})
	if err != nil {
		return nil, err
	}
	profile.Architectures = slices.DeleteFunc(profile.Architectures, func(a specs.Arch) bool { return a == specs.ArchX32 })
	f, err := specconv.SetupSeccomp(profile)
	if err != nil {
		return nil, err
	}
	filters.Store(key, f)
	return f, nil
}

// setupCalls are what libcontainer needs to make a container, beyond what a task may call.
var setupCalls = []string{
	"bpf", "chroot", "clone3", "fsconfig", "fsmount", "fsopen", "keyctl", "mount", "mount_setattr", "move_mount",
	"open_tree", "pivot_root", "setdomainname", "sethostname", "setns", "umount2", "unshare",
}

// stages are a profile in two filters, which together allow exactly what it allows.
// libcontainer compiles its filter at each start, and a whole profile of two architectures
// takes 8 ms. So the large part is compiled once, and loaded before the container is made.
type stages struct {
	early []byte           // the profile, and setupCalls besides
	late  *configs.Seccomp // everything but those setupCalls that the profile denies
}

// staged remembers the stages of the profiles in filters.
var staged sync.Map

// inStages splits a profile that Filter has returned.
func inStages(profile *configs.Seccomp) (*stages, error) {
	if s, ok := staged.Load(profile); ok {
		return s.(*stages), nil
	}
	early := *profile
	early.Syscalls = slices.DeleteFunc(slices.Clone(profile.Syscalls), func(c *configs.Syscall) bool { return slices.Contains(setupCalls, c.Name) })
	late := &configs.Seccomp{DefaultAction: configs.Allow, Architectures: profile.Architectures, Flags: profile.Flags}
	for _, name := range setupCalls {
		early.Syscalls = append(early.Syscalls, &configs.Syscall{Name: name, Action: configs.Allow})
		rule := &configs.Syscall{Name: name, Action: profile.DefaultAction, ErrnoRet: profile.DefaultErrnoRet}
		for _, own := range profile.Syscalls {
			if own.Name == name && len(own.Args) == 0 {
				rule = own
			}
		}
		late.Syscalls = append(late.Syscalls, rule)
	}
	code, err := compile(&early)
	if err != nil {
		return nil, err
	}
	s := &stages{early: code, late: late}
	staged.Store(profile, s)
	return s, nil
}

// stageFilter replaces the profile of a start by its stages.
func stageFilter(spec *entry.Spec) error {
	if spec.Config.Seccomp == nil {
		return nil
	}
	s, err := inStages(spec.Config.Seccomp)
	if err != nil {
		return fmt.Errorf("system call filter: %w", err)
	}
	spec.Filter, spec.Config.Seccomp = s.early, s.late
	return nil
}

// loadContainer opens a task's container for further processes. These do not inherit the
// early stage of its filter, so they get the whole profile instead of the late one.
func loadContainer(dir string) (*libcontainer.Container, error) {
	container, err := libcontainer.Load(dir, ContainerID)
	if err != nil {
		return nil, err
	}
	cfg := container.Config()
	if cfg.Seccomp == nil || cfg.Seccomp.DefaultAction != configs.Allow || !Filtered {
		return container, nil
	}
	whole, err := Filter(cfg.Capabilities.Bounding)
	if err != nil {
		return nil, err
	}
	*cfg.Seccomp = *whole // cfg is a shallow copy
	return container, nil
}
