package compose

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
)

const (
	// maxServices is the most service blocks that an allocation may have.
	maxServices = 512
	// maxLabel is the longest label of a DNS name.
	maxLabel = 63
	// tasksPrefix followed by a service's name resolves to the addresses of all its instances, as in Docker Swarm.
	tasksPrefix = "tasks."
	// allPortsTag must match plugins.TagAllPorts.
	allPortsTag = "all-ports"
)

var (
	dnsLabel    = lazy.Regexp(`^[a-z][a-z0-9-]{0,62}$`)
	ownAddress  = lazy.Regexp(`ipv[46]_address:\s*\S+`)
	hostAndPort = lazy.Regexp(`([\w.-]+):(\d+)\b`)
	webAddress  = lazy.Regexp(`\b(https?)://([\w.-]+)(?:[^\w.:@-]|$)`)
)

// scanAddresses records the host:port addresses mentioned in a text. From other nodes, a service name reaches only
// the ports known to be in use.
func (p *project) scanAddresses(text string) {
	p.texts = append(p.texts, ownAddress().ReplaceAllString(text, "")) // drop address declarations: the text may be a mounted copy of the Compose file
	for _, m := range hostAndPort().FindAllStringSubmatchIndex(text, -1) {
		name := strings.ToLower(text[m[2]:m[3]])
		if !strings.HasPrefix(text[m[1]:], "@") { // else it is user:password
			p.called[name] = append(p.called[name], portRange(text[m[4]:m[5]])...)
		}
	}
	for _, m := range webAddress().FindAllStringSubmatch(text, -1) {
		name := strings.ToLower(m[2])
		p.called[name] = append(p.called[name], map[string]int{"http": 80, "https": 443}[m[1]])
	}
}

// portRange parses 80, 80-82 and 80/udp; nil for anything else.
func portRange(text string) (ports []int) {
	text, _, _ = strings.Cut(text, "/")
	from, to, _ := strings.Cut(text, "-")
	first, err := strconv.ParseUint(from, 10, 16)
	last, lastErr := strconv.ParseUint(cmp.Or(to, from), 10, 16)
	for port := int(first); err == nil && lastErr == nil && port > 0 && port <= int(last); port++ {
		ports = append(ports, port)
	}
	return ports
}

func (p *project) reviewNetworks() {
	used := map[string]*types.ServiceNetworkConfig{}
	for _, s := range p.services {
		maps.Copy(used, s.Networks)
	}
	if len(used) > 1 && p.options.NetworkIs(convert.NetworkOff) {
		p.note(p.at("networks"), differs, "networks hide only names: every container reaches every address; to keep them apart, %s",
			convert.EnableNetwork)
	}
	for name, n := range p.Networks {
		if n.Internal && p.options.NetworkIs(convert.NetworkOff) {
			p.note(p.at("networks", name, "internal"), refused,
				"internal: containers can reach the outside while the cluster's network is off: %s, or delete it", convert.EnableNetwork)
		}
		if !slices.Contains([]string{"", "bridge", "overlay"}, n.Driver) {
			p.note(p.at("networks", name, "driver"), refused, "driver: containers are on the node's bridge: publish ports, or write network_mode: host")
		} else if bool(n.External) && p.servesProxy(name) {
			p.note(p.at("networks", name, "external"), dropped, "external: the ingress reaches services without a shared network, so it need not exist")
		} else if n.External {
			p.note(p.at("networks", name, "external"), differs, "external: it leads to the namespace's other projects on it, and to no containers of Docker")
		}
	}
}

// fixedAddresses reports a service's static IP address as unsupported if something else in the project depends on it.
func (s *service) fixedAddresses() {
	for name, n := range s.Networks {
		n = cmp.Or(n, &types.ServiceNetworkConfig{})
		for field, address := range map[string]string{"ipv4_address": n.Ipv4Address, "ipv6_address": n.Ipv6Address} {
			if address == "" {
				continue
			}
			at := s.p.at("services", s.Name, "networks", name, field)
			if slices.ContainsFunc(s.p.texts, regexp.MustCompile(`\b`+regexp.QuoteMeta(address)+`\b`).MatchString) {
				s.p.note(at, refused, "%s: the node chooses addresses: write %s where the project has %s", field, s.Name, address)
			} else {
				s.p.note(at, differs, "%s: the node chooses the address; no setting or mounted file names %s", field, address)
			}
		}
	}
}

// nameServers returns the servers of the dns field. The node resolves service names before it asks them, as Docker does.
func (s *service) nameServers() []string {
	s.p.texts = append(append(s.p.texts, s.DNS...), s.ExtraHosts.AsList(" ")...)
	return s.DNS
}

// names returns the service's name followed by its aliases. As in Docker, a service that shares another's network
// has none.
func (s *service) names() []string {
	if s.isGuest() {
		return nil
	}
	own := strings.ToLower(s.Name)
	names := append([]string{s.ContainerName, s.Hostname}, s.p.links[s.Name]...)
	for _, n := range s.Networks {
		if n != nil {
			names = append(names, n.Aliases...)
		}
	}
	// Without the cluster's network, only a headless service gives each instance an address that other nodes reach.
	several := s.GetScale() > 1 || s.everywhere()
	if several && s.p.stack && s.p.options.NetworkIs(convert.NetworkOff) || s.p.ownNames[tasksPrefix+own] {
		names = append(names, tasksPrefix+own)
	}
	names = slices.DeleteFunc(seq.Map(names, strings.ToLower), func(name string) bool { return name == "" || name == own || strings.Contains(name, "{{") })
	slices.Sort(names)
	return append([]string{own}, slices.Compact(names)...)
}

// checkAliases refuses an alias that Docker gives to some callers only, if another service has that name too. A name leads all
// callers to all services that have it.
func (s *service) checkAliases(services []*service) {
	for _, other := range seq.Select(services, func(other *service) bool { return other != s }) {
		for _, name := range seq.Select(s.names(), func(name string) bool { return slices.Contains(other.names(), name) }) {
			isLink := slices.ContainsFunc(s.p.links[s.Name], func(alias string) bool { return strings.EqualFold(alias, name) })
			own, theirs := s.networksOfAlias(name), other.networksOfAlias(name)
			if theirs == nil {
				theirs = keys(other.Networks)
			}
			if isLink || own != nil && !slices.Equal(own, theirs) {
				s.p.note(s.at(""), refused, "its alias %s would also lead to %s, because all services see the same names: choose another alias",
					name, other.Name)
			}
		}
	}
}

// networksOfAlias returns the keys of the networks on which the service has an alias.
func (s *service) networksOfAlias(name string) []string {
	return seq.Select(keys(s.Networks), func(key string) bool {
		n := cmp.Or(s.Networks[key], &types.ServiceNetworkConfig{})
		return slices.ContainsFunc(n.Aliases, func(alias string) bool { return strings.EqualFold(alias, name) })
	})
}

// hostname defaults a single container's hostname to its service name, so that it can bind to that name. It could
// not bind to the service's virtual address.
func (s *service) hostname() string {
	if s.Hostname == "" && s.NetworkMode == "" && s.Uts == "" && s.GetScale() == 1 && !s.everywhere() && dnsLabel().MatchString(s.Name) {
		return s.Name
	}
	return s.Hostname
}

// listenPorts returns the ports on which the tasks of the service's job are known to listen.
func (s *service) listenPorts(names []string) []int {
	var ports []int
	for _, member := range s.members() {
		exposed, _ := s.p.options.Ports(member.image())
		ports = append(ports, exposed...)
		for _, text := range member.Expose {
			if portRange(text) == nil {
				member.oneOf("expose", text, "a port", "a range")
			}
			ports = append(ports, portRange(text)...)
		}
	}
	for _, port := range s.Ports {
		ports = append(ports, int(port.Target))
	}
	blocks := 0
	for _, name := range names {
		ports = append(ports, s.p.called[name]...)
		blocks += len(s.catalog[name])
	}
	for _, separator := range []string{"-", "_"} {
		ports = append(ports, s.p.called[s.p.Name+separator+names[0]+separator+"1"]...)
	}
	slices.Sort(ports)
	ports = slices.Compact(ports)
	if limit := (maxServices - len(s.members())) / blocks; len(ports) > limit { // each health check takes one more service block
		ports = ports[:limit]
		s.note("ports", differs, "without the cluster's network, its name leads other nodes to the first %d ports only", len(ports))
	}
	for _, r := range s.routes {
		ports = append(ports, r.port)
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// writeServices writes the blocks for one name in the catalogue: one for each port and node port. Node ports are
// written only for the service's first name.
func (s *service) writeServices(name string, first bool, ports []int) {
	var blocks []*convert.Block
	headless := s.oneOf("deploy.endpoint_mode", s.Deploy.EndpointMode, "vip", "dnsrr") == "dnsrr" || strings.HasPrefix(name, tasksPrefix)
	if len(ports) == 0 && s.hasAddress() && !s.ends() {
		blocks = append(blocks, s.tag(s.task.Add("service").Set("name", name), name, first, nil))
		setNonZero(blocks[0], "headless", headless)
	}
	for i, port := range ports {
		nodePorts := seq.Select(s.nodePorts, func(p nodePort) bool { return p.target == port && first })
		if len(nodePorts) == 0 {
			nodePorts = []nodePort{{}}
		}
		for k, nodePort := range nodePorts {
			b := s.task.Add("service").Set("name", name).Set("port", strconv.Itoa(port)).Set("virtual_port", port)
			if i == 0 && s.hasAddress() {
				s.tag(b, name, first, nodePort.tags)
			} else {
				b.Set("tags", nodePort.tags)
			}
			setNonZero(b, "node_port", nodePort.number)
			setNonZero(b, "headless", headless)
			if first && k == 0 {
				s.writeRoutes(b, port)
			}
			blocks = append(blocks, b)
		}
	}
	if first && len(s.closed) > 0 {
		if blocks == nil {
			blocks = append(blocks, s.task.Add("service").Set("name", name))
		}
		for _, r := range s.closed {
			blocks[0].AddRoute(r)
		}
	}
}

// tag sets a service block's tags. "all-ports" makes every port reachable, at least from the same node. The service's first
// name is also tagged with its project, to support Compose's container names. A name qualified with the project's domain is
// tagged with Compose networks: on these, the unqualified name resolves to the service too, unless another job has that name.
func (s *service) tag(b *convert.Block, name string, first bool, more []string) *convert.Block {
	tags := []string{allPortsTag}
	if first {
		tags = append(tags, projectTag+s.p.site.Prefix)
	}
	if strings.HasSuffix(name, "."+Domain(s.p.site.Prefix)) {
		tags = append(tags, seq.Map(s.networks(), func(network string) string { return networkTag + strings.ReplaceAll(network, ".", "_") })...)
	}
	return b.Set("tags", append(tags, more...))
}

func (s *service) hasAddress() bool { return s.NetworkMode != "none" && s.NetworkMode != "host" }

// register writes the service blocks for all names.
func (s *service) register() {
	if s.isGuest() {
		s.p.note(s.at(""), mapped, "task %s of job %s", s.Name, s.host.id)
	} else {
		s.registerNames()
		s.registerSlotName()
	}
	s.writeHealth()
	s.writeHidden()
}

func (s *service) registerNames() {
	var ports []int
	names, what := s.names(), strings.TrimSpace(s.kind+" job "+s.id)
	if s.NetworkMode != "none" {
		ports = s.listenPorts(names)
	}
	var moved []string
	for i, name := range names {
		if s.catalog[name][0] != name {
			moved = append(moved, s.catalog[name][0])
		}
		for k, announced := range s.catalog[name] {
			s.writeServices(announced, i+k == 0, ports)
		}
	}
	if len(ports) > 0 {
		what += ", reached as " + strings.Join(names, ", ") + " at port " + strings.ReplaceAll(strings.Trim(fmt.Sprint(ports), "[]"), " ", ", ")
	} else if !s.ends() && s.hasAddress() && !s.p.options.NetworkIs(convert.NetworkOn) {
		s.p.note(s.at(""), differs, `no port is known, so other nodes reach it only if the cluster's network is on: otherwise add expose: ["PORT"]`)
	}
	if len(moved) > 0 {
		what += "; another job had a name first, so outside the project it is " + strings.Join(moved, ", ")
	}
	s.p.note(s.at(""), mapped, "%s", what)
}
