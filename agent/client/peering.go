package client

import (
	"cmp"
	"context"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/client/netpolicy"
	"github.com/steppe-project/steppe/agent/client/peering"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
)

// meshKeyFile is the file in the state directory that holds the node's private WireGuard key.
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
	metadata := seq.Map(slices.Concat(model.MetadataRanges(), c.cfg.MetadataRanges), netip.MustParsePrefix)
	c.guard = netpolicy.New(netpolicy.Config{
		NodeID: node.NodeID, Marker: filepath.Join(c.cfg.StateDir, "has-policies"), Plugin: c.networks.Get, Allocs: c.allocs.LiveAssignments,
		Metadata: metadata, ProblemChanged: c.describe, Logger: c.log,
	})
	c.nets.Admit = c.admitNetworks
	c.nets.Changed = func() {
		c.peering.Wake()
		c.guard.Wake()
	}
}

// admitNetworks waits until new networks can get addresses in the cluster's network, and their policy filters are installed.
func (c *Client) admitNetworks(ctx context.Context) error {
	if c.session.Server() != "" { // without a server, waiting for an address block is pointless
		c.peering.Await(ctx)
	}
	return c.guard.Admit(ctx)
}

func (c *Client) allocRefused(ctx context.Context, req *msg.AllocFileRequest) (*msg.AllocRefusedResponse, error) {
	if _, err := c.allocs.Get(req.AllocID); err != nil {
		return nil, err
	}
	refused, err := c.guard.Refused(ctx, req.AllocID)
	return &msg.AllocRefusedResponse{Refused: refused}, err
}

// describePeering adds node attributes that say whether the node can join the cluster's network, and describe any problem with it.
func (c *Client) describePeering(attrs map[string]string) {
	if os.Geteuid() != 0 {
		return
	}
	attrs[mesh.AttrSupported] = "1"
	if len(c.cfg.MetadataRanges) > 0 {
		attrs[model.AttrMetadataRanges] = strings.Join(c.cfg.MetadataRanges, " ")
	}
	if problem := cmp.Or(c.guard.Problem(), c.peering.Problem()); problem != "" {
		attrs[mesh.AttrProblem] = problem
	}
	if ids := c.peering.Unreached(); ids != "" {
		attrs[mesh.AttrUnreached] = ids
	}
}
