package policy

import (
	"iter"
	"slices"

	"github.com/steppe-project/steppe/model"
)

// Direction says whether a connection is inbound or outbound for an instance.
type Direction int

// The directions of network traffic that a policy can restrict.
const (
	Inbound Direction = iota
	Outbound
)

// String returns the name of the direction's block.
func (d Direction) String() string { return [...]string{"inbound", "outbound"}[d] }

// Of returns a policy's rules for the direction, or nil if the policy does not restrict it.
func (d Direction) Of(p *model.NetworkPolicy) *model.NetworkRules {
	if d == Inbound {
		return p.Inbound
	}
	return p.Outbound
}

// Set holds parsed policies. The zero value has none.
type Set struct {
	byNamespace map[string][]*parsed
	// These are the keys of the instance labels and namespace labels that the policies refer to.
	LabelKeys, NamespaceLabelKeys map[string]bool
}

type parsed struct {
	*Policy
	subject *Selector
	rules   [2][]*Rule
}

// NewSet parses policies. The servers reject invalid policies, but if one appears anyway it fails closed: an invalid rule
// allows nothing, and an invalid subject restricts the whole namespace.
func NewSet(policies iter.Seq[*Policy]) *Set {
	s := &Set{byNamespace: map[string][]*parsed{}, LabelKeys: map[string]bool{}, NamespaceLabelKeys: map[string]bool{}}
	for p := range policies {
		next := &parsed{Policy: p}
		var err error
		if next.subject, err = p.Selector(); err != nil {
			next.subject = &Selector{namespace: p.Namespace}
		}
		for _, key := range next.subject.labels.Keys() {
			s.LabelKeys[key] = true
		}
		for _, d := range []Direction{Inbound, Outbound} {
			if rules := d.Of(&p.Rules); rules != nil && err == nil {
				next.rules[d] = s.parse(p, rules)
			}
		}
		s.byNamespace[p.Namespace] = append(s.byNamespace[p.Namespace], next)
	}
	return s
}

// Selector returns the selector for the instances that a policy applies to.
func (p *Policy) Selector() (*Selector, error) {
	s, _, err := parseSelector(p.Namespace,
		&model.NetworkRule{Job: p.Subject.Job, Group: p.Subject.Group, Service: p.Subject.Service, Labels: p.Subject.Labels})
	return s, err
}

func (s *Set) parse(p *Policy, rules *model.NetworkRules) []*Rule {
	var out []*Rule
	for _, source := range rules.Allow {
		if source == nil {
			continue
		}
		r, _, err := ParseRule(p.Namespace, source)
		if err != nil {
			continue
		}
		r.Policy = p
		out = append(out, r)
		if r.Selector == nil {
			continue
		}
		for _, key := range r.Selector.labels.Keys() {
			s.LabelKeys[key] = true
		}
		for _, key := range r.Selector.namespaceLabels.Keys() {
			s.NamespaceLabelKeys[key] = true
		}
	}
	return out
}

// For returns the policies that restrict one direction of an instance, and their rules. i must include all of its labels. If
// there are no policies, the direction is unrestricted.
func (s *Set) For(i *Instance, d Direction) (policies []*Policy, rules []*Rule) {
	all := s.byNamespace[i.Namespace]
	applies := func(p *parsed) bool { return d.Of(&p.Rules) != nil && p.subject.Matches(i) }
	// A database admits only its apps. Closing its namespace must not open it to the other jobs there.
	private := i.Labels[DatabaseLabel] != "" && slices.ContainsFunc(all, func(p *parsed) bool { return p.Name == GroupName(i.JobID, i.Group) && applies(p) })
	for _, p := range all {
		if applies(p) && (!private || p.Name != ClosedName) {
			policies = append(policies, p.Policy)
			rules = append(rules, p.rules[d]...)
		}
	}
	return policies, rules
}

// NamespacesWith returns the namespaces in which some policy has a rule for a direction that wanted accepts.
func (s *Set) NamespacesWith(d Direction, wanted func(*Rule) bool) map[string]bool {
	found := map[string]bool{}
	for namespace, all := range s.byNamespace {
		if slices.ContainsFunc(all, func(p *parsed) bool { return slices.ContainsFunc(p.rules[d], wanted) }) {
			found[namespace] = true
		}
	}
	return found
}

// AdmitsAddresses reports whether a valid policy has an inbound rule that selects no instances, and so lets clients outside the cluster in.
func (p *Policy) AdmitsAddresses() bool {
	return p.Rules.Inbound != nil && slices.ContainsFunc(p.Rules.Inbound.Allow, func(source *model.NetworkRule) bool {
		r, _, err := ParseRule(p.Namespace, source)
		return err != nil || r.Selector == nil
	})
}
