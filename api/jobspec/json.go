package jobspec

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	hcljson "github.com/hashicorp/hcl/v2/json"
	"github.com/zclconf/go-cty/cty"

	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model"
)

// In HCL-JSON, blocks and arguments are both properties. This file uses the schema to convert them to the same
// syntax tree as native HCL, so that the rest of the parser handles only one form.

// jsonBody parses HCL-JSON. shape says which properties are blocks.
func (e *evaluator) jsonBody(src Source, shape *jsonShape) (*hclsyntax.Body, bool) {
	if at, deep := model.TooDeep(src.Data); deep || !json.Valid(src.Data) && rawDepth(src.Data) > model.MaxNesting {
		pos := positionAt(src.Data, at)
		e.diags.add(hcl.Range{Filename: src.Name, Start: pos, End: pos}, "", "the file nests deeper than %d levels", model.MaxNesting)
		return nil, false
	}
	top, diags := hcljson.ParseExpression(src.Data, src.Name)
	if diags.HasErrors() {
		e.diags.addHCL(textfile.Explain(src.Name, src.Data, diags))
		return nil, false
	}
	c := &jsonConverter{e: e}
	start := hcl.Range{Filename: src.Name, Start: hcl.InitialPos, End: hcl.InitialPos}
	body := &hclsyntax.Body{Attributes: hclsyntax.Attributes{}, SrcRange: start, EndRange: start}
	pairs, _ := hcl.ExprMap(top)
	for _, pair := range pairs {
		c.property(body, textOf(pair.Key), pair.Value, pair.Key.Range(), shape)
	}
	return body, true
}

// textOf returns a JSON string as written; "" for other values.
func textOf(expr hcl.Expression) string {
	v, diags := expr.Value(nil)
	if diags.HasErrors() || v.IsNull() || v.Type() != cty.String {
		return ""
	}
	return v.AsString()
}

// rawDepth returns the deepest nesting of brackets, counting those inside strings too.
func rawDepth(data []byte) int {
	depth, deepest := 0, 0
	for _, c := range data {
		switch c {
		case '{', '[':
			depth++
			deepest = max(deepest, depth)
		case '}', ']':
			depth--
		}
	}
	return deepest
}

// comment is the name of the property that HCL-JSON treats as a comment and ignores.
const comment = "//"

// jsonShape is the part of a schema that is needed to convert HCL-JSON.
type jsonShape struct {
	labels int
	blocks func(name string) *jsonShape // returns nil if the property is an argument
	// labelled gives the shape of a body that depends on its label.
	labelled func(label string) *jsonShape
	code     string // the argument whose string is code, not a template
	isMap    bool   // may be written as a block or as an argument, like env and meta
	free     bool   // has no schema, like config
}

func shapeOf(s *block) *jsonShape {
	shape := &jsonShape{}
	if s.label != "" {
		shape.labels = 1
	}
	shape.blocks = func(name string) *jsonShape {
		switch f := s.fields[name]; {
		case name == "dynamic":
			return dynamicShape(shape)
		case f == nil:
		case f.kind.isBlock():
			return shapeOf(f.block)
		case f.json == "Policy":
			return policyShape(0)
		case f.kind == kindAnyMap:
			return freeShape(true)
		case f.kind.isMap():
			return &jsonShape{blocks: noBlocks, isMap: true}
		}
		return nil
	}
	return shape
}

// freeShape returns the shape of a schemaless block, or of a possible block nested in one.
func freeShape(outermost bool) *jsonShape {
	shape := &jsonShape{isMap: outermost, free: true}
	shape.blocks = func(name string) *jsonShape {
		if name == "dynamic" {
			return dynamicShape(shape)
		}
		return freeShape(false)
	}
	return shape
}

// policyShape returns the shape of a scaling policy, or of one of the labelled blocks that autoscalers read in it.
func policyShape(labels int) *jsonShape {
	shape := &jsonShape{labels: labels, isMap: labels == 0, free: true}
	shape.blocks = func(name string) *jsonShape {
		if name == "check" || name == "strategy" || name == "target" {
			return policyShape(1)
		}
		return freeShape(false).blocks(name)
	}
	return shape
}

// dynamicShape returns the shape of a dynamic block in parent. Its label determines the shape of its content.
func dynamicShape(parent *jsonShape) *jsonShape {
	return &jsonShape{labels: 1, labelled: func(label string) *jsonShape {
		content := plainShape
		if made := parent.blocks(label); made != nil && made.blocks != nil {
			content = &jsonShape{blocks: made.blocks}
		}
		return &jsonShape{labels: 1, code: "iterator", blocks: func(name string) *jsonShape {
			if name == "content" {
				return content
			}
			return nil
		}}
	}}
}

// isBlock reports whether an ambiguous value is a block rather than an argument. HCL-to-JSON converters write
// every block as a list of objects.
func (s *jsonShape) isBlock(expr hcl.Expression) bool {
	if !s.isMap && !s.free {
		return true
	}
	if s.labels > 0 { // a labelled block is an object that maps each label to a list of bodies
		pairs, _ := hcl.ExprMap(expr)
		return len(pairs) > 0 && !slices.ContainsFunc(pairs, func(p hcl.KeyValuePair) bool { return !isList(p.Value) })
	}
	return s.isMap && isList(expr) || s.free && hasProperty(expr, "for_each") && hasProperty(expr, "dynamic")
}

func isList(expr hcl.Expression) bool {
	_, diags := hcl.ExprList(expr)
	return !diags.HasErrors()
}

// hasProperty reports whether a value has a property of that name, at any depth.
func hasProperty(expr hcl.Expression, name string) bool {
	list, _ := hcl.ExprList(expr)
	pairs, _ := hcl.ExprMap(expr)
	return slices.ContainsFunc(list, func(e hcl.Expression) bool { return hasProperty(e, name) }) ||
		slices.ContainsFunc(pairs, func(p hcl.KeyValuePair) bool { return textOf(p.Key) == name || hasProperty(p.Value, name) })
}

var (
	noBlocks   = func(string) *jsonShape { return nil }
	plainShape = &jsonShape{blocks: noBlocks}
	fileShape  = &jsonShape{blocks: func(name string) *jsonShape {
		switch name {
		case "job":
			return shapeOf(jobBlock())
		case "variables", "locals":
			return plainShape
		case "variable":
			return &jsonShape{labels: 1, code: "type", blocks: func(name string) *jsonShape {
				if name == "validation" {
					return plainShape
				}
				return nil
			}}
		}
		return nil
	}}
)

type jsonConverter struct{ e *evaluator }

func (c *jsonConverter) property(body *hclsyntax.Body, name string, expr hcl.Expression, nameAt hcl.Range, shape *jsonShape) {
	if name == comment {
		return
	}
	inner := shape.blocks(name)
	if inner != nil && inner.isBlock(expr) {
		c.blocks(body, name, expr, nameAt, inner, nil, nil)
		return
	}
	if _, twice := body.Attributes[name]; twice {
		c.e.diags.add(nameAt, "", "the argument %q is set twice", name)
		return
	}
	x := c.expression(expr)
	if object, ok := x.(*hclsyntax.ObjectConsExpr); ok && inner != nil && inner.isMap {
		object.Items = slices.DeleteFunc(object.Items, func(i hclsyntax.ObjectConsItem) bool { return literalKey(i.KeyExpr) == comment })
	}
	if name != "" && name == shape.code {
		x = c.bare(expr, x)
	}
	body.Attributes[name] = &hclsyntax.Attribute{
		Name: name, Expr: x, SrcRange: hcl.RangeBetween(nameAt, expr.Range()), NameRange: nameAt, EqualsRange: nameAt,
	}
}

// bare reads an argument whose string is code: a type, an iterator's name.
func (c *jsonConverter) bare(expr hcl.Expression, otherwise hclsyntax.Expression) hclsyntax.Expression {
	code := textOf(expr)
	if inner, wrapped := strings.CutPrefix(code, "${"); wrapped { // HCL-to-JSON converters wrap every expression like this
		code = strings.TrimSuffix(inner, "}")
	}
	if !c.e.scan([]byte(code), expr.Range().Filename, hclsyntax.LexExpression) {
		return otherwise
	}
	x, diags := hclsyntax.ParseExpression([]byte(code), expr.Range().Filename, expr.Range().Start)
	if diags.HasErrors() {
		return otherwise
	}
	if _, isCall := x.(*hclsyntax.FunctionCallExpr); !isCall && hcl.ExprAsKeyword(x) == "" {
		return otherwise
	}
	return x
}

// blocks converts a JSON property to one or more blocks. The outer levels of its value are the block's labels.
func (c *jsonConverter) blocks(body *hclsyntax.Body, name string, expr hcl.Expression, at hcl.Range, shape *jsonShape, labels []string, labelAt []hcl.Range) {
	if list, diags := hcl.ExprList(expr); !diags.HasErrors() {
		for _, e := range list {
			c.blocks(body, name, e, at, shape, labels, labelAt)
		}
		return
	}
	pairs, diags := hcl.ExprMap(expr)
	if diags.HasErrors() {
		if v, _ := expr.Value(nil); !v.IsNull() { // null means that the block is absent
			c.e.diags.add(expr.Range(), "", "the block %q must be an object", name)
		}
		return
	}
	if shape.labelled != nil && len(labels) > 0 {
		shape = shape.labelled(labels[0])
	}
	block := &hclsyntax.Block{
		Type: name, Labels: labels, LabelRanges: labelAt, TypeRange: at, OpenBraceRange: expr.Range(), CloseBraceRange: expr.Range(),
		Body: &hclsyntax.Body{Attributes: hclsyntax.Attributes{}, SrcRange: expr.Range(), EndRange: expr.Range()},
	}
	for _, pair := range pairs {
		key := textOf(pair.Key)
		if key == comment {
			continue
		}
		if len(labels) < shape.labels {
			c.blocks(body, name, pair.Value, at, shape, append(slices.Clone(labels), key), append(slices.Clone(labelAt), pair.Key.Range()))
			continue
		}
		c.property(block.Body, key, pair.Value, pair.Key.Range(), shape)
	}
	if len(labels) == shape.labels {
		body.Blocks = append(body.Blocks, block)
	}
}

// expression turns a JSON value into an expression; strings are templates.
func (c *jsonConverter) expression(expr hcl.Expression) hclsyntax.Expression {
	at := expr.Range()
	if list, diags := hcl.ExprList(expr); !diags.HasErrors() {
		out := &hclsyntax.TupleConsExpr{SrcRange: at, OpenRange: at}
		for _, e := range list {
			out.Exprs = append(out.Exprs, c.expression(e))
		}
		return out
	}
	if pairs, diags := hcl.ExprMap(expr); !diags.HasErrors() {
		out := &hclsyntax.ObjectConsExpr{SrcRange: at, OpenRange: at}
		for _, pair := range pairs {
			out.Items = append(out.Items, hclsyntax.ObjectConsItem{KeyExpr: c.expression(pair.Key), ValueExpr: c.expression(pair.Value)})
		}
		return out
	}
	v, diags := expr.Value(nil)
	if diags.HasErrors() {
		c.e.diags.addHCL(diags)
	}
	if v.IsNull() || v.Type() != cty.String || !v.IsKnown() {
		return &hclsyntax.LiteralValueExpr{Val: v, SrcRange: at}
	}
	text := []byte(v.AsString())
	if !c.e.scan(text, at.Filename, hclsyntax.LexTemplate) {
		return &hclsyntax.LiteralValueExpr{Val: v, SrcRange: at}
	}
	start := at.Start
	start.Byte, start.Column = start.Byte+1, start.Column+1 // after the quote
	x, diags := hclsyntax.ParseTemplate(text, at.Filename, start)
	c.e.diags.addHCL(diags)
	if x == nil {
		return &hclsyntax.LiteralValueExpr{Val: v, SrcRange: at}
	}
	return x
}
