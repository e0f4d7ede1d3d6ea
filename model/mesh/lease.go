package mesh

import (
	"encoding/binary"
	"iter"
	"maps"
	"net/netip"

	"github.com/steppe-project/steppe/model"
)

// Capacity returns how many address blocks (subnets leased to nodes) fit in the network's range.
func (c *Config) Capacity() int { return 1 << (BlockBits - c.Prefix().Bits()) }

// FreeBlocks returns the n lowest address blocks that no peer has leased. It reads each peer once.
func (c *Config) FreeBlocks(peers iter.Seq[*Peer], n int) ([]string, error) {
	first := blockNumber(c.Prefix())
	taken := make([]bool, c.Capacity())
	for p := range peers {
		for _, text := range p.Blocks {
			block, _ := netip.ParsePrefix(text) // cannot fail: all leased blocks come from this function
			taken[blockNumber(block)-first] = true
		}
	}
	var free []string
	for i := 0; i < len(taken) && len(free) < n; i++ {
		if !taken[i] {
			free = append(free, blockAt(first+i).String())
		}
	}
	if len(free) < n {
		return nil, model.Errorf(model.CodeConflict, "the network's range %s is used up, with %d blocks: remove nodes that are gone (steppe node delete), "+
			"or run steppe network disable and then steppe network enable with a wider -range", c.Range, len(taken))
	}
	return free, nil
}

// blockNumber returns the number of the address block at which p starts, that is, how many blocks precede it.
func blockNumber(p netip.Prefix) int {
	start := p.Addr().As4()
	return int(binary.BigEndian.Uint32(start[:]) >> (32 - BlockBits))
}

func blockAt(number int) netip.Prefix {
	var start [4]byte
	binary.BigEndian.PutUint32(start[:], uint32(number)<<(32-BlockBits))
	return netip.PrefixFrom(netip.AddrFrom4(start), BlockBits)
}

// Satisfies reports whether a stored peer already has the settings and the number of blocks that its node requests. p may be nil.
func (p *Peer) Satisfies(want *Peer, blocks int) bool {
	return p != nil && len(p.Blocks) >= blocks &&
		p.PublicKey == want.PublicKey && p.Address == want.Address && p.NAT == want.NAT && p.MTU == want.MTU && maps.Equal(p.Aliases, want.Aliases)
}
