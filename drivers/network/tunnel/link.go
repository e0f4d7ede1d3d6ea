package tunnel

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/ipnet"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// overhead is what WireGuard adds to a packet over IPv6. Over IPv4 it leaves room for WireGuard's padding.
	overhead = 80
	// usualMTU is Ethernet's MTU, and the largest packet that containers send.
	usualMTU = 1500
	// leastMTU is the size of packet that every IPv4 machine accepts.
	leastMTU = 576
	// blackHoleMetric gives the blackhole route a lower priority than the route through the tunnel's link.
	blackHoleMetric = 1 << 16
)

// link describes the tunnel's interface.
type link struct {
	index, mtu int
	kernel     bool
}

// MTU returns the largest packet that fits inside the tunnel, based on the MTU of the interface that has the machine's address.
func MTU(s plugins.MeshSettings) int {
	outer := usualMTU
	addrs, _ := netlink.AddrList(nil, netlink.FAMILY_ALL) // on an error, the path MTUs to the peers still apply
	for _, a := range addrs {
		if !a.IP.Equal(s.Address.AsSlice()) {
			continue
		}
		if l, err := netlink.LinkByIndex(a.LinkIndex); err == nil {
			outer = min(outer, l.Attrs().MTU)
		}
	}
	if s.MTU > 0 {
		outer = min(outer, s.MTU+overhead)
	}
	return max(outer-overhead, leastMTU)
}

// routeMTU returns the largest packet that the tunnel can carry to an endpoint without fragmentation, or 0 if there is no
// route. It includes the results of path MTU discovery.
func routeMTU(endpoint netip.AddrPort) int {
	if !endpoint.IsValid() {
		return 0
	}
	routes, err := netlink.RouteGet(endpoint.Addr().AsSlice())
	if err != nil || len(routes) == 0 {
		return 0
	}
	outer := routes[0].MTU
	if l, err := netlink.LinkByIndex(routes[0].LinkIndex); err == nil && outer == 0 {
		outer = l.Attrs().MTU
	}
	if outer == 0 {
		return 0
	}
	return max(outer-overhead, leastMTU)
}

func blackHole(addresses netip.Prefix) *netlink.Route {
	return &netlink.Route{Dst: ipnet.Of(addresses), Type: unix.RTN_BLACKHOLE, Priority: blackHoleMetric}
}

// ensureLink creates the link, its address and its routes if they are missing, and describes what was missing.
func ensureLink(name string, s plugins.MeshSettings) (_ link, made []string, err error) {
	added := func(what string, failure error) {
		if failure == nil {
			made = append(made, what+" is gone")
		} else if !errors.Is(failure, unix.EEXIST) {
			err = errors.Join(err, fmt.Errorf("%s: %w", what, failure))
		}
	}
	added("the black hole for "+s.Range.String(), netlink.RouteAdd(blackHole(s.Range)))
	l, failure := netlink.LinkByName(name)
	if errors.As(failure, &netlink.LinkNotFoundError{}) {
		l, failure = createLink(name)
	}
	mtu := MTU(s)
	if failure == nil && l.Attrs().MTU != mtu {
		failure = netlink.LinkSetMTU(l, mtu)
	}
	if failure == nil && l.Attrs().Flags&net.FlagUp == 0 {
		made = append(made, fmt.Sprintf("link %s is gone or down", name))
		_ = os.WriteFile("/proc/sys/net/ipv6/conf/"+name+"/disable_ipv6", []byte("1"), 0) // the kernel may have no IPv6
		failure = errors.Join(os.WriteFile("/proc/sys/net/ipv4/conf/"+name+"/forwarding", []byte("1"), 0), netlink.LinkSetUp(l))
	}
	if failure != nil {
		return link{}, nil, fmt.Errorf("link %s for the cluster's network: %w", name, failure)
	}
	own, index := NodeAddress(s.Blocks), l.Attrs().Index
	added("the address of link "+name, netlink.AddrAdd(l, &netlink.Addr{IPNet: ipnet.From(own, own.BitLen())}))
	added("the route to "+s.Range.String(),
		netlink.RouteAdd(&netlink.Route{LinkIndex: index, Dst: ipnet.Of(s.Range), Src: own.AsSlice(), Scope: netlink.SCOPE_LINK}))
	return link{index: index, mtu: mtu, kernel: l.Type() == "wireguard"}, made, err
}

// createLink creates a kernel WireGuard link. If the kernel lacks WireGuard, it creates a persistent TUN link, which remains
// even when no process has it open.
func createLink(name string) (netlink.Link, error) {
	err := netlink.LinkAdd(&netlink.Wireguard{LinkAttrs: netlink.LinkAttrs{Name: name, TxQLen: -1}})
	if errors.Is(err, unix.EOPNOTSUPP) {
		var tun *os.File
		if tun, err = openTUN(name); err != nil {
			return nil, fmt.Errorf("the kernel has neither the module wireguard nor %s: %w", tunDevice, err)
		}
		err = errors.Join(unix.IoctlSetInt(int(tun.Fd()), unix.TUNSETPERSIST, 1), tun.Close())
	}
	if err != nil {
		return nil, err
	}
	return netlink.LinkByName(name)
}

const tunDevice = "/dev/net/tun"

// openTUN attaches to a TUN link, and creates it if necessary.
func openTUN(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	// The runtime must not poll the file before it is attached, so os.Open will not do.
	fd, err := unix.Open(tunDevice, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI | unix.IFF_VNET_HDR) // the header allows segmentation offload
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), tunDevice), nil
}

// removeLink removes the link and then, if the given range is valid, its blackhole route.
func removeLink(name string, addresses netip.Prefix) error {
	l, err := netlink.LinkByName(name)
	if err == nil {
		err = netlink.LinkDel(l)
	}
	if err != nil && !errors.As(err, &netlink.LinkNotFoundError{}) {
		return fmt.Errorf("removing link %s: %w", name, err)
	}
	if !addresses.IsValid() {
		return nil
	}
	if err := netlink.RouteDel(blackHole(addresses)); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("removing the black hole for %s: %w", addresses, err)
	}
	return nil
}

// limitedBlocks returns the MTU of each peer subnet that has its own route over the link.
func (l link) limitedBlocks() (map[netip.Prefix]int, error) {
	routes, err := netlink.RouteListFiltered(netlink.FAMILY_V4, &netlink.Route{LinkIndex: l.index}, netlink.RT_FILTER_OIF)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil, fmt.Errorf("routes of this machine: %w", err)
	}
	out := map[netip.Prefix]int{}
	for _, r := range routes {
		if block, err := netip.ParsePrefix(r.Dst.String()); err == nil && r.MTU != 0 {
			out[block] = r.MTU
		}
	}
	return out, nil
}

// limit gives a peer's subnet a route with a smaller MTU than the link's. With an MTU of 0 it removes that route.
func (l link) limit(block netip.Prefix, source netip.Addr, mtu int) error {
	route := &netlink.Route{LinkIndex: l.index, Dst: ipnet.Of(block), Src: source.AsSlice(), Scope: netlink.SCOPE_LINK, MTU: mtu}
	change := netlink.RouteReplace
	if mtu == 0 {
		change = netlink.RouteDel
	}
	if err := change(route); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("route to %s: %w", block, err)
	}
	return nil
}
