package catalog

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/plugins"
)

// claimed returns the servers' result of routing.Claimed for an endpoint. It computes the result locally for an endpoint that
// this node added while the servers were unreachable.
func (s *service) claimed(e *msg.CatalogEndpoint) bool {
	if known := s.endpoints[e.ID]; known != nil && known.Route.Local == e.Route.Local {
		return known.Claimed
	}
	return routing.Claimed(e.Route, nil, nil)
}

// owners returns the owners of the addresses that this node can reach, and this machine's number in that table.
func (v *view) owners() (o *routing.Owners, self int) {
	o = routing.NewOwners(v.addresses)
	if v.mesh.config != nil {
		o.Ranges = append(o.Ranges, v.mesh.config.Prefix())
	}
	addMachine := func(id string) int {
		addresses := slices.Clone(v.members[id])
		if peer := v.mesh.peers[id]; peer != nil {
			addresses = append(addresses, peer.Address, peer.NodeAddress().String())
		}
		return o.AddMachine(addresses)
	}
	for _, id := range seq.SortedKeys(v.members) {
		addMachine(id)
	}
	self = addMachine(v.self)
	for name, s := range v.services {
		v.addOwner(o, name, s)
	}
	return o, self
}

func (v *view) addOwner(o *routing.Owners, name plugins.ServiceName, s *service) {
	var nodePorts []int
	claimed := false
	for _, e := range v.endpoints(name, s) {
		if e.Route.NodePort != 0 {
			nodePorts = append(nodePorts, e.Route.NodePort)
		}
		if s.claimed(e) {
			claimed = true
			continue
		}
		published, _ := netip.ParseAddrPort(e.Route.Remote)
		o.AddInstance(name.Namespace, published)
		o.AddInstance(name.Namespace, v.target(e))
	}
	o.AddService(name.Namespace, slices.Collect(maps.Values(s.addresses)), nodePorts, claimed)
}
