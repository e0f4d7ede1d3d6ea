package model

// NetworkPolicy is the network_policy block. It says who may connect to a group's instances, and where they may
// connect to. A direction that is nil stays open. Package model/policy validates and applies it.
type NetworkPolicy struct {
	Inbound  *NetworkRules `msg:",omitempty" json:",omitempty"`
	Outbound *NetworkRules `msg:",omitempty" json:",omitempty"`
}

// NetworkRules close a direction for all connections but those that one of Allow matches.
type NetworkRules struct {
	Allow []*NetworkRule
}

// NetworkRule matches connections by their other end, and by the port that is connected to. The other end is either
// instances, which have to match all of the fields from Namespace to Labels, or an address in CIDR. Without any of
// those fields it is anyone.
type NetworkRule struct {
	// Namespace is that of the instances, or "*" for all. If it and NamespaceLabels are empty, it is the policy's own.
	Namespace string `msg:",omitempty" json:",omitempty"`
	// NamespaceLabels is a selector such as Labels, for the meta of the instances' namespace.
	NamespaceLabels string `msg:",omitempty" json:",omitempty"`
	// Job also matches the children of a periodic or parameterized job. "*" is any job.
	Job   string `msg:",omitempty" json:",omitempty"`
	Group string `msg:",omitempty" json:",omitempty"`
	// Service matches the instances of the groups that declare it, whether or not they are ready.
	Service string `msg:",omitempty" json:",omitempty"`
	// Labels is a selector for the meta of job and group, such as "app=web,tier in (a,b),!legacy".
	Labels string `msg:",omitempty" json:",omitempty"`

	// CIDR is a range of addresses, without those in Except.
	CIDR   string   `msg:",omitempty" json:",omitempty"`
	Except []string `msg:",omitempty" json:",omitempty"`

	// Ports are such as "80", "53/udp" or "8000-8100/tcp", and are those at which the instance listens. A port without
	// a protocol is TCP and UDP. Without ports, the rule matches all protocols.
	Ports []string `msg:",omitempty" json:",omitempty"`
}

func asksNetworkPolicy(g *TaskGroup) bool { return g != nil && g.NetworkPolicy != nil }
