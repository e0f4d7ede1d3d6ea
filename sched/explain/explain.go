// Package explain suggests remedies for a failed placement: the smallest single changes that would let it succeed.
// Each is tested with the same feasibility check that rejected the placement.
//
// Contract and invariants:
//
//   - Every remedy except the last resort has been tested: with that change alone, the group fits on at least one
//     node of the current board.
//   - Small changes come first; at most MaxRemedies are named.
//   - The board is not changed.
//
// Example:
//
//	metric.Remedies = explain.Remedies(board, place.NewAsk(job, group))
//	// "lower memory from 512 MB to 384 MB (fits on node n3)"
package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/sched/place"
)

const (
	// MaxRemedies limits how many suggested fixes for a failed placement are shown.
	MaxRemedies = 5
	// maxTrials limits how many changes are tested, since each test checks every node.
	maxTrials = 32
)

// These costs rank the suggested fixes for a failed placement, here and in sched/advice, cheapest first. Lowering a resource
// request costs the fraction by which it is lowered. Other changes have a fixed cost that reflects their effort.
const (
	CostReady      = 0.05 // making an existing node ready again
	CostWait       = 0.9
	CostAvoid      = 0.92
	CostLimit      = 0.95
	CostAdd        = 1.0
	CostMemoryNode = 1.05
	CostPort       = 1.1
	CostConstraint = 1.2
	CostDevice     = 1.22 // fewer devices; package advice adds the fraction removed
	CostScale      = 1.25 // scaling down another job
	CostPeers      = 1.3
	CostDriver     = 1.4
	CostDatacenter = 1.5
	CostPool       = 1.6
	CostCount      = 1.7 // a lower count; the fraction of instances given up is added
	CostStop       = 2.8
	CostNewNode    = 3.0 // a new node tailored to the group
)

type remedy struct {
	cost float64
	text string
}

type search struct {
	board  *place.Board
	ask    *place.Ask
	trials int
	found  []remedy
}

// Remedies returns the changes that would let one more instance of a group be placed, smallest first. a holds the
// group's requirements. There is always at least one remedy.
func Remedies(b *place.Board, a *place.Ask) []string {
	s := &search{board: b, ask: a}
	s.unready()
	s.amounts()
	s.memoryNodes()
	s.ports()
	s.devices()
	s.constraints()
	s.drivers()
	s.network()
	s.shortage()
	s.taints()
	s.otherLocations()
	out := s.ordered()
	if tied := b.VolumeRemedies(a); len(tied) > 0 { // do not suggest a new node, which would lack the volume
		out = append(out, tied...)
		return out[:min(len(out), MaxRemedies)]
	}
	if len(out) < MaxRemedies {
		out = append(out, s.newClient())
	}
	return out
}

// OnNodes is Remedies for a system job that does not fit on some of its nodes, where adding nodes would not help.
func OnNodes(b *place.Board, a *place.Ask) []string {
	s := &search{board: b, ask: a.OncePerNode()}
	s.amounts()
	s.memoryNodes()
	s.ports()
	s.devices()
	return append(s.ordered(), "give the exhausted nodes more room, or keep the job off them with a constraint")
}

// ordered returns the texts of the suggested fixes found so far, cheapest first.
func (s *search) ordered() []string {
	slices.SortStableFunc(s.found, func(x, y remedy) int { return cmp.Compare(x.cost, y.cost) })
	return seq.Map(s.found[:min(len(s.found), MaxRemedies)], func(r remedy) string { return r.text })
}

func (s *search) add(cost float64, format string, args ...any) {
	s.found = append(s.found, remedy{cost, fmt.Sprintf(format, args...)})
}

// fits checks a modified set of placement requirements. It returns the number of nodes that meet them, and the name of one.
func (s *search) fits(a *place.Ask) (int, string) {
	n, on := s.fitsOn(a)
	if n == 0 {
		return 0, ""
	}
	return n, on.Name
}

// fitsOn is like fits, but returns the node itself.
func (s *search) fitsOn(a *place.Ask) (int, *model.Node) {
	s.trials++
	if s.trials > maxTrials {
		return 0, nil
	}
	return s.board.CountFits(a)
}

func (s *search) unready() {
	n, on, why := s.board.CountUnready(s.ask)
	if n > 0 {
		s.add(CostReady, "have node %s take work again: %s%s", on.Name, why, others(n, "; so is ", "; so are "))
	}
}

// others returns a phrase for the n-1 nodes besides the one that a message names.
func others(n int, one, many string) string {
	switch n {
	case 1:
		return ""
	case 2:
		return one + "1 other"
	}
	return fmt.Sprintf("%s%d others", many, n-1)
}

// amounts suggests, for each resource on its own, the largest amount that would fit.
func (s *search) amounts() {
	need := s.ask.Needs()
	for _, d := range []struct {
		name, unit string
		have       int64
		set        func(n *place.Amounts, v int64)
	}{
		{place.DimMemory, " MB", need.Memory, func(n *place.Amounts, v int64) { n.Memory = v }},
		{place.DimCPU, " MHz", need.CPU, func(n *place.Amounts, v int64) { n.CPU = v }},
		{place.DimDisk, " MB", need.Disk, func(n *place.Amounts, v int64) { n.Disk = v }},
		{place.DimCores, "", int64(need.Cores), func(n *place.Amounts, v int64) { n.Cores = int(v) }},
	} {
		if d.have <= 0 {
			continue
		}
		less := need
		d.set(&less, 0)
		left, on := s.board.MostFree(s.ask.With(less), d.name)
		if on == nil || left <= 0 || left >= d.have {
			continue
		}
		d.set(&less, left)
		if n, _ := s.fits(s.ask.With(less)); n == 0 {
			continue
		}
		what := d.name
		if len(s.ask.Group.Tasks) > 1 {
			what = "the tasks' " + d.name + " together"
		}
		s.add(1-float64(left)/float64(d.have), "lower %s from %d%s to %d%s (fits on node %s)", what, d.have, d.unit, left, d.unit, describeNode(on))
	}
}

func describeNode(n *model.Node) string {
	if n.NodeClass != "" {
		return n.Name + " of class " + n.NodeClass
	}
	return n.Name
}

func (s *search) memoryNodes() {
	apart := s.ask.WithoutNUMA()
	if apart == nil {
		return
	}
	if n, on := s.fits(apart); n > 0 {
		s.add(CostMemoryNode, "let cores be of several NUMA nodes: affinity = \"prefer\" in numa (fits on node %s)", on)
	}
}

func (s *search) ports() {
	for i, p := range s.ask.Ports {
		if n, on := s.fits(s.ask.WithoutPort(i)); n > 0 {
			if p.Value == 0 {
				s.add(CostPort, "free a dynamic port, or leave out port %q (fits on node %s)", p.Label, on)
				continue
			}
			s.add(CostPort, "free port %d on node %s, or let port %q be dynamic", p.Value, on, p.Label)
		}
	}
}

func (s *search) devices() {
	for i, d := range s.ask.Devices {
		n, on := s.fitsOn(s.ask.WithoutDevice(i))
		if n == 0 {
			continue
		}
		if problem, _, _ := strings.Cut(on.Attributes[model.AttrDeviceProblems], "\n"); problem != "" {
			s.add(CostWait, "repair node %s: %s", on.Name, problem)
		}
		if d.Count == 1 {
			s.add(CostDevice, "let task %q do without device %s (fits on node %s)", d.Task, d.Name, on.Name)
		} else {
			s.add(CostDevice, "let task %q ask for fewer than %d of device %s, or for none (fits on node %s)", d.Task, d.Count, d.Name, on.Name)
		}
	}
}

func (s *search) constraints() {
	for i, text := range s.ask.Constraints() {
		n, on := s.fits(s.ask.WithoutConstraint(i))
		if setting, missing := place.MissingPermission(text); n > 0 && missing {
			s.add(CostDriver, "add %s to the agent's configuration on a node such as %s, and restart the agent", setting, on)
		} else if n > 0 {
			s.add(CostConstraint, "remove the constraint %s (fits on node %s%s)", text, on, others(n, " and ", " and "))
		}
	}
	if n, on := s.fits(s.ask.WithoutPods()); n > 0 && len(s.ask.Group.PodAffinities) > 0 {
		s.add(CostPeers, "add a client, start the pods that it must be near, or make its pod affinity a preference (fits on node %s)", on)
	}
	if !s.ask.LimitsPeers() {
		return
	}
	if n, on := s.fits(s.ask.WithoutPeerLimits()); n > 0 {
		s.add(CostPeers, "add a client, lower count, or remove distinct_hosts and distinct_property (fits on node %s)", on)
	}
}

func (s *search) drivers() {
	n, on := s.board.CountFits(s.ask.WithoutDrivers())
	if n == 0 {
		return
	}
	if problem := on.DriverProblem(s.ask.Drivers); problem != "" {
		s.add(CostDriver, "repair node %s: %s", on.Name, problem)
		return
	}
	s.add(CostDriver, "enable the driver %s on a client such as node %s: %s", strings.Join(s.ask.Drivers, ", "), on.Name, insight.HowToEnable(s.ask.Drivers))
}

func (s *search) network() {
	if !s.ask.Isolated() && !s.ask.Group.UsesBridge() {
		return
	}
	n, on := s.board.CountFits(s.ask.WithoutNetwork())
	mode := s.ask.Group.NamedNetwork()
	switch {
	case n == 0:
	case on.LacksNetwork(mode) != "":
		s.add(CostDriver, "repair node %s: %s", on.Name, on.LacksNetwork(mode))
	case on.Attributes[model.AttrNetworkFailed] != "":
		s.add(CostDriver, "repair node %s: %s", on.Name, on.Attributes[model.AttrNetworkProblem])
	case s.ask.Isolated() && on.Attributes[model.AttrNetwork] == "":
		s.add(CostDriver, "run the agent of a client such as node %s as root, in this version: the group has a network of its own", on.Name)
	case on.Attributes[model.AttrWithoutIPv4] != "":
		s.add(CostAdd, "give node %s an IPv4 address, or run the containers on its own network with network_mode = \"host\"", on.Name)
	}
}

func (s *search) shortage() {
	if on := s.board.Shortage(s.ask); on != nil {
		s.add(CostDriver, "repair node %s: %s", on.Name, on.Shortage())
	}
}

func (s *search) taints() {
	tolerant := *s.ask
	tolerant.Group = new(*s.ask.Group)
	tolerant.Group.Tolerations = []*model.Toleration{{}}
	repels := func(t model.Taint) bool { return s.ask.Group.Toleration(t) == nil }
	if n, on := s.board.CountFits(&tolerant); n > 0 && slices.ContainsFunc(on.Taints(), repels) {
		s.add(CostConstraint, "tolerate or remove the taints of node %s: %s", on.Name, on.Meta[model.MetaTaints])
	}
}

// otherLocations suggests other datacenters and node pools.
func (s *search) otherLocations() {
	list := strings.Join(s.ask.DCs, ", ")
	if n, on := s.board.CountFits(s.ask.WithDatacenters("*")); n > 0 {
		s.add(CostDatacenter, "add datacenter %q to the job's datacenters (fits on node %s), or start a client in %s", on.Datacenter, on.Name, list)
	}
	if n, on := s.board.CountFits(s.ask.WithPool(model.AllNodePool)); n > 0 {
		s.add(CostPool, "set node_pool to %q (fits on node %s), or start a client in pool %q", on.NodePool, on.Name, s.ask.Pool)
	}
}

// newClient returns the suggestion of last resort: to start a node that meets all of the group's requirements.
func (s *search) newClient() string {
	need := s.ask.Needs()
	var b strings.Builder
	fmt.Fprintf(&b, "start a client in ")
	if len(s.ask.DCs) == 1 && s.ask.DCs[0] != "*" {
		fmt.Fprintf(&b, "datacenter %s and ", s.ask.DCs[0])
	}
	fmt.Fprintf(&b, "node pool %s with at least ", s.ask.Pool)
	if need.CPU > 0 {
		fmt.Fprintf(&b, "%d MHz, ", need.CPU)
	}
	if need.Cores > 0 {
		fmt.Fprintf(&b, "%d cores to reserve, ", need.Cores)
	}
	fmt.Fprintf(&b, "%d MB of memory and %d MB of disk", need.Memory, need.Disk)
	if len(s.ask.Drivers) > 0 {
		fmt.Fprintf(&b, ", driver %s", strings.Join(s.ask.Drivers, ", "))
	}
	if s.ask.Isolated() {
		b.WriteString(", run as root")
	}
	if mode := s.ask.Group.NamedNetwork(); mode != "" {
		fmt.Fprintf(&b, ", network %q", mode)
	}
	for _, d := range s.ask.Devices {
		fmt.Fprintf(&b, ", %d of device %s", d.Count, d.Name)
	}
	for _, c := range s.ask.Constraints() {
		fmt.Fprintf(&b, ", %s", c)
	}
	return b.String()
}
