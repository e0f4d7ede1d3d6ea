package client

import (
	"context"
	"os"
	"path/filepath"

	"github.com/steppe-project/steppe/agent/client/peering"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/mesh"
)

// meshKeyFile holds the node's private key for the cluster's network, in the state directory.
const meshKeyFile = "network-key"

func (c *Client) assemblePeering(node msg.NodeProof) {
	c.peering = peering.New(peering.Config{
		NodeID: node.NodeID, KeyFile: filepath.Join(c.cfg.StateDir, meshKeyFile), Address: c.cfg.ClusterAddr, Plugin: c.networks.Running,
		Observe: atServer(c, msg.MeshObserve), ProblemChanged: c.describe, Logger: c.log,
		Join: func(ctx context.Context, peer mesh.Peer, blocks int) error {
			_, err := atServer(c, msg.MeshJoin)(ctx, &msg.MeshJoinRequest{NodeProof: node, Peer: peer, Blocks: blocks})
			return err
		},
	})
	c.nets.Changed = c.peering.Wake
	c.nets.Await = func(ctx context.Context) {
		if c.session.Server() != "" { // without servers there is nothing to wait for
			c.peering.Await(ctx)
		}
	}
}

// describePeering adds to a node's attributes whether it can be in the cluster's network, and its problem there.
func (c *Client) describePeering(attrs map[string]string) {
	if os.Geteuid() != 0 {
		return
	}
	attrs[mesh.AttrSupported] = "1"
	if problem := c.peering.Problem(); problem != "" {
		attrs[mesh.AttrProblem] = problem
	}
}
