package bridge

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/drivers/network/dns"
	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/drivers/network/resolvconf"
	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/plugins"
)

const (
	resolvConf = "/etc/resolv.conf"
	// resolvedConf is the file that lists the upstream servers of systemd-resolved, whose local address is resolvedStub.
	resolvedConf = "/run/systemd/resolve/resolv.conf"
	resolvedStub = "127.0.0.53"

	defaultNamespace = "default"
)

// taskDNS returns a task's resolver settings. There is no second server, because musl queries all servers at once
// and accepts the first NXDOMAIN. The namespace's domain is searched first, so that looking up a service never
// waits for a forwarder.
func taskDNS(server string, r *record) *plugins.DNSConfig {
	c := resolvconf.Read(resolvConf)
	const zone = "." + plugins.ServiceDomain
	others := slices.DeleteFunc(c.Searches, func(domain string) bool { return strings.HasSuffix(domain, zone) })
	c.Servers, c.Searches = []string{server}, slices.Insert(others, 0, r.caller().SearchDomain())
	return c
}

// needsDNS reports whether any network's tasks use the name server.
func (d *Driver) needsDNS() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, n := range d.networks {
		if r := n.record; r != nil && id != trialID && (!r.Isolated || r.HostDNS) {
			return true
		}
	}
	return !d.sparedAt.IsZero()
}

func (r *record) caller() dns.Caller {
	return dns.Caller{Namespace: cmp.Or(r.Namespace, defaultNamespace), Search: r.Search, Networks: r.Networks, Pod: r.Pod}
}

// caller returns the DNS client at addr: the zero value for the host, and false for an unknown client.
func (d *Driver) caller(addr netip.Addr) (dns.Caller, bool) {
	if addr.IsLoopback() || addr == firewall.Resolver {
		return dns.Caller{}, true
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if r := d.byAddress[addr]; r != nil {
		return r.caller(), true
	}
	return dns.Caller{}, false
}

// forwarders returns the upstream name servers, configured or else the host's, and the host's search domains.
func (d *Driver) forwarders() ([]netip.AddrPort, []string) {
	servers, searches := machineServers(resolvConf, resolvedConf)
	if own := d.settings().forwarders; len(own) > 0 {
		servers = own
	}
	return servers, searches
}

// machineServers lists the host's name servers, except our own. The upstream servers of systemd-resolved come
// last, as a fallback in case it forwards our queries back to us.
func machineServers(path, resolvedPath string) (servers []netip.AddrPort, searches []string) {
	c := resolvconf.Read(path)
	if slices.Contains(c.Servers, resolvedStub) {
		c.Servers = append(c.Servers, resolvconf.Read(resolvedPath).Servers...)
	}
	for _, text := range c.Servers {
		if server, err := plugins.ParseForwarder(text); err == nil && !slices.Contains(servers, server) {
			servers = append(servers, server)
		}
	}
	return servers, c.Searches
}

// ownForwarder returns the forwarder for the name servers that a container's job specifies, or nil if there are
// none.
func (d *Driver) ownForwarder(addr netip.Addr) *dns.Forwarder {
	d.mu.Lock()
	defer d.mu.Unlock()
	if r := d.byAddress[addr]; r != nil {
		return r.forwarder
	}
	return nil
}

// newForwarder returns a forwarder that queries a network's own name servers from inside its namespace, where they
// may be on the loopback or behind a tunnel. It returns nil if addrs names only the node's resolver.
func (d *Driver) newForwarder(id string, addrs []string) *dns.Forwarder {
	var servers []netip.AddrPort
	for _, text := range addrs {
		if server, err := plugins.ParseForwarder(text); err == nil && text != plugins.DockerResolver {
			servers = append(servers, server)
		}
	}
	if len(servers) == 0 {
		return nil
	}
	return dns.NewForwarder(servers, d.log.With("network", id), func(dial func() error) error { return netns.Within(d.files.namespace(id), dial) })
}

// ranges returns the address ranges of containers and services.
func (d *Driver) ranges() []netip.Prefix {
	if r := d.services.ranges.Load(); r != nil {
		return *r
	}
	return nil
}
