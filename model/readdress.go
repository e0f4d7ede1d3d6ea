package model

import (
	"cmp"
	"net/netip"
	"slices"
)

// Readdressed returns an allocation's resources with each port moved to the current address of its host network on
// the node. It returns nil if no port has to move. Both servers and nodes call it, so that a node follows an
// address change even while it cannot reach the servers.
func (n *Node) Readdressed(have *AllocatedResources, g *TaskGroup) *AllocatedResources {
	if have == nil || g == nil || len(have.Shared.Ports) == 0 {
		return nil
	}
	networks := map[[2]string]string{}
	for _, p := range g.Ports() {
		networks[[2]string{p.Task, p.Label}] = p.HostNetwork
	}
	next := *have
	moved := map[string]string{}
	next.Shared.Ports = slices.Clone(have.Shared.Ports)
	for i, p := range have.Shared.Ports {
		network := cmp.Or(networks[[2]string{p.Task, p.Label}], "default")
		if to := n.successor(network, p.HostIP); to != "" {
			next.Shared.Ports[i].HostIP = to
			moved[p.HostIP] = to
		}
	}
	if len(moved) == 0 {
		return nil
	}
	next.Shared.Networks = slices.Clone(have.Shared.Networks)
	for i, old := range next.Shared.Networks {
		network := *old
		network.IP = cmp.Or(moved[old.IP], old.IP)
		next.Shared.Networks[i] = &network
	}
	return &next
}

// successor returns the node's new address on a host network, given its old one. It returns "" if the node still has the old
// address, or has no replacement. It never returns loopback, which a machine falls back to when its link is down.
func (n *Node) successor(network, address string) string {
	old, err := netip.ParseAddr(address)
	if err != nil || old.IsUnspecified() || old.IsLoopback() || n.NodeResources == nil {
		return ""
	}
	first := ""
	for _, link := range n.NodeResources.NodeNetworks {
		for _, a := range link.Addresses {
			if a.Address == address {
				return ""
			}
			addr, err := netip.ParseAddr(a.Address)
			if first == "" && err == nil && a.Alias == network && addr.Is4() == old.Is4() && !addr.IsLoopback() {
				first = a.Address
			}
		}
	}
	return first
}
