package place

import "github.com/steppe-project/steppe/model"

// Resized returns the resources that an instance holds, with the CPU, memory and disk that its group now asks for. Its ports, cores and
// devices stay. It returns nil if the instance holds nothing for one of the tasks.
func (b *Board) Resized(held *model.AllocatedResources, a *Ask) *model.AllocatedResources {
	if held == nil {
		return nil
	}
	grant := b.newGrant(a, nil)
	grant.Shared.Ports, grant.Shared.Networks = held.Shared.Ports, held.Shared.Networks
	for name, t := range grant.Tasks {
		has := held.Tasks[name]
		if has == nil {
			return nil
		}
		t.Networks, t.Devices = has.Networks, has.Devices
		if len(has.Cpu.ReservedCores) > 0 {
			t.Cpu = has.Cpu
		}
	}
	return grant
}

// Lacks returns the resource of which an allocation's node has too little to give it another grant, or "".
func (b *Board) Lacks(a *model.Allocation, grant *model.AllocatedResources) string {
	was, is := DemandOf(a.AllocatedResources), DemandOf(grant)
	c, i := b.fleet.at(b.fleet.ensure(a.NodeID))
	return c.fitAmounts(i, is.CPU-was.CPU, is.Memory-was.Memory, is.Disk-was.Disk)
}

// Grow is like Resize, but gives back nothing that the grant has less of.
func (b *Board) Grow(a *model.Allocation, grant *model.AllocatedResources) {
	was, is := DemandOf(a.AllocatedResources), DemandOf(grant)
	is.CPU, is.Memory, is.Disk = max(is.CPU, was.CPU), max(is.Memory, was.Memory), max(is.Disk, was.Disk)
	b.fleet.book(a.NodeID, &was, -1)
	b.fleet.book(a.NodeID, &is, 1)
}

// Resize books a grant in place of an allocation's resources. The caller must have checked that it fits.
func (b *Board) Resize(a *model.Allocation, grant *model.AllocatedResources) {
	b.fleet.Remove(a.NodeID, a.AllocatedResources)
	b.fleet.Place(a.NodeID, grant)
}
