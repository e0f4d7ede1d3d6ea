package reach

import (
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
)

// NamespaceDefault names the policy of an instance that has none, in a namespace that nobody has opened or closed.
const NamespaceDefault = "namespace/default"

// Rules has all that decides about connections.
type Rules struct {
	Policies   *policy.Set
	Boundaries *Boundaries
}

// Target is an instance with the ports that its own rules name. A node knows those only of its own instances.
type Target struct {
	*policy.Instance
	Ports   []Port
	connect map[int][]string
	// linked has the rules that follow from its links, by direction.
	linked [2][]*policy.Rule
}

// TargetOf describes an allocation of a job with all its labels.
func TargetOf(a *model.Allocation, job *model.Job) *Target {
	t := &Target{Instance: Instance(a, job, func(string) bool { return true }), Ports: Ports(a, job)}
	if g := job.Group(a.TaskGroup); g != nil {
		t.connect = connectPorts(job, g, t.Ports)
		t.linked = [2][]*policy.Rule{policy.Inbound: t.fromUsers(job, g), policy.Outbound: t.toProviders(job, g)}
	}
	return t
}

// For returns the policies that restrict one direction of an instance, and their rules. If there are none, it is unrestricted.
//
// A written policy replaces the default. That is the networks of a Compose service, and else its namespace, unless the instance is
// a pod or the namespace is open. The rules of its links are added to either.
func (r Rules) For(t *Target, d policy.Direction) ([]*policy.Policy, []*policy.Rule) {
	policies, rules := r.withoutLinks(t, d)
	if len(policies) == 0 {
		return nil, nil
	}
	return policies, append(rules, t.linked[d]...)
}

func (r Rules) withoutLinks(t *Target, d policy.Direction) ([]*policy.Policy, []*policy.Rule) {
	policies, rules := r.Policies.For(t.Instance, d)
	if !r.Boundaries.Closes() {
		return policies, rules
	}
	closed := seq.Find(slices.Values(policies), func(p *policy.Policy) bool { return p.Name == policy.ClosedName })
	isWritten := slices.ContainsFunc(policies, func(p *policy.Policy) bool { return p != closed })
	inProject := t.Labels[MetaNetworks] != ""
	var b *builder
	switch {
	case isWritten:
		return policies, rules
	case inProject && (d == policy.Inbound || t.Labels[MetaInternal] == "true"):
		b = newBuilder(t, policy.ServicePrefix+t.JobID)
		b.allowNetworks()
	case closed == nil && d == policy.Inbound && r.followsNamespace(t.Instance):
		b = newBuilder(t, NamespaceDefault)
		b.allowNamespace()
	default:
		return policies, rules
	}
	if closed == nil && d == policy.Inbound {
		b.allowPublished()
		for _, namespace := range r.Boundaries.ReachAll {
			b.allow(&model.NetworkRule{Namespace: namespace})
		}
	}
	return []*policy.Policy{b.policy}, b.rules
}

func (r Rules) followsNamespace(i *policy.Instance) bool {
	return !i.Pod && i.Labels[MetaNetworks] == "" && !r.Boundaries.IsOpen(i.Namespace)
}

// AdmitsMachines reports whether an instance has the policy NamespaceDefault, which refuses other namespaces but not their machines.
func (r Rules) AdmitsMachines(i *policy.Instance) bool {
	if !r.Boundaries.Closes() || !r.followsNamespace(i) {
		return false
	}
	written, _ := r.Policies.For(i, policy.Inbound)
	return len(written) == 0
}

// TakesShortcut reports whether containers of other nodes that dial one of an instance's private ports go through the tunnel instead,
// so that its rules see who calls. A rule with a range may rely on the address of the caller's node.
func (r Rules) TakesShortcut(i *policy.Instance) bool {
	if !r.Boundaries.Closes() || len(i.Addresses) != 1 {
		return false
	}
	written, rules := r.Policies.For(i, policy.Inbound)
	if len(written) == 0 {
		return i.Labels[MetaNetworks] != "" || r.followsNamespace(i)
	}
	return !slices.ContainsFunc(rules, func(rule *policy.Rule) bool { return rule.Range.IsValid() })
}

// builder collects the rules of a default policy.
type builder struct {
	*Target
	policy *policy.Policy
	rules  []*policy.Rule
}

func newBuilder(t *Target, name string) *builder {
	return &builder{Target: t, policy: &policy.Policy{Namespace: t.Namespace, Name: name}}
}

// allow adds a rule. One that is invalid, as with a network whose name is no label, allows nothing.
func (b *builder) allow(source *model.NetworkRule) { b.add(source, false) }

// allowMachines admits the programs on the cluster's machines, and whom a node lets through to a published port.
func (b *builder) allowMachines(ports []string) { b.add(&model.NetworkRule{Ports: ports}, true) }

func (b *builder) add(source *model.NetworkRule, machines bool) {
	if rule, _, err := policy.ParseRule(b.Namespace, source); err == nil {
		rule.Policy, rule.Machines = b.policy, machines
		b.rules = append(b.rules, rule)
	}
}

func (b *builder) allowNetworks() {
	for _, key := range seq.SortedKeys(b.Labels) {
		if IsNetworkLabel(key) {
			b.allow(&model.NetworkRule{Labels: key})
		}
	}
}

// allowNamespace admits the namespace and the machines. To the port of a Connect service, it admits only the groups that have it as an upstream.
func (b *builder) allowNamespace() {
	var others []string
	if len(b.connect) > 0 {
		others = rangesWithout(seq.SortedKeys(b.connect))
	}
	b.allow(&model.NetworkRule{Job: policy.Any, Ports: others})
	b.allowMachines(others)
	for _, port := range seq.SortedKeys(b.connect) {
		for _, name := range slices.Concat(b.connect[port], []string{anyUpstream}) {
			b.allow(&model.NetworkRule{Labels: upstreamLabel + name, Ports: []string{fmt.Sprint(port)}})
		}
	}
}

// allowPublished admits those for whom the job has opened ports.
func (b *builder) allowPublished() {
	if ports := b.asking(Everybody); len(ports) > 0 {
		b.allow(&model.NetworkRule{Ports: ports})
	}
	if ports := b.asking(Machines); len(ports) > 0 {
		b.allow(&model.NetworkRule{CIDR: "127.0.0.0/8", Ports: ports})
	}
	if ports := b.asking(Network); len(ports) > 0 {
		b.allowMachines(ports)
	}
}

// asking returns the ports inside the instance that ask for a scope, as rules name them. Consecutive numbers make one range.
func (t *Target) asking(scope Scope) (texts []string) {
	bySuffix := map[string][]int{}
	for _, p := range t.Ports {
		suffix := ""
		if p.Protocol != "" {
			suffix = "/" + p.Protocol
		}
		if p.Asks == scope && p.Inside != 0 {
			bySuffix[suffix] = append(bySuffix[suffix], p.Inside)
		}
	}
	for _, suffix := range seq.SortedKeys(bySuffix) {
		numbers := slices.Sorted(slices.Values(bySuffix[suffix]))
		for len(numbers) > 0 {
			n := 1
			for n < len(numbers) && numbers[n] <= numbers[n-1]+1 {
				n++
			}
			texts = append(texts, rangeText(numbers[0], numbers[n-1])+suffix)
			numbers = numbers[n:]
		}
	}
	return texts
}

// rangesWithout returns the ranges of all ports but some, which are sorted.
func rangesWithout(ports []int) (texts []string) {
	first := 1
	for _, port := range append(ports, model.MaxPort+1) {
		if first < port {
			texts = append(texts, rangeText(first, port-1))
		}
		first = port + 1
	}
	return texts
}

func rangeText(first, last int) string {
	if first == last {
		return fmt.Sprint(first)
	}
	return fmt.Sprint(first, "-", last)
}
