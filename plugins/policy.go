package plugins

import (
	"context"
	"net/netip"
)

// IngressUser is the UID and GID of the ingress proxy when the agent runs as root. Distributions and systemd never assign this ID.
const IngressUser = 60999

// ErrandGroup is the GID that a root agent uses for connections to targets chosen by a job, such as artifact downloads. Network
// policies do not give those connections root's exemption.
const ErrandGroup = 60998

// PolicyEnforcer filters the connections of a machine's networks. The last update stays in effect while the agent is
// down.
//
// It always allows replies, connections among the networks of one Guard, queries to the name server, and connections from root
// on the machine, unless they use ErrandGroup.
type PolicyEnforcer interface {
	// SyncPolicy replaces all guards, and returns once they apply to all packets, including those of open connections. A
	// network that is attached later is filtered from the start.
	SyncPolicy(ctx context.Context, u *PolicyUpdate) error
	// Refused returns how many connection-opening packets a guard has dropped.
	Refused(ctx context.Context, guardID string) (inbound, outbound uint64, err error)
}

// PolicyUpdate is the complete set of network filters for a machine.
type PolicyUpdate struct {
	Guards []Guard
	// Sets holds sorted IPv4 addresses, for the rules to refer to.
	Sets [][]netip.Addr
	// Locals has, for each set, the IDs of the guards whose networks belong to it too, from the moment that they get an address.
	Locals [][]string `json:",omitempty"`
	// Metadata has the ranges that only the networks of MetadataNamespaces may connect to. Name servers there stay open.
	Metadata           []netip.Prefix `json:",omitempty"`
	MetadataNamespaces []string       `json:",omitempty"`
	// Shortcuts are sorted by From.
	Shortcuts []Shortcut `json:",omitempty"`
}

// Shortcut leads this machine's networks from another machine's IPv4 port straight to the instance behind it, through the tunnel.
type Shortcut struct{ From, To netip.AddrPort }

// Guard filters the network with the same ID, and all networks whose IDs start with that ID and a dot. The guard's own ID
// contains no dot. A nil filter leaves its direction unrestricted.
type Guard struct {
	ID                string
	Inbound, Outbound *Filter
	// Routed lists the TCP ports on which Inbound accepts connections from the ingress (IngressUser) of any machine.
	Routed []uint16
	// Remote makes this the guard of no network here, but of instances on other machines, which have these addresses. Inbound then
	// filters the clients that a node port forwards to them, because their own machines see only this machine's address.
	Remote []netip.Addr
	// Published makes this the guard of ports of other machines. Inbound then filters this machine's networks, which those machines
	// would take for this one.
	Published []netip.AddrPort `json:",omitempty"`
}

// IsLocal reports whether the guard filters networks of this machine.
func (g *Guard) IsLocal() bool { return len(g.Remote)+len(g.Published) == 0 }

// Filter drops the connections that none of its rules matches.
type Filter struct{ Rules []FilterRule }

// FilterRule matches connections by remote address and destination port.
type FilterRule struct {
	// Set is the 1-based index of an address set in PolicyUpdate.Sets. If it is 0, the address must be in Range and not in Except.
	Set    int
	Range  netip.Prefix
	Except []netip.Prefix
	// Machines replaces both. It matches the programs of the cluster's machines, except IngressUser and ErrandGroup, and the
	// clients that a published port has let in.
	Machines bool `json:",omitempty"`
	// Ports is empty for all ports and protocols.
	Ports []PortRange
}

// PortRange is a range of ports of one IP protocol, such as 6 for TCP.
type PortRange struct {
	Protocol    uint8
	First, Last uint16
}
