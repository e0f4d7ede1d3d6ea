package standing

import (
	"iter"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/routing"
)

// Draining is the status word of a node whose work is being moved off.
const Draining = "draining"

// UnreachedText is the problem message for a node that cannot reach some other nodes over the cluster network (mesh.AttrUnreached).
const UnreachedText = "the tunnels to some nodes do not answer: see steppe network status"

// OfNode returns the user-facing status of a node. For a ready node, Cause describes any component that is not working.
func OfNode(n *model.Node) Standing {
	if n.Status != model.NodeStatusReady {
		return Standing{n.Status, n.StatusDescription}
	}
	problems := NodeProblems(n)
	for _, part := range [][2]string{
		{"Services", model.AttrServicesProblem}, {"Cluster network", mesh.AttrProblem}, {"Ingress", routing.AttrProblem},
		{"Log shipping", model.AttrLogsProblem}, {"Devices", model.AttrDeviceProblems},
	} {
		if problem := n.Attributes[part[1]]; problem != "" {
			problems = append(problems, part[0]+": "+problem)
		}
	}
	if len(mesh.Unreached(n)) > 0 {
		problems = append(problems, "Cluster network: "+UnreachedText)
	}
	s := Standing{Word: n.Status}
	if problem := n.DiskProblem(); problem != "" {
		s.Word += " (disk full)"
		problems = slices.Insert(problems, 0, problem)
	}
	if problem := n.MemoryProblem(); problem != "" {
		s.Word += " (short of memory)"
		problems = slices.Insert(problems, 0, problem)
	}
	switch {
	case n.DrainStrategy != nil:
		s.Word = Draining
	case n.SchedulingEligibility == model.NodeIneligible:
		s.Word = model.NodeIneligible
	}
	s.Cause = strings.Join(problems, "; ")
	return s
}

// NodeProblems has a line for each network and driver of a node that has failed its self-test.
func NodeProblems(n *model.Node) []string {
	var lines []string
	for attr, problem := range n.Attributes {
		if mode, ok := strings.CutPrefix(attr, model.AttrNetworkModeProblem); ok {
			lines = append(lines, "Network "+mode+": "+problem)
		}
	}
	slices.Sort(lines)
	if problem := n.Attributes[model.AttrNetworkProblem]; problem != "" {
		lines = slices.Insert(lines, 0, "Network: "+problem)
	}
	return append(lines, DriverProblems(n.Drivers)...)
}

// DriverProblems returns one line per distinct cause, since a driver with several names reports the same failure under each.
func DriverProblems(drivers map[string]*model.DriverInfo) []string {
	names := map[string][]string{}
	for name, d := range drivers {
		if d != nil && d.Detected && !d.Healthy {
			names[d.HealthDescription] = append(names[d.HealthDescription], name)
		}
	}
	var lines []string
	for _, problem := range seq.SortedKeys(names) {
		slices.Sort(names[problem])
		lines = append(lines, "Driver "+strings.Join(names[problem], ", ")+": "+problem)
	}
	return lines
}

// NewNodeRow returns a node's entry for listings, given its allocations.
func NewNodeRow(n *model.Node, allocs iter.Seq[*model.Allocation]) NodeRow {
	stub := n.Stub(false, true)
	row := NodeRow{
		ID: n.ID, Name: n.Name, Address: stub.Address, Datacenter: n.Datacenter, NodePool: n.NodePool, NodeClass: n.NodeClass,
		Version: stub.SteppeVersion, Status: n.Status, SchedulingEligibility: n.SchedulingEligibility, Drain: stub.Drain, Standing: OfNode(n),
	}
	if n.NodeResources != nil {
		row.CPU.Total, row.Memory.Total, row.Disk.Total = n.Allocatable()
	}
	for a := range allocs {
		if a.ClientTerminal() {
			continue
		}
		row.Allocs++
		if a.AllocatedResources == nil {
			continue
		}
		for _, t := range a.AllocatedResources.Tasks {
			row.CPU.Reserved += t.Cpu.CpuShares
			row.Memory.Reserved += t.Memory.MemoryMB
			for _, g := range t.Devices {
				row.Devices += len(g.DeviceIDs)
			}
		}
		row.Disk.Reserved += a.AllocatedResources.Shared.DiskMB
	}
	return row
}
