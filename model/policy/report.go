package policy

import "github.com/steppe-project/steppe/model"

// Status is a policy with what it applies to now.
type Status struct {
	Policy    *Policy
	Instances []*Selected
	// Warnings name the rules that match nothing, and the instances that cannot be guarded.
	Warnings []string
}

// Selected is a live allocation that a policy's subject selects.
type Selected struct {
	AllocID, Name, NodeName string
	// Unguarded says why the policy does not hold for it, or is "".
	Unguarded string `json:",omitempty"`
}

// Explanation says whether policies allow a connection.
type Explanation struct {
	// Allowed is true if all Connections are.
	Allowed bool
	// Connections has one element for each pair of groups that the two names stand for.
	Connections []*Connection
	Notes       []string
}

// Connection is judged by the outbound rules of From, and the inbound rules of To.
type Connection struct {
	From, To Verdict
	Protocol string
	// Port is the one at which To listens, or 0 if that is dynamic and not chosen yet.
	Port uint16
}

// Allowed reports whether both ends consent.
func (c *Connection) Allowed() bool { return c.From.Allowed && c.To.Allowed }

// Verdict is what one end says to a connection.
type Verdict struct {
	// Name is JOB.GROUP, an allocation's name, or an address, which may have no Namespace.
	Namespace, Name string
	Allowed         bool
	// Open says why no rule was asked, or is "".
	Open string `json:",omitempty"`
	// Policies has the policy that allows the connection, or else all that restrict the direction.
	Policies []string `json:",omitempty"`
	// Rule is the rule that allows the connection, or else one that would.
	Rule *model.NetworkRule `json:",omitempty"`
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
	// Unguarded says why no policy holds for it, or is "".
	Unguarded string `json:",omitempty"`
}

// Edge allows connections between two groups, by their positions in Graph.Groups.
type Edge struct {
	From, To int
	// Ports are such as a rule's. Without any, all are allowed.
	Ports []string `json:",omitempty"`
}
