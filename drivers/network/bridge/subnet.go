package bridge

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/drivers/network/vip"
)

// private lists the address ranges that are searched for a free subnet to suggest.
var private = []netip.Prefix{
	netip.MustParsePrefix("172.16.0.0/12"), netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("192.168.0.0/16"),
}

// widest is the shortest prefix length that counts as a specific route. Some VPNs replace the default route with
// two /1 routes.
const widest = 2

// route is a destination prefix and the index of its link.
type route struct {
	to   netip.Prefix
	link int
}

// routes lists the machine's routes, except default routes and those over the link with the given name.
func routes(without string) ([]route, error) {
	list, err := netlink.RouteList(nil, netlink.FAMILY_V4)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil, fmt.Errorf("routes of this machine: %w", err)
	}
	own := -1
	if link, err := netlink.LinkByName(without); err == nil {
		own = link.Attrs().Index
	}
	var out []route
	for _, r := range list {
		if r.Dst == nil || r.LinkIndex == own {
			continue
		}
		addr, ok := netip.AddrFromSlice(r.Dst.IP)
		if ones, _ := r.Dst.Mask.Size(); ok && ones >= widest {
			out = append(out, route{netip.PrefixFrom(addr.Unmap(), ones), r.LinkIndex})
		}
	}
	return out, nil
}

// overlap returns an error if the bridge's subnet overlaps an existing route. The error suggests a free subnet.
func overlap(c config) error {
	all, err := routes(c.bridge)
	if err != nil {
		return err
	}
	r := conflict(c.subnet, all)
	if r == nil {
		return nil
	}
	where := ""
	if link, err := netlink.LinkByIndex(r.link); err == nil {
		where = " over " + link.Attrs().Name
	}
	text := fmt.Sprintf("the range %s of bridge %s overlaps this machine's route to %s%s", c.subnet, c.bridge, r.to, where)
	if free := propose(c.subnet.Bits(), all); free.IsValid() {
		return fmt.Errorf("%s: set client { bridge_network_subnet = %q }, which is free", text, free)
	}
	return fmt.Errorf("%s: set client { bridge_network_subnet } to one that is free", text)
}

// checkRange refuses a range of virtual service addresses that overlaps real addresses, which would become unreachable.
func checkRange(addresses netip.Prefix, c config) error {
	const remedy = "set server { service_range } to a range that no node has a route to"
	if !addresses.Addr().Is4() {
		return fmt.Errorf("services have no range of IPv4 addresses: %s", remedy)
	}
	all, err := routes("")
	if err != nil {
		return err
	}
	for _, r := range all {
		if !r.to.Overlaps(addresses) {
			continue
		}
		where := ""
		if link, err := netlink.LinkByIndex(r.link); err == nil {
			if vip.IsLink(link.Attrs().Name) {
				continue
			}
			where = " over " + link.Attrs().Name
		}
		return fmt.Errorf("the range %s of services overlaps this machine's route to %s%s: %s", addresses, r.to, where, remedy)
	}
	if addresses.Overlaps(c.subnet) {
		return fmt.Errorf("the range %s of services overlaps the range %s of bridge %s: %s", addresses, c.subnet, c.bridge, remedy)
	}
	own, err := localAddrs()
	if err != nil {
		return err
	}
	own[firewall.Resolver], own[firewall.HostResolver] = true, true
	for _, addr := range slices.SortedFunc(maps.Keys(own), netip.Addr.Compare) {
		if addresses.Contains(addr) {
			return fmt.Errorf("the range %s of services overlaps this machine's address %s: %s", addresses, addr, remedy)
		}
	}
	return nil
}

func conflict(subnet netip.Prefix, all []route) *route {
	for i, r := range all {
		if r.to.Overlaps(subnet) {
			return &all[i]
		}
	}
	return nil
}

// maxProposals limits how many candidate subnets are tried in each private address range.
const maxProposals = 4096

// propose finds an unused private subnet of the given size.
func propose(bits int, all []route) netip.Prefix {
	for _, within := range private {
		addr := within.Addr()
		for range maxProposals {
			p := netip.PrefixFrom(addr, bits)
			if bits < within.Bits() || !within.Contains(addr) {
				break
			}
			if conflict(p, all) == nil {
				return p
			}
			addr = after(p)
		}
	}
	return netip.Prefix{}
}

// after returns the first address after the range p.
func after(p netip.Prefix) netip.Addr {
	b := p.Addr().As4()
	n := uint32(b[0])<<24 | uint32(b[1])<<16 | uint32(b[2])<<8 | uint32(b[3])
	n += 1 << (32 - p.Bits())
	return netip.AddrFrom4([4]byte{byte(n >> 24), byte(n >> 16), byte(n >> 8), byte(n)})
}
