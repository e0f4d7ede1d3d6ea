package state

import (
	"iter"
	"strings"

	"github.com/steppe-project/steppe/model/mesh"
)

// The tables of the cluster's network.
const (
	TableMeshConfig Table = "mesh_config"
	TableMeshPeers  Table = "mesh_peers"
)

const (
	meshConfigKey = "config"
	// peersByPublicKey is the position of the public key index in the peers table.
	peersByPublicKey = 1
)

var (
	meshConfigSchema = declare(keyed(TableMeshConfig, 70, func(*mesh.Config) string { return meshConfigKey }).called("network"))
	meshPeerSchema   = declare(keyed(TableMeshPeers, 71, func(p *mesh.Peer) string { return p.NodeID },
		byText(func(p *mesh.Peer) string { return p.PublicKey }),
	))
)

// MeshConfig returns the settings of the network, or nil if it never had any.
func (s *Snapshot) MeshConfig() *mesh.Config { return meshConfigSchema.get(s, meshConfigKey) }

// MeshPeer returns a node's row in the network, or nil.
func (s *Snapshot) MeshPeer(nodeID string) *mesh.Peer { return meshPeerSchema.get(s, nodeID) }

// MeshPeerByKey returns the peer with a public key, or nil.
func (s *Snapshot) MeshPeerByKey(key string) *mesh.Peer {
	return meshPeerSchema.tree(s, peersByPublicKey).Get(func(p *mesh.Peer) int { return strings.Compare(p.PublicKey, key) })
}

// MeshPeers yields the peers by the ID of their node. They stay while the network is off.
func (s *Snapshot) MeshPeers() iter.Seq[*mesh.Peer] { return meshPeerSchema.all(s) }
