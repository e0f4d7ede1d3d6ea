package config

import (
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/ipnet"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
)

// innerLinks matches the names of network interfaces that lead only to this machine's own containers and virtual machines, such
// as the bridges of Steppe and Docker, or to the cluster's through its tunnel.
var innerLinks = lazy.Regexp(`^(steppe\d+|stsvc-.*|stwg-.*|st[0-9a-f]{8}|` +
	`docker\d+|docker_gwbridge|br-[0-9a-f]{12}|podman\d+|cni\d+|cni-podman\d+|nomad|virbr\d+|lx[cd]br\d+|incusbr\d+)$`)

// IsInnerLink reports whether a network interface leads only to this machine's own containers or virtual machines.
func IsInnerLink(name string) bool {
	// Steppe's bridge may have any name, so its alias identifies it.
	alias, _ := os.ReadFile("/sys/class/net/" + name + "/ifalias")
	return innerLinks().MatchString(name) || strings.HasPrefix(string(alias), "steppe bridge")
}

// link is a network interface with its addresses.
type link struct {
	net.Interface
	addrs []netip.Addr
}

// OutwardIPs are the addresses at which other machines may reach this one, the likeliest first.
func OutwardIPs() []netip.Addr {
	interfaces, _ := ipnet.Links() // on an error, no address is found
	links := seq.Map(interfaces, func(l ipnet.Link) link {
		return link{Interface: l.Interface, addrs: seq.Map(l.Prefixes, netip.Prefix.Addr)}
	})
	leaving := append(ipnet.Floating(), ipnet.Temporary()...)
	return slices.DeleteFunc(outward(links), func(a netip.Addr) bool { return slices.Contains(leaving, a) })
}

// outward lists the interfaces' addresses in the kernel's order, so that an agent without an advertise block finds the same
// address at each start. IPv4 comes before IPv6, and addresses on the loopback interface come last.
func outward(links []link) []netip.Addr {
	const working = net.FlagUp | net.FlagRunning
	var four, six, looped []netip.Addr
	for _, l := range links {
		if l.Flags&working != working || len(l.addrs) == 0 || IsInnerLink(l.Name) {
			continue
		}
		for _, a := range l.addrs {
			switch {
			case !a.IsGlobalUnicast():
			case l.Flags&net.FlagLoopback != 0:
				looped = append(looped, a)
			case a.Is4():
				four = append(four, a)
			default:
				six = append(six, a)
			}
		}
	}
	return append(append(four, six...), looped...)
}

// OutwardIP is the first of OutwardIPs; "" if there is none.
func OutwardIP() string {
	if all := OutwardIPs(); len(all) > 0 {
		return all[0].String()
	}
	return ""
}
