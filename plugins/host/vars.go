package host

import (
	"fmt"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/typo"
)

// maxTypoDistance is the largest edit distance at which a variable name is suggested for a misspelled one.
const maxTypoDistance = 3

// scope is one level of the variables that a configuration uses.
type scope struct {
	value  cty.Value
	nested map[string]*scope
}

// evalContext builds a context with only the variables that traversals refer to, so that its cost depends on the
// configuration and not on the size of vars. It returns a problem for each variable missing from vars. src is the
// JSON that contains the traversals.
func evalContext(traversals []hcl.Traversal, vars map[string]string, src []byte) (*hcl.EvalContext, []Problem) {
	root := &scope{nested: map[string]*scope{}}
	var problems []Problem
	complaints := 0
	complain := func(t hcl.Traversal, format string, args ...any) {
		complaints++
		p := Problem{Path: pathAt(src, t.SourceRange().Start.Byte), Message: fmt.Sprintf(format, args...)}
		seq.AddOnce(&problems, p)
	}
	seen := map[string]bool{}
	for _, t := range traversals {
		if complaints == maxProblems {
			break // stop early, since locating each problem scans all of src
		}
		path, ok := segments(t)
		name := strings.Join(path, ".")
		key := strings.Join(path, "\x00")
		if ok && seen[key] {
			continue // converting a value scans all of it, so do that once
		}
		value, found := lookup(path, vars)
		switch {
		case !ok || !found:
			complain(t, "there is no variable %q%s; %s", name, suggestion(name, vars), escapeAdvice(name))
		case !root.set(path, value):
			complain(t, "the variable %q cannot be used beside another whose name begins with it", name)
		default:
			seen[key] = true
		}
	}
	ctx := &hcl.EvalContext{Variables: map[string]cty.Value{}, Functions: functions}
	for name, s := range root.nested {
		ctx.Variables[name] = s.cty()
	}
	return ctx, problems
}

// segments returns the names in a traversal. ok is false if it has other steps, such as a numeric index.
func segments(t hcl.Traversal) (path []string, ok bool) {
	for _, step := range t {
		switch step := step.(type) {
		case hcl.TraverseRoot:
			path = append(path, step.Name)
		case hcl.TraverseAttr:
			path = append(path, step.Name)
		case hcl.TraverseIndex:
			if step.Key.Type() != cty.String || step.Key.IsNull() {
				return path, false
			}
			path = append(path, step.Key.AsString())
		default:
			return path, false
		}
	}
	return path, len(path) > 0
}

// lookup tries the spellings of a name: a.b.c, a["b"], a[b].
func lookup(path []string, vars map[string]string) (string, bool) {
	if v, ok := vars[strings.Join(path, ".")]; ok {
		return v, true
	}
	if len(path) < 2 {
		return "", false
	}
	rest := strings.Join(path[1:], ".")
	for _, form := range []string{`%s["%s"]`, `%s[%s]`} {
		if v, ok := vars[fmt.Sprintf(form, path[0], rest)]; ok {
			return v, true
		}
	}
	return "", false
}

// set stores value at path. It returns false if a prefix of path already has a value, or path already has
// children.
func (s *scope) set(path []string, value string) bool {
	for _, name := range path {
		if s.nested == nil {
			if s.value != cty.NilVal {
				return false
			}
			s.nested = map[string]*scope{}
		}
		next := s.nested[name]
		if next == nil {
			next = &scope{}
			s.nested[name] = next
		}
		s = next
	}
	if s.nested != nil {
		return false
	}
	s.value = cty.StringVal(value)
	return true
}

func (s *scope) cty() cty.Value {
	if s.nested == nil {
		if s.value == cty.NilVal {
			return cty.EmptyObjectVal
		}
		return s.value
	}
	object := make(map[string]cty.Value, len(s.nested))
	for name, n := range s.nested {
		object[name] = n.cty()
	}
	return cty.ObjectVal(object)
}

// suggestion returns `, did you mean "x"?` with the most similar known name, or "".
func suggestion(name string, vars map[string]string) string {
	best := typo.Closest(name, seq.SortedKeys(vars), maxTypoDistance)
	if best == "" {
		return ""
	}
	return fmt.Sprintf(", did you mean %q?", best)
}
