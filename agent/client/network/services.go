package network

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/plugins"
)

// Need describes the ports and upstreams that one service block requires of its allocation's networks.
type Need struct {
	// Task is the task that contains the service block, or that the block names; "" for none.
	Task string
	// Port is the label or number that connections lead to; "" for none.
	Port string
	// External is true if the service's address and port number refer to something outside the allocation.
	External bool
	// Sidecar is set for a sidecar_service, whose program may listen at localhost only.
	Sidecar   bool
	Upstreams []plugins.Upstream
}

// NeedOf reads a service block of a task, or of the group ("").
func NeedOf(a attach.Alloc, task string, s *model.Service) Need {
	task = cmp.Or(task, s.TaskName)
	text := func(v any) string {
		s, _ := v.(string)
		if a.Expand == nil {
			return s
		}
		return a.Expand(task, s)
	}
	n := Need{Task: task, Port: text(s.PortLabel)}
	sidecar, ok := s.Connect["SidecarService"].(map[string]any)
	if !ok {
		n.External = s.Address != "" && n.Port != "" && grantOf(a, nil, task, n.Port) == nil
		return n
	}
	n.Sidecar = true
	proxy, _ := sidecar["Proxy"].(map[string]any)
	if port, _ := number(proxy["LocalServicePort"]); port > 0 {
		n.Port = strconv.Itoa(port)
	}
	upstreams, _ := elements(proxy["Upstreams"]) // the servers have validated the block
	for _, v := range upstreams {
		u, _ := v.(map[string]any)
		if port, _ := number(u["LocalBindPort"]); port > 0 {
			n.Upstreams = append(n.Upstreams, plugins.Upstream{
				Address: text(u["LocalBindAddress"]), Port: port,
				Namespace: cmp.Or(text(u["DestinationNamespace"]), a.Alloc.Namespace), Service: text(u["DestinationName"]),
			})
		}
	}
	return n
}

// Needs returns the Need of every service block. A job update changes the networks only if these change.
func Needs(a attach.Alloc) []Need {
	var out []Need
	for task, s := range a.Services() {
		out = append(out, NeedOf(a, task, s))
	}
	return out
}

// Wishes are the settings of an allocation's networks that can change while it runs.
type Wishes struct {
	Services []Need
	Ports    []model.GroupPort
	Reach    []reach.Port
}

// WishesOf returns those of an allocation's present job version.
func WishesOf(a attach.Alloc) Wishes {
	return Wishes{Services: Needs(a), Ports: a.Group.Ports(), Reach: declaredPorts(a)}
}

// planServices adds the ports and upstreams of services to the networks.
func planServices(a attach.Alloc, nets []*Net) {
	for _, need := range Needs(a) {
		if n := nets[0]; n.Mode == plugins.NetGroup && !n.Request.Isolated {
			for _, u := range need.Upstreams {
				seq.AddOnce(&n.Request.Upstreams, u)
			}
		}
		if need.Port == "" || need.External {
			continue
		}
		n, at, err := locate(a, nets, need.Task, need.Port)
		if err != nil || n == nil || n.Request.Isolated {
			continue // the runner gets the same error, and reports it
		}
		label := chosenLabel(at.Port)
		if at.HostPort == 0 && !slices.ContainsFunc(n.Request.Ports, func(p plugins.PublishedPort) bool { return p.Label == label }) {
			n.Request.Ports = append(n.Request.Ports, plugins.PublishedPort{Label: label, To: at.Port, MembersOnly: true})
		}
		for i, p := range n.Request.Ports {
			if need.Sidecar && cmp.Or(p.To, p.HostPort) == at.Port {
				n.Request.Ports[i].Loopback = true
			}
		}
	}
}

// chosenLabel returns the label of the host port that the plugin picks for a service's port inside the network.
func chosenLabel(inside int) string { return "service." + strconv.Itoa(inside) }

// upstreamEnv returns the environment variables with the addresses of the upstreams.
func upstreamEnv(upstreams []plugins.Upstream) map[string]string {
	if len(upstreams) == 0 {
		return nil
	}
	env := map[string]string{}
	for _, u := range upstreams {
		ip, port := cmp.Or(u.Address, "127.0.0.1"), strconv.Itoa(u.Port)
		env["NOMAD_UPSTREAM_IP_"+u.Service] = ip
		env["NOMAD_UPSTREAM_PORT_"+u.Service] = port
		env["NOMAD_UPSTREAM_ADDR_"+u.Service] = net.JoinHostPort(ip, port)
	}
	return env
}

// locator returns the attach.Result.Locate function for the attached networks.
func locator(a attach.Alloc, nets []*Net, got []*plugins.NetworkStatus) func(task, port string) (attach.Port, error) {
	return func(task, port string) (attach.Port, error) {
		n, at, err := locate(a, nets, task, port)
		if err != nil || n == nil {
			return at, err
		}
		status := got[slices.Index(nets, n)]
		at.Path, at.HostPort = status.Path, cmp.Or(at.HostPort, status.Chosen[chosenLabel(at.Port)])
		at.Address, _, _ = strings.Cut(status.Address, "/")
		if status.Direct {
			at.HostPort = 0
			at.Direct = true
		}
		if n.Mode == plugins.NetTask && port != "" {
			at.Task = n.Tasks[0]
		}
		return at, nil
	}
}

// locate finds a port by label or number. It also returns the port's network, or nil for the host network.
func locate(a attach.Alloc, nets []*Net, task, port string) (*Net, attach.Port, error) {
	homes := networksOf(a.Group, nets, task)
	if port == "" {
		return homes[0], attach.Port{}, nil
	}
	var at attach.Port
	if p := grantOf(a, nets, task, port); p != nil {
		at = attach.Port{Port: p.Value, Fixed: max(0, p.To), HostIP: p.HostIP, HostPort: p.Value}
		if at.Fixed == 0 && static(a.Group, p) {
			at.Fixed = p.Value
		}
		if n, to := publisher(nets, p); n != nil {
			at.Port, at.Fixed = cmp.Or(to, p.Value), cmp.Or(to, at.Fixed)
			return n, at, nil
		}
		if slices.Contains(homes, nil) || p.To <= 0 && slices.ContainsFunc(a.Group.Tasks, func(t *model.Task) bool { return netOf(nets, t.Name) == nil }) {
			return nil, at, nil
		}
		at = attach.Port{Port: cmp.Or(at.Fixed, p.Value), Fixed: at.Fixed} // drop the host address: no container publishes this port
	} else if number, err := strconv.Atoi(port); err == nil && number > 0 && number <= model.MaxPort {
		at = attach.Port{Port: number, Fixed: number}
	} else {
		return nil, at, fmt.Errorf("no port has the label %q: declare it in the group's network block", port)
	}
	if len(homes) > 1 {
		return nil, at, fmt.Errorf("the tasks are in different networks, and none publishes port %q: set task to the one that listens", port)
	}
	if homes[0] == nil {
		at.HostPort = at.Port
	}
	return homes[0], at, nil
}

// grantOf finds one of the ports that the scheduler assigned. It matches by label, then by container port number, then by host port number.
func grantOf(a attach.Alloc, nets []*Net, task, port string) *model.PortMapping {
	var best *model.PortMapping
	granted := ports(a.Alloc)
	rank := 0
	number, _ := strconv.Atoi(port)
	labels := map[string]bool{port: true}
	for _, n := range nets {
		for _, q := range n.Request.Ports {
			if q.To == number {
				labels[q.Label] = true
			}
		}
	}
	for i := range granted {
		p := &granted[i]
		r := 0
		if !labels[p.Label] && p.To != number && p.Value != number {
			continue // skip early: calling publisher for each port of a large range is too slow
		}
		n, to := publisher(nets, p)
		switch {
		case task != "" && !p.For(task):
		case p.Label == port && p.Task == task:
			r = 4
		case p.Label == port:
			r = 3
		case task != "" && n != netOf(nets, task):
		case n != nil && isClosedToNodes(a.Group, p): // unreachable from other nodes, so the service needs its own host port
		case cmp.Or(to, p.To) > 0 && strconv.Itoa(cmp.Or(to, p.To)) == port:
			r = 2
		case strconv.Itoa(p.Value) == port:
			r = 1
		}
		if r > rank {
			best, rank = p, r
		}
	}
	return best
}

// isClosedToNodes reports whether the job has put a port of its group on the loopback, or limited it to a family that other
// nodes may not use.
func isClosedToNodes(g *model.TaskGroup, p *model.PortMapping) bool {
	for _, n := range g.Networks {
		for _, q := range slices.Concat(n.ReservedPorts, n.DynamicPorts) {
			if q.Label == p.Label && (q.HostNetwork == "loopback" || q.Family != "") {
				return true
			}
		}
	}
	return false
}

// publisher returns the network in which a granted port is published, and the port number inside it
// (PublishedPort.To).
func publisher(nets []*Net, p *model.PortMapping) (*Net, int) {
	for _, n := range nets {
		for _, q := range n.Request.Ports {
			if q.Label == p.Label && q.HostPort == p.Value {
				return n, q.To
			}
		}
	}
	return nil, 0
}

// netOf returns a task's network, or nil for the host network.
func netOf(nets []*Net, task string) *Net {
	return seq.Find(slices.Values(nets), func(n *Net) bool { return slices.Contains(n.Tasks, task) })
}

// networksOf returns the network of a task or, if task is "", those of all main tasks. The result is never empty;
// nil stands for the host network.
func networksOf(g *model.TaskGroup, nets []*Net, task string) []*Net {
	var homes []*Net
	for _, t := range g.Tasks {
		if n := netOf(nets, t.Name); (t.Name == task || task == "" && t.Lifecycle == nil) && !slices.Contains(homes, n) {
			homes = append(homes, n)
		}
	}
	if len(homes) == 0 {
		return []*Net{nil}
	}
	return homes
}

// static reports whether an allocated port has a fixed number in the job file.
func static(g *model.TaskGroup, p *model.PortMapping) bool {
	networks := g.Networks
	for _, t := range g.Tasks {
		if t.Name == p.Task && t.Resources != nil {
			networks = t.Resources.Networks
		}
	}
	for _, n := range networks {
		for _, q := range n.ReservedPorts {
			if q.Label == p.Label {
				return true
			}
		}
	}
	return false
}
