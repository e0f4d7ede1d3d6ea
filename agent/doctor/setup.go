//go:build linux

package doctor

import (
	"cmp"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/internal/ipnet"
	"github.com/steppe-project/steppe/model/routing"
)

// Setup checks what every agent needs, even one that runs no tasks: its data directory and its ports.
func Setup(cfg *config.Config, dataDir string) []api.Finding { return setup(cfg, dataDir, false) }

// setup implements Setup. Only a running agent knows whether its visitors come through proxies.
func setup(cfg *config.Config, dataDir string, proxied bool) []api.Finding {
	var findings []api.Finding
	if !cfg.Dev {
		findings = append(findings, dataDirectory(dataDir, cfg.Client.Enabled || !cfg.Server.Enabled))
	}
	return slices.Concat(findings, ports(cfg), ingress(cfg, proxied))
}

// dataDirectory checks the file system that holds dir. If dir does not exist yet, it uses the nearest existing parent.
func dataDirectory(dir string, runsTasks bool) api.Finding {
	const check = "data"
	var fs unix.Statfs_t
	for at := dir; unix.Statfs(at, &fs) != nil && filepath.Dir(at) != at; {
		at = filepath.Dir(at)
	}
	var faults []string
	if kind := uint32(fs.Type); kind == unix.TMPFS_MAGIC || kind == unix.RAMFS_MAGIC {
		faults = append(faults, "is in memory, so the agent's identity, state and volumes are lost at the next boot: set data_dir to a directory on a disk")
	}
	if runsTasks && fs.Flags&unix.ST_NOEXEC != 0 {
		faults = append(faults,
			"is mounted noexec, so programs in tasks' directories and volumes do not start: remount it with exec, or choose another data_dir")
	}
	if len(faults) > 0 {
		return Found(check, api.FindingWarning, "%s %s", dir, strings.Join(faults, "; it "))
	}
	return Found(check, api.FindingOK, "%s survives a reboot", dir)
}

// ports checks whether the firewall blocks the agent's ports. It reports nothing if the agent is reachable only
// locally, or may not read the firewall.
func ports(cfg *config.Config) []api.Finding {
	var link string
	var all []firewall.Port
	add := func(proto byte, port int, bind, advertise string) {
		name, addr := listensAt(bind, cfg.BindAddr, advertise)
		if addr.IsValid() {
			link = name
			all = append(all, firewall.Port{Proto: proto, Addr: addr, Port: uint16(port)})
		}
	}
	add(unix.IPPROTO_TCP, cfg.Ports.HTTP, cfg.Addresses.HTTP, cfg.Advertise.HTTP)
	if cfg.Server.Enabled || !cfg.Client.Enabled {
		add(unix.IPPROTO_TCP, cfg.Ports.RPC, cfg.Addresses.RPC, cfg.Advertise.RPC)
	}
	add(unix.IPPROTO_TCP, cfg.Ports.Serf, cfg.Addresses.Serf, cfg.Advertise.Serf)
	add(unix.IPPROTO_UDP, cfg.Ports.Serf, cfg.Addresses.Serf, cfg.Advertise.Serf)
	if len(all) == 0 {
		return nil
	}
	_, subnet := locate(all[len(all)-1].Addr)
	source := peerSource(subnet)
	closed, err := firewall.ClosedPorts(link, all, firewall.Callers{Source: source})
	if err != nil {
		return nil
	}
	if len(closed) > 0 && source == anyPeer {
		closed = append(closed, anyPeer+" is each other machine of the cluster, so a single machine needs none of this")
	}
	if len(closed) > 0 {
		return []api.Finding{Found("ports", api.FindingWarning, "%s", strings.Join(closed, "; "))}
	}
	return []api.Finding{Found("ports", api.FindingOK, "no rule was found that closes the agent's ports on %s", link)}
}

// anyPeer stands in a command for an address that the user has to fill in.
const anyPeer = "ADDRESS"

// peerSource returns to whom the agent's ports should be opened. That is never everybody, nor a public subnet, which strangers share.
func peerSource(own netip.Prefix) string {
	if own.Addr().IsPrivate() && !own.IsSingleIP() {
		return own.Masked().String()
	}
	return anyPeer
}

// ingress checks whether the firewall keeps visitors from the routes. Like ports, it reports nothing if it cannot tell.
func ingress(cfg *config.Config, proxied bool) []api.Finding {
	link, all, callers := ingressPorts(cfg, !proxied)
	if len(all) == 0 || cfg.Server.Enabled && !cfg.Client.Enabled {
		return nil
	}
	closed, err := firewall.ClosedPorts(link, all, callers)
	if err != nil {
		return nil
	}
	if len(closed) > 0 {
		return []api.Finding{Found("ingress", api.FindingWarning, "%s", strings.Join(closed, "; "))}
	}
	whom := "all other machines"
	if callers.Public {
		whom = "visitors from the internet"
	}
	return []api.Finding{Found("ingress", api.FindingOK, "no rule was found on this machine that closes the ingress on %s to %s", link, whom)}
}

// ClosedIngress describes how the firewall closes the ingress's ports: to the internet if public is set, and otherwise to all other
// machines. It returns "" if they are open or the firewall cannot be read.
func ClosedIngress(cfg *config.Config, public bool) string {
	link, all, callers := ingressPorts(cfg, public)
	if len(all) == 0 {
		return ""
	}
	closed, _ := firewall.ClosedPorts(link, all, callers) // an agent that is not root cannot read the firewall
	return strings.Join(closed, "; ")
}

// ingressPorts returns where the ingress is reached, and by whom. One that listens only at a private address is not public,
// unless a NAT forwards to it.
func ingressPorts(cfg *config.Config, public bool) (link string, all []firewall.Port, callers firewall.Callers) {
	in := cfg.Client.Ingress
	bound, _ := netip.ParseAddr(in.Address) // it may be empty
	private := bound.IsGlobalUnicast() && !routing.PublicAddress(bound) && in.PublicAddress == ""
	callers.Public = public && !private
	facing := ""
	if callers.Public { // the machine's first interface may be that of the private network
		if way, err := netlink.RouteGet(firewall.Outside.AsSlice()); err == nil && len(way) > 0 {
			facing = way[0].Src.String()
		}
	}
	link, addr := listensAt(in.Address, "", facing)
	if !in.Enabled || !addr.IsValid() || cfg.Dev && in.Address == "" {
		return "", nil, callers
	}
	for _, port := range []int{in.HTTPPort, in.HTTPSPort} {
		if port != 0 {
			all = append(all, firewall.Port{Proto: unix.IPPROTO_TCP, Addr: addr, Port: uint16(port)})
		}
	}
	return link, all, callers
}

// listensAt returns the interface and the address at which other machines reach a port. The address is invalid if the port is
// not reachable from other machines.
func listensAt(bind, defaultBind, advertise string) (string, netip.Addr) {
	if host, _, err := net.SplitHostPort(advertise); err == nil {
		advertise = host
	}
	bind = cmp.Or(bind, defaultBind)
	for _, text := range []string{bind, advertise, config.OutwardIP()} {
		addr, _ := netip.ParseAddr(text)
		if addr.IsLoopback() {
			break
		}
		if link := LinkOf(addr); link != "" {
			return link, addr
		}
	}
	return "", netip.Addr{}
}

// LinkOf names the interface that has an address; "" if this machine does not have it.
func LinkOf(addr netip.Addr) string {
	link, _ := locate(addr)
	return link
}

// locate is LinkOf, and also returns the address with the length of its subnet.
func locate(addr netip.Addr) (string, netip.Prefix) {
	links, _ := ipnet.Links() // on an error, the address is not found
	for _, link := range links {
		for _, p := range link.Prefixes {
			if p.Addr() == addr.Unmap() {
				return link.Name, p
			}
		}
	}
	return "", netip.Prefix{}
}
