package tunnel

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/firewall"
)

// Diversion describes another program's route that diverts packets for addr away from the named link, or returns "". addr lies
// in the range own. It asks the kernel for the route, because VPNs use routing tables that take precedence over the main one.
func Diversion(addr netip.Addr, own netip.Prefix, name string) string {
	routes, err := netlink.RouteGetWithOptions(addr.AsSlice(), &netlink.RouteGetOptions{FIBMatch: true})
	if err != nil || len(routes) == 0 || routes[0].Type != unix.RTN_UNICAST {
		return ""
	}
	r := routes[0]
	taken, err := netlink.LinkByIndex(r.LinkIndex)
	if err != nil || taken.Attrs().Name == name {
		return ""
	}
	to, err := netip.ParsePrefix(r.Dst.String())
	if err != nil {
		to = netip.PrefixFrom(netip.IPv4Unspecified(), 0)
	}
	text := fmt.Sprintf("packets for %s leave by %s instead of %s, because of the route to %s", own, taken.Attrs().Name, name, to)
	switch {
	case r.Table != unix.RT_TABLE_MAIN:
		return fmt.Sprintf("%s in table %d: remove that route from the VPN, or run ip rule add to %s lookup main priority 1", text, r.Table, own)
	case to.Bits() >= own.Bits() && !strings.HasPrefix(taken.Attrs().Name, firewall.TunnelPrefix):
		return text + ": remove that route"
	}
	return "" // our own route is missing, and is about to be repaired
}

// Problem describes the conflicting route that a probe last found, for as long as that route exists.
func (t *Tunnel) Problem() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.peers[t.diverted]; p != nil {
		return t.diversion(p)
	}
	return ""
}

// diversion describes another program's route that diverts the traffic for a peer's subnets away from the tunnel (see
// Diversion). The caller holds t.mu.
func (t *Tunnel) diversion(p *peer) string {
	for _, block := range p.Blocks {
		if text := Diversion(block.Addr().Next(), t.settings.Range, t.name); text != "" {
			t.diverted = p.ID
			return text
		}
	}
	return ""
}
