package client

import (
	"context"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"

	"github.com/steppe-project/steppe/agent/client/catalog"
	"github.com/steppe-project/steppe/agent/client/fingerprint"
	"github.com/steppe-project/steppe/agent/client/network"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/plugins"
)

// assembleCatalog creates the node's copy of the service catalogue, and the components that it updates.
func (c *Client) assembleCatalog(node msg.NodeProof) {
	c.assembleIngress(node)
	c.assemblePeering(node)
	c.catalog = catalog.New(catalog.Config{
		NodeID: node.NodeID, Marker: filepath.Join(c.cfg.StateDir, "has-services"), Plugin: c.networks.Running, Foreign: c.lease.IsForeign,
		Routes: c.publishRoutes, Mesh: c.peering.Apply, Guard: c.guard.Apply, Replaced: c.allocs.ReportServices, ProblemChanged: c.describe, Logger: c.log,
		File: filepath.Join(c.cfg.StateDir, "catalog"), Booted: c.gate.Booted(), Led: c.hasLeader, Own: c.allocs.Endpoints, Peer: c.cfg.peer,
	})
}

// driver returns the named task driver.
func (c *Client) driver(ctx context.Context, name string) (plugins.Driver, error) {
	d, err := c.drivers.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	return d.Driver, nil
}

// idleNetworks returns the network plugins to stop with the agent. The others keep serving ports and DNS until the agent is
// back. A dev agent's plugins exit by themselves.
func (c *Client) idleNetworks(ctx context.Context, forGood bool) []*network.Provider {
	switch {
	case c.cfg.Dev:
		return nil
	case forGood:
		return append(slices.Collect(maps.Values(c.named)), c.networks)
	case !c.catalog.InUse() && !c.peering.Active() && c.nets.Idle(ctx):
		return append(c.named.Idle(ctx), c.networks)
	}
	return c.named.Idle(ctx)
}

// networksReady returns a channel that is closed once all network plugins have reported, or ctx has ended.
func (c *Client) networksReady(ctx context.Context) <-chan struct{} {
	ready := make(chan struct{})
	go func() {
		defer close(ready)
		c.named.AwaitReady(ctx)
		select {
		case <-c.networks.Ready():
		case <-ctx.Done():
		}
	}()
	return ready
}

func exposure(cfg *Config, facts *fingerprint.Facts) network.Exposure {
	return network.Exposure{
		Wildcard: cfg.BindWildcard, Cluster: cfg.ClusterAddr, Public: facts.Public, IPv6: network.ExposureIPv6(facts.Resources, cfg.NetworkInterface != ""),
	}
}

// UnusedAddress returns an address of a configured network that has appeared since the client was made.
func (c *Client) UnusedAddress() (netip.Addr, bool) {
	return fingerprint.UnusedAddress(c.machine, c.Node().NodeResources)
}
