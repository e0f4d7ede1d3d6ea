package bridge

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/drivers/network/nat64"
	"github.com/steppe-project/steppe/internal/ipnet"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// attrIPv6 is the servers' ipv6.Attr.
	attrIPv6 = "unique.network.ipv6"
	// maxListed bounds the addresses in attrIPv6.
	maxListed = 64
	// ipv6Pause is how long a setup of IPv6 that has failed is not tried again, because each attempt replaces all rules.
	ipv6Pause = 30 * time.Second
)

// secondFamily is the state of IPv6. Nothing is set up for it until the machine has IPv6. From then on it stays, so a route that
// comes and goes does not take addresses from running tasks.
type secondFamily struct {
	// following serializes followIPv6. It is taken before any other lock.
	following sync.Mutex
	// wanted is set once the machine has IPv6, and the policies are ready for it.
	wanted atomic.Bool
	// alone is set while it is wanted, and the machine has no default route of IPv4.
	alone atomic.Bool

	// Driver.base guards the rest.
	translator nat64.Translator
	installed  firewall.IPv6
	addresses  []netip.Addr
	problem    error
	failedAt   time.Time
}

// ownIPv6 returns the machine's IPv6 addresses, beginning with the one that clients should use.
func ownIPv6(uplink string) []netip.Addr {
	list, _ := netlink.AddrList(nil, netlink.FAMILY_V6) // the kernel may have no IPv6, and the next round mends an interrupted dump
	list = seq.Select(list, func(a netlink.Addr) bool { return a.IP.IsGlobalUnicast() && a.Flags&unix.IFA_F_TENTATIVE == 0 })
	if len(list) == 0 {
		return nil
	}
	outward := 0
	if link, err := netlink.LinkByName(uplink); err == nil {
		outward = link.Attrs().Index
	}
	flaws := func(a netlink.Addr) (sum int) {
		for _, flawed := range []bool{a.Flags&ipnet.Fleeting != 0, a.IP.IsPrivate(), a.LinkIndex != outward} {
			sum *= 2
			if flawed {
				sum++
			}
		}
		return sum
	}
	slices.SortFunc(list, func(a, b netlink.Addr) int { return cmp.Or(flaws(a)-flaws(b), bytes.Compare(a.IP, b.IP)) })
	return seq.Map(list[:min(len(list), maxListed)], func(a netlink.Addr) netip.Addr { return netip.AddrFrom16([16]byte(a.IP)) })
}

// needsIPv6 reports whether a port is of no use without IPv6.
func needsIPv6(p plugins.PublishedPort) bool { return !p.Soft && hostIP(p).Is6() }

// followIPv6 notices that the machine has IPv6, and which addresses. An address alone, such as a VPN's, does not count beside
// working IPv4, unless something needs it. The caller holds no lock.
func (d *Driver) followIPv6(needed bool) {
	v := &d.ipv6
	v.following.Lock()
	defer v.following.Unlock()
	way := linkTo(firewall.Outside6)
	addresses, alone := ownIPv6(way), uplink() == ""
	d.base.Lock()
	wants := d.shared.IPv6 || len(addresses) > 0 && (way != "" || alone || needed) && uplinkMTU() >= nat64.LeastMTU
	due := v.problem == nil || time.Since(v.failedAt) > ipv6Pause
	changed := !slices.Equal(addresses, v.addresses)
	v.addresses = addresses
	if due && v.problem != nil && v.wanted.Load() {
		d.isUp = false
	}
	d.base.Unlock()
	if wants && due && isRoot() && !v.wanted.Load() {
		d.beginIPv6()
		changed = true
	}
	v.alone.Store(alone && v.wanted.Load())
	if changed {
		d.notifyChanged()
	}
}

// beginIPv6 has the next setUp include IPv6, and then each network repaired. The policies come first, so nothing gets past them meanwhile.
func (d *Driver) beginIPv6() {
	err := d.enforceIPv6()
	d.base.Lock()
	d.noteIPv6(err)
	if err == nil {
		d.ipv6.wanted.Store(true)
		d.sweeper.ipv6.Store(true)
		d.isUp = false
	}
	d.base.Unlock()
	if err == nil {
		d.wantTrial()
		d.serveIPv6()
	}
}

// noteIPv6 records why IPv6 does not work, or nil. The caller holds d.base.
func (d *Driver) noteIPv6(err error) {
	if err != nil && err.Error() != fmt.Sprint(d.ipv6.problem) {
		d.log.Error("containers and their ports have no IPv6", "error", err)
	}
	d.ipv6.problem, d.ipv6.failedAt = err, time.Now()
}

// describeIPv6 returns the value of attrIPv6, or else why containers lack IPv6 on a machine that has it.
func (d *Driver) describeIPv6() (addresses string, problem error) {
	d.base.Lock()
	defer d.base.Unlock()
	if d.ipv6.problem != nil || !d.ipv6.wanted.Load() {
		return "", d.ipv6.problem
	}
	return strings.Join(seq.Map(d.ipv6.addresses, netip.Addr.String), ","), nil
}

// install puts the rules in place, with all that IPv6 needs if that is wanted. If IPv6 fails, IPv4 still works. The caller holds d.base.
func (d *Driver) install(rules firewall.Config) error {
	d.ipv6.installed = firewall.IPv6{}
	if d.ipv6.wanted.Load() && d.hasWork() {
		err := d.setUpIPv6(rules)
		if err != nil {
			err = errors.Join(err, d.unforwardIPv6())
		}
		d.noteIPv6(err)
		if err == nil {
			return nil
		}
	}
	return d.firewall.Install(rules)
}

func (d *Driver) setUpIPv6(rules firewall.Config) error {
	if err := d.ipv6.translator.Ensure(); err != nil {
		return err
	}
	d.shared.IPv6, d.shared.Forwarding6 = true, d.ownsForwarding6()
	if err := d.files.write(d.files.common(), d.shared); err != nil {
		return err
	}
	rules.IPv6 = d.rulesOfIPv6()
	if err := d.firewall.Install(rules); err != nil {
		return fmt.Errorf("their rules (they need the kernel modules nft_fib_ipv6 and nft_reject_ipv6): %w", err)
	}
	link, err := netlink.LinkByName(d.shared.Bridge)
	if err != nil {
		return fmt.Errorf("bridge %s: %w", d.shared.Bridge, err)
	}
	if err := errors.Join(setForwarding6("1"), enableIPv6(d.shared.Bridge)); err != nil {
		return err
	}
	if err := d.routeIPv6(append([]netip.Prefix{rules.Subnet}, rules.Mesh.Blocks...)); err != nil {
		return err
	}
	d.bridge.router, d.ipv6.installed = link.Attrs().HardwareAddr.String(), rules.IPv6
	return nil
}

// rulesOfIPv6 returns the settings that the firewall should have. The caller holds d.base.
func (d *Driver) rulesOfIPv6() firewall.IPv6 {
	return firewall.IPv6{On: true, Uplink: linkTo(firewall.Outside6), NoRouter: d.ownsForwarding6()}
}

// routeIPv6 tells the machine the way to the networks in some IPv4 subnets. The kernel forgets it when the bridge goes down.
func (d *Driver) routeIPv6(subnets []netip.Prefix) error {
	socket, err := openRouteSocket()
	if err != nil {
		return err
	}
	defer socket.close()
	var errs []error
	for _, subnet := range subnets {
		to := netip.PrefixFrom(address6(subnet.Addr()), nat64.Containers.Bits()+subnet.Bits())
		errs = append(errs, socket.send(routeRequest(d.bridge.index, to, netip.Addr{})))
	}
	for _, r := range d.addressed() {
		errs = append(errs, socket.send(neighbourRequest(d.bridge.index, address6(r.Address), macAddress(r.Address))))
	}
	return errors.Join(errs...)
}

// differencesOfIPv6 is the part of differences that concerns IPv6. The caller holds d.base.
func (d *Driver) differencesOfIPv6(bridge *netlink.LinkAttrs) (out []string) {
	if !d.ipv6.installed.On {
		return nil
	}
	if !d.ipv6.translator.Intact() {
		out = append(out, fmt.Sprintf("link %s is gone, or lacks a route or a setting", nat64.Link))
	}
	if linkTo(address6(d.shared.gateway().Next())) != bridge.Name || bridge.HardwareAddr.String() != d.bridge.router {
		out = append(out, fmt.Sprintf("bridge %s has lost its route of IPv6, or has another hardware address", bridge.Name))
	}
	if readSysctl(setting6("all", "forwarding")) != "1" || d.rulesOfIPv6() != d.ipv6.installed {
		out = append(out, "the machine's forwarding or default route of IPv6 has changed")
	}
	return out
}

// removeIPv6 undoes setUpIPv6, except for the rules. The caller holds d.base.
func (d *Driver) removeIPv6() error {
	if !d.shared.IPv6 && !d.ipv6.wanted.Load() {
		return nil
	}
	d.ipv6.installed = firewall.IPv6{}
	return errors.Join(d.unforwardIPv6(), d.ipv6.translator.Remove())
}

// lacksRoute reports whether an IPv4 address is out of reach because the machine has only IPv6.
func (d *Driver) lacksRoute(addr netip.Addr) bool {
	if !d.ipv6.alone.Load() {
		return false
	}
	_, err := netlink.RouteGet(addr.AsSlice())
	return errors.Is(err, unix.ENETUNREACH)
}

// address6 returns the IPv6 address of the network that has an IPv4 address.
func address6(addr netip.Addr) netip.Addr { return nat64.Embed(nat64.Containers, addr) }

// gateway6 is the next hop of all networks. No link has that address: both ends are told each other's hardware address. Without
// neighbour discovery, a new network does not wait for anything, and can tell no lies about its neighbours or about routers.
var gateway6 = netip.MustParseAddr("fe80::1")

// enableIPv6 turns IPv6 on for a link of the calling thread's namespace, which then makes up no address and believes no router.
func enableIPv6(link string) error {
	return errors.Join(sysctl(setting6(link, "addr_gen_mode"), "1"), sysctl(setting6(link, "accept_ra"), "0"), sysctl(setting6(link, "disable_ipv6"), "0"))
}

// joinIPv6 is the part of join that concerns IPv6.
func (h *hostNamespace) joinIPv6(inside routeSocket, index int, addr netip.Addr, b bridge) error {
	router, err := net.ParseMAC(b.router)
	if err != nil {
		return err
	}
	if err := errors.Join(enableIPv6(containerLink), h.socket.send(neighbourRequest(b.index, address6(addr), macAddress(addr)))); err != nil {
		return err
	}
	return inside.send(addressRequest(index, netip.PrefixFrom(address6(addr), gateway6.BitLen())), neighbourRequest(index, gateway6, router),
		routeRequest(index, netip.PrefixFrom(netip.IPv6Unspecified(), 0), gateway6))
}

// declinesIPv6 reports whether the network of the calling thread must stay without IPv6: its task has turned that off, or it is a
// build of an earlier version.
func declinesIPv6() bool {
	return readSysctl(setting6("all", "disable_ipv6")) == "1" || firewall.FencedForIPv4Only()
}

func neighbourRequest(index int, addr netip.Addr, at net.HardwareAddr) routeChange {
	header := &netlink.Ndmsg{Family: unix.AF_INET6, Index: uint32(index), State: netlink.NUD_PERMANENT}
	return newChange("neighbour "+addr.String(), unix.RTM_NEWNEIGH, createOrReplace, header,
		nl.NewRtAttr(unix.NDA_DST, addr.AsSlice()), nl.NewRtAttr(unix.NDA_LLADDR, at))
}

// forgetNeighbour removes what joinIPv6 has told the machine.
func (d *Driver) forgetNeighbour(addr netip.Addr) {
	if d.ipv6.wanted.Load() {
		_ = netlink.NeighDel(&netlink.Neigh{LinkIndex: d.bridgeIndex(), IP: address6(addr).AsSlice()}) // a leftover is right for the next owner too
	}
}
