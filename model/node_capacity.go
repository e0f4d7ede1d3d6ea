package model

// Allocatable is what a node offers to tasks: MHz, MB, MB.
func (n *Node) Allocatable() (cpu, memory, disk int64) {
	if r := n.NodeResources; r != nil {
		cpu, memory, disk = r.Cpu.CpuShares, r.Memory.MemoryMB, r.Disk.DiskMB
	}
	if r := n.ReservedResources; r != nil {
		// Reserved cores are another way to say reserved MHz: the larger counts.
		cpu -= max(int64(r.Cpu.CpuShares), int64(len(r.Cpu.ReservedCpuCores))*n.CoreMHz())
		memory -= int64(r.Memory.MemoryMB)
		disk -= int64(r.Disk.DiskMB)
	}
	return max(cpu, 0), max(memory, 0), max(disk, 0)
}

// CoreMHz is the speed of one core; derived where the node does not say.
func (n *Node) CoreMHz() int64 {
	if n.NodeResources == nil {
		return 0
	}
	c := n.NodeResources.Cpu
	if c.CoreMHz > 0 || c.TotalCpuCores == 0 {
		return c.CoreMHz
	}
	return c.CpuShares / int64(c.TotalCpuCores)
}
