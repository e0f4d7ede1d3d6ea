package mesh

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// Reach translates an address on the peer's bridge to the address that other nodes use for it: the address itself if it is in
// one of the peer's blocks, or else its alias. The result is invalid if there is no alias, or p is nil.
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

// NodeAddress returns the source address that the peer's host processes use in the tunnel. It is invalid if the peer has no block.
func (p *Peer) NodeAddress() netip.Addr {
	if len(p.Blocks) == 0 {
		return netip.Addr{}
	}
	block, _ := netip.ParsePrefix(p.Blocks[0])
	return block.Addr().Next()
}

// Unreached returns the IDs in a node's AttrUnreached. n may be nil.
func Unreached(n *model.Node) []string {
	if n == nil || n.Attributes[AttrUnreached] == "" {
		return nil
	}
	return strings.Split(n.Attributes[AttrUnreached], ",")
}
