package place

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/place/class"
	"github.com/steppe-project/steppe/sched/place/device"
	"github.com/steppe-project/steppe/sched/place/numa"
)

const (
	// DefaultHostNetwork is the host network that ports use when they name none.
	DefaultHostNetwork = class.DefaultHostNetwork
	// DefaultMinDynamicPort and DefaultMaxDynamicPort are the range of dynamic ports on nodes that do not configure
	// one.
	DefaultMinDynamicPort = 20000
	DefaultMaxDynamicPort = 32000
	// MaxPort is the highest valid port number.
	MaxPort = 65535
)

// nodeInfo holds a node's data, preprocessed for feasibility checks.
type nodeInfo struct {
	node      *model.Node
	networks  map[string][]string // host network → addresses, IPv4 first
	reserved  []portRange         // withheld from tasks
	minPort   int
	maxPort   int
	cores     []uint16   // cores that tasks may reserve, sorted
	numaNodes [][]uint16 // the same cores, grouped by NUMA node
	coreMHz   int64
	devices   []device.Group
}

// portRange is a range of reserved ports on one address, or on all addresses if ip is "".
type portRange struct {
	ip     string
	lo, hi int
}

func newNodeInfo(n *model.Node) *nodeInfo {
	info := &nodeInfo{node: n, minPort: DefaultMinDynamicPort, maxPort: DefaultMaxDynamicPort}
	if r := n.ReservedResources; r != nil {
		info.reserve("", r.Networks.ReservedHostPorts)
	}
	if n.NodeResources == nil {
		return info
	}
	if low := n.NodeResources.MinDynamicPort; low > 0 && low <= MaxPort {
		info.minPort = low
	}
	if high := n.NodeResources.MaxDynamicPort; high > 0 && high <= MaxPort {
		info.maxPort = high
	}
	info.cores = freeCores(n)
	info.coreMHz = n.CoreMHz()
	info.devices = device.Groups(n)
	info.numaNodes = numa.CoresByNode(n, info.cores)
	info.readNetworks(n)
	return info
}

// readNetworks collects the addresses of each host network, and their reserved ports.
func (info *nodeInfo) readNetworks(n *model.Node) {
	info.networks = class.Networks(n)
	for _, net := range n.NodeResources.NodeNetworks {
		for _, a := range net.Addresses {
			if a.Address == "" {
				continue
			}
			info.reserve(a.Address, a.ReservedPorts)
			if named := n.HostNetworks[cmp.Or(a.Alias, DefaultHostNetwork)]; named != nil {
				info.reserve(a.Address, named.ReservedPorts)
			}
		}
	}
}

// has reports whether the node has an address.
func (info *nodeInfo) has(ip string) bool {
	for _, ips := range info.networks {
		if slices.Contains(ips, ip) {
			return true
		}
	}
	return false
}

// reserve withholds the ports in a list such as "22,80,8000-8100". Invalid entries are skipped; they are rejected
// when the node's configuration is loaded.
func (info *nodeInfo) reserve(ip, list string) {
	for _, item := range strings.Split(list, ",") {
		low, high, isRange := strings.Cut(strings.TrimSpace(item), "-")
		lo, err := strconv.Atoi(strings.TrimSpace(low))
		if err != nil {
			continue
		}
		hi := lo
		if isRange {
			if hi, err = strconv.Atoi(strings.TrimSpace(high)); err != nil {
				continue
			}
		}
		info.reserved = append(info.reserved, portRange{ip: ip, lo: lo, hi: hi})
	}
}

func (info *nodeInfo) isReserved(ip string, port int) bool {
	for _, r := range info.reserved {
		if r.lo <= port && port <= r.hi && (r.ip == "" || r.ip == ip) {
			return true
		}
	}
	return false
}

// freeCores returns the cores that tasks may reserve, sorted.
func freeCores(n *model.Node) []uint16 {
	var out []uint16
	for _, id := range n.NodeResources.Cpu.ReservableCpuCores {
		if r := n.ReservedResources; r == nil || !slices.Contains(r.Cpu.ReservedCpuCores, id) {
			out = append(out, id)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}
