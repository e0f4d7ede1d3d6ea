package oci

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"unicode"

	"github.com/steppe-project/steppe/drivers/network/resolvconf"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

// HostsFile returns the content of an /etc/hosts with the task's name and address.
func HostsFile(hostname, address string) string {
	text := "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\nff02::1 ip6-allnodes\nff02::2 ip6-allrouters\n"
	if address != "" {
		text += address + " " + hostname + "\n"
	}
	return text
}

// ResolvFile returns the content of a resolv.conf for d.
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

// MachineDNS reads one of the host's resolv.conf files. With ownNetwork it leaves out loopback name servers, which
// a task in its own network namespace cannot reach.
func MachineDNS(path string, ownNetwork bool) *plugins.DNSConfig {
	d := resolvconf.Read(path)
	d.Servers = slices.DeleteFunc(d.Servers, func(text string) bool {
		addr, err := netip.ParseAddr(text)
		return err != nil || ownNetwork && addr.IsLoopback()
	})
	return d
}

// CheckNames rejects values with control characters, which could inject lines into a file. settings maps the name
// of each setting to its values.
func CheckNames(settings map[string][]string) error {
	for _, name := range seq.SortedKeys(settings) {
		for _, value := range settings[name] {
			if strings.ContainsFunc(value, unicode.IsControl) {
				return fmt.Errorf("%s: %q has a line break or another control character: remove it", name, value)
			}
		}
	}
	return nil
}

// CheckNetworkNames is CheckNames for the network block of a task's group.
func CheckNetworkNames(c *plugins.TaskConfig) error {
	settings := map[string][]string{}
	if n := c.NetworkIsolation; n != nil {
		settings["the network's hostname"] = []string{n.Hostname}
	}
	if d := c.DNS; d != nil {
		settings["the network's dns block"] = slices.Concat(d.Servers, d.Searches, d.Options)
	}
	return CheckNames(settings)
}
