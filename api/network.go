package api

import (
	"context"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model/mesh"
)

// Network is the API for the cluster's network.
type Network struct{ c *Client }

// Network returns the API for the cluster's network.
func (c *Client) Network() Network { return Network{c} }

// Status reads the settings, the nodes, and what the network does not cover.
func (n Network) Status(ctx context.Context) (*mesh.Status, error) {
	return withoutMeta(getObject[mesh.Status](ctx, n.c, "/v1/network", nil))
}

// Set replaces the settings, and returns the stored ones. It fails with a conflict unless their ModifyIndex still equals that
// of c. It does not test the connectivity between nodes.
func (n Network) Set(ctx context.Context, c mesh.Config) (*mesh.Config, error) {
	return put[mesh.Config](ctx, n.c, "/v1/network", params("cas", strconv.FormatUint(c.ModifyIndex, 10)), c)
}

// Links has a node test its links to the nodes with the given IDs, or to all if there are none. That takes up to five
// seconds.
func (n Network) Links(ctx context.Context, nodeID string, peers []string) (*mesh.Links, error) {
	return withoutMeta(getObject[mesh.Links](ctx, n.c, "/v1/network/links", params("node_id", nodeID, "peers", strings.Join(peers, ","))))
}
