package policy

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// Any stands for all namespaces or jobs.
const Any = "*"

// NameLabel is the label that every namespace has, with its name as the value, as in Kubernetes.
const NameLabel = "kubernetes.io/metadata.name"

// The protocols of ports.
const (
	TCP  = "tcp"
	UDP  = "udp"
	SCTP = "sctp"
)

// Ports is a range of ports of one protocol.
type Ports struct {
	Protocol    string
	First, Last uint16
}

// ParsePorts reads one element of model.NetworkRule.Ports.
func ParsePorts(text string) ([]Ports, error) {
	numbers, protocol, named := strings.Cut(strings.ToLower(strings.TrimSpace(text)), "/")
	from, to, isRange := strings.Cut(numbers, "-")
	if !isRange {
		to = from
	}
	first, firstErr := strconv.ParseUint(from, 10, 16)
	last, lastErr := strconv.ParseUint(to, 10, 16)
	if firstErr != nil || lastErr != nil || first == 0 || first > last || named && !slices.Contains([]string{TCP, UDP, SCTP}, protocol) {
		return nil, fmt.Errorf(`%q is not a port such as "5432", "53/udp" or "8000-8100/tcp"`, text)
	}
	if named {
		return []Ports{{protocol, uint16(first), uint16(last)}}, nil
	}
	return []Ports{{TCP, uint16(first), uint16(last)}, {UDP, uint16(first), uint16(last)}}, nil
}

// parseRange reads a range, or a single address.
func parseRange(text string) (netip.Prefix, error) {
	if addr, err := netip.ParseAddr(text); err == nil && addr.Zone() == "" {
		return netip.PrefixFrom(addr, addr.BitLen()), nil
	}
	p, err := netip.ParsePrefix(text)
	if err != nil {
		return p, fmt.Errorf(`%q is not a range of addresses such as "192.0.2.0/24"`, text)
	}
	return p.Masked(), nil
}

// Selector matches instances.
type Selector struct {
	// Key identifies the selector's content, so identical selectors have the same Key.
	Key string

	namespace, job, group, service string
	labels, namespaceLabels        Labels
}

// Namespace returns the namespace of the instances that it selects, or Any.
func (s *Selector) Namespace() string { return s.namespace }

// ReadsNamespaceLabels reports whether it selects by the labels of namespaces.
func (s *Selector) ReadsNamespaceLabels() bool { return len(s.namespaceLabels) > 0 }

// Matches reports whether an instance is selected.
func (s *Selector) Matches(i *Instance) bool {
	switch {
	case s.namespace != Any && s.namespace != i.Namespace:
		return false
	case s.job != "" && s.job != Any && s.job != i.JobID && s.job != i.ParentID:
		return false
	case s.group != "" && s.group != i.Group:
		return false
	case s.service != "" && !slices.ContainsFunc(i.Services, func(name string) bool { return strings.EqualFold(name, s.service) }):
		return false
	case !s.labels.Match(i.Labels):
		return false
	}
	if len(s.namespaceLabels) == 0 {
		return true
	}
	return s.namespaceLabels.Match(Keep(func(string) bool { return true }, i.NamespaceLabels, map[string]string{NameLabel: i.Namespace}))
}

// Rule is a parsed model.NetworkRule.
type Rule struct {
	Policy *Policy
	Source *model.NetworkRule
	// The remote end must be an instance that Selector matches or, without a Selector, an address in Range. If neither is set,
	// any remote end matches.
	Selector *Selector
	Range    netip.Prefix
	Except   []netip.Prefix
	// Machines makes it match only the programs on the cluster's machines. Only default rules have it.
	Machines bool
	// Ports is empty for all ports and protocols.
	Ports []Ports
}

// ParseRule parses a rule of a policy in a namespace. With an error it also returns the attribute that is wrong.
func ParseRule(namespace string, r *model.NetworkRule) (out *Rule, attribute string, err error) {
	out = &Rule{Source: r}
	for _, text := range r.Ports {
		ports, err := ParsePorts(text)
		if err != nil {
			return nil, "ports", err
		}
		out.Ports = append(out.Ports, ports...)
	}
	if r.Namespace+r.NamespaceLabels+r.Job+r.Group+r.Service+r.Labels != "" {
		if out.Selector, attribute, err = parseSelector(namespace, r); err != nil {
			return nil, attribute, err
		}
	}
	if r.CIDR != "" {
		if out.Selector != nil {
			return nil, "cidr", fmt.Errorf("a rule names either instances or addresses: write two allow blocks")
		}
		if out.Range, err = parseRange(r.CIDR); err != nil {
			return nil, "cidr", err
		}
	}
	for _, text := range r.Except {
		except, err := parseRange(text)
		if err == nil && !out.Range.Overlaps(except) {
			err = fmt.Errorf("%q is not inside the rule's cidr", text)
		}
		if err != nil {
			return nil, "except", err
		}
		out.Except = append(out.Except, except)
	}
	return out, "", nil
}

func parseSelector(namespace string, r *model.NetworkRule) (s *Selector, attribute string, err error) {
	if r.NamespaceLabels != "" {
		namespace = Any
	}
	s = &Selector{namespace: cmp.Or(r.Namespace, namespace), job: r.Job, group: r.Group, service: r.Service}
	s.Key = fmt.Sprintf("%q", []string{s.namespace, r.NamespaceLabels, r.Job, r.Group, r.Service, r.Labels})
	if s.labels, err = ParseLabels(r.Labels); err != nil {
		return nil, "labels", err
	}
	if s.namespaceLabels, err = ParseLabels(r.NamespaceLabels); err != nil {
		return nil, "namespace_labels", err
	}
	return s, "", nil
}

// End is the other end of a connection.
type End struct {
	// Instance is nil if the remote end is not an instance, or has no network of its own. Address is invalid if it is unknown.
	Instance *Instance
	Address  netip.Addr
	// Machine is set for a program on one of the cluster's machines.
	Machine bool
}

// Allows reports whether the rule matches a connection to a port.
func (r *Rule) Allows(other End, protocol string, port uint16) bool {
	hasPort := func(p Ports) bool { return p.Protocol == protocol && p.First <= port && port <= p.Last }
	hasAddress := func(p netip.Prefix) bool { return p.Contains(other.Address) }
	switch {
	case len(r.Ports) > 0 && !slices.ContainsFunc(r.Ports, hasPort):
		return false
	case r.Machines:
		return other.Machine
	case r.Selector != nil:
		return other.Instance != nil && r.Selector.Matches(other.Instance)
	case r.Range.IsValid():
		return hasAddress(r.Range) && !slices.ContainsFunc(r.Except, hasAddress)
	}
	return true
}
