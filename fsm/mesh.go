package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
)

// SetMesh replaces the settings of the cluster's network. With CAS, Config.ModifyIndex must be current. Changing the address
// range ends all leases, so it fails with conflict unless the network is off. Setting any mode but On fails with conflict while
// a network policy exists. Value: *mesh.Config, the stored settings.
type SetMesh struct {
	Config mesh.Config
	CAS    bool
}

func (c *SetMesh) apart() string { return "mesh" }

func (c *SetMesh) apply(x *tx) (result, error) {
	next := c.Config
	if err := next.Validate(); err != nil {
		return nil, err
	}
	if err := next.CheckServiceRange(x.ServiceNetwork().Prefix()); err != nil {
		return nil, err
	}
	now := x.MeshConfig().OrDefault()
	if c.CAS && now.ModifyIndex != next.ModifyIndex {
		return nil, model.Errorf(model.CodeConflict, "somebody else has changed the network's settings: see steppe network status, and try again")
	}
	if !next.InUse() && x.HasNetworkPolicies() {
		return nil, PoliciesError(nil)
	}
	next.ModifyIndex = now.ModifyIndex
	if next == now && now.ModifyIndex != 0 {
		return &now, nil // skip the write, which would resend all services to every node
	}
	if next.Range != now.Range {
		if now.Active() {
			return nil, model.Errorf(model.CodeConflict, "the range can only change from %s while the network is off: run steppe network disable first",
				now.Range)
		}
		for _, p := range slices.Collect(x.MeshPeers()) {
			x.Delete(p)
		}
	}
	next.ModifyIndex = x.index
	x.Put(&next)
	return &next, nil
}

// JoinMesh stores a node's WireGuard peer settings, and leases address blocks to the node until it has Blocks of them (at least
// one). Peer.Blocks is ignored. It fails with invalid for bad input, not_found for an unknown node, and denied for a revoked
// one. It fails with conflict if the cluster network is off, another node has the key, or no addresses are left. It returns no
// value.
type JoinMesh struct {
	Peer   mesh.Peer
	Blocks int
}

// Row returns the row that the command would write, or nil if it would change nothing. It scans all peers only if it has to
// lease a new address block.
func (c *JoinMesh) Row(snap *state.Snapshot) (*mesh.Peer, error) {
	if err := c.check(snap); err != nil {
		return nil, err
	}
	now := snap.MeshPeer(c.Peer.NodeID)
	if now.Satisfies(&c.Peer, c.Blocks) {
		return nil, nil
	}
	next := c.Peer
	next.Blocks = nil
	if now != nil {
		next.Blocks = now.Blocks
	}
	if missing := max(c.Blocks, 1) - len(next.Blocks); missing > 0 {
		more, err := snap.MeshConfig().FreeBlocks(snap.MeshPeers(), missing)
		if err != nil {
			return nil, err
		}
		next.Blocks = slices.Concat(next.Blocks, more)
	}
	if err := next.ValidateAliases(); err != nil {
		return nil, err
	}
	return &next, nil
}

func (c *JoinMesh) check(snap *state.Snapshot) error {
	id := c.Peer.NodeID
	joined := snap.Joined(id)
	owner := snap.MeshPeerByKey(c.Peer.PublicKey)
	switch {
	case !snap.MeshConfig().Active():
		return model.Errorf(model.CodeConflict, "the cluster's network is off: steppe network enable turns it on")
	case snap.Node(id) == nil:
		return model.Errorf(model.CodeNotFound, "node %s is not registered", id)
	case joined != nil && joined.Revoked:
		return model.Errorf(model.CodeDenied, "the certificate of node %s is revoked: run steppe join on its machine, with a new token", id)
	case owner != nil && owner.NodeID != id:
		return model.Errorf(model.CodeConflict, "node %s has the same key: if that node is gone, run steppe node delete %[1]s; "+
			"if this machine is a copy of it, run steppe reset here and join again", owner.NodeID)
	case c.Blocks > mesh.MaxBlocks:
		return model.Errorf(model.CodeInvalid, "a node has at most %d blocks of the network, for %d allocations: run some of them on other nodes",
			mesh.MaxBlocks, mesh.MaxBlocks*mesh.BlockSize)
	}
	return c.Peer.Validate()
}

func (c *JoinMesh) apply(x *tx) (result, error) {
	next, err := c.Row(&x.Snapshot)
	if next == nil {
		return nil, err
	}
	next.ModifyIndex = x.index
	x.Put(next)
	return nil, nil
}

// leaveMesh removes a node from the cluster network, and frees its address blocks.
func leaveMesh(x *state.Txn, nodeID string) { x.Delete(&mesh.Peer{NodeID: nodeID}) }
