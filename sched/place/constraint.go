package place

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/place/match"
)

// predicate is a compiled constraint that depends only on the node.
type predicate struct {
	text        string // as users write it: "${attr.kernel.name} = linux"
	operator    string
	left, right operand
	match       match.Func // precompiled if the right side is constant
	anyOf       [][]*predicate
}

func newPredicate(c *model.Constraint) *predicate {
	r := &predicate{text: ConstraintText(c), operator: c.Operand, left: parseOperand(c.LTarget), right: parseOperand(c.RTarget)}
	if c.Operand == model.OperatorAnyOf {
		for _, all := range model.Alternatives(c.RTarget) {
			r.anyOf = append(r.anyOf, seq.Map(all, newPredicate))
		}
	} else if right, ok := r.right.constant(); ok {
		r.match = match.New(c.Operand, right)
	}
	return r
}

// ConstraintText formats a constraint on one line, as it appears in placement failures.
func ConstraintText(c *model.Constraint) string {
	op := cmp.Or(c.Operand, "=")
	switch {
	case c.LTarget == "" && c.RTarget == "":
		return op
	case c.RTarget == "":
		return c.LTarget + " " + op
	case c.LTarget == "":
		return op + " " + c.RTarget
	}
	return c.LTarget + " " + op + " " + c.RTarget
}

// escaped reports whether the predicate refers to a unique attribute, so that nodes of the same computed class may
// give different results.
func (r *predicate) escaped() bool { return r.left.escaped || r.right.escaped }

// met reports whether the node satisfies the predicate. A missing attribute is unequal to every value, and fails
// all other comparisons.
func (r *predicate) met(n *model.Node, region string) bool {
	left, hasLeft := r.left.resolve(n, region)
	switch r.operator {
	case model.OperatorAnyOf:
		unmet := func(p *predicate) bool { return !p.met(n, region) }
		return slices.ContainsFunc(r.anyOf, func(all []*predicate) bool { return !slices.ContainsFunc(all, unmet) })
	case model.OperatorIsSet:
		return hasLeft
	case model.OperatorIsNotSet:
		return !hasLeft
	}
	right, hasRight := r.right.resolve(n, region)
	if !hasLeft || !hasRight {
		return match.Negates(r.operator) && hasLeft != hasRight
	}
	if r.match != nil {
		return r.match(left)
	}
	return match.New(r.operator, right)(left)
}
