package state

import (
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/ipv6"
)

// MachineAddresses returns the IP addresses of the cluster's machines, sorted: those of its nodes, its floating address, and the
// given ones of its servers. It may have an empty one.
func (s *Snapshot) MachineAddresses(servers []string) []string {
	addresses := append(slices.Clone(servers), s.IngressSettings().Floating())
	for n := range s.Nodes(Range{}) {
		host := strings.Trim(n.HTTPAddr[:max(strings.LastIndex(n.HTTPAddr, ":"), 0)], "[]")
		addresses = append(append(addresses, host, n.Attributes[model.AttrAddress]), ipv6.Of(n)...)
		if n.NodeResources == nil {
			continue
		}
		for _, network := range n.NodeResources.NodeNetworks {
			for _, a := range network.Addresses {
				addresses = append(addresses, a.Address)
			}
		}
	}
	for peer := range s.MeshPeers() {
		addresses = append(addresses, peer.Address)
	}
	slices.Sort(addresses)
	return slices.Compact(addresses)
}
