package oci

import (
	"errors"
	"fmt"
	"os"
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

// filters caches seccomp profiles by capability set. Building one takes a millisecond, and most tasks have the
// same set.
var filters sync.Map

// Filtered reports whether this binary can filter system calls.
const Filtered = libseccomp.Enabled

// Unfiltered is the warning for a binary that was built without seccomp support.
const Unfiltered = "tasks run without a system call filter and cannot gain privileges: this binary was built without the tag seccomp (make build sets it)"

// Filter returns the default seccomp profile of container engines for a set of capabilities, on which some rules
// depend. It covers the machine's architecture and its 32-bit counterpart. It returns nil if the binary lacks
// seccomp support.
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
	first, _ := filters.LoadOrStore(key, f) // staged goes by the pointer
	return first.(*configs.Seccomp), nil
}

// LoadFilter reads a seccomp profile from a file of the node. See Filter for caps.
func LoadFilter(file string, caps []string) (*configs.Seccomp, error) {
	if !Filtered {
		return nil, errors.New(Unfiltered)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("%w: put the profile on every node that may run the task", err)
	}
	profile, err := seccomp.LoadProfile(string(text), &specs.Spec{Process: &specs.Process{Capabilities: &specs.LinuxCapabilities{Bounding: caps}}})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	if profile == nil || profile.DefaultAction == "" || profile.ListenerPath != "" {
		return nil, fmt.Errorf("%s must have a defaultAction, and no listenerPath", file)
	}
	f, err := specconv.SetupSeccomp(profile)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	f.ListenerMetadata = file
	return f, nil
}

// fileOf returns the file of a profile from LoadFilter, or else "". The name is kept in a field that only a listener would read,
// because libcontainer stores that with the container.
func fileOf(profile *configs.Seccomp) string {
	if profile == nil {
		return ""
	}
	return profile.ListenerMetadata
}

// setupCalls are the system calls that libcontainer needs to create a container, beyond those that a task may
// make.
var setupCalls = []string{
	"bpf", "chroot", "clone3", "fsconfig", "fsmount", "fsopen", "keyctl", "mount", "mount_setattr", "move_mount",
	"open_tree", "pivot_root", "setdomainname", "sethostname", "setns", "umount2", "unshare",
}

// stages is a profile split into two filters, which together allow exactly the same calls. libcontainer compiles
// its filter at each start, which takes 8 ms for a whole profile with two architectures. So the large filter is
// compiled once, and loaded before the container is created.
type stages struct {
	early []byte           // the first filter: allows the profile's system calls and setupCalls
	late  *configs.Seccomp // the second filter: denies those setupCalls that the profile denies
}

// staged caches the two-stage form of each profile in filters.
// Compiling takes tens of milliseconds, so tasks that start together wait for one result.
var (
	staged  = map[*configs.Seccomp]*stages{}
	staging sync.Mutex
)

// inStages splits a seccomp profile from Filter into two filters (see stages).
func inStages(profile *configs.Seccomp) (*stages, error) {
	staging.Lock()
	defer staging.Unlock()
	if s := staged[profile]; s != nil {
		return s, nil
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
	staged[profile] = s
	return s, nil
}

// stageFilter replaces the seccomp profile in spec by the two filters that it is split into (see stages).
func stageFilter(spec *entry.Spec) error {
	if spec.Config.Seccomp == nil || len(spec.Config.Hooks) > 0 { // hooks would inherit the early filter, but NVIDIA's must create namespaces
		return nil
	}
	if fileOf(spec.Config.Seccomp) != "" { // it may have any action, and the file may change
		return nil
	}
	s, err := inStages(spec.Config.Seccomp)
	if err != nil {
		return fmt.Errorf("system call filter: %w", err)
	}
	spec.Filter, spec.Config.Seccomp = s.early, s.late
	return nil
}

// loadContainer opens a task's container in order to execute more processes in it. These do not inherit the seccomp filter that
// the launcher loaded, so they get the whole profile instead of only its second half (see stages).
func loadContainer(dir string) (*libcontainer.Container, error) {
	container, err := libcontainer.Load(dir, ContainerID)
	if err != nil {
		return nil, err
	}
	cfg := container.Config()
	if cfg.Seccomp == nil || cfg.Seccomp.DefaultAction != configs.Allow || fileOf(cfg.Seccomp) != "" || !Filtered {
		return container, nil
	}
	whole, err := Filter(cfg.Capabilities.Bounding)
	if err != nil {
		return nil, err
	}
	*cfg.Seccomp = *whole // write through the pointer, because cfg is only a shallow copy
	return container, nil
}
