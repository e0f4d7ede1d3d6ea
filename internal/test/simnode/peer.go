package simnode

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"net/netip"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
)

const (
	// joinPause is the delay between two attempts to join the cluster's network.
	joinPause = 10 * time.Millisecond
	tunnelMTU = 1420
)

// peer simulates a node's membership in the cluster's network. It receives service catalogue updates, but sets up no WireGuard tunnel.
type peer struct {
	row mesh.Peer

	mu       sync.Mutex
	peers    int
	last     netip.Addr // the address that was last given out
	index    uint64
	advanced chan struct{}
}

func newPeer(n *model.Node, i int) *peer {
	key := sha256.Sum256([]byte(n.ID))
	address := netip.AddrFrom4([4]byte{198, 18, byte(i >> 8), byte(i)}) // RFC 2544 reserves it for benchmarks
	row := mesh.Peer{NodeID: n.ID, PublicKey: base64.StdEncoding.EncodeToString(key[:]), Address: address.String(), MTU: tunnelMTU}
	return &peer{row: row, advanced: make(chan struct{})}
}

// join requests an address block, and retries until it gets one.
func (n *Node) join(ctx context.Context) {
	r := &msg.MeshJoinRequest{NodeProof: msg.NodeProof{NodeID: n.desc.ID, SecretID: n.desc.SecretID}, Peer: n.peer.row, Blocks: 1}
	for wake.Sleep(ctx, joinPause) {
		if server := n.session.Server(); server != "" {
			if _, err := msg.MeshJoin.Call(ctx, n.pool.At(server), r); err == nil {
				return
			}
		}
	}
}

// Apply implements session.Catalog.
func (p *peer) Apply(u *msg.CatalogUpdate) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if u.Full {
		p.peers = 0
	}
	p.peers += len(u.Peers)
	for _, row := range u.Peers {
		if row.NodeID == p.row.NodeID && len(row.Blocks) > 0 && !p.last.IsValid() {
			p.last = netip.MustParsePrefix(row.Blocks[0]).Addr().Next()
		}
	}
	p.index = u.Index
	close(p.advanced)
	p.advanced = make(chan struct{})
}

// Synced implements session.Catalog.
func (p *peer) Synced() (index uint64, draining []string, advanced <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.index, nil, p.advanced
}

// nextAddress returns the next address from the node's leased address block. Addresses are never reused.
func (p *peer) nextAddress() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last = p.last.Next()
	return p.last.String()
}

// Peers counts the nodes of the cluster's network that the node knows, as long as none changes or leaves. It requires Config.Network.
func (n *Node) Peers() int {
	n.peer.mu.Lock()
	defer n.peer.mu.Unlock()
	return n.peer.peers
}
