// Package match compiles the operators of constraints and affinities.
//
// Example:
//
//	fits := match.New("version", ">= 5.4, < 7")
//	ok := fits("6.1.0")
package match

import (
	"regexp"
	"strconv"
	"strings"

	version "github.com/hashicorp/go-version"

	"github.com/steppe-project/steppe/model"
)

// Func reports whether a value matches the operator and right side that it was compiled from.
type Func func(value string) bool

func never(string) bool { return false }

// Negates reports whether an operator is a negation. Negations also match an attribute that is missing.
func Negates(operator string) bool { return operator == "!=" || operator == "not" }

// New compiles an operator and its right side. An invalid operator, regular expression or version matches nothing;
// jobs that contain one are rejected at submission.
func New(operator, right string) Func {
	switch operator {
	case "=", "==", "is", "":
		return func(v string) bool { return v == right }
	case "!=", "not":
		return func(v string) bool { return v != right }
	case "<", "<=", ">", ">=":
		return func(v string) bool { return InOrder(operator, compareValues(v, right)) }
	case model.OperatorRegexp:
		re, err := regexp.Compile(right)
		if err != nil {
			return never
		}
		return re.MatchString
	case model.OperatorVersion:
		return versionMatcher(right)
	case model.OperatorSemver:
		return semverMatcher(right)
	case model.OperatorSetContains, model.OperatorSetContainsAll:
		return setMatcher(right, true)
	case model.OperatorSetContainsAny:
		return setMatcher(right, false)
	}
	return never
}

// InOrder reports whether a comparison result (<0, 0, >0) satisfies an operator.
func InOrder(operator string, c int) bool {
	switch operator {
	case "<":
		return c < 0
	case "<=":
		return c <= 0
	case ">":
		return c > 0
	case ">=":
		return c >= 0
	case "!=", "not":
		return c != 0
	}
	return c == 0
}

// compareValues compares two values as numbers if both are numeric, and otherwise as strings.
func compareValues(a, b string) int {
	if x, err := strconv.ParseInt(a, 10, 64); err == nil {
		if y, err := strconv.ParseInt(b, 10, 64); err == nil {
			return compare(x, y)
		}
	}
	if x, err := strconv.ParseFloat(a, 64); err == nil {
		if y, err := strconv.ParseFloat(b, 64); err == nil {
			return compare(x, y)
		}
	}
	return strings.Compare(a, b)
}

func compare[T int64 | float64](a, b T) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	}
	return 0
}

// versionMatcher compiles a list of conditions such as ">= 1.2, < 2.0"; a pre-release
// matches only conditions that name one.
func versionMatcher(right string) Func {
	want, err := version.NewConstraint(right)
	if err != nil {
		return never
	}
	return func(v string) bool {
		have, err := version.NewVersion(v)
		return err == nil && want.Check(have)
	}
}

// semverMatcher compiles a list of conditions in the strict order of semver.org, in
// which a pre-release comes before its release.
func semverMatcher(right string) Func {
	type condition struct {
		operator string
		version  *version.Version
	}
	var list []condition
	for _, item := range strings.Split(right, ",") {
		item = strings.TrimSpace(item)
		number := strings.TrimLeft(item, "<>=!")
		operator := strings.TrimSpace(item[:len(item)-len(number)])
		v, err := version.NewSemver(strings.TrimSpace(number))
		if err != nil || !isComparison(operator) {
			return never
		}
		list = append(list, condition{operator, v})
	}
	return func(v string) bool {
		have, err := version.NewSemver(v)
		if err != nil {
			return false
		}
		for _, c := range list {
			if !InOrder(c.operator, have.Compare(c.version)) {
				return false
			}
		}
		return true
	}
}

func isComparison(operator string) bool {
	switch operator {
	case "", "=", "!=", "<", "<=", ">", ">=":
		return true
	}
	return false
}

// setMatcher checks whether a comma-separated list contains all, or any, of the items of another such list.
func setMatcher(right string, all bool) Func {
	want := splitSet(right)
	return func(v string) bool {
		have := map[string]bool{}
		for _, item := range splitSet(v) {
			have[item] = true
		}
		for _, item := range want {
			if have[item] != all {
				return !all
			}
		}
		return all
	}
}

func splitSet(list string) []string {
	items := strings.Split(list, ",")
	for i := range items {
		items[i] = strings.TrimSpace(items[i])
	}
	return items
}
