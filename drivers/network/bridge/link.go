package bridge

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/internal/ipnet"
	"github.com/steppe-project/steppe/internal/netns"
)

const (
	// containerLink is the name of the interface inside a network's namespace.
	containerLink = "eth0"
	// aliasPrefix starts the kernel alias (ifalias) of the links that this plugin creates. The network's id follows it.
	aliasPrefix = "steppe network "
	// ownerPrefix starts the kernel alias (ifalias) of a bridge that this plugin created. The plugin's directory follows it.
	ownerPrefix = "steppe bridge of "
	maxOwner    = 200
	// maxMTU is the bridge's MTU, unless the uplink has a smaller one.
	maxMTU = 1500
	// deleteGroup is the link group ("STEP") into which links are moved so that one request deletes them all.
	deleteGroup = 0x53544550
	// loopbackIndex is the same in every namespace.
	loopbackIndex = 1
	// noAddressGeneration is IN6_ADDR_GEN_MODE_NONE.
	noAddressGeneration = 1
)

// hostLinkName returns the name of the host end of a network's veth pair, which contains its address in hexadecimal.
func hostLinkName(addr netip.Addr) string { return fmt.Sprintf("st%x", addr.As4()) }

// macAddress derives a MAC address from an IP address, so that neighbors' ARP caches stay valid when the address is
// reused.
func macAddress(addr netip.Addr) net.HardwareAddr {
	b := addr.As4()
	return net.HardwareAddr{0x02, 0x53, b[0], b[1], b[2], b[3]}
}

// setLoopbackUp brings up the loopback interface in the calling thread's namespace. It is down in a new one.
func setLoopbackUp() error {
	if err := netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: loopbackIndex}}); err != nil {
		return fmt.Errorf("loopback: %w", err)
	}
	return nil
}

// hostNamespace gives a thread that has entered another network namespace access to the host's.
type hostNamespace struct {
	fd      int
	socket  routeSocket
	netlink *netlink.Handle
}

func openHostNamespace() (*hostNamespace, error) {
	fd, err := unix.Open(netns.Thread, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("network namespace of this process: %w", err)
	}
	h, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("netlink: %w", err)
	}
	socket, err := openRouteSocket()
	if err != nil {
		h.Close()
		unix.Close(fd)
		return nil, err
	}
	return &hostNamespace{fd, socket, h}, nil
}

func (h *hostNamespace) close() {
	h.netlink.Close()
	h.socket.close()
	unix.Close(h.fd)
}

// join creates or repairs a network's interface in the calling thread's namespace. The host end of the veth pair is brought up
// first, because the end that comes up last can send immediately. If strict is set, all traffic must go through the host, so
// that network policies apply to it.
func (h *hostNamespace) join(id string, addr netip.Addr, b bridge, strict bool) error {
	inside, err := openRouteSocket()
	if err != nil {
		return err
	}
	defer inside.close()
	index, err := inside.index(containerLink)
	if errors.Is(err, unix.ENODEV) {
		index, err = h.newLink(inside, addr, b)
	}
	if err != nil {
		return fmt.Errorf("interface: %w", err)
	}
	if err := h.plug(id, addr, b, strict); err != nil {
		return err
	}
	if b.router == "" {
		err = sysctl(setting6(containerLink, "disable_ipv6"), "1")
	} else {
		err = sysctl(setting6(containerLink, "addr_gen_mode"), "1") // before the link comes up, and makes an address
	}
	if err != nil {
		return err
	}
	if err := inside.send(configureLink(index, addr, b, strict)...); err != nil {
		return err
	}
	if b.router != "" {
		if err := h.joinIPv6(inside, index, addr, b); err != nil {
			return fmt.Errorf("IPv6: %w", err)
		}
	}
	return h.settle(addr, b)
}

// configureLink sets the address and routes of a network's interface. An interface with a cluster address has no on-link
// neighbours, so that replies go through the host, which must undo the NAT of service addresses.
func configureLink(index int, addr netip.Addr, b bridge, strict bool) []routeChange {
	toGateway := routeRequest(index, netip.PrefixFrom(b.gateway(), addr.BitLen()), netip.Addr{})
	bits := b.Subnet.Bits()
	var routes []routeChange
	if !b.Subnet.Contains(addr) {
		bits = addr.BitLen()
		routes = append(routes, toGateway)
	} else if strict {
		routes = append(routes, toGateway, routeRequest(index, b.Subnet, b.gateway()))
	}
	routes = append(routes, routeRequest(index, netip.PrefixFrom(netip.IPv4Unspecified(), 0), b.gateway()))
	return append([]routeChange{
		newChange("loopback", unix.RTM_SETLINK, 0, linkUp(loopbackIndex)),
		addressRequest(index, netip.PrefixFrom(addr, bits)),
		newChange("interface", unix.RTM_SETLINK, 0, linkUp(index)),
	}, routes...)
}

func addressRequest(index int, at netip.Prefix) routeChange {
	header := &nl.IfAddrmsg{IfAddrmsg: unix.IfAddrmsg{Family: unix.AF_INET, Prefixlen: uint8(at.Bits()), Index: uint32(index)}}
	if at.Addr().Is6() { // it follows from the IPv4 address, so a search for duplicates would only delay the start
		header.Family, header.Flags = unix.AF_INET6, unix.IFA_F_NODAD
	}
	own := at.Addr().AsSlice()
	r := newChange("address", unix.RTM_NEWADDR, createOrReplace, header, nl.NewRtAttr(unix.IFA_LOCAL, own))
	if !at.IsSingleIP() {
		broadcast := binary.BigEndian.Uint32(own) | math.MaxUint32>>at.Bits()
		r.AddData(nl.NewRtAttr(unix.IFA_BROADCAST, binary.BigEndian.AppendUint32(nil, broadcast)))
	}
	return r
}

// routeRequest makes a route on the link itself if gateway is not valid.
func routeRequest(index int, to netip.Prefix, gateway netip.Addr) routeChange {
	header := nl.NewRtMsg()
	header.Family = uint8(nl.GetIPFamily(to.Addr().AsSlice()))
	header.Dst_len = uint8(to.Bits())
	r := newChange("route to "+to.String(), unix.RTM_NEWROUTE, createOrReplace, header,
		nl.NewRtAttr(unix.RTA_DST, to.Addr().AsSlice()), numberAttr(unix.RTA_OIF, index))
	if gateway.IsValid() {
		r.AddData(nl.NewRtAttr(unix.RTA_GATEWAY, gateway.AsSlice()))
	} else {
		header.Scope = unix.RT_SCOPE_LINK
	}
	return r
}

// newLink creates a veth pair, and returns the index of its inner end. A host link with the same name is left over from a lost
// namespace, and is replaced.
func (h *hostNamespace) newLink(inside routeSocket, addr netip.Addr, b bridge) (int, error) {
	// By default the kernel makes a queue for each processor, and then waits while it cuts them down to one.
	common := []nl.NetlinkRequestData{numberAttr(unix.IFLA_MTU, b.mtu), numberAttr(unix.IFLA_NUM_TX_QUEUES, 1), numberAttr(unix.IFLA_NUM_RX_QUEUES, 1)}
	info := nl.NewRtAttr(unix.IFLA_LINKINFO, nil)
	info.AddRtAttr(nl.IFLA_INFO_KIND, []byte("veth"))
	peer := info.AddRtAttr(nl.IFLA_INFO_DATA, nil).AddRtAttr(nl.VETH_INFO_PEER, nil)
	peer.AddChild(nl.NewIfInfomsg(unix.AF_UNSPEC))
	peer.AddChild(textAttr(unix.IFLA_IFNAME, hostLinkName(addr)))
	peer.AddChild(numberAttr(unix.IFLA_NET_NS_FD, h.fd))
	veth := newChange("veth", unix.RTM_NEWLINK, unix.NLM_F_CREATE|unix.NLM_F_EXCL, nl.NewIfInfomsg(unix.AF_UNSPEC),
		textAttr(unix.IFLA_IFNAME, containerLink), nl.NewRtAttr(unix.IFLA_ADDRESS, macAddress(addr)), info)
	for _, attr := range common {
		peer.AddChild(attr)
		veth.AddData(attr)
	}
	err := inside.send(veth)
	if errors.Is(err, unix.EEXIST) {
		err = h.socket.send(newChange("old link", unix.RTM_DELLINK, 0, nl.NewIfInfomsg(unix.AF_UNSPEC), textAttr(unix.IFLA_IFNAME, hostLinkName(addr))))
		if err == nil || errors.Is(err, unix.ENODEV) { // the kernel may have removed it meanwhile, with its namespace
			err = inside.send(veth)
		}
	}
	if err != nil {
		return 0, err
	}
	return inside.index(containerLink)
}

// plug attaches the host end of a network's veth pair to the bridge.
func (h *hostNamespace) plug(id string, addr netip.Addr, b bridge, strict bool) error {
	name := hostLinkName(addr)
	index, err := h.socket.index(name)
	if err != nil {
		return fmt.Errorf("its link %s: %w", name, err)
	}
	if err := h.guard(index, addr, b, strict); err != nil {
		return err
	}
	// A port needs no IPv6 address, for which the kernel would send packets and notify every listener. Kernels without IPv6 refuse this.
	noAddress := nl.NewRtAttr(unix.IFLA_AF_SPEC, nil)
	noAddress.AddRtAttr(unix.AF_INET6, nil).AddRtAttr(unix.IFLA_INET6_ADDR_GEN_MODE, []byte{noAddressGeneration})
	_ = h.socket.send(newChange("IPv6", unix.RTM_SETLINK, 0, linkHeader(unix.AF_UNSPEC, index), noAddress))

	hairpin := nl.NewRtAttr(unix.IFLA_PROTINFO|unix.NLA_F_NESTED, nil)
	if b.hairpin {
		hairpin.AddRtAttr(nl.IFLA_BRPORT_MODE, []byte{1})
	} else {
		hairpin.AddRtAttr(nl.IFLA_BRPORT_MODE, []byte{0})
	}
	text := "putting its link " + name + " on the bridge"
	return h.socket.send(
		newChange(text, unix.RTM_SETLINK, 0, linkUp(index), nl.NewRtAttr(unix.IFLA_IFALIAS, []byte(aliasPrefix+id)), numberAttr(unix.IFLA_MASTER, b.index)),
		newChange(text, unix.RTM_SETLINK, 0, linkHeader(unix.AF_BRIDGE, index), hairpin))
}

// settleTime bounds the wait for links that have come up.
const settleTime = 200 * time.Millisecond

// settle waits until the bridge forwards packets. The kernel notices with a delay that a link is up, and drops
// packets until then.
func (h *hostNamespace) settle(addr netip.Addr, b bridge) error {
	for end := time.Now().Add(settleTime); ; time.Sleep(time.Millisecond) {
		ready := true
		for _, name := range []string{hostLinkName(addr), b.Bridge} {
			link, err := h.netlink.LinkByName(name)
			if err != nil {
				return fmt.Errorf("link %s: %w", name, err)
			}
			ready = ready && link.Attrs().OperState == netlink.OperUp
		}
		if ready || time.Now().After(end) {
			return nil
		}
	}
}

// ensureBridge creates or repairs the bridge, and returns its index and MTU. The bridge's alias names owner, the
// directory of the plugin that created it.
func ensureBridge(c sharedState, owner string) (index, mtu int, err error) {
	link, err := netlink.LinkByName(c.Bridge)
	if err == nil {
		if err := mayUse(link, owner); err != nil {
			return 0, 0, err
		}
	}
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		link = &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: c.Bridge, TxQLen: -1, MTU: uplinkMTU(), HardwareAddr: macAddress(c.gateway())}}
		err = netlink.LinkAdd(link)
	}
	if err == nil && c.Made && link.Attrs().Alias == "" {
		err = netlink.LinkSetAlias(link, alias(owner))
	}
	if err != nil {
		return 0, 0, fmt.Errorf("bridge %s: %w", c.Bridge, err)
	}
	for name, value := range settingsOf(c) {
		if err := sysctl(name, value); err != nil {
			return 0, 0, err
		}
	}
	if err := netlink.AddrReplace(link, &netlink.Addr{IPNet: ipnet.From(c.gateway(), c.Subnet.Bits())}); err != nil {
		return 0, 0, fmt.Errorf("address %s of bridge %s: %w", c.gateway(), c.Bridge, err)
	}
	if err := netlink.LinkSetUp(link); err != nil {
		return 0, 0, fmt.Errorf("bridge %s: %w", c.Bridge, err)
	}
	// The kernel adds this route along with the address, but does not restore it if it is deleted.
	err = netlink.RouteReplace(&netlink.Route{
		LinkIndex: link.Attrs().Index, Dst: ipnet.Of(c.Subnet), Src: c.gateway().AsSlice(),
		Scope: netlink.SCOPE_LINK, Protocol: unix.RTPROT_KERNEL,
	})
	if err != nil {
		return 0, 0, fmt.Errorf("route to %s over bridge %s: %w", c.Subnet, c.Bridge, err)
	}
	mtu = link.Attrs().MTU
	if c.Made { // the kernel resets the MTU of a bridge that loses its last port
		mtu = min(mtu, uplinkMTU())
	}
	return link.Attrs().Index, mtu, nil
}

// alias returns the alias for a bridge, shortened to fit the kernel's limit of 255 bytes.
func alias(owner string) string { return ownerPrefix + owner[max(0, len(owner)-maxOwner):] }

// mayUse returns an error if link is not a bridge or has another agent's networks on it. It takes over an unused
// bridge of another agent.
func mayUse(link netlink.Link, owner string) error {
	a := link.Attrs()
	if link.Type() != "bridge" {
		return fmt.Errorf("link %s exists and is not a bridge: set another client { bridge_network_name }", a.Name)
	}
	other, made := strings.CutPrefix(a.Alias, ownerPrefix)
	if !made || a.Alias == alias(owner) {
		return nil
	}
	links, err := netlink.LinkList()
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return fmt.Errorf("links of this machine: %w", err)
	}
	for _, l := range links {
		if l.Attrs().MasterIndex == a.Index {
			return fmt.Errorf("bridge %s is in use by another agent, whose folder is %s: "+
				"set another bridge_network_name and bridge_network_subnet in client { }", a.Name, other)
		}
	}
	if err := netlink.LinkSetAlias(link, alias(owner)); err != nil {
		return fmt.Errorf("bridge %s: %w", a.Name, err)
	}
	return nil
}

// uplink returns the interface of the default route, or "" if there is none.
func uplink() string { return linkTo(firewall.Outside) }

// linkTo returns the interface by which packets to another machine's address leave, or "".
func linkTo(addr netip.Addr) string {
	way, err := netlink.RouteGet(addr.AsSlice())
	if err != nil || len(way) == 0 || way[0].Type != unix.RTN_UNICAST {
		return ""
	}
	link, err := netlink.LinkByIndex(way[0].LinkIndex)
	if err != nil || link.Attrs().Flags&net.FlagLoopback != 0 {
		return ""
	}
	return link.Attrs().Name
}

// uplinkMTU returns the smallest MTU of the default routes' interfaces, at most maxMTU.
func uplinkMTU() int {
	routes, err := netlink.RouteListFiltered(netlink.FAMILY_V4, &netlink.Route{}, netlink.RT_FILTER_DST)
	if err != nil {
		return maxMTU
	}
	mtu := maxMTU
	if len(routes) == 0 { // the machine may have only IPv6
		routes, _ = netlink.RouteGet(firewall.Outside6.AsSlice())
	}
	for _, r := range routes {
		if link, err := netlink.LinkByIndex(r.LinkIndex); err == nil && link.Attrs().MTU > 0 {
			mtu = min(mtu, link.Attrs().MTU)
		}
	}
	return mtu
}

// sysctl sets a kernel parameter in the calling thread's network namespace. It does nothing if the parameter does
// not exist or already has the value.
func sysctl(name, value string) error {
	path := "/proc/sys/" + name
	old, err := os.ReadFile(path)
	if os.IsNotExist(err) || err == nil && string(old) == value+"\n" {
		return nil
	}
	if err := os.WriteFile(path, []byte(value), 0); err != nil {
		return fmt.Errorf("setting %s: %w", name, err)
	}
	return nil
}
