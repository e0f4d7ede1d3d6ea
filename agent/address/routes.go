package address

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/vip"
	"github.com/steppe-project/steppe/model"
)

// CheckServiceRange rejects a service range that overlaps one of this machine's routes. For the default range it
// only warns, because the cluster may use another range, or have no services.
func CheckServiceRange(setting string, log *slog.Logger) error {
	p, err := model.ParseServiceRange(cmp.Or(setting, model.DefaultServiceRange))
	if err != nil {
		return err
	}
	routes, err := netlink.RouteList(nil, netlink.FAMILY_V4)
	if err != nil {
		log.Warn("server.service_range cannot be compared with the machine's routes", "error", err)
		return nil
	}
	to, found := overlappingRoute(p, routes, ownRoute)
	if !found {
		return nil
	}
	err = fmt.Errorf("server.service_range: %s overlaps this machine's route to %s: set a range that no machine of the cluster routes", p, to)
	if setting != "" {
		return err
	}
	log.Warn(err.Error())
	return nil
}

// RouteInto returns a route of this machine that overlaps p, other than a default route. It reads all tables,
// because VPNs keep their routes outside the main one.
func RouteInto(p netip.Prefix) (to netip.Prefix, found bool, err error) {
	routes, err := netlink.RouteListFiltered(netlink.FAMILY_V4, &netlink.Route{Table: unix.RT_TABLE_UNSPEC}, netlink.RT_FILTER_TABLE)
	to, found = overlappingRoute(p, routes, func(r *netlink.Route) bool { return ownRoute(r) || !applies(r, p) })
	return to, found, err
}

// applies reports whether the kernel consults a route's routing table for the addresses where the route overlaps p.
func applies(r *netlink.Route, p netip.Prefix) bool {
	if r.Table == unix.RT_TABLE_MAIN {
		return true
	}
	shared := r.Dst.IP
	if first := p.Addr().AsSlice(); r.Dst.Contains(first) {
		shared = first
	}
	taken, err := netlink.RouteGet(shared)
	return err == nil && len(taken) > 0 && taken[0].Table == r.Table && r.Type == unix.RTN_UNICAST
}

// overlappingRoute returns a route that overlaps p. It ignores default routes, including those that VPNs split
// into two /1 halves.
func overlappingRoute(p netip.Prefix, routes []netlink.Route, own func(*netlink.Route) bool) (netip.Prefix, bool) {
	for i := range routes {
		to, err := netip.ParsePrefix(routes[i].Dst.String())
		if err == nil && to.Bits() > 1 && to.Overlaps(p) && !own(&routes[i]) {
			return to, true
		}
	}
	return netip.Prefix{}, false
}

// ownRoute reports whether r is the network plugin's route for the virtual addresses. That route outlives the
// agent, so it may cover an earlier, narrower range.
func ownRoute(r *netlink.Route) bool {
	link, err := netlink.LinkByIndex(r.LinkIndex)
	return err == nil && vip.IsLink(link.Attrs().Name)
}
