package model

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
)

// Public returns the allocation as the HTTP API sends it. It adds the older forms of the resources,
// and fills the pointers that existing clients dereference unchecked.
func (a *Allocation) Public() any {
	shown := *a
	shown.AllocatedResources = cmp.Or(a.AllocatedResources, &AllocatedResources{})
	shown.Metrics = cmp.Or(a.Metrics, &AllocationMetric{})
	shown.NetworkStatus = cmp.Or(a.NetworkStatus, &AllocNetworkStatus{})
	grant := shown.AllocatedResources
	shared := Resources{DiskMB: int(grant.Shared.DiskMB), Networks: grant.Shared.Networks}
	total := shared
	tasks := make(map[string]Resources, len(grant.Tasks))
	for _, name := range seq.SortedKeys(grant.Tasks) {
		t := grant.Tasks[name]
		r := Resources{
			CPU: int(t.Cpu.CpuShares), Cores: len(t.Cpu.ReservedCores),
			MemoryMB: int(t.Memory.MemoryMB), MemoryMaxMB: int(t.Memory.MemoryMaxMB), Networks: t.Networks,
		}
		tasks[name] = r
		total.CPU += r.CPU
		total.Cores += r.Cores
		total.MemoryMB += r.MemoryMB
		total.MemoryMaxMB += max(r.MemoryMaxMB, r.MemoryMB)
		total.Networks = slices.Concat(total.Networks, r.Networks)
	}
	return struct {
		*Allocation
		Resources, SharedResources Resources
		TaskResources              map[string]Resources
	}{&shown, total, shared, tasks}
}

// Public returns the node as the HTTP API sends it, with the older forms of its resources.
// SecretID is present and always empty.
func (n *Node) Public() any {
	shown := *n
	shown.NodeResources = cmp.Or(n.NodeResources, &NodeResources{})
	shown.ReservedResources = cmp.Or(n.ReservedResources, &NodeReservedResources{})
	all, kept := shown.NodeResources, shown.ReservedResources
	return struct {
		*Node
		SecretID            string
		Resources, Reserved Resources
	}{
		Node:      &shown,
		Resources: Resources{CPU: int(all.Cpu.CpuShares), MemoryMB: int(all.Memory.MemoryMB), DiskMB: int(all.Disk.DiskMB), Networks: all.Networks},
		Reserved:  Resources{CPU: int(kept.Cpu.CpuShares), MemoryMB: int(kept.Memory.MemoryMB), DiskMB: int(kept.Disk.DiskMB)},
	}
}
