package oci

import (
	"errors"
	"fmt"
	"os"

	"github.com/opencontainers/cgroups"
	"github.com/opencontainers/runc/libcontainer/configs"
	"github.com/opencontainers/runc/libcontainer/specconv"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/plugins"
)

// Limits holds a container's resource limits and devices.
type Limits struct {
	Tree      *cgroup.Tree
	Scope     *cgroup.Scope
	Resources *plugins.Resources // nil = no limits
	Devices   []*plugins.DeviceNode
	PIDs      int64 // 0 = no limit
}

// Apply sets devices and resources of cfg. The warnings are for the task's events.
func (l Limits) Apply(cfg *configs.Config) (warnings []string, err error) {
	r := &cgroups.Resources{}
	cfg.Cgroups = &cgroups.Cgroup{Path: l.Scope.Path(), Resources: r}
	for _, d := range specconv.AllowedDevices {
		r.Devices = append(r.Devices, &d.Rule)
		if d.Path != "" {
			cfg.Devices = append(cfg.Devices, d)
		}
	}
	for _, n := range l.Devices {
		d, err := Device(n)
		if err != nil {
			return nil, err
		}
		cfg.Devices = append(cfg.Devices, d)
		r.Devices = append(r.Devices, &d.Rule)
	}
	if l.PIDs > 0 {
		r.PidsLimit = &l.PIDs
	}
	if l.Resources == nil {
		return nil, nil
	}
	l.cpu(r)
	return l.memory(r), nil
}

// memory sets the hard limit to memory_max, or to memory if that is unset. It disables swap, which would only slow
// an oversized task down before it fails.
func (l Limits) memory(r *cgroups.Resources) (warnings []string) {
	res := l.Resources
	switch {
	case res.MemoryMaxMB > res.MemoryMB:
		r.Memory, r.MemoryReservation = res.MemoryMaxMB<<20, res.MemoryMB<<20
		if !l.Tree.KeepsMemory() {
			warnings = append(warnings, fmt.Sprintf("memory = %d is no guarantee on this node: its kernel keeps no memory for tasks with memory_max",
				res.MemoryMB))
		}
	case res.MemoryMB > 0:
		r.Memory = res.MemoryMB << 20
	case res.Linux != nil:
		r.Memory = res.Linux.MemoryLimitBytes
	}
	if r.Memory > 0 && (l.Scope.Version() == cgroup.V2 || l.Tree.Has("memory", "memory.memsw.limit_in_bytes")) {
		r.MemorySwap = r.Memory
	}
	return warnings
}

func (l Limits) cpu(r *cgroups.Resources) {
	shares := l.Resources.CPUShares
	if x := l.Resources.Linux; x != nil {
		if x.CPUShares > 0 {
			shares = x.CPUShares
		}
		if x.CPUQuota > 0 && l.Tree.LimitsCPU() { // otherwise the task starts, and the agent says that its limit does not hold
			r.CpuQuota, r.CpuPeriod = x.CPUQuota, uint64(max(0, x.CPUPeriod))
		}
		r.CpusetCpus = x.CpusetCPUs
	}
	if shares <= 0 {
		return
	}
	if l.Scope.Version() == cgroup.V2 {
		r.CpuWeight = cgroup.WeightOfShares(shares)
	} else {
		r.CpuShares = uint64(max(2, shares))
	}
}

// Usable returns an error that explains why this machine cannot run containers, or nil if it can.
func Usable(driver string, tree *cgroup.Tree) error {
	if os.Geteuid() != 0 {
		return errors.New("the " + driver + " driver needs the agent to run as root")
	}
	if tree.Version() == cgroup.None {
		return errors.New("the " + driver + " driver needs control groups: " + tree.Reason())
	}
	return nil
}

// Fingerprint returns the fingerprint of a container-based driver on this machine.
func Fingerprint(driver string, tree *cgroup.Tree) *plugins.Fingerprint {
	if err := Usable(driver, tree); err != nil {
		return &plugins.Fingerprint{Health: plugins.Undetected, Description: err.Error()}
	}
	yes := true
	groups := tree.Version().String()
	keeps := tree.KeepsMemory()
	filtered := Filtered
	text := "Healthy"
	if !keeps {
		text += "; this kernel cannot reserve the memory of a task that has memory_max (cgroup v2 can)"
	}
	if !filtered {
		text += "; " + Unfiltered
	}
	return &plugins.Fingerprint{
		Health: plugins.Healthy, Description: text,
		Attributes: map[string]plugins.Attribute{
			"driver." + driver:                   {Bool: &yes},
			"driver." + driver + ".cgroups":      {String: &groups},
			"driver." + driver + ".keeps_memory": {Bool: &keeps},
			"driver." + driver + ".seccomp":      {Bool: &filtered},
		},
	}
}
