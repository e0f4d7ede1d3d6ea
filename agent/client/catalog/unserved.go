package catalog

import (
	"hash/crc32"
	"math"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
)

// Without a leader nobody updates the catalogue, so each node gossips which of its endpoints are listed as ready
// but no longer work. Other nodes then use those endpoints only when no other is left. Gossip messages are small,
// so the set is hashed into a 64-bit mask. On a collision, a working endpoint is avoided in the same way.

// allUnserved is the bit mask that marks all of a node's endpoints as not working. A machine gossips it after a boot,
// until it has compared the catalogue with its tasks.
const allUnserved = math.MaxUint64

// bitOf returns the bit that stands for an endpoint in a node's mask of endpoints that do not work. Agents of all
// versions must agree on it.
func bitOf(e *msg.CatalogEndpoint) uint64 { return 1 << (crc32.ChecksumIEEE([]byte(e.ID)) % 64) }

// unserved returns the mask of this node's endpoints that the catalogue lists as ready although they are not.
func (v *view) unserved() uint64 {
	if v.local == nil {
		return 0
	}
	var mask uint64
	for _, s := range v.services {
		for _, e := range s.endpoints {
			if e.NodeID == v.self && e.Ready && !v.local.serves(e) {
				mask |= bitOf(e)
			}
		}
	}
	return mask
}

func (l *local) serves(e *msg.CatalogEndpoint) bool {
	return slices.ContainsFunc(l.own, func(own *msg.CatalogEndpoint) bool {
		return own.ID == e.ID && own.Ready && own.Route.Remote == e.Route.Remote
	})
}

// Unserved returns the bit mask of this node's endpoints that are listed as ready but do not work, for gossiping to
// other nodes. changed receives a value whenever the mask changes.
func (c *Catalog) Unserved() (mask uint64, changed <-chan struct{}) {
	return c.unserved.Load(), c.unservedChanged
}

// Ready endpoints are ranked by how likely they are to work, lowest first. For each port, only the endpoints with the
// highest rank get connections.
const (
	rankUnserved = iota + 1
	rankDoubtful
	rankFailover
	rankSure
)

func (v *view) rank(e *msg.CatalogEndpoint) int {
	switch {
	case e.Failover:
		return rankFailover
	case v.local != nil && v.local.unserved[e.NodeID]&bitOf(e) != 0:
		return rankUnserved
	case v.doubts(e.NodeID):
		return rankDoubtful
	}
	return rankSure
}

// bestRanks returns, by port, the best rank of the endpoints that are ready here or in another region.
func (v *view) bestRanks(endpoints map[string]*msg.CatalogEndpoint) map[int]int {
	best := map[int]int{}
	for _, e := range endpoints {
		if e.Ready || e.Failover {
			best[e.Route.VirtualPort] = max(best[e.Route.VirtualPort], v.rank(e))
		}
	}
	return best
}
