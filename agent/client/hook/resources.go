package hook

import (
	"context"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// megabyte is the unit of memory and log sizes in job files.
const megabyte = 1 << 20

// resources passes the allocated CPU, memory and ports to the driver.
func resources(_ context.Context, b *Build) error {
	granted := b.granted()
	r := &plugins.Resources{
		CPUShares: granted.Cpu.CpuShares, MemoryMB: granted.Memory.MemoryMB, MemoryMaxMB: granted.Memory.MemoryMaxMB,
		Linux: &plugins.LinuxResources{
			CPUShares: granted.Cpu.CpuShares, CpusetCPUs: model.FormatCores(granted.Cpu.ReservedCores),
			MemoryLimitBytes: granted.Memory.MemoryMB * megabyte,
		},
	}
	if total := b.Node.NodeResources; total != nil && total.Cpu.CpuShares > 0 {
		r.Linux.PercentTicks = float64(granted.Cpu.CpuShares) / float64(total.Cpu.CpuShares)
	}
	if asked := b.Task.Resources; asked != nil && asked.CPULimit > 0 { // from the start, because runtimes size their thread pools by it
		r.Linux.CPUQuota, r.Linux.CPUPeriod = cgroup.CPUQuota(asked.CPULimit), cgroup.CPUPeriod
	}
	r.Linux.CpusetCgroup = b.cpusetGroup(len(granted.Cpu.ReservedCores) > 0)
	for _, p := range b.ports() {
		r.Ports = append(r.Ports, plugins.PortMapping{Label: p.Label, Value: p.Value, To: p.To, HostIP: p.HostIP})
	}
	b.Config.Resources = r
	b.Config.User = b.Env.Replace(b.Task.User)
	return nil
}

// cpusetGroup returns the control group in which drivers look for the task's cores. Existing drivers hard-code these cgroup names.
func (b *Build) cpusetGroup(reserved bool) string {
	scope := b.Alloc.ID + "." + b.Task.Name
	switch b.Node.Attributes["os.cgroups.version"] {
	case "2":
		slice := "share.slice"
		if reserved {
			slice = "reserve.slice"
		}
		return "/sys/fs/cgroup/nomad.slice/" + slice + "/" + scope + ".scope"
	case "1":
		if reserved {
			return "/sys/fs/cgroup/cpuset/nomad/reserve/" + scope
		}
		return "/sys/fs/cgroup/cpuset/nomad/share"
	}
	return ""
}

// granted returns the resources allocated to the task, or the requested ones if the allocation lists none.
func (b *Build) granted() *model.AllocatedTaskResources {
	if b.Alloc.AllocatedResources != nil {
		if t := b.Alloc.AllocatedResources.Tasks[b.Task.Name]; t != nil {
			return t
		}
	}
	t := &model.AllocatedTaskResources{}
	if asked := b.Task.Resources; asked != nil {
		t.Cpu.CpuShares = int64(asked.CPU)
		t.Memory.MemoryMB, t.Memory.MemoryMaxMB = int64(asked.MemoryMB), int64(asked.MemoryMaxMB)
	}
	return t
}

// ports returns the allocation's ports.
func (b *Build) ports() []model.PortMapping {
	if b.Alloc.AllocatedResources == nil {
		return nil
	}
	return b.Alloc.AllocatedResources.Shared.Ports
}
