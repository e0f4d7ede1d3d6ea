package routing

import (
	"net/netip"
	"slices"

	"github.com/steppe-project/steppe/model"
)

// Claimed reports whether a service's address was specified by its job, instead of being assigned to its allocation. Such an
// address cannot be trusted: a job can specify any address, and any port on the host network. a and node may be nil.
func Claimed(route model.ServiceRoute, a *model.Allocation, node *model.Node) bool {
	at, err := netip.ParseAddrPort(route.Local)
	if err != nil || route.Local != route.Remote && !at.Addr().IsLoopback() { // differing addresses mean that the instance is behind a bridge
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

// Owners maps the cluster's addresses to their namespaces. The ingress is exempt from network policies, so it must not connect
// to one namespace on behalf of another.
type Owners struct {
	// Ranges are the ranges of instance and virtual addresses. An address in them with no known owner is foreign to every namespace.
	Ranges []netip.Prefix
	// Addresses maps instance and service addresses to their namespaces.
	Addresses map[netip.Addr]string
	// Machines maps each node address to a machine number, starting at 1. All addresses of one machine share a number.
	Machines map[netip.Addr]int
	// Ports maps each machine's published ports to their namespaces. Machine 0 holds the node ports, which are open on every machine.
	Ports map[int]map[uint16]string
}

// NewOwners returns an Owners for the given ranges, skipping invalid ones.
func NewOwners(ranges ...netip.Prefix) *Owners {
	return &Owners{
		Ranges:    slices.DeleteFunc(ranges, func(r netip.Prefix) bool { return !r.IsValid() }),
		Addresses: map[netip.Addr]string{}, Machines: map[netip.Addr]int{}, Ports: map[int]map[uint16]string{0: {}},
	}
}

func bare(address netip.Addr) netip.Addr { return address.Unmap().WithZone("") }

// AddMachine records the addresses of one machine, and returns its number. Add all machines before any instance.
func (o *Owners) AddMachine(addresses []string) int {
	number := len(o.Ports)
	var parsed []netip.Addr
	for _, text := range addresses {
		if address, err := netip.ParseAddr(text); err == nil {
			parsed = append(parsed, bare(address))
		}
	}
	if len(parsed) > 0 && o.Machines[parsed[0]] != 0 { // the machine is already known, because it runs several agents
		number = o.Machines[parsed[0]]
	} else {
		o.Ports[number] = map[uint16]string{}
	}
	for _, address := range parsed {
		o.Machines[address] = number
	}
	return number
}

// AddInstance records the address of an instance that is not Claimed. The address may be invalid.
func (o *Owners) AddInstance(namespace string, at netip.AddrPort) {
	address := bare(at.Addr())
	if machine := o.Machines[address]; machine != 0 {
		o.Ports[machine][at.Port()] = namespace
	} else if address.IsValid() && !address.IsLoopback() {
		o.Addresses[address] = namespace
	}
}

// AddService records the virtual addresses and node ports of a service. If the service has a Claimed instance, they could
// forward anywhere, so they count as foreign to every namespace.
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
