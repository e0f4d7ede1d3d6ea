package peering

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
)

// spareAddresses is the minimum number of free addresses in the node's address blocks. With fewer, the node requests another block.
const spareAddresses = 32

// sentRequest is a request to join, with the time at which it was sent.
type sentRequest struct {
	peer   mesh.Peer
	blocks int
	at     time.Time
}

func samePeer(a, b *mesh.Peer) bool {
	return a.PublicKey == b.PublicKey && a.Address == b.Address && a.NAT == b.NAT && a.MTU == b.MTU && maps.Equal(a.Aliases, b.Aliases)
}

// join sends the node's peer details and its need for address blocks to the servers, unless the catalogue is up to date or the
// same request was sent recently.
func (n *Node) join(ctx context.Context, last *sentRequest) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := n.observe(ctx); err != nil {
		n.cfg.Logger.Debug("cannot learn whether the node is behind a NAT", "error", err)
		return
	}
	next, needed := n.request()
	if !needed || samePeer(&next.peer, &last.peer) && next.blocks == last.blocks && time.Since(last.at) < checkInterval {
		return
	}
	*last = next
	err := n.cfg.Join(ctx, next.peer, next.blocks)
	if err != nil && (model.CodeOf(err) == model.CodeUnavailable || ctx.Err() != nil) {
		return // unreachable servers could not display the problem anyway
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.Active() {
		n.refusal = err
		n.publish()
	}
}

// request builds the node's join request, and reports whether it must be sent because the catalogue does not match it.
func (n *Node) request() (r sentRequest, needed bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.status == nil || !n.Active() {
		return r, false
	}
	r = sentRequest{
		peer:   mesh.Peer{PublicKey: n.key.public, Address: n.cfg.Address.String(), NAT: n.nat, MTU: n.status.MTU, Aliases: map[string]string{}},
		blocks: (n.status.Needed+spareAddresses)/mesh.BlockSize + 1,
		at:     time.Now(),
	}
	for own, alias := range n.status.Aliases {
		r.peer.Aliases[own.String()] = alias.String()
	}
	self := n.table.self()
	if self != nil && samePeer(self, &r.peer) && len(self.Blocks) >= r.blocks {
		n.refusal = nil
		return r, false
	}
	return r, true
}

// observe asks a server which source address it sees for this node, to detect a NAT. It asks once after each full catalogue.
func (n *Node) observe(ctx context.Context) error {
	n.mu.Lock()
	known := n.observed
	n.mu.Unlock()
	if known {
		return nil
	}
	seen, err := n.cfg.Observe(ctx, &msg.MeshObserveRequest{})
	if err != nil {
		return err
	}
	own, err := net.InterfaceAddrs()
	if err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.observed = true
	n.nat = natOf(seen.Address, n.cfg.Address, own)
	return nil
}

// natOf returns the source address that a server has seen if it indicates a NAT, that is, if it is neither the advertised
// address nor a local one.
func natOf(seen string, advertised netip.Addr, own []net.Addr) string {
	addr, err := netip.ParseAddr(seen)
	if addr = addr.Unmap(); err != nil || addr == advertised || addr.IsLoopback() {
		return ""
	}
	isSeen := func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(addr.AsSlice())
	}
	if slices.ContainsFunc(own, isSeen) {
		return ""
	}
	return addr.String()
}
