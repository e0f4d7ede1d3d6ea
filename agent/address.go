package agent

import (
	"context"
	"net/netip"

	"github.com/steppe-project/steppe/agent/address"
	"github.com/steppe-project/steppe/agent/config"
)

// AwaitMove blocks until the machine's address has changed, or a configured network has a new one, and then returns true. The caller then
// stops the agent and creates a new one; tasks keep running. reread returns the configuration that the new agent would have. It returns false
// when ctx ends.
func (a *Agent) AwaitMove(ctx context.Context, reread func() (*config.Config, error)) bool {
	w := address.Watch{Used: a.usedAddresses(), AtStart: a.localAtStart, Reread: reread, Log: a.log}
	if a.cl != nil {
		w.Unused = a.cl.client.UnusedAddress
	}
	lost, moved := w.AwaitMove(ctx)
	if len(lost) > 0 {
		a.vacate()
	}
	return moved
}

// vacate prepares the agent to stop after the machine has lost its address. Connections from that address are dead, so it opens
// new ones, which are needed to tell the servers that the agent is restarting.
func (a *Agent) vacate() {
	a.pool.Redial()
	if err := a.gossip.Vacate(); err != nil {
		a.log.Debug("the other agents will accept the new address only after the old one times out", "error", err)
	}
}

// usedAddresses returns the agent's addresses plus the node's IPv4 addresses. The node's IPv6 addresses are left out, because
// they may be temporary ones that change every day.
func (a *Agent) usedAddresses() []netip.Addr {
	out := a.ends.Addresses()
	if a.cl == nil {
		return out
	}
	for _, link := range a.cl.client.Node().NodeResources.NodeNetworks {
		for _, at := range link.Addresses {
			if addr, err := netip.ParseAddr(at.Address); err == nil && addr.Is4() {
				out = append(out, addr)
			}
		}
	}
	return out
}
