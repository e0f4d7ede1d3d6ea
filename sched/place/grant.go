package place

import (
	"math/rand/v2"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/sched/place/device"
	"github.com/steppe-project/steppe/sched/place/numa"
)

// grant assigns cores, devices and ports to an instance on a node where it fits. It returns nil if the instance
// needs none of them, and can use the resources from Board.Shared.
func (b *Board) grant(row int32, a *Ask) *model.AllocatedResources {
	if !a.needsOwnGrant() {
		return nil
	}
	c, i := b.fleet.at(row)
	info := c.info[i]
	g := b.newGrant(a, info)
	if len(a.numaAsks) > 0 {
		for k, got := range numa.Assign(info.numaNodes, info.cores, c.cores(i), a.numaAsks) {
			g.Tasks[a.numaAsks[k].Task].Cpu.ReservedCores = got
		}
	} else if a.Cores > 0 {
		cores := numa.Lowest(info.cores, c.cores(i), a.Cores)
		for _, t := range a.Group.Tasks {
			if t.Resources == nil || t.Resources.Cores == 0 {
				continue
			}
			n := min(t.Resources.Cores, len(cores))
			g.Tasks[t.Name].Cpu.ReservedCores = cores[:n:n]
			cores = cores[n:]
		}
	}
	if len(a.Devices) > 0 {
		// The ask fits on this row, so the assignment cannot fail.
		granted, _ := device.Assign(info.devices, c.devices(i), a.Devices)
		for _, d := range granted {
			g.Tasks[d.Task].Devices = append(g.Tasks[d.Task].Devices, d.Device)
		}
	}
	if len(a.Ports) > 0 {
		// The ask fits on this row, so the assignment cannot fail.
		ports, _ := assignPorts(info, c.ports(i), b.need(a).nodePorts, a.Ports, b.rng.IntN)
		g.Shared.Ports = ports
		g.Shared.Networks = networks(a.Group.Networks, "", ports)
		for _, t := range a.Group.Tasks {
			if t.Resources != nil && len(t.Resources.Networks) > 0 {
				g.Tasks[t.Name].Networks = networks(t.Resources.Networks, t.Name, ports)
			}
		}
	}
	return g
}

// newGrant returns the part of the allocated resources that is the same for all instances. info is used to convert
// cores to MHz, and may be nil if no cores are requested.
func (b *Board) newGrant(a *Ask, info *nodeInfo) *model.AllocatedResources {
	g := &model.AllocatedResources{
		Tasks:  make(map[string]*model.AllocatedTaskResources, len(a.Group.Tasks)),
		Shared: model.AllocatedSharedResources{DiskMB: a.Disk, MeasuredMB: a.measured},
	}
	for _, t := range a.Group.Tasks {
		r := t.Resources
		if r == nil {
			r = &model.Resources{}
		}
		got := &model.AllocatedTaskResources{}
		got.Cpu.CpuShares = int64(r.CPU)
		if r.Cores > 0 && info != nil {
			got.Cpu.CpuShares = int64(r.Cores) * info.coreMHz
		}
		got.Memory.MemoryMB = int64(r.MemoryMB)
		if b.set.Oversubscribe {
			got.Memory.MemoryMaxMB = int64(r.MemoryMaxMB)
		} else if b.set.CapMemory && tenancy.Footprint(a.Group, t).MemoryMB > got.Memory.MemoryMB {
			got.Memory.MemoryMaxMB = got.Memory.MemoryMB
		}
		g.Tasks[t.Name] = got
	}
	if len(a.Ports) == 0 {
		g.Shared.Networks = a.Group.Networks
	}
	return g
}

// networks returns a copy of the requested networks with the granted addresses and ports filled in. task names the
// task that requested them, or is "" for the group.
func networks(asked []*model.NetworkResource, task string, ports []model.PortMapping) []*model.NetworkResource {
	granted := make(map[string]model.PortMapping, len(ports))
	for _, p := range ports {
		if p.Task == task {
			granted[p.Label] = p
		}
	}
	out := make([]*model.NetworkResource, 0, len(asked))
	for _, n := range asked {
		got := *n
		got.ReservedPorts = fill(n.ReservedPorts, granted, &got.IP)
		got.DynamicPorts = fill(n.DynamicPorts, granted, &got.IP)
		out = append(out, &got)
	}
	return out
}

func fill(ports []model.Port, granted map[string]model.PortMapping, ip *string) []model.Port {
	if len(ports) == 0 {
		return nil
	}
	out := make([]model.Port, len(ports))
	for i, p := range ports {
		m := granted[p.Label]
		p.Value, p.To = m.Value, m.To
		out[i] = p
		if *ip == "" {
			*ip = m.HostIP
		}
	}
	return out
}

// newRand returns the random number generator for one scheduling decision.
func newRand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 0x9e3779b97f4a7c15)) }
