package gossip

import (
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/memberlist"
)

// retired holds the former ids of clusters that an operator has recovered after a loss of quorum. Servers that still use such
// an id may regain a majority and elect their own leader, so no agent may follow them.
type retired struct {
	mu  sync.Mutex
	ids []string
}

// Retires reports whether a cluster, in the format of Meta.Cluster, is among the ids of clusters that a recovery has
// replaced.
func Retires(ids []string, cluster string) bool {
	id, _, _ := strings.Cut(cluster, ".")
	return slices.Contains(ids, id)
}

// Retired tells whether a server belongs to a cluster that a recovery has replaced.
func (p *Pool) Retired(m Meta) bool {
	p.retired.mu.Lock()
	defer p.retired.mu.Unlock()
	return Retires(p.retired.ids, m.Cluster)
}

// learnRecovery records the IDs of the clusters that a server's cluster replaced in a recovery.
func (p *Pool) learnRecovery(n *memberlist.Node, m Meta) {
	_, earlier, recovered := strings.Cut(m.Cluster, ".")
	if !recovered || p.cfg.WAN || n.Name == p.cfg.ID || m.Region != p.cfg.Meta.Region {
		return
	}
	if original, ok := p.table.get(n.Name); ok && original.Status == StatusAlive && original.Addr != n.Address() {
		return // ignore a recovery that was run on a copy of a live server
	}
	if p.unproven(n.Name, m, n.Meta) != nil {
		return
	}
	p.retired.mu.Lock()
	defer p.retired.mu.Unlock()
	known := len(p.retired.ids)
	for id := range strings.SplitSeq(earlier, ".") {
		if id != "" && !slices.Contains(p.retired.ids, id) {
			p.retired.ids = append(p.retired.ids, id)
		}
	}
	if len(p.retired.ids) > known && p.cfg.OnRecovery != nil {
		p.cfg.OnRecovery(slices.Clone(p.retired.ids), n.Address())
	}
}
