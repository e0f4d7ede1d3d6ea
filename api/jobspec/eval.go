package jobspec

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/steppe-project/steppe/internal/hclmeter"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/typo"
)

// evaluator evaluates expressions within the resource limits of its meter. References to anything but var, local
// or an iterator are kept as ${...} text, for the node to resolve.
type evaluator struct {
	diags    *diagnostics
	warnings []string
	meter    *hclmeter.Meter
}

// value evaluates an expression. If it returns false, the error has been recorded.
func (e *evaluator) value(expr hclsyntax.Expression, ctx *hcl.EvalContext) (cty.Value, bool) {
	if e.meter.Fault() != nil {
		return cty.DynamicVal, false // the error is already recorded
	}
	before := len(e.diags.list)
	r := &rewriter{e: e, ctx: ctx}
	expr = r.rewrite(expr)
	if len(e.diags.list) > before {
		return cty.DynamicVal, false
	}
	v, diags := e.meter.Evaluate(expr, ctx)
	if diags.HasErrors() {
		e.diags.addHCL(diags)
		return cty.DynamicVal, false
	}
	v, _ = v.UnmarkDeep()
	if !v.IsWhollyKnown() {
		if !e.diags.failed() { // otherwise it results from an error already reported
			e.diags.add(expr.Range(), "", "the value is not known")
		}
		return cty.DynamicVal, false
	}
	return v, true
}

func (e *evaluator) warn(at hcl.Range, format string, args ...any) {
	if len(e.warnings) < maxWarnings {
		place := at.Filename
		if at.Start.Line > 0 {
			place = fmt.Sprintf("%s:%d:%d", at.Filename, at.Start.Line, at.Start.Column)
		}
		if text := printable(place + ": " + fmt.Sprintf(format, args...)); !slices.Contains(e.warnings, text) {
			e.warnings = append(e.warnings, text)
		}
	}
}

// rewriter prepares an expression for evaluation. It turns references that only the node can resolve into literal ${...} text,
// which the node interpolates later.
type rewriter struct {
	e         *evaluator
	ctx       *hcl.EvalContext
	bound     []string // variables of the enclosing for expressions
	condition bool     // within a condition
	quoted    bool     // within ${...} of a string
}

// rewrite returns the prepared expression. It changes the tree in place, which
// is harmless: doing it again changes nothing more.
func (r *rewriter) rewrite(expr hclsyntax.Expression) hclsyntax.Expression {
	if hclmeter.IsMetered(expr) {
		return expr // it was prepared and evaluated before
	}
	if x, ok := expr.(*hclsyntax.ScopeTraversalExpr); ok {
		return r.reference(x)
	}
	for _, part := range hclmeter.Parts(expr) {
		*part = r.within(expr, part).rewrite(*part)
	}
	return expr
}

// within returns the rewriter for one part of an expression.
func (r *rewriter) within(expr hclsyntax.Expression, part *hclsyntax.Expression) *rewriter {
	inner := *r
	switch x := expr.(type) {
	case *hclsyntax.TemplateExpr, *hclsyntax.TemplateWrapExpr:
		inner.quoted = true
	case *hclsyntax.ConditionalExpr:
		inner.condition = r.condition || part == &x.Condition
	case *hclsyntax.ForExpr:
		if part != &x.CollExpr {
			inner.bound = append(slices.Clone(r.bound), x.KeyVar, x.ValVar)
		}
	}
	return &inner
}

func (r *rewriter) reference(x *hclsyntax.ScopeTraversalExpr) hclsyntax.Expression {
	root := x.Traversal.RootName()
	if slices.Contains(r.bound, root) {
		return x
	}
	for ctx := r.ctx; ctx != nil; ctx = ctx.Parent() {
		if scope, ok := ctx.Variables[root]; ok {
			r.check(x, root, scope)
			return x
		}
	}
	text := "${" + traversalText(x.Traversal) + "}"
	if r.condition {
		r.e.warn(x.SrcRange, "%s is known on the node only: the condition compares the text", text)
	} else if likely := misspelt[root]; likely != "" {
		r.e.warn(x.SrcRange, "%s is left as text for the node; did you mean %s?", text, likely)
	} else if one := len(x.Traversal) == 1; one && r.declares("var", root) {
		r.e.warn(x.SrcRange, "%s is left as text for the node; did you mean var.%s?", text, root)
	} else if one && r.declares("local", root) {
		r.e.warn(x.SrcRange, "%s is left as text for the node; did you mean local.%s?", text, root)
	} else if !r.quoted && !ofNode(x.Traversal) {
		word := traversalText(x.Traversal)
		r.e.warn(x.SrcRange, "%s has no quotes and becomes the text %s: write %q", word, text, word)
	}
	return &hclsyntax.LiteralValueExpr{Val: cty.StringVal(text), SrcRange: x.SrcRange}
}

// declares reports whether scope ("var" or "local") has the name. Upper-case names are ignored, because such
// variables are often passed on as environment variables of the same name.
func (r *rewriter) declares(scope, name string) bool {
	for ctx := r.ctx; ctx != nil && name != strings.ToUpper(name); ctx = ctx.Parent() {
		if v, ok := ctx.Variables[scope]; ok {
			return v.Type().IsObjectType() && v.Type().HasAttribute(name)
		}
	}
	return false
}

// ofNode reports whether a reference is interpolated by the node at run time.
func ofNode(t hcl.Traversal) bool {
	root := t.RootName()
	return strings.HasPrefix(root, "NOMAD_") || len(t) > 1 && slices.Contains([]string{"attr", "node", "meta", "env", "device", "secret"}, root)
}

// misspelt maps common misspellings of var and local to the right word.
var misspelt = map[string]string{"vars": "var", "variable": "var", "variables": "var", "locals": "local"}

// check reports a reference to an unknown variable or local, with a clearer message than HCL's.
func (r *rewriter) check(x *hclsyntax.ScopeTraversalExpr, root string, scope cty.Value) {
	if root != "var" && root != "local" || len(x.Traversal) < 2 {
		return
	}
	step, ok := x.Traversal[1].(hcl.TraverseAttr)
	if !ok || !scope.Type().IsObjectType() || scope.Type().HasAttribute(step.Name) {
		return
	}
	names := seq.SortedKeys(scope.Type().AttributeTypes())
	what := map[string]string{"var": "variable", "local": "local value"}[root]
	r.e.diags.add(x.SrcRange, suggestion(step.Name, names), "there is no %s %q", what, step.Name)
}

// otherWords maps names that people often try to the argument that they mean.
var otherWords = map[string]string{"timeout": "max_run_duration"}

// suggestion is "did you mean "x"?" for the nearest of names, or "".
func suggestion(name string, names []string) string {
	best := otherWords[name]
	if !slices.Contains(names, best) {
		slices.Sort(names)
		best = typo.Closest(name, names, min(3, len(name)/2))
	}
	if best == "" {
		return ""
	}
	return "did you mean " + strconv.Quote(best) + "?"
}

// traversalText writes a reference as the node will read it.
func traversalText(t hcl.Traversal) string {
	var b strings.Builder
	for _, step := range t {
		switch s := step.(type) {
		case hcl.TraverseRoot:
			b.WriteString(s.Name)
		case hcl.TraverseAttr:
			b.WriteString("." + s.Name)
		case hcl.TraverseIndex:
			b.WriteString("[" + indexText(s.Key) + "]")
		}
	}
	return b.String()
}

func indexText(key cty.Value) string {
	if key.Type() == cty.String {
		return strconv.Quote(key.AsString())
	}
	return key.AsBigFloat().Text('f', -1)
}
