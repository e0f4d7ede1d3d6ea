package client

import (
	"context"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/agent/client/network"
)

// idleNetworks returns the network plugins to stop with the agent. The others keep serving ports and DNS until it is
// back. Those of a dev agent end by themselves.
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
