package kubernetes

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/tenancy"
)

const (
	policyKind      = "NetworkPolicy"
	networkingGroup = "networking.k8s.io"

	// controllerLabels are those that Kubernetes adds to pods by itself. Only a cluster that binds late has them.
	controllerLabels = `pod-template-hash controller-revision-hash pod-template-generation statefulset.kubernetes.io/pod-name
		apps.kubernetes.io/pod-index job-name controller-uid batch.kubernetes.io/job-name batch.kubernetes.io/controller-uid
		batch.kubernetes.io/job-completion-index`
)

type policySpec struct {
	origin
	PodSelector selector
	PolicyTypes []string
	Ingress     []struct {
		From  []policyPeer
		Ports []policyPort
	}
	Egress []struct {
		To    []policyPeer
		Ports []policyPort
	}
}

type policyPeer struct {
	origin
	PodSelector, NamespaceSelector *selector
	IPBlock                        *struct {
		CIDR   string `key:"cidr"`
		Except []string
	} `key:"ipBlock"`
}

type policyPort struct {
	origin
	Protocol, Port string
	EndPort        int
}

// keepLabels adds a Namespace's labels to the result, if network policies could select the namespace by them, or if they
// configure Pod Security.
func (d *document) keepLabels() bool {
	secures := slices.ContainsFunc(slices.Collect(maps.Keys(d.Metadata.Labels)), func(key string) bool {
		return strings.HasPrefix(key, tenancy.PodSecurityPrefix)
	})
	if len(d.Metadata.Labels) == 0 || d.all.options.NetworkIs(convert.NetworkOff) && !secures {
		return false
	}
	own := maps.Clone(d.Metadata.Labels)
	delete(own, policy.NameLabel) // every namespace has it
	if len(own) == 0 {
		return true
	}
	r := &d.all.result
	seq.Put(&r.NamespaceLabels, d.name, merged(r.NamespaceLabels[d.name], own))
	d.note(d.Metadata.line("labels"), mapped, "labels: they become the namespace's meta, which network policies and Pod Security read")
	return true
}

func (c *converter) convertPolicies() {
	for _, d := range c.documents {
		if d.Kind == policyKind && c.err == nil {
			d.readPolicy()
		}
	}
}

func (d *document) readPolicy() {
	var spec policySpec
	d.read(d.Spec, "spec", &spec)
	if d.mistyped { // an error even with -force, because a missing field means "all"
		d.giveUp(0, "the policy could allow more than it was meant to")
		return
	}
	p := &convert.Policy{From: d.place, Optional: admitsEveryPeer(child(d.node, "spec"))}
	p.Namespace, p.Name = d.namespace, d.name
	line := spec.line("podSelector")
	p.Subject.Labels = d.selectorText(line, &spec.PodSelector)
	guarded := d.podsOf(line, policyPeer{PodSelector: &spec.PodSelector})
	inbound, outbound := d.directions(spec)
	if inbound {
		p.Rules.Inbound = &model.NetworkRules{}
		for _, r := range spec.Ingress {
			p.Rules.Inbound.Allow = append(p.Rules.Inbound.Allow, d.allow(policy.Inbound, r.From, r.Ports, guarded)...)
		}
	}
	if outbound {
		p.Rules.Outbound = &model.NetworkRules{}
		for _, r := range spec.Egress {
			p.Rules.Outbound.Allow = append(p.Rules.Outbound.Allow, d.allow(policy.Outbound, r.To, r.Ports, guarded)...)
		}
	}
	if err := p.Validate(); err != nil {
		d.note(0, refused, "%v", err)
		return
	}
	d.all.result.Policies = append(d.all.result.Policies, p)
	d.note(0, mapped, "network policy %q", d.name)
	d.noteAlwaysAllowed(&p.Policy, guarded)
}

// directions returns the traffic directions that a NetworkPolicy restricts. Without policyTypes, it always restricts ingress,
// and also egress if it has egress rules.
func (d *document) directions(spec policySpec) (inbound, outbound bool) {
	if len(spec.PolicyTypes) == 0 {
		return true, len(spec.Egress) > 0
	}
	for _, name := range spec.PolicyTypes {
		name = d.oneOf(spec.origin, "policyTypes", name, "Ingress", "Egress")
		inbound = inbound || name == "Ingress"
		outbound = outbound || name == "Egress"
	}
	if !inbound && len(spec.Ingress) > 0 {
		d.note(spec.line("ingress"), dropped, "ingress: it has no effect, because policyTypes lacks Ingress")
	}
	if !outbound && len(spec.Egress) > 0 {
		d.note(spec.line("egress"), dropped, "egress: it has no effect, because policyTypes lacks Egress")
	}
	return inbound, outbound
}

// allow converts a NetworkPolicy rule into one rule per peer.
func (d *document) allow(direction policy.Direction, peers []policyPeer, ports []policyPort, guarded []*workload) (rules []*model.NetworkRule) {
	add := func(r model.NetworkRule, others []*workload) {
		listeners := guarded
		if direction == policy.Outbound {
			listeners = others
		}
		d.spend(itemCost * len(ports))
		var texts []string
		for _, port := range ports {
			if text := d.portText(port, listeners); text != "" {
				texts = append(texts, text)
			}
		}
		if len(ports) == 0 {
			rules = append(rules, &r)
		}
		// If all ports were refused, write no rule at all, because a rule without ports would allow every port.
		for some := range slices.Chunk(texts, policy.MaxPorts) {
			part := r
			part.Ports = some
			rules = append(rules, &part)
		}
	}
	if len(peers) == 0 {
		add(model.NetworkRule{}, d.all.workloads)
	}
	for _, peer := range peers {
		add(d.peerRule(peer), d.podsOf(peer.line("podSelector"), peer))
	}
	return rules
}

func (d *document) peerRule(peer policyPeer) (r model.NetworkRule) {
	selects := peer.PodSelector != nil || peer.NamespaceSelector != nil
	switch {
	case selects == (peer.IPBlock != nil):
		d.fail(peer.line(""), "a peer has either an ipBlock, or a podSelector or namespaceSelector: check the dashes, and write {} for a selector of all")
	case selects:
		r.Labels = d.selectorText(peer.line("podSelector"), peer.PodSelector)
		r.NamespaceLabels = d.selectorText(peer.line("namespaceSelector"), peer.NamespaceSelector)
		if peer.NamespaceSelector != nil && r.NamespaceLabels == "" {
			r.Namespace = policy.Any
		} else if r.Labels+r.NamespaceLabels == "" {
			r.Job = policy.Any
		}
	case peer.IPBlock.CIDR == "":
		d.fail(peer.line("ipBlock"), "ipBlock needs a cidr, such as 192.0.2.0/24")
	default:
		r.CIDR, r.Except = peer.IPBlock.CIDR, peer.IPBlock.Except
		parsed, attribute, err := policy.ParseRule(d.namespace, &r)
		if err != nil {
			d.fail(peer.line("ipBlock"), "%s: %v", attribute, err)
		} else if parsed.Allows(policy.End{Address: netip.MustParsePrefix(mesh.DefaultRange).Addr()}, policy.TCP, 0) {
			d.note(peer.line("ipBlock"), differs, "ipBlock: %s also matches instances, whose addresses are in %s by default; except leaves them out",
				r.CIDR, mesh.DefaultRange)
		}
	}
	return r
}

// selectorText checks a selector, and returns its text. A missing selector gives "".
func (d *document) selectorText(line int, s *selector) string {
	if s == nil {
		return ""
	}
	check := func(words ...string) {
		for _, word := range words {
			if strings.ContainsAny(word, "!=(), \t\r\n") {
				d.fail(line, "%q cannot be the key or the value of a label: use letters, digits, dashes, underscores and dots", word)
			}
		}
	}
	for _, key := range keys(s.MatchLabels) {
		check(key, s.MatchLabels[key])
	}
	for _, r := range s.MatchExpressions {
		operator := d.oneOf(r.origin, "operator", r.Operator, "In", "NotIn", "Exists", "DoesNotExist")
		if r.Key == "" || strings.HasSuffix(operator, "In") != (len(r.Values) > 0) {
			d.fail(r.line("operator"), "an expression needs a key, and has values only and always with In and NotIn")
		}
		check(r.Values...)
		check(r.Key)
	}
	return s.text()
}

// text formats a selector as policy.ParseLabels and kubectl's -l take it. One that matches everything gives "".
func (s *selector) text() string {
	terms := seq.Map(keys(s.MatchLabels), func(key string) string { return key + "=" + s.MatchLabels[key] })
	for _, r := range s.MatchExpressions {
		switch operator := cmp.Or(r.Operator, "In"); operator {
		case "Exists":
			terms = append(terms, r.Key)
		case "DoesNotExist":
			terms = append(terms, "!"+r.Key)
		default:
			terms = append(terms, fmt.Sprintf("%s %s (%s)", r.Key, strings.ToLower(operator), strings.Join(r.Values, ",")))
		}
	}
	return strings.Join(terms, ",")
}

// podsOf returns the known workloads that a peer's selectors match, and adds a note where the converted policy selects their jobs differently.
func (d *document) podsOf(line int, peer policyPeer) (found []*workload) {
	if peer.IPBlock != nil {
		return nil
	}
	pods := cmp.Or(peer.PodSelector, &selector{})
	for _, w := range d.all.workloads {
		namespace := merged(d.all.result.NamespaceLabels[w.namespace], labels{policy.NameLabel: w.namespace})
		if peer.NamespaceSelector == nil && w.namespace != d.namespace || peer.NamespaceSelector != nil && !d.matches(peer.NamespaceSelector, namespace) {
			continue
		}
		selected := d.matches(pods, w.podLabels())
		if w.firstMeta == nil && selected != d.matches(pods, w.jobMeta()) {
			outcome := map[bool]string{false: "selects", true: "does not select"}[selected]
			d.note(line, differs, "podSelector: it %s job %q, because the labels of the %s and the annotations of its pods count too: "+
				"remove or rename that one", outcome, w.id, w.Kind)
		}
		if selected && w.pod.HostNetwork {
			d.note(line, differs, "podSelector: job %q has hostNetwork, so no policy guards or selects it; an ipBlock of the nodes' addresses lets it in", w.id)
		}
		if selected {
			found = append(found, w)
		}
	}
	used := keys(pods.MatchLabels)
	for _, r := range pods.MatchExpressions {
		used = append(used, r.Key)
	}
	for _, key := range used {
		written := slices.ContainsFunc(d.all.workloads, func(w *workload) bool { return w.meta.Labels[key] != "" })
		if hasWord(controllerLabels, key) && !written && !d.late() {
			d.note(line, refused, "podSelector: no controller adds the label %s: select by a label that the pod's template has", key)
		}
	}
	return found
}

// portText converts a port of a NetworkPolicy. A named port is looked up in the destination pods. It returns "" for a port that
// cannot be converted.
func (d *document) portText(p policyPort, listeners []*workload) string {
	protocol := d.oneOf(p.origin, "protocol", p.Protocol, "TCP", "UDP", "SCTP")
	_, notNumber := strconv.Atoi(p.Port)
	text := p.Port
	switch {
	case p.EndPort != 0 && notNumber != nil:
		d.fail(p.line("endPort"), "endPort needs a number in port")
	case p.Port == "":
		text = "1-65535"
	case p.EndPort != 0:
		text += fmt.Sprint("-", p.EndPort)
	case notNumber != nil:
		numbers := namedPorts(p.Port, protocol, listeners)
		if len(numbers) == 0 && d.awaits(p.line("port"), "a selected pod with a %s port named %q, and allows nothing there until then", protocol, p.Port) {
			return ""
		}
		if len(numbers) == 0 {
			d.note(p.line("port"), refused, "port: no selected pod in these files has a %s port named %q: write its number, or apply the workload's file too",
				protocol, p.Port)
			return ""
		}
		if len(numbers) > 1 {
			d.note(p.line("port"), refused, "port: the selected pods have the numbers %v for %q: write the number, with one policy for each workload",
				numbers, p.Port)
			return ""
		}
		text = strconv.Itoa(numbers[0])
		lacks := func(w *workload) bool { return namedPorts(p.Port, protocol, []*workload{w}) == nil }
		if i := slices.IndexFunc(listeners, lacks); i >= 0 {
			d.note(p.line("port"), differs, "port: %q becomes %s, also for job %q, which has no port of that name", p.Port, text, listeners[i].id)
		} else {
			d.note(p.line("port"), mapped, "port: %q becomes %s", p.Port, text)
		}
	}
	text += "/" + strings.ToLower(protocol)
	if _, err := policy.ParsePorts(text); err != nil {
		d.fail(p.line("port"), "port must be from 1 to 65535, and endPort not below it")
	}
	return text
}

func namedPorts(name, protocol string, workloads []*workload) (numbers []int) {
	for _, w := range workloads {
		for _, c := range w.containers() {
			for _, p := range c.Ports {
				if p.Name == name && cmp.Or(p.Protocol, "TCP") == protocol {
					numbers = append(numbers, p.ContainerPort)
				}
			}
		}
	}
	slices.Sort(numbers)
	return slices.Compact(numbers)
}

// noteAlwaysAllowed reports the connections that the policy would block in Kubernetes, but that Steppe always allows.
func (d *document) noteAlwaysAllowed(p *policy.Policy, guarded []*workload) {
	if in := p.Rules.Inbound; in != nil && !slices.ContainsFunc(in.Allow, func(r *model.NetworkRule) bool {
		return r.Namespace+r.NamespaceLabels+r.Job+r.Labels+r.CIDR == ""
	}) {
		for _, w := range guarded {
			if len(w.routes) > 0 {
				d.note(0, differs, "the ingress always reaches the routes of job %q, and needs no rule; whitelist-source-range limits their clients", w.id)
			}
		}
	}
	allowsNames := func(r *model.NetworkRule) bool {
		ports, _, err := policy.ParseRule(p.Namespace, &model.NetworkRule{Ports: r.Ports})
		return err == nil && ports.Allows(policy.End{}, policy.UDP, 53)
	}
	if out := p.Rules.Outbound; out != nil && !slices.ContainsFunc(out.Allow, allowsNames) {
		d.note(0, differs, "names always resolve, because the node's name server needs no rule")
	}
}
