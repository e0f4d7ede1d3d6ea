package policy

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Place names a rule within its policy. Number starts at 1.
type Place struct {
	Direction Direction
	Number    int
}

// String returns words such as "inbound rule 2".
func (p Place) String() string { return fmt.Sprintf("%s rule %d", p.Direction, p.Number) }

// EachRule yields the inbound rules, and then the outbound ones.
func (p *Policy) EachRule(yield func(Place, *model.NetworkRule) bool) {
	for _, d := range []Direction{Inbound, Outbound} {
		rules := d.Of(&p.Rules)
		if rules == nil {
			continue
		}
		for i, r := range rules.Allow {
			if !yield(Place{d, i + 1}, r) {
				return
			}
		}
	}
}

// attribute is one of a rule's attributes, by its name in a job file.
type attribute struct {
	name   string
	values []string
	list   bool
}

// attributes returns the attributes that a rule sets.
func attributes(r *model.NetworkRule) []attribute {
	all := []attribute{
		{"namespace", []string{r.Namespace}, false},
		{"namespace_labels", []string{r.NamespaceLabels}, false},
		{"job", []string{r.Job}, false},
		{"group", []string{r.Group}, false},
		{"service", []string{r.Service}, false},
		{"labels", []string{r.Labels}, false},
		{"cidr", []string{r.CIDR}, false},
		{"except", r.Except, true},
		{"ports", r.Ports, true},
	}
	return seq.Select(all, func(a attribute) bool { return len(a.values) > 0 && (a.list || a.values[0] != "") })
}

// Lines returns the attributes of a rule as a job file has them, such as `job = "web"`.
func Lines(r *model.NetworkRule) []string {
	return seq.Map(attributes(r), func(a attribute) string {
		value := strings.Join(seq.Map(a.values, strconv.Quote), ", ")
		if a.list {
			value = "[" + value + "]"
		}
		return a.name + " = " + value
	})
}

// Text returns a rule on one line.
func Text(r *model.NetworkRule) string {
	lines := Lines(r)
	if len(lines) == 0 {
		return "allow {}"
	}
	return "allow { " + strings.Join(lines, ", ") + " }"
}

// Rule returns a rule that selects the same instances.
func (s Subject) Rule() *model.NetworkRule {
	return &model.NetworkRule{Job: s.Job, Group: s.Group, Service: s.Service, Labels: s.Labels}
}

// String describes the instances that a subject selects.
func (s Subject) String() string {
	if s == (Subject{}) {
		return "all instances"
	}
	return strings.Join(Lines(s.Rule()), ", ")
}
