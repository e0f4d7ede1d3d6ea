package bridge

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/drivers/network/dns"
	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/drivers/network/resolvconf"
	"github.com/steppe-project/steppe/plugins"
)

const (
	resolvConf = "/etc/resolv.conf"
	// resolvedConf has the servers behind resolvedStub, the address of systemd-resolved.
	resolvedConf = "/run/systemd/resolve/resolv.conf"
	resolvedStub = "127.0.0.53"

	defaultNamespace = "default"
)

// taskDNS is the resolv.conf of a task. It has no second server, because musl asks all
// at once and believes the first denial. The namespace's domain is searched first, so that
// the name of a service waits for no forwarder.
func taskDNS(server, namespace string) *plugins.DNSConfig {
	c := resolvconf.Read(resolvConf)
	const zone = "." + plugins.ServiceDomain
	others := slices.DeleteFunc(c.Searches, func(domain string) bool { return strings.HasSuffix(domain, zone) })
	c.Servers, c.Searches = []string{server}, slices.Insert(others, 0, cmp.Or(namespace, defaultNamespace)+zone)
	return c
}

// hasAskers tells whether the tasks of some network count on the name server.
func (d *Driver) hasAskers() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, n := range d.networks {
		if r := n.record; r != nil && id != trialID && (!r.Isolated || r.HostDNS) {
			return true
		}
	}
	return false
}

// asker finds the namespace of who asks the name server.
func (d *Driver) asker(addr netip.Addr) (string, bool) {
	if addr.IsLoopback() || addr == firewall.Resolver {
		return "", true
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if r := d.byAddress[addr]; r != nil {
		return cmp.Or(r.Namespace, defaultNamespace), true
	}
	return "", false
}

// search finds the search domains of who asks the name server.
func (d *Driver) search(addr netip.Addr) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if r := d.byAddress[addr]; r != nil {
		return r.Search
	}
	return nil
}

// forwarders are the configured servers, else the machine's, and the machine's search domains.
func (d *Driver) forwarders() ([]netip.AddrPort, []string) {
	servers, searches := machineServers(resolvConf, resolvedConf)
	if own := d.settings().forwarders; len(own) > 0 {
		servers = own
	}
	return servers, searches
}

// machineServers lists the machine's name servers but ours. Those behind systemd-resolved
// come last: they serve when it sends our questions back.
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

// ownForwarder finds the servers that a container's job has named; nil if it has not.
func (d *Driver) ownForwarder(addr netip.Addr) *dns.Forwarder {
	d.mu.Lock()
	defer d.mu.Unlock()
	if r := d.byAddress[addr]; r != nil {
		return r.forwarder
	}
	return nil
}

// newForwarder asks a network's own servers from inside it, where they may be on the loopback or
// behind a tunnel. It is nil if there are none but the node's.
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
	return dns.NewForwarder(servers, d.log.With("network", id), func(dial func() error) error { return within(d.files.namespace(id), dial) })
}

// ranges are the addresses of containers and services.
func (d *Driver) ranges() []netip.Prefix {
	if r := d.services.ranges.Load(); r != nil {
		return *r
	}
	return nil
}
