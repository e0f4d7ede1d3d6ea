package oci

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/drivers/network/resolvconf"
	"github.com/steppe-project/steppe/plugins"
)

// HostsFile gives the task its own name and address.
func HostsFile(hostname, address string) string {
	text := "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\nff02::1 ip6-allnodes\nff02::2 ip6-allrouters\n"
	if address != "" {
		text += address + " " + hostname + "\n"
	}
	return text
}

// ResolvFile replaces the machine's name servers.
func ResolvFile(d *plugins.DNSConfig) string {
	var b strings.Builder
	for _, s := range d.Servers {
		b.WriteString("nameserver " + s + "\n")
	}
	if len(d.Searches) > 0 {
		b.WriteString("search " + strings.Join(d.Searches, " ") + "\n")
	}
	if len(d.Options) > 0 {
		b.WriteString("options " + strings.Join(d.Options, " ") + "\n")
	}
	return b.String()
}

// MachineDNS reads a resolv.conf. From a network of a task's own, name servers of the
// machine's loopback cannot be reached, and are left out.
func MachineDNS(path string, ownNetwork bool) *plugins.DNSConfig {
	d := resolvconf.Read(path)
	d.Servers = slices.DeleteFunc(d.Servers, func(text string) bool {
		addr, err := netip.ParseAddr(text)
		return err != nil || ownNetwork && addr.IsLoopback()
	})
	return d
}
