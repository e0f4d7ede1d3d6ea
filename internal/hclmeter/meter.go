// Package hclmeter parses and evaluates untrusted HCL within limits on memory and time. A few lines of HCL can double a value
// sixty times, or loop for a day.
//
// Every expression's result is checked, so no value exceeds the limits, and the next expression can exceed them only by a small
// factor. Functions that can produce larger results check their arguments first: see Guard.
//
// Example:
//
//	meter := hclmeter.New()
//	value, diags := meter.Evaluate(expr, ctx)
package hclmeter

import (
	"fmt"
	"time"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
)

// Limits of one value, and of all arguments of one call together. A value that is used twice counts twice.
const (
	MaxElements  = 200_000
	MaxTextBytes = 16 << 20
)

// Limits on the total work of one Meter.
const (
	// MaxTime is checked between expressions, so a single call of a function can take longer.
	MaxTime       = 3 * time.Second
	maxSteps      = 500_000
	maxTotalBytes = 64 << 20
	elementBytes  = 32 // size charged for each element of a collection
)

// Meter evaluates the expressions of one file. It is not safe for concurrent use.
type Meter struct {
	// Calling, if set, is called with the innermost HCL function call whenever that changes, and with "" when
	// there is none.
	Calling func(call string)

	call     string
	now      func() time.Time
	deadline time.Time
	steps    int
	bytes    int
	// arguments is the size of the innermost call's arguments evaluated so far.
	arguments Size
	// fault is the first limit that was reached. It is sticky, so that HCL's try() and can() do not hide it.
	fault *hcl.Diagnostic
}

// New returns a Meter. Its time limit starts when it evaluates its first expression.
func New() *Meter { return &Meter{now: time.Now} }

// Fault is the limit that was reached, or nil. Every later evaluation fails with it.
func (m *Meter) Fault() *hcl.Diagnostic { return m.fault }

// Evaluate evaluates an expression whose result the caller keeps. It changes the tree in place.
func (m *Meter) Evaluate(expr hclsyntax.Expression, ctx *hcl.EvalContext) (cty.Value, hcl.Diagnostics) {
	return m.wrap(expr, asResult).Value(ctx)
}

// Body wraps all attribute expressions of a body and its blocks so that they count against the limits. It is for decoders that
// evaluate the expressions themselves.
func (m *Meter) Body(body *hclsyntax.Body) {
	for _, attribute := range body.Attributes {
		attribute.Expr = m.wrap(attribute.Expr, asResult)
	}
	for _, block := range body.Blocks {
		m.Body(block.Body)
	}
}

// use says what happens to the value of an expression.
type use int

const (
	asPart     use = iota
	asOperand      // used in arithmetic, which converts a string to a number
	asArgument     // passed to a function
	asResult
)

// metered is an expression that counts against the limits.
type metered struct {
	hclsyntax.Expression
	meter *Meter
	use   use
}

// IsMetered tells whether a Meter has prepared the expression, and with it all of its parts.
func IsMetered(expr hclsyntax.Expression) bool {
	_, ok := expr.(*metered)
	return ok
}

func (m *Meter) wrap(expr hclsyntax.Expression, u use) hclsyntax.Expression {
	partUse := asPart
	switch x := expr.(type) {
	case *metered, *hclsyntax.AnonSymbolExpr:
		return expr
	case *hclsyntax.LiteralValueExpr:
		if x.Val.Type() != cty.Number && u == asPart {
			return expr
		}
	case *hclsyntax.FunctionCallExpr:
		partUse = asArgument
	case *hclsyntax.UnaryOpExpr:
		partUse = asOperand
	case *hclsyntax.BinaryOpExpr:
		if x.Op != hclsyntax.OpEqual && x.Op != hclsyntax.OpNotEqual {
			partUse = asOperand
		}
	}
	for _, part := range Parts(expr) {
		*part = m.wrap(*part, partUse)
	}
	return &metered{Expression: expr, meter: m, use: u}
}

// UnwrapExpression lets the static analysis of HCL see the expression itself.
func (x *metered) UnwrapExpression() hcl.Expression { return x.Expression }

// Value evaluates the expression unless a limit is reached.
func (x *metered) Value(ctx *hcl.EvalContext) (cty.Value, hcl.Diagnostics) {
	m := x.meter
	m.step(x.Range())
	if m.fault != nil {
		return cty.DynamicVal, hcl.Diagnostics{m.fault}
	}
	outer := m.arguments
	m.arguments = Size{}
	value, diags := m.value(x.Expression, ctx)
	m.arguments = outer
	if m.fault == nil {
		m.check(x, value)
	}
	if m.fault != nil {
		return cty.DynamicVal, hcl.Diagnostics{m.fault}
	}
	return value, diags
}

// value evaluates an expression. It checks the time after a function call, so that the error names that call and
// not the next expression.
func (m *Meter) value(expr hclsyntax.Expression, ctx *hcl.EvalContext) (cty.Value, hcl.Diagnostics) {
	call, ok := expr.(*hclsyntax.FunctionCallExpr)
	if !ok {
		return expr.Value(ctx)
	}
	if m.Calling != nil {
		defer m.announce(m.call)
		at := call.NameRange
		m.announce(fmt.Sprintf("%s() at %s:%d:%d", call.Name, at.Filename, at.Start.Line, at.Start.Column))
	}
	value, diags := call.Value(ctx)
	if m.now().After(m.deadline) {
		m.fail(call.Range(), tooMuch, "The expressions take longer than %s, and the time ran out in %s(). Give it less, or compute the value beforehand.",
			MaxTime, call.Name)
	}
	return value, diags
}

func (m *Meter) announce(call string) {
	m.call = call
	m.Calling(call)
}

func (m *Meter) step(at hcl.Range) {
	now := m.now()
	if m.steps == 0 {
		m.deadline = now.Add(MaxTime)
	}
	m.steps++
	switch {
	case m.steps > maxSteps:
		m.fail(at, tooMuch, "The limit is %d expressions, and each pass of a loop counts. Make the loops smaller.", maxSteps)
	case now.After(m.deadline):
		m.fail(at, tooMuch, "The expressions take longer than %s. Make the loops smaller, or compute the value beforehand.", MaxTime)
	}
}

const tooMuch = "Too much to evaluate"

// check counts a value against the limits. It walks the whole value only for expressions that build it, pass it to
// a function or return it.
func (m *Meter) check(x *metered, value cty.Value) {
	size := shallowSize(value)
	m.bytes += size.bytes()
	if x.use == asArgument || x.use == asResult || builds(x.Expression) {
		size = SizeOf(value)
	}
	switch x.use {
	case asArgument:
		m.arguments = m.arguments.Plus(size)
		size = m.arguments
	case asResult:
		m.bytes += size.bytes()
	case asOperand:
		size.OutOfRange = size.OutOfRange || TextOutOfRange(value)
	}
	at := x.Range()
	switch {
	case size.OutOfRange:
		m.fail(at, "Number out of range", "The number is too large or too small.")
	case size.Elements > MaxElements:
		m.fail(at, tooMuch, "The value has more than %d elements.", MaxElements)
	case size.TextBytes > MaxTextBytes:
		m.fail(at, tooMuch, "The value has more than %d MiB of text.", MaxTextBytes>>20)
	case m.bytes > maxTotalBytes:
		m.fail(at, tooMuch, "The expressions produce more than %d MiB together.", maxTotalBytes>>20)
	}
}

func (m *Meter) fail(at hcl.Range, summary, format string, args ...any) {
	if m.fault == nil {
		m.fault = &hcl.Diagnostic{Severity: hcl.DiagError, Summary: summary, Detail: fmt.Sprintf(format, args...), Subject: &at}
	}
}

// builds tells whether an expression can make a value that is larger than each of its parts.
func builds(expr hclsyntax.Expression) bool {
	switch expr.(type) {
	case *hclsyntax.TupleConsExpr, *hclsyntax.ObjectConsExpr, *hclsyntax.ForExpr, *hclsyntax.FunctionCallExpr:
		return true
	}
	return false
}
