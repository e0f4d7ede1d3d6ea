// Package mesh describes the cluster's network, in which every allocation has an address that works on all nodes.
//
// The leader leases blocks of one range to the nodes. A node routes the blocks of the others through a WireGuard tunnel.
//
// Invariants:
//   - A block belongs to one node, for as long as the cluster knows that node and the range stays.
//   - A node's private key never leaves it.
package mesh

import "net/netip"

//go:generate go tool msgp -file mesh.go -o codec_gen.go -tests=false -io=false

// The defaults of a Config.
const (
	DefaultRange = "10.208.0.0/12"
	DefaultPort  = 4650
)

// BlockBits is the prefix length of an address block, the subnet that is leased to a node.
const BlockBits = 24

// BlockSize is the number of allocations that fit in a block, the subnet leased to a node. Three addresses are reserved: the
// first for probes, the second for the node, and the last for the ingress.
const BlockSize = 1<<(32-BlockBits) - 3

// Node attributes for the cluster network. AttrSupported is set if the agent can join it. AttrProblem says why it does not work
// on this node. AttrUnreached is a comma-separated list of some of the node IDs that this node cannot reach through WireGuard.
const (
	AttrSupported = "steppe.mesh"
	AttrProblem   = "unique.steppe.mesh.problem"
	AttrUnreached = "unique.steppe.mesh.unreached"
)

// The modes of the network.
const (
	// Off disables the network. Nodes then reach each other's services through published ports.
	Off = "off"
	// Trial sets up the tunnels, so that they can be tested, but sends no traffic of tasks through them.
	Trial = "trial"
	On    = "on"
)

// Config holds the settings of the cluster network. If they were never set, the mode is Off.
type Config struct {
	Mode  string
	Range string
	// Port is the UDP port of the tunnel on every node.
	Port int
	// MTU limits the packets inside the tunnel. With 0, nodes find the largest size that works.
	MTU         int `msg:",omitempty" json:",omitempty"`
	ModifyIndex uint64
}

// Active reports whether nodes run their tunnels. c may be nil.
func (c *Config) Active() bool { return c != nil && (c.Mode == Trial || c.Mode == On) }

// InUse reports whether task traffic goes through the tunnels. c may be nil.
func (c *Config) InUse() bool { return c != nil && c.Mode == On }

// Prefix returns the range, which was checked before it was stored.
func (c *Config) Prefix() netip.Prefix {
	p, _ := netip.ParsePrefix(c.Range)
	return p
}

// Peer is a node in the network.
type Peer struct {
	NodeID string
	// PublicKey is the node's WireGuard key in base64.
	PublicKey string
	// Address is the IP address at which other nodes reach the tunnel.
	Address string
	// NAT is the source address that the servers see for the node's connections, if it is not one of the node's own addresses.
	NAT string `msg:",omitempty" json:",omitempty"`
	// MTU is the largest packet size inside the tunnel that the node's own network link can carry.
	MTU int
	// Blocks are the address blocks that the node has leased, oldest first.
	Blocks []string
	// Aliases maps the node-local address of each allocation that started without a cluster address to an address in Blocks.
	Aliases     map[string]string `msg:",omitempty" json:",omitempty"`
	ModifyIndex uint64
}

// Link is the result of a node's test of its tunnel to a peer.
type Link struct {
	NodeID string
	// Endpoint is where the tunnel sends its packets. Via is the ID of the node that relays them, if one does.
	Endpoint string `msg:",omitempty" json:",omitempty"`
	Via      string `msg:",omitempty" json:",omitempty"`
	// Handshake is the time of the last WireGuard handshake in unix nanoseconds, or 0.
	Handshake int64
	// RoundTrip is in nanoseconds. It is 0 if the peer or its containers' network has not answered, and Problem then says why.
	RoundTrip int64
	MTU       int
	Problem   string `msg:",omitempty" json:",omitempty"`
	// Blocked is set if there is a Problem although the tunnel itself works, so the cause is not a closed port.
	Blocked bool `msg:",omitempty" json:",omitempty"`
}
