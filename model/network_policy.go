package model

// NetworkPolicy is the network_policy block. It says who may connect to a group's instances, and where they may
// connect to. A direction that is nil stays open. Package model/policy validates and applies it.
type NetworkPolicy struct {
	Inbound  *NetworkRules `msg:",omitempty" json:",omitempty"`
	Outbound *NetworkRules `msg:",omitempty" json:",omitempty"`
}

// NetworkRules deny all connections in one direction, except those that match a rule in Allow.
type NetworkRules struct {
	Allow []*NetworkRule
}

// NetworkRule matches connections by their remote end and destination port. The remote end is either an instance that matches
// all fields from Namespace to Labels, or an address in CIDR. If none of those fields is set, any remote end matches.
type NetworkRule struct {
	// Namespace selects instances by namespace; "*" means all. If both it and NamespaceLabels are empty, the policy's own namespace is used.
	Namespace string `msg:",omitempty" json:",omitempty"`
	// NamespaceLabels is a selector, in the syntax of Labels, that is matched against the meta of an instance's namespace.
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

	// Ports lists the ports on which the instance listens, such as "80", "53/udp" or "8000-8100/tcp". A port without a protocol
	// means both TCP and UDP. Without ports, the rule matches all protocols.
	Ports []string `msg:",omitempty" json:",omitempty"`
}
