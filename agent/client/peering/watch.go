package peering

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
)

const (
	// watchInterval is how often the node probes tunnels, and watchedPeers is how many it probes.
	watchInterval = 30 * time.Second
	watchedPeers  = 8
)

// Unreached returns the value of the node attribute mesh.AttrUnreached, which describes the peers that this node cannot reach.
func (n *Node) Unreached() string {
	if ids := n.unreached.Load(); ids != nil {
		return *ids
	}
	return ""
}

// Watch probes the tunnels to the node's neighbours until ctx ends. A neighbour that fails twice in a row is reported by Unreached.
func (n *Node) Watch(ctx context.Context) error {
	var before []string
	for wake.Sleep(ctx, watchInterval) {
		failing := n.failing(ctx)
		ids := strings.Join(seq.Select(failing, func(id string) bool { return slices.Contains(before, id) }), ",")
		before = failing
		if ids == n.Unreached() {
			continue
		}
		n.unreached.Store(&ids)
		if ids == "" {
			n.cfg.Logger.Info("no tunnel to another node fails any more")
		} else {
			n.cfg.Logger.Warn("the tunnels to some nodes do not answer: see steppe network status", "nodes", ids)
		}
		n.cfg.ProblemChanged()
	}
	return nil
}

// failing returns the neighbours that do not answer now.
func (n *Node) failing(ctx context.Context) (ids []string) {
	n.mu.Lock()
	neighbours := n.table.neighbours()
	n.mu.Unlock()
	if len(neighbours) == 0 {
		return nil
	}
	probed, err := n.Probe(ctx, &msg.MeshProbeRequest{Peers: neighbours})
	if err != nil {
		return nil // a plugin failure is not the peers' fault, and Problem reports it
	}
	for _, l := range probed.Links {
		if l.RoundTrip == 0 {
			ids = append(ids, l.NodeID)
		}
	}
	return ids
}

// neighbours returns the peers that follow this node in the ring of sorted IDs, skipping those that are down. That way every
// node is probed by a few others, and the cost per node does not grow with the cluster. t may be nil.
func (t *table) neighbours() []string {
	if t == nil || !t.config.InUse() || t.self() == nil {
		return nil
	}
	ids := seq.SortedKeys(t.peers)
	own, _ := slices.BinarySearch(ids, t.id)
	ring := slices.DeleteFunc(slices.Concat(ids[own+1:], ids[:own]), func(id string) bool { return t.down[id] })
	return ring[:min(len(ring), watchedPeers)]
}
