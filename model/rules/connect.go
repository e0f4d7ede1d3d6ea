package rules

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// connect holds the parts of a connect block that are validated.
type connect struct {
	Native               bool
	Gateway, SidecarTask map[string]any
	SidecarService       *struct {
		Tags  []string
		Port  string
		Meta  map[string]string
		Proxy proxy
	}
}

type proxy struct {
	LocalServiceAddress      string
	LocalServicePort         int
	Upstreams                []upstream
	TransparentProxy, Config map[string]any
	Expose                   struct {
		Paths []struct {
			LocalPathPort int
			ListenerPort  string
		}
	}
}

type upstream struct {
	DestinationName, DestinationNamespace, DestinationPeer, DestinationPartition, DestinationType string
	Datacenter, LocalBindAddress, LocalBindSocketPath                                             string
	LocalBindPort                                                                                 int
	MeshGateway                                                                                   struct{ Mode string }
	Config                                                                                        map[string]any
}

func connectOf(s *model.Service) (k connect, err error) {
	b, err := json.Marshal(s.Connect)
	if err == nil {
		err = json.Unmarshal(b, &k)
	}
	return k, err
}

// eachConnect calls visit for the services of a group that have a connect block.
func eachConnect(g *model.TaskGroup, visit func(p model.Path, t *model.Task, s *model.Service)) {
	for t, s := range g.EachService {
		if len(s.Connect) == 0 {
			continue
		}
		p, list := model.JobPath.Label("group", g.Name), g.Services
		if t != nil {
			p, list = p.Label("task", t.Name), t.Services
		}
		visit(p.Index("service", slices.Index(list, s)).Attr("connect"), t, s)
	}
}

// connects rejects the parts of connect blocks that cannot work without a proxy.
func (c *checker) connects() {
	for _, g := range c.job.TaskGroups {
		bound := map[string]string{} // destinations by local address
		eachConnect(g, func(p model.Path, t *model.Task, s *model.Service) {
			k, err := connectOf(s)
			switch {
			case err != nil:
				c.add(p, "the block cannot be read: "+err.Error(), "")
			case k.Gateway != nil:
				c.unsupported(p, "gateway", "there is no mesh: publish the service with a route block")
			case k.SidecarService == nil:
			case k.Native:
				c.add(p, "native and sidecar_service exclude each other", "delete one")
			case t != nil:
				c.add(p.Attr("sidecar_service"), "the service of a task cannot have a sidecar_service", "move the service block to the group")
			default:
				p = p.Attr("sidecar_service").Attr("proxy")
				c.proxy(p, g, &k.SidecarService.Proxy)
				for i, u := range k.SidecarService.Proxy.Upstreams {
					c.destination(p.Index("upstreams", i), &u)
					c.listener(p.Index("upstreams", i), g, &u, bound)
				}
			}
		})
	}
}

func (c *checker) unsupported(p model.Path, name, hint string) {
	c.add(p.Attr(name), name+" is not supported by this version", hint)
}

func (c *checker) proxy(p model.Path, g *model.TaskGroup, x *proxy) {
	if x.TransparentProxy != nil {
		c.unsupported(p, "transparent_proxy", "delete it and dial services by name, such as web:8080")
	}
	if !slices.Contains([]string{"", "127.0.0.1", "localhost", "0.0.0.0"}, x.LocalServiceAddress) {
		c.unsupported(p, "local_service_address", "set the address of the service instead")
	}
	if n := x.LocalServicePort; n < 0 || n > model.MaxPort {
		c.add(p.Attr("local_service_port"), fmt.Sprintf("a port must be 1 to %d, not %d", model.MaxPort, n), "")
	}
	for i, e := range x.Expose.Paths {
		if e.LocalPathPort != innerPort(g, e.ListenerPort) {
			c.add(p.Attr("expose").Index("path", i), fmt.Sprintf("no proxy listens on the port %q", e.ListenerPort),
				fmt.Sprintf("to = %d in that port publishes all paths; checks need no expose block", e.LocalPathPort))
		}
	}
}

// innerPort returns the number that a port has in the group's network, 0 when the scheduler chooses it.
func innerPort(g *model.TaskGroup, label string) int {
	for _, n := range g.Networks {
		for _, port := range slices.Concat(n.ReservedPorts, n.DynamicPorts) {
			if port.Label == label {
				return cmp.Or(max(port.To, 0), port.Value)
			}
		}
	}
	n, _ := strconv.Atoi(label)
	return n
}

func (c *checker) destination(p model.Path, u *upstream) {
	const local = "upstreams lead to the services of this region, in all its datacenters: delete it"
	if u.DestinationName == "" {
		c.add(p.Attr("destination_name"), "an upstream needs a destination_name", "")
	}
	if u.DestinationPeer != "" {
		c.unsupported(p, "destination_peer", local)
	}
	if cmp.Or(u.DestinationPartition, "default") != "default" {
		c.unsupported(p, "destination_partition", local)
	}
	if cmp.Or(u.DestinationType, "service") != "service" {
		c.unsupported(p, "destination_type", local)
	}
	if u.Datacenter != "" && !slices.Contains(c.job.Datacenters, u.Datacenter) {
		c.unsupported(p, "datacenter", local)
	}
}

func (c *checker) listener(p model.Path, g *model.TaskGroup, u *upstream, bound map[string]string) {
	if mode := g.NamedNetwork(); mode != "" {
		c.add(p, "the network "+strconv.Quote(mode)+" has no upstreams", `write mode = "bridge", or find the service with a template`)
	} else if len(g.Networks) == 0 || g.Networks[0].Mode != model.NetworkBridge {
		c.add(p, "an upstream needs a network of the group's own", `network { mode = "bridge" }`)
	}
	ip, err := netip.ParseAddr(cmp.Or(u.LocalBindAddress, "127.0.0.1"))
	at, to := fmt.Sprintf("%s:%d", ip, u.LocalBindPort), u.DestinationName+"."+cmp.Or(u.DestinationNamespace, c.job.Namespace)
	switch {
	case u.LocalBindSocketPath != "":
		c.unsupported(p, "local_bind_socket_path", "use local_bind_port")
	case err != nil || !ip.Is4() || !ip.IsLoopback():
		c.add(p.Attr("local_bind_address"), strconv.Quote(u.LocalBindAddress)+" is not an IPv4 loopback address", "delete it: the default is 127.0.0.1")
	case u.LocalBindPort < 1 || u.LocalBindPort > model.MaxPort:
		c.add(p.Attr("local_bind_port"), fmt.Sprintf("a port must be 1 to %d, not %d", model.MaxPort, u.LocalBindPort), "")
	case bound[at] != "" && bound[at] != to:
		c.add(p.Attr("local_bind_port"), at+" already leads to "+bound[at], "another port")
	}
	bound[at] = to
}

// noMesh gives one warning for all connect blocks of a job.
func (c *checker) noMesh() {
	var first model.Path
	idle := map[string]bool{}
	note := func(name string, set bool) {
		if set {
			idle[name] = true
		}
	}
	for _, g := range c.job.TaskGroups {
		eachConnect(g, func(p model.Path, _ *model.Task, s *model.Service) {
			first = cmp.Or(first, p)
			k, _ := connectOf(s) // ignored here, because Problems reports the same error
			note("native", k.Native)
			note("sidecar_task", k.SidecarTask != nil)
			side := k.SidecarService
			if side == nil {
				return
			}
			note("sidecar_service.tags", len(side.Tags) > 0)
			note("sidecar_service.meta", len(side.Meta) > 0)
			note("sidecar_service.port", side.Port != "")
			note("proxy.config", len(side.Proxy.Config) > 0)
			note("proxy.expose", len(side.Proxy.Expose.Paths) > 0)
			for _, u := range side.Proxy.Upstreams {
				note("upstreams.config", len(u.Config) > 0)
				note("upstreams.datacenter", u.Datacenter != "")
				note("upstreams.mesh_gateway", u.MeshGateway.Mode != "")
			}
		})
	}
	if first == "" {
		return
	}
	text := "connect runs without a proxy: there is no mutual TLS, and upstreams take the place of intentions"
	if len(idle) > 0 {
		text += "; without effect: " + strings.Join(seq.SortedKeys(idle), ", ")
	}
	c.warn(first, "%s", text)
}
