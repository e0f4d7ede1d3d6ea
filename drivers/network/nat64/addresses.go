// Package nat64 translates packets between IPv6 and IPv4, so that the cluster's inner network can stay IPv4. A program that listens
// only at 0.0.0.0 gets IPv6 clients that way, and a virtual address leads to a machine that has only IPv6.
//
//	var t nat64.Translator
//	err := t.Ensure()
//
// The translation keeps no state (RFC 7915): an IPv4 address is the end of an IPv6 address in Translated. Packets are routed to a TUN
// link, and come back from it in the other family. Address translation by the kernel gives every IPv6 host a stand-in (package firewall):
//
//	client → [machine]:8080    ip6 NAT    Translated+stand-in → Translated+container    link    stand-in → container:80
//	container → 240.96.0.1     ip NAT     container → stand-in    link    Translated+container → Translated+stand-in    ip6 NAT    machine → host
//
// Unlike a proxy, it therefore breaks no connection when its process is replaced. All processes of a machine share the link, each with a
// queue of its own, so the old and the new one work side by side during an upgrade.
package nat64

import "net/netip"

// The IPv6 ranges are the same on all machines, and their addresses never leave one.
var (
	// Private contains Containers and Translated.
	Private = netip.MustParsePrefix("fd53:7465:7070::/48")
	// Containers has the addresses from which containers connect to IPv6 hosts. Since it is private, resolvers prefer IPv4 for a host
	// that has both, as they did before the machine had IPv6.
	Containers = netip.MustParsePrefix("fd53:7465:7070::/96")
	// Translated stands for all of IPv4. Its words add up to 0xffff, so translation changes no checksum of TCP or UDP.
	Translated = netip.MustParsePrefix("fd53:7465:7070:64:1d72::/96")
)

// The IPv4 stand-ins for IPv6 addresses are from a reserved range. Programs that trust private addresses do not trust these.
var (
	// StandIns contains Clients and Targets.
	StandIns = netip.MustParsePrefix("254.64.0.0/15")
	// Clients stand for those who connect to a published port or a node port.
	Clients = netip.MustParsePrefix("254.64.0.0/16")
	// Targets stand for the addresses that services lead to.
	Targets = netip.MustParsePrefix("254.65.0.0/16")
)

// Embed returns the address of Containers or Translated that ends in an IPv4 address.
func Embed(in netip.Prefix, addr netip.Addr) netip.Addr {
	all, end := in.Addr().As16(), addr.As4()
	copy(all[12:], end[:])
	return netip.AddrFrom16(all)
}

// Extract undoes Embed. It returns any other address as it is.
func Extract(addr netip.Addr) netip.Addr {
	if !Containers.Contains(addr) && !Translated.Contains(addr) {
		return addr
	}
	all := addr.As16()
	return netip.AddrFrom4([4]byte(all[12:]))
}
