package settings

import (
	"fmt"
	"strconv"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
)

// resizes reports whether a change sets the CPU or the memory of an instance.
func resizes(c *apps.Change) bool {
	cpu, memory := c.CPU != 0 || c.CPULimit != 0, c.MemoryMB != 0 || c.ReservedMemoryMB != 0
	return cpu || memory
}

func (d *draft) resize(u apps.Unit, c *apps.Change) error {
	switch {
	case !resizes(c):
		return nil
	case c.MemoryMB != 0 && c.MemoryMB < c.ReservedMemoryMB:
		return invalid("the memory limit of %d MB is below the reservation of %d MB: raise the one, or lower the other", c.MemoryMB, c.ReservedMemoryMB)
	case c.ReservedMemoryMB != 0 && verdict.IsDatabase(u.Job):
		return invalid("%s is a database, which uses all the memory that it may: give -memory", u.Name())
	}
	if c.CPU != 0 {
		u.Set(apps.KindCPU, strconv.Itoa(c.CPU))
		d.because("cpu %d MHz", c.CPU)
	}
	if c.CPULimit != 0 {
		u.Set(apps.KindCPULimit, fmt.Sprint(c.CPULimit))
		d.because("cpu limit %g", c.CPULimit)
	}
	if c.MemoryMB != 0 {
		u.Set(apps.KindMemory, strconv.Itoa(c.MemoryMB))
		d.because("memory %d MB", c.MemoryMB)
	}
	if c.ReservedMemoryMB != 0 {
		u.ReserveMemory(c.ReservedMemoryMB)
		d.because("%d MB reserved", c.ReservedMemoryMB)
	}
	return d.checkLargestNode(u, c)
}

// checkLargestNode refuses a size that no node would have even if it were empty. Its release could only fail.
func (d *draft) checkLargestNode(u apps.Unit, c *apps.Change) error {
	var mhz, memoryMB, cores int64
	for n := range d.snap.Nodes(state.Range{}) {
		if n.NodeResources != nil {
			cpu, memory, _ := n.Allocatable()
			mhz, memoryMB, cores = max(mhz, cpu), max(memoryMB, memory), max(cores, int64(n.NodeResources.Cpu.TotalCpuCores))
		}
	}
	const remedy = "ask for less, or add a larger node"
	switch reserved := int64(u.Task.Resources.MemoryMB); {
	case mhz > 0 && int64(c.CPU) > mhz:
		return invalid("no node has %d MHz, and the largest has %d: %s", c.CPU, mhz, remedy)
	case cores > 0 && c.CPULimit > float64(cores):
		return invalid("no node has %g cores, and the largest has %d: %s", c.CPULimit, cores, remedy)
	case memoryMB > 0 && c.MemoryMB+c.ReservedMemoryMB > 0 && reserved > memoryMB:
		return invalid("no node has %d MB of memory, and the largest has %d: %s", reserved, memoryMB, remedy)
	}
	return nil
}
