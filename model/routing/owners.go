package routing

import (
	"net/netip"
	"slices"

	"github.com/steppe-project/steppe/model"
)

// Claimed reports whether a service leads to an address that its job has named, as opposed to one that its allocation
// was given. A job can name any address, and on the machine's network any port. a and node may be nil.
func Claimed(route model.ServiceRoute, a *model.Allocation, node *model.Node) bool {
	at, err := netip.ParseAddrPort(route.Local)
	if err != nil || route.Local != route.Remote && !at.Addr().IsLoopback() { // it is behind a bridge
		return false
	}
	if a == nil || node == nil || a.AllocatedResources == nil {
		return true
	}
	address := at.Addr().String()
	for _, port := range a.AllocatedResources.Shared.Ports {
		if port.Value == int(at.Port()) && (port.HostIP == address || slices.Contains(node.Addresses(), address)) {
			return false
		}
	}
	return !slices.Contains(a.NetworkStatus.OwnAddresses(), address)
}

// Owners says to which namespaces the cluster's addresses belong. Network policies let the ingress through, so it must
// not connect to one namespace for another.
type Owners struct {
	// Ranges are those of instances and virtual addresses. What has no known owner there is foreign to all.
	Ranges []netip.Prefix
	// Addresses are those of instances and services.
	Addresses map[netip.Addr]string
	// Machines numbers the nodes' addresses from 1, with one number for those of a machine.
	Machines map[netip.Addr]int
	// Ports are the published ports by machine. Machine 0 has the node ports, which are on all.
	Ports map[int]map[uint16]string
}

// NewOwners leaves out the ranges that are not valid.
func NewOwners(ranges ...netip.Prefix) *Owners {
	return &Owners{
		Ranges:    slices.DeleteFunc(ranges, func(r netip.Prefix) bool { return !r.IsValid() }),
		Addresses: map[netip.Addr]string{}, Machines: map[netip.Addr]int{}, Ports: map[int]map[uint16]string{0: {}},
	}
}

func bare(address netip.Addr) netip.Addr { return address.Unmap().WithZone("") }

// AddMachine records addresses as those of one machine, and returns its number. Machines come before instances.
func (o *Owners) AddMachine(addresses []string) int {
	number := len(o.Ports)
	var parsed []netip.Addr
	for _, text := range addresses {
		if address, err := netip.ParseAddr(text); err == nil {
			parsed = append(parsed, bare(address))
		}
	}
	if len(parsed) > 0 && o.Machines[parsed[0]] != 0 { // several agents run on it
		number = o.Machines[parsed[0]]
	} else {
		o.Ports[number] = map[uint16]string{}
	}
	for _, address := range parsed {
		o.Machines[address] = number
	}
	return number
}

// AddInstance records an address at which an instance that is not Claimed is reached. It may be invalid.
func (o *Owners) AddInstance(namespace string, at netip.AddrPort) {
	address := bare(at.Addr())
	if machine := o.Machines[address]; machine != 0 {
		o.Ports[machine][at.Port()] = namespace
	} else if address.IsValid() && !address.IsLoopback() {
		o.Addresses[address] = namespace
	}
}

// AddService records the virtual addresses and node ports of a service. If it has a Claimed instance, they could lead
// anywhere, and so are foreign to all.
func (o *Owners) AddService(namespace string, addresses []netip.Addr, nodePorts []int, claimed bool) {
	if claimed {
		namespace = ""
	}
	for _, address := range addresses {
		o.Addresses[address] = namespace
	}
	for _, port := range nodePorts {
		o.Ports[0][uint16(port)] = namespace
	}
}

// Foreign reports whether an address is in the cluster, and does not belong to the namespace. o may be nil.
func (o *Owners) Foreign(namespace string, at netip.AddrPort) bool {
	if o == nil {
		return false
	}
	address := bare(at.Addr())
	if machine := o.Machines[address]; machine != 0 {
		return slices.ContainsFunc([]int{0, machine}, func(machine int) bool {
			owner, known := o.Ports[machine][at.Port()]
			return known && owner != namespace
		})
	}
	if owner, known := o.Addresses[address]; known {
		return owner != namespace
	}
	return slices.ContainsFunc(o.Ranges, func(r netip.Prefix) bool { return r.Contains(address) })
}
