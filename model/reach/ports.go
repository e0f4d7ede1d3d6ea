package reach

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// Port is a port of a node that leads to an instance.
type Port struct {
	// Label is "" for a node port, and for one that the node has chosen for a service.
	Label, Task string
	// Host is its number on the node, and Inside that on which the instance listens. They are 0 until a dynamic port is assigned.
	Host, Inside int
	// Protocol is "" for both TCP and UDP.
	Protocol string
	// Asks is the scope for which the node opens it: Everybody, Network, Machines for the loopback, or Cluster.
	Asks Scope
	// Spreads is set if it is open at the node's public and IPv6 addresses too, and not only where it was assigned.
	Spreads bool
}

// Ports returns the ports that lead to an allocation of a job. They begin with those of TaskGroup.Ports, in that order.
// The allocation need not be placed.
func Ports(a *model.Allocation, job *model.Job) []Port {
	g := job.Group(a.TaskGroup)
	if g == nil {
		return nil
	}
	all := declared(a, job, g)
	taken := map[int]bool{}
	for _, p := range all {
		taken[p.Host] = true
	}
	add := func(p Port) {
		if p.Host != 0 && p.Inside != 0 && !taken[p.Host] {
			all, taken[p.Host] = append(all, p), true
		}
	}
	failsOver := map[int]bool{}
	for _, s := range g.EachService {
		inside := listensAt(all, s.PortLabel)
		add(Port{Host: s.NodePort, Inside: inside, Asks: Everybody, Spreads: true})
		failsOver[inside] = failsOver[inside] || len(s.Failover) > 0
	}
	for _, s := range a.Services { // only the node knows the ports that it has chosen, and those of pods and of interpolated labels
		local, _ := netip.ParseAddrPort(s.Route.Local)
		remote, _ := netip.ParseAddrPort(s.Route.Remote)
		add(Port{Task: s.Task, Host: s.Route.NodePort, Inside: int(local.Port()), Asks: Everybody, Spreads: true})
		if slices.Contains(a.NetworkStatus.OwnAddresses(), local.Addr().String()) {
			add(Port{Task: s.Task, Host: int(remote.Port()), Inside: int(local.Port()), Asks: Cluster})
		}
	}
	for i, p := range all {
		if p.Asks == Cluster && p.Label != "" && failsOver[p.Inside] { // the nodes of another region connect to it
			all[i].Asks = Network
		}
	}
	return all
}

// declared returns the ports of a group's network blocks.
func declared(a *model.Allocation, job *model.Job, g *model.TaskGroup) []Port {
	granted := map[[2]string]model.PortMapping{}
	if a.AllocatedResources != nil {
		for _, p := range a.AllocatedResources.Shared.Ports {
			granted[[2]string{p.Task, p.Label}] = p
		}
	}
	published, mapped := list(job.Meta[MetaPublished]), portMaps(g)
	return seq.Map(g.Ports(), func(p model.GroupPort) Port {
		grant := granted[[2]string{p.Task, p.Label}]
		out := Port{Label: p.Label, Task: p.Task, Host: cmp.Or(grant.Value, p.Value), Protocol: p.Protocol}
		out.Inside = cmp.Or(mapped[p.Label], max(p.To, 0), out.Host)
		address, _ := netip.ParseAddr(grant.HostIP)
		switch named := p.HostNetwork != "" && p.HostNetwork != "default"; {
		case p.HostNetwork == "loopback", named && address.IsLoopback():
			out.Asks = Machines
		case p.HostNetwork == "public", named && isPublic(address):
			out.Asks = Everybody
		case named:
			out.Asks = Network
		case p.Static || slices.Contains(published, p.Label):
			out.Asks, out.Spreads = Everybody, true
		default:
			out.Asks = Cluster
		}
		return out
	})
}

// carrierRange is where carriers and VPNs such as Tailscale have their private addresses (RFC 6598).
var carrierRange = netip.MustParsePrefix("100.64.0.0/10")

func isPublic(address netip.Addr) bool {
	return address.IsGlobalUnicast() && !address.IsPrivate() && !carrierRange.Contains(address)
}

// portMaps returns the numbers that the tasks' port_map blocks give to labels.
func portMaps(g *model.TaskGroup) (numbers map[string]int) {
	for _, t := range g.Tasks {
		for _, block := range seq.Flatten[map[string]any](t.Config["port_map"]) {
			for label, number := range block {
				seq.Put(&numbers, label, portNumber(number))
			}
		}
	}
	return numbers
}

// portNumber reads a number of a free-form block, or returns 0.
func portNumber(v any) int {
	number, _ := strconv.ParseUint(fmt.Sprint(v), 10, 16)
	return int(number)
}

// listensAt returns the number on which an instance listens for a service's port, which is a label or a number.
func listensAt(ports []Port, port string) int {
	if i := slices.IndexFunc(ports, func(p Port) bool { return port != "" && p.Label == port }); i >= 0 {
		return ports[i].Inside
	}
	return portNumber(port)
}

// connectPorts returns the services of a group that have a Connect sidecar, by the port on which they listen.
func connectPorts(job *model.Job, g *model.TaskGroup, ports []Port) (services map[int][]string) {
	for t, s := range g.EachService {
		if s.ConnectPart("SidecarService") == nil {
			continue
		}
		name, _ := job.ServiceName(g, t, s)
		if port := cmp.Or(portNumber(s.ConnectPart("SidecarService", "Proxy", "LocalServicePort")), listensAt(ports, s.PortLabel)); port != 0 {
			seq.Put(&services, port, append(services[port], strings.ToLower(name)))
		}
	}
	return services
}

// Outside explains why no rules can apply to one of a group's tasks, or returns "". whole is true if they apply to none of its tasks.
func Outside(g *model.TaskGroup) (why string, whole bool) {
	if mode := g.NamedNetwork(); mode != "" {
		return "it uses the network " + mode, true
	}
	whole = true
	for _, t := range g.Tasks {
		f := tenancy.Footprint(g, t)
		if f.Network != footprint.HostNetwork {
			whole = false
		} else if why == "" {
			why = fmt.Sprintf("task %q uses the machine's network (%s)", t.Name, f.NetworkCause)
		}
	}
	return why, whole && why != ""
}
