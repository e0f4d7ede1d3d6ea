package bridge

import (
	"cmp"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/drivers/network/firewall"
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
	c := readResolvConf(resolvConf)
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
	c := readResolvConf(path)
	if slices.Contains(c.Servers, resolvedStub) {
		c.Servers = append(c.Servers, readResolvConf(resolvedPath).Servers...)
	}
	for _, text := range c.Servers {
		if server, err := plugins.ParseForwarder(text); err == nil && !slices.Contains(servers, server) {
			servers = append(servers, server)
		}
	}
	return servers, c.Searches
}

// readResolvConf reads a resolv.conf(5); a missing file is an empty one.
func readResolvConf(path string) *plugins.DNSConfig {
	c := &plugins.DNSConfig{}
	text, _ := os.ReadFile(path)
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}
		switch words[0] {
		case "nameserver":
			c.Servers = append(c.Servers, words[1])
		case "search", "domain": // the last one counts
			c.Searches = words[1:]
		case "options":
			c.Options = append(c.Options, words[1:]...)
		}
	}
	return c
}
