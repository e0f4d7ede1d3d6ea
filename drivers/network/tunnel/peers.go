package tunnel

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/steppe-project/steppe/internal/ipnet"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

// keepaliveInterval is shorter than the time for which NAT routers commonly remember a UDP flow.
const keepaliveInterval = 25 * time.Second

// peer is another machine in the network, with the state observed for it.
type peer struct {
	plugins.MeshPeer
	key wgtypes.Key
	// seenAt is the source address of the peer's latest packets. It ignores packets from before moved, the time when the peer's
	// Endpoint last changed.
	seenAt    netip.AddrPort
	moved     time.Time
	handshake time.Time
	// pathMTU is the largest packet known to reach the peer, or 0. measured is when it was last probed.
	pathMTU  int
	measured time.Time
	// limit is the MTU of the routes to the peer's address blocks, or 0 if they have no separate routes.
	limit int
}

// endpoint returns where packets for the peer go. It is invalid if that is not known.
func (p *peer) endpoint() netip.AddrPort {
	if p.seenAt.IsValid() {
		return p.seenAt
	}
	return p.Endpoint
}

// merge applies an update to t.peers. It returns the IDs of the peers whose WireGuard configuration must be written, and the
// previous versions of peers that changed or left. The caller holds t.mu.
func (t *Tunnel) merge(u *plugins.MeshUpdate) (changed map[string]bool, gone []*peer) {
	changed = map[string]bool{}
	removed := u.Removed
	if u.Full {
		removed = slices.Collect(maps.Keys(t.peers))
	}
	earlier := map[string]*peer{}
	drop := func(id string) {
		if p := t.peers[id]; p != nil {
			earlier[id] = p
			changed[p.Via] = true
			delete(t.peers, id)
			delete(t.relayed, id)
		}
	}
	for _, id := range removed {
		drop(id)
	}
	for _, next := range u.Peers {
		drop(next.ID)
		key, err := wgtypes.ParseKey(next.PublicKey)
		if err != nil || len(next.Blocks) == 0 {
			t.log.Warn("a node is left out of the cluster's network, because it lacks a valid key or a block", "node", next.ID)
			continue
		}
		p := &peer{key: key}
		if was := earlier[next.ID]; was != nil && was.Endpoint == next.Endpoint && was.Via == next.Via {
			*p = *was
			p.key = key // a peer that replaces its key stays where it was seen
		} else if was != nil {
			p.moved = time.Now()
		}
		p.MeshPeer = next
		t.peers[p.ID] = p
		if p.Via != "" {
			t.relayed[p.ID] = p
		}
		changed[p.ID] = true
		changed[p.Via] = true
	}
	return changed, slices.Collect(maps.Values(earlier))
}

// configure writes some peers to the device and the routes, and removes what is left of earlier ones. The caller holds t.mu.
func (t *Tunnel) configure(changed map[string]bool, gone []*peer) error {
	var config wgtypes.Config
	var errs []error
	for _, was := range gone {
		now := t.peers[was.ID]
		if now == nil || now.key != was.key || now.Via != "" {
			config.Peers = append(config.Peers, wgtypes.PeerConfig{PublicKey: was.key, Remove: true})
		}
		if now == nil || now.limit == 0 {
			errs = append(errs, t.setLimit(was, 0))
		}
	}
	for id := range changed {
		p := t.peers[id]
		if p == nil {
			continue
		}
		if p.Via == "" {
			config.Peers = append(config.Peers, t.peerConfig(p))
		}
		if p.pathMTU == 0 {
			p.pathMTU = routeMTU(p.endpoint())
		}
		errs = append(errs, t.updateLimit(p))
	}
	if len(config.Peers) > 0 {
		errs = append(errs, t.write(config))
	}
	return errors.Join(errs...)
}

func (t *Tunnel) peerConfig(p *peer) wgtypes.PeerConfig {
	c := wgtypes.PeerConfig{PublicKey: p.key, ReplaceAllowedIPs: true, PersistentKeepaliveInterval: new(time.Duration)}
	if t.settings.Keepalive {
		*c.PersistentKeepaliveInterval = keepaliveInterval
	}
	if endpoint := p.endpoint(); endpoint.IsValid() {
		c.Endpoint = net.UDPAddrFromAddrPort(endpoint)
	}
	blocks := slices.Clone(p.Blocks)
	for _, other := range t.relayed {
		if other.Via == p.ID {
			blocks = append(blocks, other.Blocks...)
		}
	}
	for _, block := range blocks {
		c.AllowedIPs = append(c.AllowedIPs, *ipnet.Of(block))
	}
	return c
}

// configureAll updates the WireGuard device and the routes to match all peers, without resetting established sessions. The caller holds t.mu.
func (t *Tunnel) configureAll() error {
	key, err := wgtypes.ParseKey(t.settings.PrivateKey)
	if err != nil {
		return errors.New("the node's key for the cluster's network is damaged")
	}
	device, err := t.read()
	if err != nil {
		return err
	}
	limits, err := t.link.limitedBlocks()
	if err != nil {
		return err
	}
	config := wgtypes.Config{PrivateKey: &key}
	if device.ListenPort != t.settings.Port {
		if isTaken(t.settings.Port) { // switching to a port in use would also lose the working one
			return portInUse(t.settings.Port)
		}
		config.ListenPort = &t.settings.Port
	}
	all, wanted := map[string]bool{}, map[wgtypes.Key]bool{}
	for id, p := range t.peers {
		all[id] = true
		wanted[p.key] = p.Via == ""
		p.limit = limits[p.Blocks[0]]
		if p.pathMTU == 0 {
			p.pathMTU = p.limit // reuse the MTU that an earlier process measured
		}
		for _, block := range p.Blocks {
			delete(limits, block)
		}
	}
	for _, p := range device.Peers {
		if !wanted[p.PublicKey] {
			config.Peers = append(config.Peers, wgtypes.PeerConfig{PublicKey: p.PublicKey, Remove: true})
		}
	}
	if err := t.write(config); err != nil {
		return err
	}
	var errs []error
	for block := range limits {
		errs = append(errs, t.link.limit(block, NodeAddress(t.settings.Blocks), 0))
	}
	errs = append(errs, t.configure(all, nil))
	if len(device.Peers) == 0 {
		t.greet()
	}
	return errors.Join(errs...)
}

func (t *Tunnel) write(config wgtypes.Config) error {
	control, err := t.client()
	if err == nil {
		err = control.ConfigureDevice(t.name, config)
	}
	if errors.Is(err, unix.EADDRINUSE) {
		return portInUse(t.settings.Port)
	}
	if err != nil {
		return fmt.Errorf("configuring link %s: %w", t.name, err)
	}
	return nil
}

func isTaken(port int) bool {
	conn, err := net.ListenUDP("udp", &net.UDPAddr{Port: port})
	if err == nil {
		conn.Close()
	}
	return errors.Is(err, unix.EADDRINUSE)
}

func portInUse(port int) error {
	return fmt.Errorf("another program uses UDP port %d: stop it, or choose another port with steppe network enable -port", port)
}

// read returns the device's state, and notes the peers' endpoints and handshakes. The caller holds t.mu.
func (t *Tunnel) read() (*wgtypes.Device, error) {
	control, err := t.client()
	if err != nil {
		return nil, err
	}
	device, err := control.Device(t.name)
	if err != nil {
		return nil, fmt.Errorf("reading link %s: %w", t.name, err)
	}
	t.lastRead = time.Now()
	byKey := make(map[wgtypes.Key]*wgtypes.Peer, len(device.Peers))
	for i, p := range device.Peers {
		byKey[p.PublicKey] = &device.Peers[i]
	}
	for _, p := range t.peers {
		now := byKey[p.key]
		if now == nil || now.LastHandshakeTime.IsZero() || now.Endpoint == nil {
			continue
		}
		p.handshake = now.LastHandshakeTime
		if p.handshake.After(p.moved) {
			at := now.Endpoint.AddrPort()
			p.seenAt = netip.AddrPortFrom(at.Addr().Unmap(), at.Port())
		}
	}
	return device, nil
}

// mtuOf returns the largest packet that is sent to a peer. The caller holds t.mu.
func (t *Tunnel) mtuOf(p *peer) int {
	mtu := t.link.mtu
	for _, limit := range []int{p.MTU, p.pathMTU} {
		if limit > 0 {
			mtu = min(mtu, limit)
		}
	}
	return mtu
}

// updateLimit gives a peer's subnets their own routes if they need a smaller MTU than the link's.
func (t *Tunnel) updateLimit(p *peer) error {
	if mtu := t.mtuOf(p); mtu < t.link.mtu {
		return t.setLimit(p, mtu)
	}
	return t.setLimit(p, 0)
}

func (t *Tunnel) setLimit(p *peer, mtu int) error {
	if mtu == 0 && p.limit == 0 {
		return nil
	}
	errs := seq.Map(p.Blocks, func(block netip.Prefix) error { return t.link.limit(block, NodeAddress(t.settings.Blocks), mtu) })
	p.limit = mtu
	return errors.Join(errs...)
}
