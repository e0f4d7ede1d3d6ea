package vip

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/internal/ipnet"
)

// IsLink reports whether a link belongs to the balancer of any agent.
func IsLink(name string) bool { return strings.HasPrefix(name, firewall.ServicesLink) }

// Present reports whether the balancer's link exists. If not, none of its kernel state does, because the link is created first
// and removed last.
func (b *Balancer) Present() bool {
	_, err := netlink.LinkByName(b.link)
	return err == nil
}

// Prepare makes the link, which has the address firewall.Resolver. The machine's connections
// to services take their segment size from mtu.
func (b *Balancer) Prepare(mtu int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mtu = mtu
	_, err := b.ensureLink()
	return err
}

// ensureLink creates the link, its address and its route if they are missing, and describes what was missing. The
// link is a bridge without ports, because not every kernel supports dummy links.
func (b *Balancer) ensureLink() (made []string, err error) {
	link, err := netlink.LinkByName(b.link)
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		link = &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: b.link, TxQLen: -1, MTU: b.mtu}}
		err = netlink.LinkAdd(link)
	}
	if err == nil && link.Attrs().Flags&net.FlagUp == 0 {
		made = append(made, fmt.Sprintf("link %s is gone or down", b.link))
		_ = os.WriteFile("/proc/sys/net/ipv6/conf/"+b.link+"/disable_ipv6", []byte("1"), 0) // the kernel may have no IPv6
		err = errors.Join(netlink.LinkSetARPOff(link), netlink.LinkSetUp(link))
	}
	if err != nil {
		return nil, fmt.Errorf("link %s for services: %w", b.link, err)
	}
	added := func(what string, failure error) {
		if failure == nil {
			made = append(made, what+" is gone")
		} else if !errors.Is(failure, unix.EEXIST) {
			err = errors.Join(err, fmt.Errorf("%s: %w", what, failure))
		}
	}
	added("the name server's address", netlink.AddrAdd(link, &netlink.Addr{IPNet: ipnet.From(firewall.Resolver, 32), Scope: unix.RT_SCOPE_LINK}))
	index := link.Attrs().Index
	if b.config.Range.IsValid() {
		// The metric keeps the routes of several agents apart.
		added("the route to services", netlink.RouteAdd(&netlink.Route{
			LinkIndex: index, Priority: index, Dst: ipnet.Of(b.config.Range), Src: firewall.Resolver.AsSlice(), Scope: netlink.SCOPE_LINK,
		}))
	}
	return made, err
}

// dropOldRoutes removes the route of an earlier range.
func (b *Balancer) dropOldRoutes() error {
	link, err := netlink.LinkByName(b.link)
	if err != nil {
		return fmt.Errorf("link %s for services: %w", b.link, err)
	}
	routes, err := netlink.RouteList(link, netlink.FAMILY_V4)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return fmt.Errorf("routes of this machine: %w", err)
	}
	for _, r := range routes {
		if r.Dst.String() == b.config.Range.String() {
			continue
		}
		r.Flags = 0 // the kernel rejects a request that has the flags it reported for the route
		if err := netlink.RouteDel(&r); err != nil {
			return fmt.Errorf("removing the route to %s: %w", r.Dst, err)
		}
	}
	return nil
}

func (b *Balancer) removeLink() error {
	link, err := netlink.LinkByName(b.link)
	if err == nil {
		err = netlink.LinkDel(link)
	}
	if err != nil && !errors.As(err, &netlink.LinkNotFoundError{}) {
		return fmt.Errorf("removing link %s: %w", b.link, err)
	}
	return nil
}

// machine caches the host's addresses, its published ports and the presence of other agents. It is refreshed only
// when the nftables ruleset changes.
type machine struct {
	addrs     map[netip.Addr]bool
	published map[netip.AddrPort]netip.AddrPort
	shared    bool // another agent on this machine balances services too
	unread    bool // the last read failed, as during a concurrent change, and must be repeated
}

func (m *machine) read(b *Balancer) {
	if !b.config.Range.IsValid() {
		*m = machine{}
		return
	}
	addrs, addrErr := netlink.AddrList(nil, netlink.FAMILY_V4)
	published, err := b.table.Published()
	if err != nil || addrErr != nil {
		m.unread = true
		return
	}
	*m = machine{addrs: map[netip.Addr]bool{}, published: published}
	for _, a := range addrs {
		addr, _ := netip.AddrFromSlice(a.IP)
		m.addrs[addr.Unmap()] = true
		m.shared = m.shared || IsLink(a.Label) && a.Label != b.link
	}
}

// direct replaces targets that are ports published on this machine with the containers' own addresses, because the
// kernel applies DNAT only once per connection.
func (m *machine) direct(targets []netip.AddrPort) []netip.AddrPort {
	out := slices.Clone(targets)
	for i, t := range targets {
		if !t.Addr().IsLoopback() && !m.addrs[t.Addr()] {
			continue
		}
		if to, ok := m.published[t]; ok {
			out[i] = to
		} else if to, ok := m.published[netip.AddrPortFrom(netip.IPv4Unspecified(), t.Port())]; ok {
			out[i] = to
		}
	}
	return out
}
