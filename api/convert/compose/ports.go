package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/tenancy"
)

const (
	// onlyIPv4Tag is plugins.SourceTag with the range of all IPv4 clients.
	onlyIPv4Tag = "steppe-from_0-0-0-0_0"
	// maxNodePorts is how many ports of a single replica become node ports, each of which takes a service block.
	maxNodePorts = 64
)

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
type nodePort struct {
	number, target int
	tags           []string // limit it to a protocol or a family
}

// limits returns the only protocol and the only family of the entries for a port. Each is "" if there are both.
func (s *service) limits(port types.ServicePortConfig) (protocol, family string) {
	var limits convert.PortLimits
	for _, p := range s.Ports {
		if p.Published == port.Published && p.Target == port.Target {
			limits.Allow(p.HostIP, p.Protocol)
		}
	}
	return limits.Protocol, limits.Family
}

// balances reports whether a published port becomes a node port.
func (s *service) balances(p types.ServicePortConfig) bool {
	if p.Mode == "host" || hostNetworks[p.HostIP] != "" {
		return false
	}
	if _, family := s.limits(p); family == model.FamilyIPv6 {
		return false
	}
	return s.GetScale() > 1 || s.p.stack && s.whyOnOwnNode(p) == ""
}

// whyOnOwnNode says why a port of a stack's single replica cannot be open on every node, or returns "".
func (s *service) whyOnOwnNode(p types.ServicePortConfig) string {
	switch numbers := portRange(p.Published); {
	case len(numbers) != 1:
		return "it has no fixed number"
	case len(s.Ports) > maxNodePorts:
		return fmt.Sprintf("the service has more than %d ports", maxNodePorts)
	case s.ends():
		return "the service is a job"
	case new(tenancy.Namespace).NodePortViolation(numbers[0]) != "":
		return "other nodes may need that number"
	}
	return ""
}

// addNodePort records a node port, which becomes part of the service blocks.
func (s *service) addNodePort(port types.ServicePortConfig, number int) {
	added := nodePort{number: number, target: int(port.Target)}
	protocol, family := s.limits(port)
	if protocol != "" {
		added.tags = append(added.tags, kube.TagProtocol+protocol)
	}
	if family != "" {
		added.tags = append(added.tags, onlyIPv4Tag)
	}
	s.nodePorts = append(s.nodePorts, added)
	why := fmt.Sprintf("service %q has %d replicas; with one replica, or with mode: host,", s.Name, s.GetScale())
	if s.p.stack {
		why = "the files are a stack; with mode: host,"
	}
	s.p.result.AdviseOnNodePort(number, fmt.Sprintf("%d:%d is a node port because %s it is a static port", number, port.Target, why))
}

// addPort writes a port of the service's own node. With static 0, the scheduler chooses its number.
func (s *service) addPort(at convert.Place, port types.ServicePortConfig, label string, static int) {
	b := s.group.One("network").Add("port", label).Set("to", port.Target).Set("host_network", hostNetworks[port.HostIP])
	setNonZero(b, "static", static)
	if static == 0 && hostNetworks[port.HostIP] == "" {
		s.published = append(s.published, label)
	}
	protocol, family := s.limits(port)
	b.Set("protocol", protocol).Set("family", family)
	if why := s.whyOnOwnNode(port); why != "" && s.p.stack && port.Mode != "host" {
		s.p.note(at, differs, "ports: it is open only on the nodes that run the service, because %s", why)
	}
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
			s.p.note(at, refused, "ports: another entry opens %s to other machines: give this one another number", port.Published)
			continue
		// skip duplicates: one published port covers the protocols of all its entries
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
			s.addNodePort(port, choice[0])
			s.p.note(at, mapped, "ports: port %d of every node leads to all replicas", choice[0])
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
		s.addPort(at, port, label, static)
	}
	return labels
}
