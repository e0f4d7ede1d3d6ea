package place

import (
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/claims"
)

// Values of Outcome.Kind: the categories of reasons why an instance does not fit on a node.
const (
	OutOfPool       = "pool"
	OutOfDatacenter = "datacenter"
	NotReady        = "not ready" // down, draining, ineligible
	LacksDriver     = "driver"
	LacksNetwork    = "network"
	LacksVolume     = "volume"
	DiskFull        = "full disk"
	MemoryShort     = "short of memory"
	Constrained     = "constraint"
	Distinct        = "distinct" // distinct_hosts, distinct_property
	Exhausted       = "resource"
)

// Outcome is the result of the feasibility check for one node.
type Outcome struct {
	Node   *model.Node
	Kind   string // "" if the instance fits on the node
	Reason string // for an exhausted resource, the name of its dimension
	Free   Amounts
}

// Survey calls visit for every node, saying whether an instance of the group currently fits there and, if not, why.
func (b *Board) Survey(a *Ask, visit func(Outcome)) {
	k := b.checker(a)
	for row := range int32(b.fleet.rows()) {
		v := k.checkRow(row)
		if v.kind == kindAbsent {
			continue
		}
		n := b.node(row)
		out := Outcome{Node: n, Free: Amounts{
			CPU: b.left(row, DimCPU), Memory: b.left(row, DimMemory), Disk: b.left(row, DimDisk), Cores: int(b.left(row, DimCores)),
		}}
		if v.kind != kindFits {
			out.Reason = k.reasons[v.reason].text
			out.Kind = k.kindOf(n, v.kind, out.Reason)
		}
		if out.Kind == LacksDriver {
			out.Reason = "missing driver " + strings.Join(a.missingDrivers(n), ", ")
			if problem := n.DriverProblem(a.Drivers); problem != "" {
				out.Reason += ": " + problem
			}
		}
		if out.Reason == ReasonNetworkFailed {
			out.Reason += ": " + n.Attributes[model.AttrNetworkProblem]
		}
		if problem := n.Attributes[model.AttrNetworkModeProblem+a.named]; problem != "" && strings.HasPrefix(out.Reason, missingNamed) {
			out.Reason += ": " + problem
		}
		if isShortage(out.Reason) {
			out.Reason = n.Shortage()
		}
		visit(out)
	}
}

// kindOf maps a verdict to an Outcome.Kind.
func (k *Checker) kindOf(n *model.Node, is kind, reason string) string {
	switch {
	case is == kindExhausted:
		return Exhausted
	case is == kindUnready:
		return NotReady
	case is == kindOutside && !k.ask.inPool(n.NodePool):
		return OutOfPool
	case is == kindOutside:
		return OutOfDatacenter
	case claims.IsRefusal(reason):
		return LacksVolume
	case reason == ReasonDiskFull:
		return DiskFull
	case reason == ReasonMemoryShort:
		return MemoryShort
	case reason == ReasonDrivers:
		return LacksDriver
	case reason == ReasonDistinctHosts, strings.HasPrefix(reason, model.OperatorDistinctProperty+": "):
		return Distinct
	case reason == ReasonNetwork, reason == ReasonNetworkFailed, reason == ReasonNoIPv4,
		strings.HasPrefix(reason, missingNetwork), strings.HasPrefix(reason, missingNamed):
		return LacksNetwork
	}
	return Constrained
}

// missingDrivers returns the required drivers that a node does not have.
func (a *Ask) missingDrivers(n *model.Node) []string {
	return seq.Select(a.Drivers, func(d string) bool { return !hasDriver(n, d) })
}

// Scores returns the best candidates with their scores, best first. The given node is appended if it is feasible
// and not among them.
func (s *Selector) Scores(nodeID string) []*model.NodeScoreMeta {
	out := s.top()
	for _, m := range out {
		if m.NodeID == nodeID {
			return out
		}
	}
	if row, ok := s.board.fleet.row(nodeID); ok && s.checkRow(row).kind == kindFits {
		out = append(out, s.meta(row))
	}
	return out
}

// Meets reports whether a node satisfies a constraint. It does not handle distinct_hosts and distinct_property.
func Meets(c *model.Constraint, n *model.Node, region string) bool {
	return newPredicate(c).met(n, region)
}

// Capacity is a node's total and free resources.
type Capacity struct {
	Node        *model.Node
	Total, Free Amounts
}

// VisitCapacities calls visit for every node, in no particular order.
func (f *Fleet) VisitCapacities(visit func(Capacity)) {
	for row := range int32(f.rows()) {
		c, i := f.at(row)
		if c.info[i] == nil {
			continue
		}
		visit(Capacity{
			Node:  c.info[i].node,
			Total: Amounts{CPU: c.cpu[i], Memory: c.memory[i], Disk: c.disk[i]},
			Free:  Amounts{CPU: c.freeCPU[i], Memory: c.freeMemory[i], Disk: c.freeDisk[i]},
		})
	}
}

// Reason returns why an instance of the group currently does not fit on a node, or "" if it does.
func (k *Checker) Reason(nodeID string) string {
	row, ok := k.board.fleet.row(nodeID)
	if !ok {
		return reasonAbsent
	}
	switch v := k.checkRow(row); v.kind {
	case kindFits:
		return ""
	case kindAbsent:
		return reasonAbsent
	default:
		return k.reasons[v.reason].text
	}
}
