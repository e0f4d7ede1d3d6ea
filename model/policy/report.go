package policy

import "github.com/steppe-project/steppe/model"

// Status is a policy together with the instances that it currently selects.
type Status struct {
	Policy    *Policy
	Instances []*Selected
	// Warnings lists the rules that match nothing, and the instances for which the policy cannot be enforced.
	Warnings []string
}

// Selected is a live allocation that a network policy applies to.
type Selected struct {
	AllocID, Name, NodeName string
	// Unguarded says why the policy is not enforced for the allocation, or is "".
	Unguarded string `json:",omitempty"`
}

// Explanation says whether policies allow a connection.
type Explanation struct {
	// Allowed is true if all Connections are allowed.
	Allowed bool
	// Connections has one element for each pair of groups that the query's source and destination match.
	Connections []*Connection
	Notes       []string
}

// Connection is the result of checking one connection against the outbound rules of From and the inbound rules of To.
type Connection struct {
	From, To Verdict
	Protocol string
	// Port is the port on which the destination listens, or 0 if it is dynamic and not assigned yet.
	Port uint16
	// Link, if set, says which uses and offer blocks would allow a connection that is refused.
	Link string `json:",omitempty"`
}

// Allowed reports whether both ends allow the connection.
func (c *Connection) Allowed() bool { return c.From.Allowed && c.To.Allowed }

// Verdict is the result of checking a connection against the policies of one of its ends.
type Verdict struct {
	// Name is JOB.GROUP, an allocation's name, or an address, which may have no Namespace.
	Namespace, Name string
	Allowed         bool
	// Open says why the connection is allowed without checking any rule, or is "".
	Open string `json:",omitempty"`
	// Shut says why it is refused whatever the policies allow, or is "".
	Shut string `json:",omitempty"`
	// Policies names the policy that allows the connection or, if it is denied, all policies that restrict the direction.
	Policies []string `json:",omitempty"`
	// Rule is the rule that allows the connection or, if it is denied, a suggested rule that would allow it.
	Rule *model.NetworkRule `json:",omitempty"`
	// Keep has the default rules that a written policy would replace, if the connection is denied by those.
	Keep []*model.NetworkRule `json:",omitempty"`
}

// Graph says which groups of a namespace may connect to which.
type Graph struct {
	Groups []*GraphGroup
	// Omitted counts the groups that were left out because there are too many.
	Omitted int
	// Edges has the pairs that may connect.
	Edges []*Edge
}

// GraphGroup is a group of a job that is not stopped.
type GraphGroup struct {
	JobID, Group string
	// Unguarded says why policies are not enforced for the group, or is "".
	Unguarded string `json:",omitempty"`
}

// Edge allows connections between two groups, by their positions in Graph.Groups.
type Edge struct {
	From, To int
	// Ports has the format of model.NetworkRule.Ports. Empty means all ports.
	Ports []string `json:",omitempty"`
}
