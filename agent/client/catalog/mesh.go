package catalog

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/steppe-project/steppe/agent/client/peering"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/mesh"
)

// meshView is the part of the node's service catalogue that describes the cluster's overlay network.
type meshView struct {
	config *mesh.Config
	peers  map[string]*mesh.Peer
	down   map[string]bool
	// pending holds the changes that have not been passed to Config.Mesh yet, or is nil.
	pending *peering.Change
}

func newMeshView() meshView {
	return meshView{peers: map[string]*mesh.Peer{}, down: map[string]bool{}}
}

func (m *meshView) change() *peering.Change {
	if m.pending == nil {
		m.pending = &peering.Change{Peers: map[string]*mesh.Peer{}, Down: map[string]bool{}}
	}
	return m.pending
}

// applyMesh merges an update, and marks the services whose instances now have other addresses.
func (v *view) applyMesh(u *msg.CatalogUpdate) {
	m := &v.mesh
	if u.Full {
		m.config = u.Mesh
	}
	for _, n := range u.Nodes {
		if n.Down != m.down[n.ID] {
			m.change().Down[n.ID] = n.Down
		}
		m.down[n.ID] = n.Down
		if !n.Down {
			delete(m.down, n.ID)
		}
	}
	alone := len(m.peers) < 2
	for _, row := range u.Peers {
		was, next := m.peers[row.NodeID], row
		m.peers[row.NodeID] = row
		if row.PublicKey == "" {
			next = nil
			delete(m.peers, row.NodeID)
		}
		m.change().Peers[row.NodeID] = next
		switch {
		case row.NodeID == v.self && (was == nil) != (next == nil):
			for name := range v.services {
				v.changed[name] = true
			}
		// A node's address blocks arrive before its instances use them, so no service changes when a node merely joins.
		case was == nil && len(row.Aliases) > 0, was != nil && (next == nil || !maps.Equal(was.Aliases, next.Aliases)):
			v.touchNode(row.NodeID)
		}
	}
	if alone != (len(m.peers) < 2) {
		v.touchNode(v.self) // describe's result for local services depends on whether there are peers
	}
}

// take returns the pending change, or everything if full is set. It returns nil if nothing has changed.
func (m *meshView) take(full bool) *peering.Change {
	pending := m.pending
	m.pending = nil
	if full {
		return &peering.Change{Full: true, Config: m.config, Peers: maps.Clone(m.peers), Down: maps.Clone(m.down)}
	}
	return pending
}

// addTo adds the network's configuration and peers to a full update. u.Nodes must already be filled in.
func (m *meshView) addTo(u *msg.CatalogUpdate) {
	u.Mesh = m.config
	u.Peers = slices.Collect(maps.Values(m.peers))
	for _, n := range u.Nodes {
		n.Down = m.down[n.ID]
	}
}

// direct returns an endpoint's address in the cluster's overlay network. The result is invalid if the endpoint has none, or
// this node is not in the network. It is also invalid for a local endpoint that has only an alias (a NAT address), since
// packets would have to be translated twice.
func (v *view) direct(e *msg.CatalogEndpoint) netip.AddrPort {
	if !v.mesh.config.InUse() || v.mesh.peers[v.self] == nil {
		return netip.AddrPort{}
	}
	local, _ := netip.ParseAddrPort(e.Route.Local)
	addr := v.mesh.peers[e.NodeID].Reach(local.Addr())
	if !addr.IsValid() || e.NodeID == v.self && addr != local.Addr() {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(addr, local.Port())
}

// ownAlias returns the alias of an endpoint on this node: the overlay network address that is translated to the endpoint's real
// one. The result is invalid if no alias is in use.
func (v *view) ownAlias(e *msg.CatalogEndpoint) netip.Addr {
	if e.NodeID != v.self || !v.mesh.config.InUse() {
		return netip.Addr{}
	}
	local, _ := netip.ParseAddrPort(e.Route.Local)
	if addr := v.mesh.peers[v.self].Reach(local.Addr()); addr != local.Addr() {
		return addr
	}
	return netip.Addr{}
}
