package tenancy

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// Footprint returns what a task needs access to on its node, such as the host network, devices, paths and capabilities.
func Footprint(g *model.TaskGroup, t *model.Task) footprint.Footprint {
	return footprint.Of(g.FootprintOf(t))
}

// admitsTasks checks the namespace's driver and network restrictions against the drivers and networks that the tasks effectively use.
func (n *Namespace) admitsTasks(job *model.Job, g *model.TaskGroup) error {
	c := n.Capabilities
	for _, t := range g.Tasks {
		switch {
		case !t.InPod() && !n.AllowsDriver(t.Driver):
			return n.refuseDriver(job, g, t)
		case t.InPod() && !n.AllowsDriver(footprint.CRI):
			return n.refuse(job, "it does not allow driver %q, which runs task %q in group %q as a pod of another runtime%s",
				footprint.CRI, t.Name, g.Name, listed(c.EnabledTaskDrivers))
		}
	}
	for _, net := range g.Networks {
		if net.Mode != "" && !c.allowsNetwork(net.Mode) {
			return n.refuseNetwork(job, g, net.Mode)
		}
	}
	for _, t := range g.Tasks {
		if f := Footprint(g, t); !c.allowsNetwork(f.Network) {
			return n.refuse(job, "it does not allow network mode %q of group %q, which task %q has (%s)%s",
				f.Network, g.Name, t.Name, f.NetworkCause, listed(c.EnabledNetworkModes))
		}
	}
	return nil
}

// allowsNetwork reports whether groups may use a network mode. In the rules, "cni" and "plugin" stand for all networks
// of their kind.
func (c *Capabilities) allowsNetwork(mode string) bool {
	kind, _ := model.SplitNetworkMode(mode)
	names := func(rule string) bool { return rule == mode || kind != "" && rule == kind }
	return !slices.ContainsFunc(c.DisabledNetworkModes, names) && (len(c.EnabledNetworkModes) == 0 || slices.ContainsFunc(c.EnabledNetworkModes, names))
}

// AllowsDriver reports whether tasks may use a driver. The rules may refer to the driver by any of its names.
func (n *Namespace) AllowsDriver(name string) bool {
	c := n.Capabilities
	return c == nil || enabled(mainName(name), seq.Map(c.EnabledTaskDrivers, mainName), seq.Map(c.DisabledTaskDrivers, mainName))
}

// mainName returns the name by which rules know a driver. They tell pods from other containers.
func mainName(driver string) string {
	if driver == footprint.CRI {
		return driver
	}
	return footprint.Driver(driver)
}

// noPorts is the value of an allowed-ports list that forbids all ports.
const noPorts = "none"

// maxPort is the highest port of TCP and UDP.
const maxPort = 65535

// portRanges is a parsed port list such as "80,8000-8100".
type portRanges [][2]int

func parsePorts(list string) (portRanges, error) {
	if list == "" || list == noPorts {
		return nil, nil
	}
	var out portRanges
	for item := range strings.SplitSeq(list, ",") {
		first, last, isRange := strings.Cut(item, "-")
		if !isRange {
			last = first
		}
		from, fromErr := strconv.Atoi(strings.TrimSpace(first))
		to, toErr := strconv.Atoi(strings.TrimSpace(last))
		switch {
		case fromErr != nil || toErr != nil || from < 1 || to > maxPort || from > to:
			return nil, fmt.Errorf(`%.40q is no port or range of ports: write a list such as "80,8000-8100", or %q`, item, noPorts)
		case len(out) == MaxListed:
			return nil, fmt.Errorf("it has more than %d ports and ranges", MaxListed)
		}
		out = append(out, [2]int{from, to})
	}
	return out, nil
}

// hasPort reports whether a port list, which must be valid, contains a port.
func hasPort(list string, port int) bool {
	ranges, _ := parsePorts(list)
	return slices.ContainsFunc(ranges, func(r [2]int) bool { return r[0] <= port && port <= r[1] })
}

// reservedNodePorts may not be used as node ports unless a namespace lists them. The range of dynamic ports ends at
// 32000, but only the part below 30000 is reserved, because Kubernetes files use node ports from 30000 on.
// Admission checks that no allocation already has such a port.
var reservedNodePorts = []struct{ ports, owner string }{
	{"22", "ssh"}, {"53", "the machine's name server"}, {"4646-4648", "the agent"}, {"20000-29999", "dynamic ports"},
}

// reservedFor names the owner and the range of a reserved node port; "" for any other port.
func reservedFor(port int) string {
	for _, r := range reservedNodePorts {
		if hasPort(r.ports, port) {
			return fmt.Sprintf("%s (%s)", r.owner, r.ports)
		}
	}
	return ""
}

// admitsPorts applies the rules on static ports and node ports.
func (n *Namespace) admitsPorts(job *model.Job, g *model.TaskGroup) error {
	c := cmp.Or(n.Capabilities, &Capabilities{})
	if c.StaticPorts != "" {
		for _, p := range g.Ports() {
			if p.Static && !hasPort(c.StaticPorts, p.Value) {
				return n.refuse(job, "it does not allow static port %d of group %q (static_ports = %q): choose another, or let it be dynamic",
					p.Value, g.Name, c.StaticPorts)
			}
		}
	}
	for _, s := range g.EachService {
		switch {
		case s.NodePort == 0:
		case c.NodePorts != "" && !hasPort(c.NodePorts, s.NodePort):
			return n.refuse(job, "it does not allow node port %d of group %q (node_ports = %q)", s.NodePort, g.Name, c.NodePorts)
		case c.NodePorts == "" && job.Confined && reservedFor(s.NodePort) != "":
			return n.refuse(job, "node port %d of group %q is kept for %s: choose another, or list it in node_ports of the namespace's capabilities",
				s.NodePort, g.Name, reservedFor(s.NodePort))
		}
	}
	return nil
}

// NodePortViolation says why a Kubernetes Service of the namespace may not have a node port, or returns "".
func (n *Namespace) NodePortViolation(port int) string {
	switch list := n.rules().NodePorts; {
	case list != "" && !hasPort(list, port):
		return fmt.Sprintf("namespace %q does not allow node port %d (node_ports = %q)", n.Name, port, list)
	case list == "" && reservedFor(port) != "":
		return fmt.Sprintf("node port %d is kept for %s: choose another, or list it in node_ports of the namespace's capabilities", port, reservedFor(port))
	}
	return ""
}

// memoryLimit returns the most memory in MB that a task can hold.
func memoryLimit(job *model.Job, g *model.TaskGroup, t *model.Task) int64 {
	limit := int64(max(t.Resources.MemoryMB, t.Resources.MemoryMaxMB))
	if job.Confined {
		limit = max(limit, min(Footprint(g, t).MemoryMB, maxDemand))
	}
	return limit
}

// unlimitedTask names a task of the job whose memory has no limit; "" if there is none.
func unlimitedTask(job *model.Job) string {
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			if f := Footprint(g, t); job.Confined && g.Count > 0 && f.MemoryMB == footprint.Unlimited {
				return fmt.Sprintf("task %q in group %q of job %q has no fixed memory limit (%s)", t.Name, g.Name, job.ID, f.MemoryCause)
			}
		}
	}
	return ""
}
