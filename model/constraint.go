package model

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
)

// Operators of constraints and affinities, besides =, ==, is, !=, not, <, <=, >, >=.
const (
	OperatorRegexp           = "regexp"
	OperatorVersion          = "version"
	OperatorSemver           = "semver"
	OperatorSetContains      = "set_contains"
	OperatorSetContainsAll   = "set_contains_all"
	OperatorSetContainsAny   = "set_contains_any"
	OperatorIsSet            = "is_set"
	OperatorIsNotSet         = "is_not_set"
	OperatorDistinctHosts    = "distinct_hosts"
	OperatorDistinctProperty = "distinct_property"
	// OperatorAnyOf has no attribute. Its value lists comparisons: see Alternatives.
	OperatorAnyOf = "any_of"
)

var (
	versionPattern = lazy.Regexp(`^\s*(?:=|!=|>=|<=|>|<|~>)?\s*v?\d+(?:\.\d+)*(?:-[0-9A-Za-z.~-]+)?(?:\+[0-9A-Za-z.~-]+)?\s*$`)
	semverPattern  = lazy.Regexp(`^\s*(?:=|!=|>=|<=|>|<)?\s*v?\d+(?:\.\d+){0,2}(?:-[0-9A-Za-z.-]+)?(?:\+[0-9A-Za-z.-]+)?\s*$`)
)

// IsDistinctOperator reports whether an operator compares instances with one another instead
// of looking at the node.
func IsDistinctOperator(operator string) bool {
	return operator == OperatorDistinctHosts || operator == OperatorDistinctProperty
}

// ConstraintProblem validates a comparison such as "${attr.kernel.name} = linux", and returns "" if
// it is valid. The scheduler must be able to compile every comparison that passes. A right side
// with "${" is not checked, because its value depends on the node.
func ConstraintProblem(left, operator, right string) (fault, hint string) {
	switch operator {
	case OperatorDistinctHosts:
		if _, err := strconv.ParseBool(right); err != nil && right != "" {
			fault = fmt.Sprintf("distinct_hosts must be true or false, not %.40q", right)
		}
		return fault, ""
	case OperatorAnyOf:
		return alternativesProblem(left, right)
	case OperatorDistinctProperty:
		if n, err := strconv.ParseUint(right, 10, 31); right != "" && (err != nil || n == 0) {
			return fmt.Sprintf("distinct_property needs a limit of at least 1, not %.40q", right), ""
		}
	case OperatorRegexp:
		if _, err := regexp.Compile(right); err != nil && !strings.Contains(right, "${") {
			return fmt.Sprintf("%.40q is not a regular expression: %v", right, err), ""
		}
	case OperatorVersion:
		fault, hint = versionProblem(versionPattern(), right)
	case OperatorSemver:
		fault, hint = versionProblem(semverPattern(), right)
	case OperatorSetContains, OperatorSetContainsAll, OperatorSetContainsAny:
		if right == "" {
			return operator + " needs a value", ""
		}
	case OperatorIsSet, OperatorIsNotSet:
		if right != "" {
			return operator + " takes no value", ""
		}
	case "=", "==", "is", "!=", "not", "<", "<=", ">", ">=":
	default:
		return fmt.Sprintf("unknown constraint operator %.40q", operator), "see the constraint block"
	}
	if fault == "" && left == "" {
		return fmt.Sprintf("a constraint with the operator %s needs an attribute", operator), `such as "${attr.kernel.name}"`
	}
	return fault, hint
}

func versionProblem(form *regexp.Regexp, list string) (fault, hint string) {
	for r := range strings.SplitSeq(list, ",") {
		if !form.MatchString(r) && !strings.Contains(list, "${") {
			return fmt.Sprintf("%.40q is not a version constraint", list), `such as ">= 1.2, < 2.0"`
		}
	}
	return "", ""
}

// maxAlternatives limits the comparisons of one any_of, each of which is made for every node.
const maxAlternatives = 64

// Alternatives reads the value of any_of, such as "${meta.a} is_set || ${meta.b} = x && ${meta.c} != y". A node must meet all
// comparisons of one alternative.
func Alternatives(text string) (all [][]*Constraint) {
	for alternative := range strings.SplitSeq(text, "||") {
		var comparisons []*Constraint
		for comparison := range strings.SplitSeq(alternative, "&&") {
			left, rest, _ := strings.Cut(strings.TrimSpace(comparison), " ")
			operator, right, _ := strings.Cut(strings.TrimSpace(rest), " ")
			comparisons = append(comparisons, &Constraint{LTarget: left, Operand: operator, RTarget: strings.TrimSpace(right)})
		}
		all = append(all, comparisons)
	}
	return all
}

func alternativesProblem(left, right string) (fault, hint string) {
	const example = `such as "${meta.gpu} is_set || ${meta.rack} = a && ${node.class} != small"`
	if left != "" {
		return "any_of takes no attribute, because its value names them", example
	}
	if strings.Count(right, "||")+strings.Count(right, "&&") >= maxAlternatives {
		return fmt.Sprintf("any_of has more than %d comparisons", maxAlternatives), "give the nodes a meta key in common"
	}
	for _, c := range slices.Concat(Alternatives(right)...) {
		// Patterns are left out, because the limits on a job's size would not count them.
		if IsDistinctOperator(c.Operand) || slices.Contains([]string{"", OperatorAnyOf, OperatorRegexp, OperatorVersion, OperatorSemver}, c.Operand) {
			return fmt.Sprintf("any_of needs plain comparisons, and %.40q is none", strings.TrimSpace(c.LTarget+" "+c.Operand)), example
		}
		if fault, hint = ConstraintProblem(c.LTarget, c.Operand, c.RTarget); fault != "" {
			return fault, hint
		}
	}
	return "", ""
}
