// Package ipnet converts the types of net/netip for libraries that take those of net.
package ipnet

import (
	"net"
	"net/netip"
)

// Of converts a netip.Prefix to a net.IPNet, keeping the host bits of its address.
func Of(p netip.Prefix) *net.IPNet { return From(p.Addr(), p.Bits()) }

// From is like Of, for an address and the length of its mask.
func From(addr netip.Addr, bits int) *net.IPNet {
	return &net.IPNet{IP: addr.AsSlice(), Mask: net.CIDRMask(bits, addr.BitLen())}
}

// Link is a network interface with its addresses.
type Link struct {
	net.Interface
	Prefixes []netip.Prefix
}
