package place

import (
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/place/device"
	"github.com/steppe-project/steppe/sched/place/inuse"
)

// Demand is the total of the resources that an allocation uses on its node, with CPU in MHz and sizes in MB. All
// tasks of the group count for the allocation's whole life.
type Demand struct {
	CPU    int64
	Memory int64
	Disk   int64
	// Measured is the part of Memory that is in use beyond the reservation.
	Measured int64
	Ports    []model.PortMapping // excludes ports that are set to ignore collisions
	Cores    []uint16
	// Devices holds device keys, as defined by package device.
	Devices []string
}

// DemandOf sums the resources assigned to an allocation. It returns zero for nil.
func DemandOf(grant *model.AllocatedResources) Demand {
	var d Demand
	if grant == nil {
		return d
	}
	d.Disk, d.Memory, d.Measured = grant.Shared.DiskMB, grant.Shared.MeasuredMB, grant.Shared.MeasuredMB
	for _, t := range grant.Tasks {
		d.CPU += t.Cpu.CpuShares
		d.Memory += t.Memory.MemoryMB
		d.Cores = append(d.Cores, t.Cpu.ReservedCores...)
		d.Devices = device.AppendKeys(d.Devices, t)
	}
	slices.Sort(d.Cores)
	slices.Sort(d.Devices)
	for _, p := range grant.Shared.Ports {
		if !p.IgnoreCollision {
			d.Ports = append(d.Ports, p)
		}
	}
	return d
}

// Equal reports whether two sets of allocated resources occupy the same resources on a node.
func Equal(a, b *model.AllocatedResources) bool {
	if a == b {
		return true
	}
	x, y := DemandOf(a), DemandOf(b)
	return x.CPU == y.CPU && x.Memory == y.Memory && x.Measured == y.Measured && x.Disk == y.Disk &&
		slices.Equal(x.Ports, y.Ports) && slices.Equal(x.Cores, y.Cores) && slices.Equal(x.Devices, y.Devices)
}

// coreUse counts how many allocations reserve a core.
type coreUse = inuse.Use[uint16]

// exclusive lists the ports, cores and devices in use on a node. Many allocations use none of them. A value is
// never modified, only replaced.
type exclusive struct {
	ports   []inuse.Port
	cores   []coreUse
	devices []device.Use
}

// bookExclusive returns a copy of used with a demand added (if sign is 1) or removed (if it is -1), or nil if
// nothing remains in use.
func bookExclusive(used *exclusive, d *Demand, sign int) *exclusive {
	var out exclusive
	if used != nil {
		out = *used
	}
	if len(d.Ports) > 0 {
		out.ports = inuse.BookPorts(out.ports, d.Ports, sign)
	}
	if len(d.Cores) > 0 {
		out.cores = inuse.Book(out.cores, d.Cores, sign)
	}
	if len(d.Devices) > 0 {
		out.devices = inuse.Book(out.devices, d.Devices, sign)
	}
	if out.ports == nil && out.cores == nil && out.devices == nil {
		return nil
	}
	return &out
}
