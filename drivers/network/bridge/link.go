package bridge

import (
	"errors"
	"fmt"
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
)

// hostLinkName returns the name of the host end of a network's veth pair, which contains its address in hexadecimal.
func hostLinkName(addr netip.Addr) string { return fmt.Sprintf("st%x", addr.As4()) }

// macAddress derives a MAC address from an IP address, so that neighbors' ARP caches stay valid when the address is
// reused.
func macAddress(addr netip.Addr) net.HardwareAddr {
	b := addr.As4()
	return net.HardwareAddr{0x02, 0x53, b[0], b[1], b[2], b[3]}
}

// setLoopbackUp brings up the loopback interface in the calling thread's namespace. Its index is always 1, and it
// is down in a new namespace.
func setLoopbackUp() error {
	if err := netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1}}); err != nil {
		return fmt.Errorf("loopback: %w", err)
	}
	return nil
}

// hostNamespace gives a thread that has entered another network namespace access to the host's.
type hostNamespace struct {
	fd     int
	socket *nl.NetlinkSocket // for requests that Handle cannot make
	*netlink.Handle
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
	socket, err := nl.Subscribe(unix.NETLINK_ROUTE)
	if err != nil {
		h.Close()
		unix.Close(fd)
		return nil, fmt.Errorf("netlink: %w", err)
	}
	return &hostNamespace{fd, socket, h}, nil
}

func (h *hostNamespace) close() {
	h.Close()
	h.socket.Close()
	unix.Close(h.fd)
}

// join creates or repairs a network's interface in the calling thread's namespace. The host end of the veth pair is brought up
// first, because the end that comes up last can send immediately. If strict is set, all traffic must go through the host, so
// that network policies apply to it.
func (h *hostNamespace) join(id string, addr netip.Addr, b bridge, strict bool) error {
	if err := setLoopbackUp(); err != nil {
		return err
	}
	link, err := netlink.LinkByName(containerLink)
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		link, err = h.newLink(addr, b)
	}
	if err != nil {
		return fmt.Errorf("interface: %w", err)
	}
	if err := h.plug(id, addr, b, strict); err != nil {
		return err
	}
	if err := sysctl("net/ipv6/conf/"+containerLink+"/disable_ipv6", "1"); err != nil {
		return err
	}
	if err := configureLink(link, addr, b, strict); err != nil {
		return err
	}
	return h.settle(addr, b)
}

// configureLink sets the address and routes of a network's interface. An interface with a cluster address has no on-link
// neighbours, so that replies go through the host, which must undo the NAT of service addresses.
func configureLink(link netlink.Link, addr netip.Addr, b bridge, strict bool) error {
	index, gateway := link.Attrs().Index, b.gateway().AsSlice()
	toGateway := &netlink.Route{LinkIndex: index, Dst: ipnet.From(b.gateway(), addr.BitLen()), Scope: netlink.SCOPE_LINK}
	bits := b.Subnet.Bits()
	var routes []*netlink.Route
	if !b.Subnet.Contains(addr) {
		bits = addr.BitLen()
		routes = append(routes, toGateway)
	} else if strict {
		routes = append(routes, toGateway, &netlink.Route{LinkIndex: index, Dst: ipnet.From(b.Subnet.Addr(), bits), Gw: gateway})
	}
	if err := netlink.AddrReplace(link, &netlink.Addr{IPNet: ipnet.From(addr, bits)}); err != nil {
		return fmt.Errorf("address: %w", err)
	}
	if err := netlink.LinkSetUp(link); err != nil {
		return fmt.Errorf("interface: %w", err)
	}
	for _, route := range routes {
		if err := netlink.RouteReplace(route); err != nil {
			return fmt.Errorf("route to %s: %w", route.Dst, err)
		}
	}
	if err := netlink.RouteReplace(&netlink.Route{LinkIndex: index, Gw: gateway}); err != nil {
		return fmt.Errorf("default route: %w", err)
	}
	return nil
}

// newLink creates a veth pair. A host link with the same name is left over from a lost namespace, and is replaced.
func (h *hostNamespace) newLink(addr netip.Addr, b bridge) (netlink.Link, error) {
	veth := netlink.NewVeth(netlink.LinkAttrs{Name: containerLink, MTU: b.mtu, TxQLen: -1, HardwareAddr: macAddress(addr)})
	veth.PeerName, veth.PeerNamespace = hostLinkName(addr), netlink.NsFd(h.fd)
	err := netlink.LinkAdd(veth)
	if errors.Is(err, unix.EEXIST) {
		old, oldErr := h.LinkByName(hostLinkName(addr))
		if oldErr == nil {
			oldErr = h.LinkDel(old)
		}
		// The kernel may have removed it meanwhile, with its namespace.
		if err = oldErr; err == nil || errors.Is(err, unix.ENODEV) || errors.As(err, &netlink.LinkNotFoundError{}) {
			err = netlink.LinkAdd(veth)
		}
	}
	return veth, err
}

// plug attaches the host end of a network's veth pair to the bridge.
func (h *hostNamespace) plug(id string, addr netip.Addr, b bridge, strict bool) error {
	link, err := h.LinkByName(hostLinkName(addr))
	if err != nil {
		return fmt.Errorf("its link %s: %w", hostLinkName(addr), err)
	}
	if err := h.guard(link, addr, b, strict); err != nil {
		return err
	}
	if a := link.Attrs(); a.MasterIndex == b.index && a.Flags&net.FlagUp != 0 && a.Alias == aliasPrefix+id {
		return nil
	}
	for _, step := range []error{
		h.LinkSetAlias(link, aliasPrefix+id), h.LinkSetMasterByIndex(link, b.index),
		h.LinkSetHairpin(link, b.hairpin), h.LinkSetUp(link),
	} {
		if step != nil {
			return fmt.Errorf("putting its link %s on the bridge: %w", hostLinkName(addr), step)
		}
	}
	return nil
}

// settleTime bounds the wait for links that have come up.
const settleTime = 200 * time.Millisecond

// settle waits until the bridge forwards packets. The kernel notices with a delay that a link is up, and drops
// packets until then.
func (h *hostNamespace) settle(addr netip.Addr, b bridge) error {
	for end := time.Now().Add(settleTime); ; time.Sleep(time.Millisecond) {
		ready := true
		for _, name := range []string{hostLinkName(addr), b.Bridge} {
			link, err := h.LinkByName(name)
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
	return link.Attrs().Index, link.Attrs().MTU, nil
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
func uplink() string {
	way, err := netlink.RouteGet(firewall.Outside.AsSlice())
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
