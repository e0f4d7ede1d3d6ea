package mesh

import (
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// Status describes the network as the servers know it.
type Status struct {
	Config Config
	// Nodes are all nodes of the cluster, by name.
	Nodes     []*NodeStatus
	Uncovered Uncovered
}

// NodeStatus is a node's state in the cluster network. Blocks is empty if no addresses are leased to it.
type NodeStatus struct {
	ID, Name, Status string
	// Supported is set if the node's agent can join.
	Supported bool
	Blocks    []string
	Address   string
	NAT       string
	Aliases   int
	Problem   string
}

// Uncovered lists the nodes and jobs that have no address in the cluster's network, and whose traffic between nodes is therefore unencrypted.
type Uncovered struct {
	// Nodes lists the ready nodes that have not joined the network. It is empty while the network is off.
	Nodes []*UncoveredNode
	// Jobs lists the uncovered jobs that the caller may read. It is empty unless the network is on.
	Jobs []*UncoveredJob
}

// UncoveredNode is a node that has not joined the cluster network.
type UncoveredNode struct{ ID, Name, Reason string }

// UncoveredJob counts a job's running allocations that are outside the cluster's network for the same reason.
type UncoveredJob struct {
	Namespace, JobID, Reason string
	Allocations              int
}

// Links holds the results of one node's tunnel tests.
type Links struct {
	// Kernel is set if the node uses the kernel's WireGuard.
	Kernel bool
	Links  []Link
}

// NewNodeStatus returns a node's state in the cluster network. p is its peer record, or nil if it has none.
func NewNodeStatus(n *model.Node, p *Peer) *NodeStatus {
	s := &NodeStatus{
		ID: n.ID, Name: n.Name, Status: n.Status, Supported: n.Attributes[AttrSupported] != "", Problem: n.Attributes[AttrProblem],
	}
	if p != nil {
		s.Blocks = p.Blocks
		s.Address = p.Address
		s.NAT = p.NAT
		s.Aliases = len(p.Aliases)
	}
	return s
}

// Joined reports whether the node takes part in the network. A lease alone is not enough: a node keeps its lease even if its
// agent no longer supports the network.
func (n *NodeStatus) Joined() bool { return n.Supported && len(n.Blocks) > 0 }

// Ready reports whether the node's agent is in touch with the servers.
func (n *NodeStatus) Ready() bool { return n.Status == model.NodeStatusReady }

// Testable returns the nodes that have joined and are ready, between which all links should work.
func (s *Status) Testable() []*NodeStatus {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(n *NodeStatus) bool { return !n.Joined() || !n.Ready() })
}

// WhyAbsent says why a node has not joined an active network.
func WhyAbsent(n *model.Node) string {
	switch {
	case n.Attributes[AttrProblem] != "":
		return n.Attributes[AttrProblem]
	case n.Attributes[AttrSupported] != "":
		return "it has not joined yet"
	}
	return "its agent cannot make networks, which needs root"
}

// WhyOutside says why some tasks of a group get no cluster network address, even on a node that has joined that network. It
// returns "" if every task either gets an address or has no networking at all.
func WhyOutside(g *model.TaskGroup) string {
	if mode := g.NamedNetwork(); mode != "" {
		return "it uses the network " + mode
	}
	shared := len(g.Networks) > 0 && g.Networks[0].Isolated()
	for _, t := range g.Tasks {
		mode, _ := t.Config["network_mode"].(string)
		container := footprint.Driver(t.Driver) == footprint.Container
		if container && mode == model.NetworkHost || !container && !shared {
			return "it uses the machine's network"
		}
	}
	return ""
}
