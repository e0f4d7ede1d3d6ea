//go:build linux

package doctor

import (
	"cmp"
	"net"
	"net/netip"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/drivers/network/firewall"
)

// Setup checks what every agent needs, even one that runs no tasks: its data directory and its ports.
func Setup(cfg *config.Config, dataDir string) []api.Finding {
	var findings []api.Finding
	if !cfg.Dev {
		findings = append(findings, dataDirectory(dataDir, cfg.Client.Enabled || !cfg.Server.Enabled))
	}
	return append(findings, ports(cfg)...)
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
	closed, err := firewall.ClosedPorts(link, all)
	if err != nil {
		return nil
	}
	if len(closed) > 0 {
		return []api.Finding{Found("ports", api.FindingWarning, "%s", strings.Join(closed, "; "))}
	}
	return []api.Finding{Found("ports", api.FindingOK, "no rule was found that closes the agent's ports on %s", link)}
}

// ClosedToClients describes how the firewall blocks TCP ports at an address. An empty address means the one that leads to the
// internet. It returns "" if the ports are open or the firewall cannot be read. Ports that are 0 are skipped.
func ClosedToClients(address string, ports ...int) string {
	link, addr := listensAt(address, "", "")
	if !addr.IsValid() {
		return ""
	}
	var all []firewall.Port
	for _, port := range ports {
		if port != 0 {
			all = append(all, firewall.Port{Proto: unix.IPPROTO_TCP, Addr: addr, Port: uint16(port)})
		}
	}
	closed, _ := firewall.ClosedPorts(link, all) // an agent that is not root cannot read the firewall
	return strings.Join(closed, "; ")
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
	links, _ := net.Interfaces() // on an error, the address is not found
	for _, link := range links {
		addrs, _ := link.Addrs() // the interface may have been removed meanwhile
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().Unmap() == addr.Unmap() {
				return link.Name
			}
		}
	}
	return ""
}
