package plugins

import (
	"context"
	"net/netip"
	"time"
)

// MeshProvider connects a machine's networks to those of the cluster's other machines, through encrypted tunnels.
// The last update stays in effect while the agent is down.
type MeshProvider interface {
	// SyncMesh returns once the update applies to new networks and packets. The agent sends a full update after an error, and
	// to a new plugin process. It also calls SyncMesh after networks are added or removed, to get the new status.
	SyncMesh(ctx context.Context, u *MeshUpdate) (*MeshStatus, error)
	// ProbeMesh tests the tunnels to the peers with the given IDs, or to all if there are none. It returns
	// before the deadline of ctx, with what it has found by then.
	ProbeMesh(ctx context.Context, ids []string) ([]MeshLink, error)
}

// MeshSettings describe the machine's own part of the cluster's network. The zero value takes it out of the network.
type MeshSettings struct {
	// Range is the address range that contains the blocks of all machines.
	Range netip.Prefix
	// Blocks are this machine's address blocks. While there are none, the plugin only validates Range.
	Blocks []netip.Prefix
	// InUse makes new allocation networks take their addresses from Blocks, the subnets leased to this machine.
	InUse bool
	// Address is where peers reach this machine, at the UDP port Port.
	Address netip.Addr
	Port    int
	// MTU limits the packets inside the tunnel, unless it is 0.
	MTU int
	// PrivateKey is the machine's WireGuard key in base64.
	PrivateKey string
	// Keepalive keeps the tunnels open through a NAT or firewall while they are idle.
	Keepalive bool
}

// MeshUpdate carries this machine's cluster network settings, together with either the full list of peers or an incremental change.
type MeshUpdate struct {
	MeshSettings
	// Full replaces all peers.
	Full bool
	// Peers are added, or replace those with the same ID.
	Peers   []MeshPeer
	Removed []string
}

// MeshPeer is another machine in the network.
type MeshPeer struct {
	ID        string
	PublicKey string
	// Endpoint is the peer's tunnel address. It is unset if the peer is behind a NAT, and so must initiate the connection.
	Endpoint netip.AddrPort
	// Via is the ID of a peer that relays all packets from and to this one, or "".
	Via    string
	Blocks []netip.Prefix
	// MTU is the peer's MeshStatus.MTU.
	MTU int
}

// MeshStatus is the state of this machine's tunnel, as reported to the servers and the other machines.
type MeshStatus struct {
	// MTU is the largest packet that this machine's link carries inside the tunnel.
	MTU int
	// Needed is the number of addresses that the machine's networks use from its blocks, or are waiting for.
	Needed int
	// Aliases maps each network address outside the machine's blocks to an alias inside them.
	Aliases map[netip.Addr]netip.Addr
	// Kernel is set if the tunnel is the kernel's WireGuard.
	Kernel bool
	// Problem describes what is not working, even though the update was accepted.
	Problem string
}

// MeshLink is the result of testing the tunnel to one peer.
type MeshLink struct {
	ID       string
	Endpoint netip.AddrPort
	Via      string
	// Handshake is the time of the last WireGuard handshake, or zero if there has been none.
	Handshake time.Time
	// RoundTrip is 0 if the peer has not answered, and Problem then says why. If both are set, the tunnel works, but the
	// networks at its two ends cannot reach each other.
	RoundTrip time.Duration
	MTU       int
	Problem   string
}
