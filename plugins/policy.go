package plugins

import (
	"context"
	"net/netip"
)

// IngressUser is the user and group of a root agent's proxy. Distributions and systemd assign it to nobody else.
const IngressUser = 60999

// ErrandGroup is the group under which a root agent makes the connections whose target a job has chosen, such as those of
// an artifact. Guards do not take them for root's.
const ErrandGroup = 60998

// PolicyEnforcer filters the connections of a machine's networks. The last update stays in effect while the agent is
// down.
//
// It always lets these pass: replies, connections among the networks of one guard, queries to the name server, and what
// comes from the machine's root, unless that has ErrandGroup.
type PolicyEnforcer interface {
	// SyncPolicy replaces all guards, and returns once packets follow them, also those of open connections. A network that
	// is attached later has its guard from the start.
	SyncPolicy(ctx context.Context, u *PolicyUpdate) error
	// Refused counts the packets that tried to open a connection, and that a guard has dropped.
	Refused(ctx context.Context, guardID string) (inbound, outbound uint64, err error)
}

// PolicyUpdate is all that is enforced on a machine.
type PolicyUpdate struct {
	Guards []Guard
	// Sets holds sorted IPv4 addresses, for the rules to refer to.
	Sets [][]netip.Addr
}

// Guard filters the network with its ID, which has no dot, and the networks whose IDs continue it with a dot. A nil filter
// leaves its direction open.
type Guard struct {
	ID                string
	Inbound, Outbound *Filter
	// Routed are the TCP ports at which Inbound lets IngressUser of any machine in.
	Routed []uint16
}

// Filter drops the connections that none of its rules matches.
type Filter struct{ Rules []FilterRule }

// FilterRule matches connections by the address of their other end, and by the port that is connected to.
type FilterRule struct {
	// Set is the position of a set in PolicyUpdate.Sets, counted from 1. With 0 the address has to be in Range, and not
	// in Except.
	Set    int
	Range  netip.Prefix
	Except []netip.Prefix
	// Ports is empty for all ports and protocols.
	Ports []PortRange
}

// PortRange is a range of ports of one IP protocol, such as 6 for TCP.
type PortRange struct {
	Protocol    uint8
	First, Last uint16
}
