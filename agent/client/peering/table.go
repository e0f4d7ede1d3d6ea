package peering

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/plugins"
)

// keptAlivePeers is the cluster size up to which all tunnels send keepalives, which lets a node work even if its port is
// firewalled. In a larger cluster, only nodes behind a NAT keep idle tunnels open.
const keptAlivePeers = 64

// table is the network as the catalogue describes it.
type table struct {
	id     string
	config *mesh.Config
	peers  map[string]*mesh.Peer // includes this node
	down   map[string]bool

	// Changes that have not been sent to the plugin yet.
	changed map[string]bool
	full    bool
	// The values from which the plugin's current peers were computed.
	nat, relay string
	joined     bool
}

func newTable(id string, config *mesh.Config) *table {
	return &table{id: id, config: config, peers: map[string]*mesh.Peer{}, down: map[string]bool{}, changed: map[string]bool{}, full: true}
}

// self returns this node's entry in the peer table, or nil if it has not joined the overlay network.
func (t *table) self() *mesh.Peer { return t.peers[t.id] }

func (t *table) apply(c *Change) {
	maps.Copy(t.down, c.Down)
	maps.DeleteFunc(t.down, func(_ string, down bool) bool { return !down })
	for id, p := range c.Peers {
		was := t.peers[id]
		t.peers[id] = p
		if p == nil {
			delete(t.peers, id)
		}
		if was == nil || p == nil || !sameTunnel(was, p) {
			t.changed[id] = true
		}
	}
}

// sameTunnel reports whether two versions of a peer are equal in all fields that the plugin uses.
func sameTunnel(a, b *mesh.Peer) bool {
	return a.PublicKey == b.PublicKey && a.Address == b.Address && a.NAT == b.NAT && a.MTU == b.MTU && slices.Equal(a.Blocks, b.Blocks)
}

// chooseRelay returns the node that relays traffic between nodes behind different NATs, or "". Both ends must choose the same
// relay, because each accepts the other's packets only from that relay.
func (t *table) chooseRelay() string {
	relay := ""
	for id, p := range t.peers {
		if p.NAT == "" && !t.down[id] && (relay == "" || id < relay) {
			relay = id
		}
	}
	return relay
}

// update returns the plugin's next update, without the node's key and address.
func (t *table) update(full bool) *plugins.MeshUpdate {
	defer clear(t.changed)
	u := &plugins.MeshUpdate{Full: true}
	if !t.config.Active() {
		return u
	}
	u.Range = t.config.Prefix()
	u.Port = t.config.Port
	u.MTU = t.config.MTU
	u.InUse = t.config.InUse()
	self := t.self()
	if self == nil {
		t.joined = false
		return u
	}
	relay := ""
	if self.NAT != "" {
		relay = t.chooseRelay()
	}
	u.Blocks = blocksOf(self)
	u.Keepalive = self.NAT != "" || len(t.peers) <= keptAlivePeers
	u.Full = full || t.full || !t.joined || self.NAT != t.nat || relay != t.relay
	t.full = false
	t.joined = true
	t.nat, t.relay = self.NAT, relay
	ids := maps.Keys(t.changed)
	if u.Full {
		ids = maps.Keys(t.peers)
	}
	for _, id := range slices.Sorted(ids) {
		if p := t.peers[id]; p == nil {
			u.Removed = append(u.Removed, id)
		} else if id != t.id {
			u.Peers = append(u.Peers, t.describe(p))
		}
	}
	return u
}

func (t *table) describe(p *mesh.Peer) plugins.MeshPeer {
	out := plugins.MeshPeer{ID: p.NodeID, PublicKey: p.PublicKey, Blocks: blocksOf(p), MTU: p.MTU}
	if p.NAT != "" && p.NAT != t.nat {
		out.Via = t.relay
	} else if addr, err := netip.ParseAddr(p.Address); err == nil {
		out.Endpoint = netip.AddrPortFrom(addr, uint16(t.config.Port))
	}
	return out
}

func blocksOf(p *mesh.Peer) []netip.Prefix {
	var blocks []netip.Prefix
	for _, text := range p.Blocks {
		if block, err := netip.ParsePrefix(text); err == nil {
			blocks = append(blocks, block)
		}
	}
	return blocks
}
