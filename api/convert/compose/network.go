package compose

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/lazy"
)

const (
	// maxServices is the most service blocks that an allocation may have.
	maxServices = 512
	// maxLabel is the longest label of a DNS name.
	maxLabel = 63
	// tasksPrefix followed by a service's name resolves to the addresses of all its instances, as in Docker Swarm.
	tasksPrefix = "tasks."
	// usualProbe is Docker's interval and timeout of a health check.
	usualProbe = 30 * time.Second
)

var (
	dnsLabel    = lazy.Regexp(`^[a-z][a-z0-9-]{0,62}$`)
	ownAddress  = lazy.Regexp(`ipv[46]_address:\s*\S+`)
	hostAndPort = lazy.Regexp(`([\w.-]+):(\d+)\b`)
	tasksName   = lazy.Regexp(`\btasks\.[\w-]+`)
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
	if strings.Contains(text, "tasks.") {
		for _, name := range tasksName().FindAllString(text, -1) {
			p.listed[strings.ToLower(name)] = true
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
		p.note(p.at("networks"), differs, "networks do not isolate: every service reaches every other by its name; to keep them apart, %s",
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
			p.note(p.at("networks", name, "external"), differs, "external: it leads to the cluster's other projects and jobs, and to no containers of Docker")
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

// nameServers returns the servers of the dns field, and the value that version 0.1 wrote for it. That version
// omitted servers that would have hidden service names; now the node resolves those names first, as Docker does.
func (s *service) nameServers() (now []string, earlier any) {
	s.p.texts = append(append(s.p.texts, s.DNS...), s.ExtraHosts.AsList(" ")...)
	public := !slices.ContainsFunc(s.DNS, func(text string) bool {
		addr, _ := netip.ParseAddr(text)
		return !addr.IsGlobalUnicast() || addr.IsPrivate()
	})
	if len(s.p.services) > 1 && s.NetworkMode == "" && (public || len(s.DependsOn) > 0) {
		return s.DNS, nil
	}
	return s.DNS, []string(s.DNS)
}

// hostNetworks maps each supported host IP of a published port to its host network.
var hostNetworks = map[string]string{"": "", "0.0.0.0": "", "::": "", "127.0.0.1": "loopback", "::1": "loopback"}

// isPublic reports whether a port of the node is published at all addresses, for any protocol.
func (s *service) isPublic(published string) bool {
	return published != "" && slices.ContainsFunc(s.Ports, func(p types.ServicePortConfig) bool {
		return p.Published == published && hostNetworks[p.HostIP] == ""
	})
}

// yieldsToTCP reports whether a UDP port's number is also published for TCP, with another target.
func (s *service) yieldsToTCP(udp types.ServicePortConfig) bool {
	isUDP := func(p types.ServicePortConfig) bool { return strings.EqualFold(p.Protocol, "udp") }
	return isUDP(udp) && slices.ContainsFunc(s.Ports, func(p types.ServicePortConfig) bool {
		return !isUDP(p) && p.Published == udp.Published && p.Target != udp.Target && hostNetworks[p.HostIP] == hostNetworks[udp.HostIP]
	})
}

// nodePort is a port, open on every node, that is balanced across the replicas' target port.
type nodePort struct{ number, target int }

func (s *service) balances(p types.ServicePortConfig) bool {
	return s.GetScale() > 1 && p.Mode != "host" && hostNetworks[p.HostIP] == ""
}

func (s *service) hasStaticPort() bool {
	return slices.ContainsFunc(s.Ports, func(p types.ServicePortConfig) bool { return portRange(p.Published) != nil && !s.balances(p) })
}

// publish writes the port blocks for the ports that the service publishes on its node, and returns their labels.
func (s *service) publish() (labels []string) {
	if len(s.Ports) > 0 && (s.NetworkMode == "host" || s.NetworkMode == "none") {
		s.note("ports", dropped, "nothing is published with network_mode: %s", s.NetworkMode)
		return nil
	}
	seen := map[string]bool{}
	for _, port := range s.Ports {
		text := strings.TrimPrefix(fmt.Sprintf("%s:%d", port.Published, port.Target), ":")
		choice := portRange(port.Published)
		static := 0
		at, _ := s.entry("ports", text)
		network, known := hostNetworks[port.HostIP]
		if port.HostIP == "::1" {
			s.p.note(at, differs, "ports: it is open at 127.0.0.1, and not at ::1")
		}
		switch {
		case !known:
			s.p.note(at, refused, `ports: %s cannot be chosen: write %q for the node's address, or "127.0.0.1:%s:%d" for its own programs`,
				port.HostIP, text, port.Published, port.Target)
			continue
		case network != "" && s.isPublic(port.Published):
			s.p.note(at, refused, "ports: another entry opens %s to other machines, for both TCP and UDP: give this one another number", port.Published)
			continue
		// skip duplicates: one published port covers both TCP and UDP
		case s.oneOf("ports", strings.ToLower(cmp.Or(port.Protocol, "tcp")), "tcp", "udp") == "", seen[text]:
			continue
		case choice == nil:
			s.oneOf("ports", strings.TrimLeft(port.Published, "0"), "a number up to 65535")
		case s.yieldsToTCP(port):
			s.p.note(at, differs, "ports: a port of the node takes TCP and UDP to one target, so UDP port %d gets a free one instead of %s: steppe ps shows it",
				port.Target, port.Published)
		case len(choice) > 1 && s.GetScale() > 1:
			s.p.note(at, differs, "ports: each replica gets a free port outside %s: steppe ps shows it", port.Published)
		case len(choice) > 1:
			static = choice[0]
			s.p.note(at, differs, "ports: the first of %s is taken", port.Published)
		case s.balances(port):
			seen[text] = true
			s.nodePorts = append(s.nodePorts, nodePort{choice[0], int(port.Target)})
			s.p.note(at, mapped, "ports: port %d of every node leads to all replicas", choice[0])
			s.p.result.AdviseOnNodePort(choice[0], fmt.Sprintf(
				"%s is a node port because service %q has %d replicas; with one replica, or with mode: host, it is a static port", text, s.Name, s.GetScale()))
			continue
		default:
			static = choice[0]
			if s.GetScale() > 1 {
				s.p.note(at, differs, "ports: each replica takes the port of its node, so %d replicas need as many nodes", s.GetScale())
			}
		}
		label := fmt.Sprint("p", port.Target)
		if seen[label] {
			label += fmt.Sprint("_", len(labels))
		}
		seen[text] = true
		seen[label] = true
		labels = append(labels, label)
		setNonZero(s.group.One("network").Add("port", label).Set("to", port.Target).Set("host_network", network), "static", static)
	}
	return labels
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
	if s.p.listed[tasksPrefix+own] {
		names = append(names, tasksPrefix+own)
	}
	names = slices.DeleteFunc(each(names, strings.ToLower), func(name string) bool { return name == "" || name == own })
	slices.Sort(names)
	return append([]string{own}, slices.Compact(names)...)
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
func (s *service) writeServices(name string, first bool, ports []int) (blocks []*convert.Block) {
	headless := s.oneOf("deploy.endpoint_mode", s.Deploy.EndpointMode, "vip", "dnsrr") == "dnsrr" || strings.HasPrefix(name, tasksPrefix)
	if len(ports) == 0 && s.hasAddress() && !s.ends() {
		blocks = append(blocks, s.tag(s.task.Add("service").Set("name", name), name, first))
		setNonZero(blocks[0], "headless", strings.HasPrefix(name, tasksPrefix))
	}
	for i, port := range ports {
		var numbers []int
		for _, p := range s.nodePorts {
			if p.target == port && first {
				numbers = append(numbers, p.number)
			}
		}
		if numbers == nil {
			numbers = []int{0}
		}
		for k, number := range numbers {
			b := s.task.Add("service").Set("name", name).Set("port", strconv.Itoa(port)).Set("virtual_port", port)
			if i == 0 && s.hasAddress() {
				s.tag(b, name, first)
			}
			setNonZero(b, "node_port", number)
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
	return blocks
}

// tag sets a service block's tags. "all-ports" makes every port reachable, at least from the same node. The service's first
// name is also tagged with its project, to support Compose's container names. A name qualified with the project's domain is
// tagged with Compose networks: on these, the unqualified name resolves to the service too, unless another job has that name.
func (s *service) tag(b *convert.Block, name string, first bool) *convert.Block {
	tags := []string{"all-ports"}
	if first {
		tags = append(tags, projectTag+s.p.site.Prefix)
	}
	if strings.HasSuffix(name, "."+Domain(s.p.site.Prefix)) {
		tags = append(tags, each(s.networks(), func(network string) string { return networkTag + strings.ReplaceAll(network, ".", "_") })...)
	}
	return b.SetRecent("tags", tags, tags[:1])
}

func (s *service) hasAddress() bool { return s.NetworkMode != "none" && s.NetworkMode != "host" }

// register writes the service blocks for all names.
func (s *service) register() {
	if s.isGuest() {
		s.p.note(s.at(""), mapped, "task %s of job %s", s.Name, s.host.id)
	} else {
		s.registerNames()
	}
	if h := s.HealthCheck; probe(h) != nil {
		name := s.host.id
		if s.isGuest() {
			name += "-" + s.Name
		}
		// The check gets its own service: in Compose, names resolve regardless of health, and peers need them to
		// become healthy.
		b := s.task.Add("service").Set("name", strings.ToLower(name)+"-healthcheck").Set("headless", true).Set("meta",
			map[string]string{"steppe.warnings": "critical"})
		s.check(b.Add("check"))
	} else if h != nil && !h.Disable && len(h.Test) == 0 {
		s.note("healthcheck", differs, "an image's own HEALTHCHECK is not run: write its command in test")
	}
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
		plain := s.catalog[name][0] == name
		if !plain {
			moved = append(moved, s.catalog[name][0])
		}
		for k, announced := range s.catalog[name] {
			for _, b := range s.writeServices(announced, i+k == 0, ports) {
				if plain && k > 0 || strings.HasPrefix(name, tasksPrefix) {
					b.Recent()
				}
			}
		}
	}
	if len(ports) > 0 {
		what += ", reached as " + strings.Join(names, ", ") + " at port " + strings.ReplaceAll(strings.Trim(fmt.Sprint(ports), "[]"), " ", ", ")
	} else if !s.ends() && s.hasAddress() {
		if !s.p.options.NetworkIs(convert.NetworkOn) {
			s.p.note(s.at(""), differs, `no port is known, so other nodes reach it only if the cluster's network is on: otherwise add expose: ["PORT"]`)
		}
		if cmp.Or(s.Restart, "no") == "no" && s.Deploy.RestartPolicy == nil {
			s.note("restart", differs, "even exit code 0 counts as a failure: if it is meant to end, write deploy: {mode: replicated-job}")
		}
	}
	if len(moved) > 0 {
		what += "; another job had a name first, so outside the project it is " + strings.Join(moved, ", ")
	}
	s.p.note(s.at(""), mapped, "%s", what)
}

// probe returns the command of a health check; nil if there is none.
func probe(h *types.HealthCheckConfig) []string {
	switch {
	case h == nil || h.Disable || len(h.Test) < 2 || h.Test[0] == "NONE":
		return nil
	case h.Test[0] == "CMD-SHELL":
		return append([]string{"/bin/sh", "-c"}, h.Test[1:]...)
	}
	return h.Test[1:]
}

func retries(h *types.HealthCheckConfig) int {
	if h.Retries == nil || *h.Retries == 0 {
		return 3
	}
	return int(min(*h.Retries, 1<<16))
}

func (s *service) check(b *convert.Block) {
	h, words := s.HealthCheck, probe(s.HealthCheck)
	if names := s.passwordsIn("healthcheck"); len(names) > 0 { // nodes do not interpolate secrets into service blocks
		words = []string{"/bin/sh", "-c", strings.Join(each(words, func(w string) string { return s.conceal(w, names, `"$%s"`, shellQuote) }), " ")}
		s.note("healthcheck.test", differs, "the image's /bin/sh fills in %s, which stays out of the job file", strings.Join(names, ", "))
	}
	interval, timeout := duration(h.Interval, usualProbe), duration(h.Timeout, usualProbe)
	if min(interval, timeout) < time.Second {
		s.note("healthcheck", differs, "interval and timeout are at least 1s")
	}
	b.Set("name", "healthcheck").Set("type", "script").Set("command", convert.Literal(words[0])).Set("args", each(words[1:], convert.Literal))
	b.Set("interval", max(time.Second, interval)).Set("timeout", max(time.Second, timeout)).Set("failures_before_critical", retries(h))
}
