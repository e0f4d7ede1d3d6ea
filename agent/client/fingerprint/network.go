package fingerprint

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/ipnet"
	"github.com/steppe-project/steppe/model"
)

// defaultAlias is the host network that ports are on when a job names none.
const defaultAlias = "default"

// loopbackAlias is the host network that only the node's own programs reach.
const loopbackAlias = "loopback"

// assumedSpeed is the speed, in MBit/s, of interfaces that do not report one.
const assumedSpeed = 1000

// publicAlias is the name of the host network that holds the address Facts.Public.
const publicAlias = "public"

// link is an interface that is in use.
type link struct {
	net.Interface
	addrs []netip.Prefix
}

// network finds the machine's addresses.
func (f *Facts) network(c Config) part {
	links, err := usableLinks()
	if err != nil {
		return part{err: fmt.Errorf("list network interfaces: %w", err)}
	}
	return f.describeLinks(c, links, cmp.Or(c.NetworkInterface, defaultInterface(c.Loopback)))
}

// usableLinks returns the interfaces that have addresses for tasks.
func usableLinks() (links []link, err error) {
	interfaces, err := ipnet.Links()
	leaving := append(ipnet.Floating(), ipnet.Temporary()...)
	for _, i := range interfaces {
		if addrs := addresses(i, leaving); len(addrs) > 0 {
			links = append(links, link{i.Interface, addrs})
		}
	}
	return links, err
}

// UnusedAddress returns an address of the configured interface or of a host network that a node's resources lack, and that Collect
// would now find.
func UnusedAddress(c Config, have *model.NodeResources) (netip.Addr, bool) {
	if c.NetworkInterface == "" && len(c.HostNetworks) == 0 {
		return netip.Addr{}, false
	}
	links, _ := usableLinks() // the caller asks again
	return unusedAddress(c, have, links)
}

func unusedAddress(c Config, have *model.NodeResources, links []link) (netip.Addr, bool) {
	used := map[string]bool{}
	for _, n := range have.NodeNetworks {
		for _, a := range n.Addresses {
			used[a.Address] = true
		}
	}
	for _, l := range links {
		var configured []netip.Prefix
		if l.Name == c.NetworkInterface {
			configured = slices.Clone(l.addrs)
		}
		for _, h := range c.HostNetworks {
			configured = append(configured, matches(h, l.Name, l.addrs)...)
		}
		for _, p := range configured {
			if !used[p.Addr().String()] {
				return p.Addr(), true
			}
		}
	}
	return netip.Addr{}, false
}

// describeLinks sorts the addresses into host networks. name is the interface that was configured,
// or that of the default route.
func (f *Facts) describeLinks(c Config, links []link, name string) part {
	var own []netip.Prefix // the addresses of the default host network
	if i := slices.IndexFunc(links, func(l link) bool { return l.Name == name }); i >= 0 {
		own = links[i].addrs
	}
	if len(own) == 0 {
		return part{err: fmt.Errorf("network interface %q does not exist or has no address", name)}
	}
	networks := c.HostNetworks
	if at, device := clusterLink(c, links); device != "" && at != own[0] {
		if first := own[0].Addr(); first.Is4() && !first.IsLoopback() {
			f.Public = first
			// Keep the default route's address as a host network: some outgoing connections still come from it, and
			// other nodes accept only the addresses that a node lists.
			if !slices.ContainsFunc(networks, func(h *model.HostNetworkInfo) bool { return h.Name == publicAlias }) {
				networks = append(slices.Clone(networks), &model.HostNetworkInfo{Name: publicAlias, CIDR: single(first)})
			}
		}
		own = []netip.Prefix{at}
		name = device
	}
	for _, l := range links {
		n := &model.NodeNetworkResource{Mode: "host", Device: l.Name, MacAddress: l.HardwareAddr.String(), Speed: linkSpeed(l.Name)}
		if l.Name == name {
			f.Resources.Networks = append(f.Resources.Networks, &model.NetworkResource{
				Mode: "host", Device: l.Name, IP: own[0].Addr().String(), CIDR: single(own[0].Addr()), MBits: n.Speed,
			})
			n.Addresses = aliased(defaultAlias, own, c.ReservedPorts)
		}
		for _, h := range networks {
			n.Addresses = append(n.Addresses, aliased(h.Name, matches(h, l.Name, l.addrs), joinPorts(h.ReservedPorts, c.ReservedPorts))...)
		}
		if len(n.Addresses) > 0 {
			f.Resources.NodeNetworks = append(f.Resources.NodeNetworks, n)
		}
	}
	f.addLoopback(c)
	return part{attrs: map[string]string{"unique.network.ip-address": own[0].Addr().String()}}
}

// clusterLink finds the network interface that has the agent's advertised address, unless the operator has configured an
// interface. It ignores an IPv6 address, because nodes without IPv6 could not reach the ports there.
func clusterLink(c Config, links []link) (at netip.Prefix, device string) {
	if c.NetworkInterface != "" || c.Loopback || !c.ClusterAddr.Is4() || c.ClusterAddr.IsLoopback() {
		return at, ""
	}
	for _, l := range links {
		if i := slices.IndexFunc(l.addrs, func(p netip.Prefix) bool { return p.Addr() == c.ClusterAddr }); i >= 0 {
			return l.addrs[i], l.Name
		}
	}
	return at, ""
}

// addLoopback offers 127.0.0.1 as a host network, unless the operator has one of that name. It is added last, because
// API clients use a node's first network as the node's address.
func (f *Facts) addLoopback(c Config) {
	if slices.ContainsFunc(c.HostNetworks, func(h *model.HostNetworkInfo) bool { return h.Name == loopbackAlias }) {
		return
	}
	all := f.Resources.NodeNetworks
	i := slices.IndexFunc(all, func(n *model.NodeNetworkResource) bool { return n.Device == loopback })
	if i < 0 {
		i, all = len(all), append(all, &model.NodeNetworkResource{Mode: "host", Device: loopback, Speed: assumedSpeed})
	}
	all[i].Addresses = append(all[i].Addresses,
		model.NodeNetworkAddress{Family: "ipv4", Alias: loopbackAlias, Address: "127.0.0.1", ReservedPorts: c.ReservedPorts})
	f.Resources.NodeNetworks = all
}

// addresses returns the addresses of an interface that tasks can use, IPv4 first.
func addresses(i ipnet.Link, leaving []netip.Addr) []netip.Prefix {
	if i.Flags&net.FlagUp == 0 {
		return nil
	}
	var four, six []netip.Prefix
	for _, p := range i.Prefixes {
		switch {
		case p.Addr().IsLinkLocalUnicast() || slices.Contains(leaving, p.Addr()):
		case p.Addr().Unmap().Is4():
			four = append(four, p)
		default:
			six = append(six, p)
		}
	}
	return append(four, six...)
}

// aliased converts addresses to entries of the host network named alias.
func aliased(alias string, addrs []netip.Prefix, reserved string) []model.NodeNetworkAddress {
	out := make([]model.NodeNetworkAddress, 0, len(addrs))
	for _, p := range addrs {
		family := "ipv6"
		if p.Addr().Unmap().Is4() {
			family = "ipv4"
		}
		out = append(out, model.NodeNetworkAddress{
			Family: family, Alias: alias, Address: p.Addr().String(), ReservedPorts: reserved,
		})
	}
	return out
}

// matches returns the addresses of an interface that belong to a host network: by
// the name of the interface (a pattern), by the network's range, or by both.
func matches(h *model.HostNetworkInfo, device string, addrs []netip.Prefix) []netip.Prefix {
	if h.Interface != "" {
		if ok, err := regexp.MatchString("^(?:"+h.Interface+")$", device); err != nil || !ok {
			return nil
		}
	}
	if h.CIDR == "" {
		if h.Interface == "" {
			return nil
		}
		return addrs
	}
	var out []netip.Prefix
	for _, text := range strings.Split(h.CIDR, ",") {
		network, err := netip.ParsePrefix(strings.TrimSpace(text))
		if err != nil {
			continue
		}
		for _, a := range addrs {
			if network.Contains(a.Addr()) {
				out = append(out, a)
			}
		}
	}
	return out
}

func joinPorts(a, b string) string {
	if a == "" || b == "" {
		return a + b
	}
	return a + "," + b
}

func single(a netip.Addr) string { return netip.PrefixFrom(a, a.BitLen()).String() }

// loopback is the name of the loopback interface on Linux.
const loopback = "lo"

// defaultInterface returns the interface of the default route.
func defaultInterface(preferLoopback bool) string {
	if preferLoopback {
		return loopback
	}
	// Columns: interface, destination, gateway, flags, ... in hexadecimal.
	for line := range strings.Lines(durable.ReadText("/proc/net/route") + "\n") {
		if f := strings.Fields(line); len(f) > 7 && f[1] == "00000000" && f[7] == "00000000" {
			return f[0]
		}
	}
	zeros := strings.Repeat("0", 32)
	for line := range strings.Lines(durable.ReadText("/proc/net/ipv6_route") + "\n") {
		if f := strings.Fields(line); len(f) > 9 && f[0] == zeros && f[1] == "00" && f[9] != loopback {
			return f[9]
		}
	}
	return loopback
}

// linkSpeed returns the speed of an interface in MBit/s.
func linkSpeed(device string) int {
	if filepath.Base(device) != device {
		return assumedSpeed
	}
	if _, err := os.Stat("/sys/class/net/" + device + "/device"); err != nil {
		return assumedSpeed // virtual interfaces report a made-up speed or none
	}
	if speed := readInt("/sys/class/net/" + device + "/speed"); speed > 0 {
		return int(speed)
	}
	return assumedSpeed
}
