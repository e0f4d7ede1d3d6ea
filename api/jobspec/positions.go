package jobspec

import (
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Range is a place in a file; lines and columns count from 1, columns in
// characters. The end is exclusive.
type Range struct {
	Filename           string
	Line, Column       int
	EndLine, EndColumn int
	StartByte, EndByte int
}

// Positions maps the path in a validation problem to its location in the job file.
type Positions struct {
	ranges  map[string]hcl.Range
	aliases map[string]hcl.Range // alternative paths that validation problems may use for a location
	sources *sources
}

func (p Positions) set(path model.Path, at hcl.Range) { p.ranges[string(path)] = at }

// alias records an alternative path for a location, unless that path already has one.
func (p Positions) alias(path model.Path, at hcl.Range) {
	if _, known := p.aliases[string(path)]; !known && len(p.aliases) < maxAliasCount && len(path) < maxAliasPath {
		p.aliases[string(path)] = at
	}
}

// Limits on the recorded aliases. Beyond them, a problem is reported at the enclosing block.
const (
	maxAliasCount = 50_000
	maxAliasPath  = 512
)

// elements records the locations of the elements of a map or list literal.
func (p Positions) elements(path model.Path, expr hclsyntax.Expression) {
	if len(path) >= maxAliasPath {
		return
	}
	switch x := expr.(type) {
	case *hclsyntax.ObjectConsExpr:
		for _, item := range x.Items {
			if key := literalKey(item.KeyExpr); key != "" {
				p.alias(path.Key(key), item.ValueExpr.Range())
				p.elements(path.Key(key), item.ValueExpr)
			}
		}
	case *hclsyntax.TupleConsExpr:
		for i, e := range x.Exprs {
			p.alias(path.Occurrence(i+1), e.Range())
			p.elements(path.Occurrence(i+1), e)
		}
	}
}

// literalKey returns a map key if it is a literal that needs no evaluation, and "" otherwise.
func literalKey(expr hclsyntax.Expression) string {
	if k, ok := expr.(*hclsyntax.ObjectConsKeyExpr); ok {
		expr = k.Wrapped
	}
	if t, ok := expr.(*hclsyntax.TemplateExpr); ok && t.IsStringLiteral() {
		return textOf(t)
	}
	return hcl.ExprAsKeyword(expr)
}

// inherited matches the path of a block that a task or group may have inherited, and captures the parts before and
// after that task or group.
var inherited = lazy.Regexp(`^(.*)\.(?:task|group)\["(?:[^"\\]|\\.)*"\](\.(?:vault|secret|restart|update|migrate|reschedule)\b.*)$`)

// written returns the location at which the file sets a path, directly or in a block that it is inherited from.
func (p Positions) written(path string) (hcl.Range, bool) {
	if at, ok := p.ranges[path]; ok {
		return at, true
	}
	if at, ok := p.aliases[path]; ok {
		return at, true
	}
	if m := inherited().FindStringSubmatch(path); m != nil {
		return p.written(m[1] + m[2])
	}
	return hcl.Range{}, false
}

// Find returns the source location of a path, or of the nearest enclosing block.
func (p Positions) Find(path string) (Range, bool) {
	at, ok := p.find(path)
	return Range{
		Filename: at.Filename, Line: at.Start.Line, Column: at.Start.Column, EndLine: at.End.Line, EndColumn: at.End.Column,
		StartByte: at.Start.Byte, EndByte: at.End.Byte,
	}, ok
}

// Has reports whether the file sets exactly this path.
func (p Positions) Has(path string) bool {
	_, ok := p.ranges[path]
	return ok
}

func (p Positions) find(path string) (hcl.Range, bool) {
	for path != "" {
		if at, ok := p.written(path); ok {
			return at, true
		}
		path = path[:max(0, strings.LastIndexAny(path, ".[#"))]
	}
	return hcl.Range{}, false
}

// Annotate combines problems into one error (model.CodeInvalid), in file order, each with its location, source
// line and marker. It returns nil if there are none.
func (p Positions) Annotate(problems []model.Problem) error {
	if len(problems) == 0 {
		return nil
	}
	d := &diagnostics{}
	for _, problem := range problems {
		at, ok := p.find(problem.Path)
		message := problem.Message
		if _, exact := p.written(problem.Path); !exact || !ok {
			message = model.Problem{Path: problem.Path, Message: problem.Message}.String()
		} else if name := attributeOf(problem.Path); name != "" && !strings.Contains(message, name) {
			message = name + ": " + message
		}
		d.add(at, problem.Hint, "%s", message)
	}
	return d.err(p.sources)
}

// attributeOf returns the last element of a path, if that element names an argument rather than a block.
func attributeOf(path string) string {
	name := path[strings.LastIndexByte(path, '.')+1:]
	if strings.ContainsAny(name, "[]#") {
		return ""
	}
	return name
}

// Paths returns all paths that have a source location, sorted.
func (p Positions) Paths() []string { return seq.SortedKeys(p.ranges) }
