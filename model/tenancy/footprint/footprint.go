// Package footprint determines what a task of a built-in driver takes from its node: the access it needs to the
// node's network, processes, devices, paths and capabilities, and any memory limit in its config.
//
// Namespace rules, quotas, the scheduler and the drivers all call Of, so they cannot
// disagree about a setting. Servers pass the config block as the job has it, where a value
// with ${...} is not known yet. The driver asks again with the interpolated block.
//
// The replicated state machine depends on a Footprint's network and memory. Any change to how these are computed must be gated
// by a feature level, or servers could diverge.
//
//	f := footprint.Of(footprint.Task{Driver: "docker", Config: config})
//	for _, take := range f.Lacking(permissions) { ... }
package footprint

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/internal/seq"
)

// The built-in drivers, by their main names.
const (
	Container = "container"
	Exec      = "exec"
	RawExec   = "raw_exec"
)

// Driver maps an alias of a built-in driver to its main name. Any other name is returned unchanged.
func Driver(name string) string {
	if name == "docker" || name == "podman" || name == CRI {
		return Container
	}
	return name
}

// Network modes, as job files write them.
const (
	HostNetwork   = "host"
	BridgeNetwork = "bridge"
	NoNetwork     = "none"
)

// Unlimited is the MemoryMB of a task whose memory has no known limit.
const Unlimited = math.MaxInt64

// CapMemory returns the memory_hard_limit that a container gets: no more than the memory_max that the servers have
// granted, if any. Where the namespace or the node pool forbids oversubscription, the granted memory_max equals memory.
func CapMemory(hardMB, grantedMB int64) int64 {
	exceeds := hardMB < 0 || hardMB > grantedMB
	if grantedMB > 0 && exceeds {
		return grantedMB
	}
	return hardMB
}

// DefaultProcesses is the most processes, threads included, that a task has unless its agent says otherwise.
const DefaultProcesses = 8192

// Task holds the task settings from which Of determines the host access that the task needs.
type Task struct {
	Driver string
	// Config is the config block, in any shape that HCL, JSON or msgpack give it.
	Config map[string]any
	// Defaults are the agent's values for settings that Config lacks, such as pid_mode.
	Defaults map[string]string
	// User is "name" or "name:group". When a driver calls Of, both are numeric ids.
	User string
	// Network is the mode of the group's network, "" if it names none. On a node it is
	// the network that the task has been given.
	Network string
	// OnNode is set if all ${...} references have been interpolated.
	OnNode bool
}

// Kind is a category of access that a task can have to its node.
type Kind int

// The kinds of access that a task can have to its node.
const (
	Machine       Kind = iota // the whole machine
	Processes                 // the node's process namespace
	Namespaces                // the node's IPC or UTS namespace
	Traffic                   // the network packets of other tasks and of the node
	Devices                   // device nodes
	Paths                     // files and mounts outside of the allocation
	Capabilities              // Linux capabilities
	Protection                // exemptions from the system call filter, AppArmor and masked paths
	ControlGroups             // other control groups, or write access to its own
	Priority                  // precedence over other tasks in the kernel
)

// Take is one kind of host access that a task requires.
type Take struct {
	Kind Kind
	// Setting is the job file setting that requires this access.
	Setting string
	// Needs is the permission that the node's agent must give.
	Needs Permission
	// Optional is set if the task runs without this access when the permission is missing.
	Optional bool
	// Implied is set if the access is a default of the driver, which the job did not ask for.
	Implied bool
	// Uncertain is set if the access depends on a ${...} reference, so that only the node can decide.
	Uncertain bool
	// WasExempt is set if Steppe 0.1 allowed this access without a permission, so that a stored job may have it unseen.
	WasExempt bool
}

// Footprint is all the host access that a task requires, apart from its resources block.
type Footprint struct {
	// Network is the task's network mode. If it depends on a variable that only the node can resolve, HostNetwork is assumed.
	Network string
	// NetworkCause says why the task has that network.
	NetworkCause string
	// MemoryMB is a memory limit that replaces that of the resources block; 0 for none.
	MemoryMB int64
	// MemoryCause names the driver setting that MemoryMB comes from.
	MemoryCause string
	// ManyProcesses is the pids_limit setting if it asks for more than DefaultProcesses, else "".
	ManyProcesses string
	Takes         []Take
}

// Of returns the host access that a task needs: network, devices, paths, capabilities and so on. For a third-party driver, only
// the network is known.
func Of(t Task) Footprint {
	r := &reading{task: t}
	r.Network = cmp.Or(t.Network, HostNetwork)
	r.NetworkCause = "its group's network"
	if t.Network == "" {
		r.NetworkCause = `its group has no network { mode = "bridge" }`
	}
	d := drivers[Driver(t.Driver)]
	if d == nil {
		return r.Footprint
	}
	d.always(r)
	if n, err := strconv.ParseFloat(text(t.Config["pids_limit"]), 64); err == nil && (n < 0 || n > DefaultProcesses) {
		r.ManyProcesses = fmt.Sprintf("pids_limit = %.0f", n)
	}
	for _, s := range d.settings {
		value := t.Config[s.name]
		if fallback := t.Defaults[s.name]; fallback != "" && (value == nil || value == "") {
			value = fallback
		}
		if value != nil {
			s.read(r, s.name, value)
		}
	}
	return r.Footprint
}

// Has reports whether the task requires, or may require, one of the given kinds of access.
func (f Footprint) Has(kinds ...Kind) bool {
	return slices.ContainsFunc(f.Takes, func(t Take) bool { return slices.Contains(kinds, t.Kind) })
}

// Lacking returns the access that the task requires and the node's permissions do not allow.
func (f Footprint) Lacking(p Permissions) []Take {
	return seq.Select(f.Takes, func(t Take) bool { return !p.Allow(t.Needs) })
}

// Classified reports whether this package accounts for a built-in driver's setting: either Of checks it for host access, or it
// is listed as harmless. A setting inside a block is written "block.name".
func Classified(driver, setting string) bool {
	d := drivers[Driver(driver)]
	return d != nil && (slices.Contains(d.harmless, setting) || slices.ContainsFunc(d.settings, func(s takingSetting) bool {
		return s.name == setting || slices.ContainsFunc(s.inner, func(inner string) bool { return s.name+"."+inner == setting })
	}))
}
