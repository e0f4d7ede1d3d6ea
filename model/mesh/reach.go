package mesh

import (
	"net/netip"
	"slices"
)

// Reach returns the address under which other nodes know an address on the peer's bridge: the same if it lies in one of
// its blocks, or else its alias. The result is invalid if there is none, or p is nil.
func (p *Peer) Reach(addr netip.Addr) netip.Addr {
	if p == nil {
		return netip.Addr{}
	}
	if slices.Contains(p.Blocks, netip.PrefixFrom(addr, BlockBits).Masked().String()) {
		return addr
	}
	alias, _ := netip.ParseAddr(p.Aliases[addr.String()])
	return alias
}
