package policy

import (
	"iter"

	"github.com/steppe-project/steppe/model"
)

// Direction is that of a connection, as an instance sees it.
type Direction int

// The directions.
const (
	Inbound Direction = iota
	Outbound
)

// String returns the name of the direction's block.
func (d Direction) String() string { return [...]string{"inbound", "outbound"}[d] }

// Of returns a policy's rules for the direction, which are nil if it leaves that open.
func (d Direction) Of(p *model.NetworkPolicy) *model.NetworkRules {
	if d == Inbound {
		return p.Inbound
	}
	return p.Outbound
}

// Set holds parsed policies. The zero value has none.
type Set struct {
	byNamespace map[string][]*parsed
	// The keys of the labels that the rules read of other instances, and of their namespaces.
	LabelKeys, NamespaceLabelKeys map[string]bool
}

type parsed struct {
	*Policy
	subject *Selector
	rules   [2][]*Rule
}

// NewSet parses policies. What cannot be parsed, which the servers have refused, allows nothing and restricts all.
func NewSet(policies iter.Seq[*Policy]) *Set {
	s := &Set{byNamespace: map[string][]*parsed{}, LabelKeys: map[string]bool{}, NamespaceLabelKeys: map[string]bool{}}
	for p := range policies {
		next := &parsed{Policy: p}
		var err error
		if next.subject, err = p.Selector(); err != nil {
			next.subject = &Selector{namespace: p.Namespace}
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

// For returns the policies that restrict a direction of an instance, which needs all its labels, and their rules. Without
// policies the direction is open.
func (s *Set) For(i *Instance, d Direction) (policies []*Policy, rules []*Rule) {
	for _, p := range s.byNamespace[i.Namespace] {
		if d.Of(&p.Rules) != nil && p.subject.Matches(i) {
			policies = append(policies, p.Policy)
			rules = append(rules, p.rules[d]...)
		}
	}
	return policies, rules
}
