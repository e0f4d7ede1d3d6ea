package bridge

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/internal/ipnet"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// blockBits is the prefix length of a block: a subnet of the cluster's network that is leased to one node.
	blockBits = 24
	// blockProtocol tags our routes to address blocks, to distinguish them from other routes on an operator's bridge.
	blockProtocol netlink.RouteProtocol = 83
	// blockPatience is how long a new network waits for the node to lease another address block, and leasePoll is the polling interval.
	blockPatience = 15 * time.Second
	leasePoll     = 50 * time.Millisecond
)

// nextInBlocks returns an unused address from the subnets (blocks) leased to this node, or the zero Addr. It continues after
// the last address assigned, so that none is reused immediately. The caller holds d.mu.
func (d *Driver) nextInBlocks(blocks []netip.Prefix, used map[netip.Addr]bool) netip.Addr {
	var lowest, next netip.Addr
	for _, block := range slices.SortedFunc(slices.Values(blocks), netip.Prefix.Compare) {
		// Start at the subnet's third address, because the second is the machine's own.
		for addr := block.Addr().Next().Next(); block.Contains(addr.Next()) && !next.IsValid(); addr = addr.Next() {
			switch {
			case used[addr]:
			case d.lastInBlocks.Less(addr):
				next = addr
			case !lowest.IsValid():
				lowest = addr
			}
		}
	}
	if !next.IsValid() {
		next = lowest
	}
	d.lastInBlocks = next
	return next
}

// errBlocksFull means that the subnets leased to this node have no free address. It is temporary, because the agent requests
// another subnet before the last one is full.
var errBlocksFull = plugins.Recoverable(errors.New("this node has no free address in the cluster's network: see steppe network status"))

// awaitLease waits until the subnets leased to this node change, and returns false if ctx ends first. Many instances that start
// at once can use up a subnet faster than the agent gets the next.
func (d *Driver) awaitLease(ctx context.Context, tried *lease) bool {
	for d.mesh.lease.Load() == tried {
		if !wake.Sleep(ctx, leasePoll) {
			return false
		}
	}
	return true
}

// meshRules returns the bridge's firewall settings for the cluster's network. They include the address blocks of networks
// created under an earlier lease. The caller holds d.base.
func (d *Driver) meshRules() firewall.Mesh {
	l := d.lease()
	m := firewall.Mesh{Blocks: slices.Clone(l.Blocks)}
	if l.Peers {
		m.Tunnel = d.mesh.tunnel.Name()
		m.Range = l.Range
		m.Ingress = after(l.Blocks[0]).Prev()
		m.Aliases = map[netip.Addr]netip.Addr{}
	}
	for _, r := range d.addressed() {
		if !d.shared.Subnet.Contains(r.Address) {
			m.Blocks = append(m.Blocks, netip.PrefixFrom(r.Address, blockBits).Masked())
		}
		if l.Peers && r.Alias.IsValid() {
			m.Aliases[r.Address] = r.Alias
		}
	}
	slices.SortFunc(m.Blocks, netip.Prefix.Compare)
	m.Blocks = slices.Compact(m.Blocks)
	return m
}

// routedBlocks returns the subnets of the cluster's network that are routed to the bridge.
func routedBlocks(bridge int) ([]netip.Prefix, error) {
	filter := &netlink.Route{LinkIndex: bridge, Protocol: blockProtocol}
	list, err := netlink.RouteListFiltered(netlink.FAMILY_V4, filter, netlink.RT_FILTER_OIF|netlink.RT_FILTER_PROTOCOL)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil, fmt.Errorf("routes of this machine: %w", err)
	}
	var blocks []netip.Prefix
	for _, r := range list {
		if block, err := netip.ParsePrefix(r.Dst.String()); err == nil {
			blocks = append(blocks, block)
		}
	}
	return blocks, nil
}

// routedMesh derives the tunnel, the cluster's address range and this node's subnets from the machine's routes, because a
// self-test may run outside the process that knows them. It returns the zero value if any of them is missing.
func routedMesh(bridge string) (m firewall.Mesh) {
	if link, err := netlink.LinkByName(bridge); err == nil {
		m.Blocks, _ = routedBlocks(link.Attrs().Index)
	}
	if len(m.Blocks) == 0 {
		return firewall.Mesh{}
	}
	all, _ := routes(bridge)
	for _, r := range all {
		if !r.to.Overlaps(m.Blocks[0]) {
			continue
		}
		if link, err := netlink.LinkByIndex(r.link); err == nil && strings.HasPrefix(link.Attrs().Name, firewall.TunnelPrefix) {
			m.Tunnel, m.Range = link.Attrs().Name, r.to
			return m
		}
	}
	return firewall.Mesh{}
}

// routeBlocks routes the given subnets of the cluster's network to the bridge, and removes the routes of any others.
func routeBlocks(b bridge, blocks []netip.Prefix) error {
	routed, err := routedBlocks(b.index)
	if err != nil {
		return err
	}
	for _, block := range slices.Concat(routed, blocks) {
		change := netlink.RouteReplace
		if !slices.Contains(blocks, block) {
			change = netlink.RouteDel
		}
		err := change(&netlink.Route{
			LinkIndex: b.index, Dst: ipnet.Of(block), Src: b.gateway().AsSlice(), Scope: netlink.SCOPE_LINK, Protocol: blockProtocol,
		})
		if err != nil {
			return fmt.Errorf("route to %s over bridge %s: %w", block, b.Bridge, err)
		}
	}
	return nil
}

// unroutedBlocks describes the subnets leased to this node whose routes are missing.
func unroutedBlocks(bridge int, blocks []netip.Prefix) []string {
	var out []string
	for _, block := range blocks {
		way, err := netlink.RouteGet(block.Addr().Next().Next().AsSlice())
		if err == nil && len(way) > 0 && way[0].LinkIndex == bridge {
			continue
		}
		// Check that our route is really gone. It may only be shadowed by another program's route, which a repair would not fix.
		if routed, _ := routedBlocks(bridge); !slices.Contains(routed, block) {
			out = append(out, fmt.Sprintf("the route to %s is gone", block))
		}
	}
	return out
}
