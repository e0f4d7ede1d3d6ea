package place

import (
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/place/device"
	"github.com/steppe-project/steppe/sched/place/inuse"
	"github.com/steppe-project/steppe/sched/place/numa"
)

// The resource dimensions in which a node can be exhausted. A static port is reported as "ports <number>", and a
// device as "device <name>".
const (
	DimCPU          = "cpu"
	DimCores        = "cores"
	DimMemoryNode   = "cores of one NUMA node"
	DimMemory       = "memory"
	DimDisk         = "disk"
	DimAllocs       = "max allocations"
	DimDynamicPorts = "dynamic ports"
	dimPort         = "ports "
	dimDevice       = "device "
)

// need is what must be free on a node. It is built either from a group's requirements, whose ports, cores and devices are still
// to be chosen, or from an allocation's resources, where they are already assigned.
type need struct {
	cpu, memory, disk int64
	cores             int // number of cores still to be chosen
	numaAsks          []numa.Ask
	coreIDs           []uint16 // cores that are already assigned
	ports             []PortAsk
	nodePorts         map[int]bool        // node ports of services, which must not be chosen
	granted           []model.PortMapping // ports that are already assigned
	devices           []device.Ask        // devices still to be chosen
	deviceKeys        []string            // devices that are already assigned
	plain             bool                // only CPU, memory and disk are needed
	// measured is the part of memory that is not reserved. With byReservation, neither that nor the like of other instances counts.
	measured      int64
	byReservation bool
}

func (b *Board) need(a *Ask) need {
	if len(a.Ports) > 0 && b.nodePorts == nil && b.fleet.services != nil {
		b.nodePorts = b.fleet.services.NodePorts()
	}
	return need{cpu: a.CPU, memory: a.Memory, disk: a.Disk, cores: a.Cores, numaAsks: a.numaAsks, ports: a.Ports,
		nodePorts: b.nodePorts, devices: a.Devices, plain: !a.needsOwnGrant(), measured: a.measured, byReservation: a.Job.OnEveryNode()}
}

func (d *Demand) need() need {
	return need{cpu: d.CPU, memory: d.Memory, disk: d.Disk, coreIDs: d.Cores, granted: d.Ports, deviceKeys: d.Devices,
		plain: len(d.Cores)+len(d.Ports)+len(d.Devices) == 0, measured: d.Measured}
}

// fit returns the first resource of which a node has too little free, or "" if everything fits.
func (c *chunk) fit(i int, n *need) string {
	cpu := n.cpu
	if n.cores > 0 {
		if cores := c.info[i].cores; len(cores)-numa.InUse(cores, c.cores(i)) < n.cores {
			return DimCores // report the lack of cores, not of the CPU that they account for
		}
		cpu += int64(n.cores) * c.info[i].coreMHz
	}
	memory := n.memory
	if n.byReservation && memory-n.measured <= c.freeMemory[i]+c.measured[i] {
		memory = 0
	}
	if lack := c.fitAmounts(i, cpu, memory, n.disk); lack != "" {
		return lack
	}
	if limit := c.limit[i]; limit > 0 && int(c.allocs[i]) >= limit {
		return DimAllocs
	}
	if n.plain {
		return ""
	}
	info := c.info[i]
	if len(n.numaAsks) > 0 && numa.Assign(info.numaNodes, info.cores, c.cores(i), n.numaAsks) == nil {
		return DimMemoryNode
	}
	for _, id := range n.coreIDs {
		if !slices.Contains(info.cores, id) {
			return DimCores
		}
		if inuse.Has(c.cores(i), id) {
			return DimCores
		}
	}
	if len(n.ports) > 0 {
		if _, lack := assignPorts(info, c.ports(i), n.nodePorts, n.ports, nil); lack != "" {
			return lack
		}
	}
	if lack := fitGranted(info, c.ports(i), n.granted); lack != "" || len(n.devices) == 0 && len(n.deviceKeys) == 0 {
		return lack
	}
	lack := device.Fits(info.devices, c.devices(i), n.devices)
	if lack == "" {
		lack = device.Granted(info.devices, c.devices(i), n.deviceKeys)
	}
	if lack != "" {
		return dimDevice + lack
	}
	return ""
}

// fitAmounts is fit for CPU, memory and disk alone.
func (c *chunk) fitAmounts(i int, cpu, memory, disk int64) string {
	switch {
	case cpu > c.freeCPU[i] && cpu > 0:
		return DimCPU
	case memory > c.freeMemory[i] && memory > 0:
		return DimMemory
	case disk > c.freeDisk[i] && disk > 0:
		return DimDisk
	}
	return ""
}

// fitGranted checks that already assigned ports are still available. It returns the resource name of the first that is not, or "".
func fitGranted(info *nodeInfo, used []inuse.Port, granted []model.PortMapping) string {
	for k, p := range granted {
		if inuse.HasPort(used, p.HostIP, p.Value) || !info.has(p.HostIP) || isTaken(granted[:k], p.HostIP, p.Value) {
			return dimPort + strconv.Itoa(p.Value)
		}
	}
	return ""
}

// assignPorts chooses an address and a number for each port. Static ports come first: each must be free on all
// addresses of its host network, and gets the first usable address. Dynamic ports are then searched from the offset
// that pick returns. With a nil pick it only checks that the ports fit, and returns no mappings. lack names the
// exhausted dimension, or is "".
func assignPorts(info *nodeInfo, used []inuse.Port, nodePorts map[int]bool, asks []PortAsk, pick func(n int) int) (out []model.PortMapping, lack string) {
	if pick != nil {
		out = make([]model.PortMapping, 0, len(asks))
	}
	var room [8]model.PortMapping // on the stack for the usual few ports
	taken := room[:0]
	for pass := range 2 {
		for k := range asks {
			p := &asks[k]
			if (p.Value != 0) != (pass == 0) {
				continue
			}
			ip, port := "", 0
			if pass == 0 {
				ip, port = staticPort(info, used, taken, p)
			} else {
				ip, port = dynamicPort(info, used, nodePorts, taken, p, pick)
			}
			if port == 0 {
				return nil, lackOf(p)
			}
			taken = append(taken, model.PortMapping{HostIP: ip, Value: port})
			if pick != nil {
				out = append(out, mapping(p, ip, port))
			}
		}
	}
	return out, ""
}

func lackOf(p *PortAsk) string {
	if p.Value == 0 {
		return DimDynamicPorts
	}
	return dimPort + strconv.Itoa(p.Value)
}

func mapping(p *PortAsk, ip string, port int) model.PortMapping {
	to := p.To
	if to == -1 {
		to = port
	}
	return model.PortMapping{Label: p.Label, Value: port, To: to, HostIP: ip, IgnoreCollision: p.IgnoreCollision, Task: p.Task}
}

func staticPort(info *nodeInfo, used []inuse.Port, taken []model.PortMapping, p *PortAsk) (string, int) {
	ips := info.networks[networkOf(p)]
	if !p.IgnoreCollision && !isFree(used, taken, ips, p.Value) {
		return "", 0
	}
	for _, ip := range ips {
		if p.IgnoreCollision || !info.isReserved(ip, p.Value) {
			return ip, p.Value
		}
	}
	return "", 0
}

func dynamicPort(info *nodeInfo, used []inuse.Port, nodePorts map[int]bool, taken []model.PortMapping, p *PortAsk, pick func(int) int) (string, int) {
	span := info.maxPort - info.minPort + 1
	if span <= 0 {
		return "", 0
	}
	ips := info.networks[networkOf(p)]
	for _, ip := range ips {
		start := 0
		if pick != nil {
			start = pick(span)
		}
		for k := range span {
			port := info.minPort + (start+k)%span
			if !nodePorts[port] && !info.isReserved(ip, port) && isFree(used, taken, ips, port) {
				return ip, port
			}
		}
	}
	return "", 0
}

// isFree reports whether a port is unused on every address of a host network. Checking one address is not enough:
// most tasks listen on all addresses, and would take the port from an instance on another one.
func isFree(used []inuse.Port, taken []model.PortMapping, ips []string, port int) bool {
	for _, ip := range ips {
		if inuse.HasPort(used, ip, port) || isTaken(taken, ip, port) {
			return false
		}
	}
	return true
}

func networkOf(p *PortAsk) string {
	if p.HostNetwork == "" {
		return DefaultHostNetwork
	}
	return p.HostNetwork
}

func isTaken(taken []model.PortMapping, ip string, port int) bool {
	for i := range taken {
		if taken[i].Value == port && taken[i].HostIP == ip {
			return true
		}
	}
	return false
}
