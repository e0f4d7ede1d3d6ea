package model

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// The bounds of Resources.CPULimit, in cores. The kernel grants no less than a millisecond in a hundred.
const (
	MinCPULimit = 0.01
	MaxCPULimit = 4096
)

// NominalCoreMHz is what a core counts as where no node is known, as in Compose and Kubernetes files. Real cores are faster.
const NominalCoreMHz = 1000

// ConfigMemoryLimit is the key in a container's config of a memory limit that overrides its resources.
const ConfigMemoryLimit = "memory_hard_limit"

// AttrResizes lists the drivers whose tasks a node can resize while they run, separated by spaces.
const AttrResizes = "steppe.resizes"

// Resizes reports whether the node can change the size of a task while it runs.
func (n *Node) Resizes(t *Task) bool {
	return slices.Contains(strings.Fields(n.Attributes[AttrResizes]), t.Driver) && !t.InPod() && !t.configuresLimits()
}

// configuresLimits reports whether the task's limits follow from settings of its config that only its driver can work out.
func (t *Task) configuresLimits() bool {
	if _, known := t.hardLimitMB(); !known {
		return true
	}
	return slices.ContainsFunc([]string{"cpu_hard_limit", "cgroup_v1_override", "cgroup_v2_override"}, func(key string) bool {
		return t.Config[key] != nil && t.Config[key] != false
	})
}

// hardLimitMB returns the memory limit in the task's config, or 0. It is not known if a node has to fill it in.
func (t *Task) hardLimitMB() (mb int64, known bool) {
	value := t.Config[ConfigMemoryLimit]
	if value == nil {
		return 0, true
	}
	n, err := strconv.ParseFloat(fmt.Sprint(value), 64)
	return int64(n), err == nil
}

// UnstatedMemoryMB is what a container of a Compose file, a manifest or source code reserves if it has no size of its own.
const UnstatedMemoryMB = 64

// Unsized reports whether the task has that reservation, and may use more.
func (t *Task) Unsized() bool {
	if t.Resources == nil || t.Resources.MemoryMB != UnstatedMemoryMB {
		return false
	}
	limit, _ := t.hardLimitMB()
	return limit == UnlimitedMemory || limit > UnstatedMemoryMB
}

// HasUnsizedTask reports whether the group, which may be nil, has one.
func (g *TaskGroup) HasUnsizedTask() bool {
	return g != nil && slices.ContainsFunc(g.Tasks, (*Task).Unsized)
}

// MeasuredMB returns the memory that the allocation counts as beyond its reservation.
func (a *Allocation) MeasuredMB() int64 {
	if a.AllocatedResources == nil {
		return 0
	}
	return a.AllocatedResources.Shared.MeasuredMB
}

// AskedMemoryLimitMB returns the memory limit that the task asks for, before the servers cap it, or UnlimitedMemory.
func (t *Task) AskedMemoryLimitMB() int64 {
	asked := AllocatedMemoryResources{MemoryMB: int64(t.Resources.MemoryMB)}
	if hard, _ := t.hardLimitMB(); hard == 0 {
		asked.MemoryMaxMB = int64(t.Resources.MemoryMaxMB)
	}
	return t.MemoryLimitMB(asked)
}

// MemoryLimitMB returns the most memory that a built-in driver lets the task use with a grant, or UnlimitedMemory.
func (t *Task) MemoryLimitMB(granted AllocatedMemoryResources) int64 {
	hard, _ := t.hardLimitMB()
	switch hard = footprint.CapMemory(hard, granted.MemoryMaxMB); {
	case hard < 0, t.Driver == footprint.RawExec:
		return UnlimitedMemory
	case hard > 0:
		return hard
	}
	return max(granted.MemoryMB, granted.MemoryMaxMB)
}

// LimitsCPU reports whether a task of the group has a CPU limit.
func (g *TaskGroup) LimitsCPU() bool {
	return g != nil && slices.ContainsFunc(g.Tasks, func(t *Task) bool { return t != nil && t.Resources != nil && t.Resources.CPULimit != 0 })
}

func (v *validator) limits(p Path, r *Resources) {
	inRange := r.CPULimit >= MinCPULimit && r.CPULimit <= MaxCPULimit
	switch {
	case r.CPULimit == 0:
	case !inRange:
		v.add(p.Attr("cpu_limit"), "it counts cores, as in 1.5", "must be %g to %d, but is %g", MinCPULimit, MaxCPULimit, r.CPULimit)
	case r.CPULimit < float64(r.Cores):
		v.add(p.Attr("cpu_limit"), "raise it, or reserve fewer cores", "must be at least cores (%d), but is %g", r.Cores, r.CPULimit)
	}
	v.amount(p.Attr("disk_mbps"), r.DiskMBps, 0, "MB a second")
	v.amount(p.Attr("network_mbits"), r.NetworkMbits, 0, "Mbit a second")
}
