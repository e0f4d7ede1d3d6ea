package hcltree

import (
	"fmt"
	"math/big"
	"strings"

	hcl1 "github.com/hashicorp/hcl"
	"github.com/hashicorp/hcl/hcl/ast"
	"github.com/hashicorp/hcl/hcl/parser"
	"github.com/hashicorp/hcl/hcl/token"
	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/hashicorp/hcl/v2/json"
	"github.com/zclconf/go-cty/cty"

	"github.com/steppe-project/steppe/internal/hclmeter"
	"github.com/steppe-project/steppe/internal/textfile"
)

// Read parses a file as JSON if its name ends in .json, and otherwise as HCL 1, falling back to HCL 2. If both
// fail, it returns the error of the parser that got further.
func Read(path string, src []byte) ([]*Item, hcl.Diagnostics) {
	if strings.HasSuffix(path, ".json") {
		return ReadJSON(path, src)
	}
	if textfile.IsJSON(src) { // HCL 1 reads JSON too, but without line numbers
		if items, diags := ReadJSON(path, src); !diags.HasErrors() {
			return items, nil
		}
	}
	items, old := ReadOld(path, src)
	if old == nil {
		return items, nil
	}
	file, diags := hclmeter.ParseConfig(hclmeter.EndHeredoc(src), path, hcl.InitialPos)
	if !diags.HasErrors() {
		return readBody(file.Body.(*hclsyntax.Body))
	}
	for _, d := range diags {
		if strings.HasPrefix(d.Summary, "Unclosed") { // prefer this error: HCL 1 reports only an unexpected end of file
			return nil, hcl.Diagnostics{d}
		}
	}
	if first := diags[0].Subject; first == nil || first.Start.Line < old.Subject.Start.Line {
		return nil, hcl.Diagnostics{old}
	}
	return nil, diags
}

// ReadJSON parses JSON.
func ReadJSON(path string, src []byte) ([]*Item, hcl.Diagnostics) {
	top, diags := json.ParseExpression(src, path)
	if diags.HasErrors() {
		return nil, diags
	}
	v, diags := readExpr(top)
	if !v.IsObject() {
		return nil, hcl.Diagnostics{oldFault(path, token.Pos{}, "the file is not a JSON object")}
	}
	return v.Object, diags
}

// readBody reads HCL 2.
func readBody(body *hclsyntax.Body) ([]*Item, hcl.Diagnostics) {
	var out []*Item
	var diags hcl.Diagnostics
	for name, a := range body.Attributes {
		v, d := readExpr(a.Expr)
		diags = append(diags, d...)
		out = append(out, &Item{Key: name, Place: a.NameRange, Value: v})
	}
	for _, b := range body.Blocks {
		inner, d := readBody(b.Body)
		diags = append(diags, d...)
		it := &Item{Key: b.Type, Place: b.TypeRange, Block: true, Value: &Value{Place: b.DefRange(), Object: inner}}
		for i, l := range b.Labels {
			it.Labels = append(it.Labels, Label{l, b.LabelRanges[i]})
		}
		out = append(out, it)
	}
	return out, diags
}

// readExpr reads a value of HCL 2 or JSON. It never returns nil.
func readExpr(e hcl.Expression) (*Value, hcl.Diagnostics) {
	out := &Value{Place: e.Range()}
	var diags hcl.Diagnostics
	if pairs, d := hcl.ExprMap(e); !d.HasErrors() {
		for _, p := range pairs {
			k, d := p.Key.Value(nil)
			diags = append(diags, d...)
			v, d := readExpr(p.Value)
			diags = append(diags, d...)
			if k.IsKnown() && !k.IsNull() && k.Type() == cty.String && k.AsString() != "//" { // a comment in JSON
				out.Object = append(out.Object, &Item{Key: k.AsString(), Place: p.Key.Range(), Value: v})
			}
		}
		return out, diags
	}
	if list, d := hcl.ExprList(e); !d.HasErrors() {
		out.IsList = true
		for _, elem := range list {
			v, d := readExpr(elem)
			diags = append(diags, d...)
			out.List = append(out.List, v)
		}
		return out, diags
	}
	out.Literal, diags = e.Value(nil)
	if diags.HasErrors() || out.Literal == cty.NilVal {
		out.Literal = cty.DynamicVal
	}
	return out, diags
}

// ReadOld parses HCL 1. fault is the syntax error, if any.
func ReadOld(path string, src []byte) (items []*Item, fault *hcl.Diagnostic) {
	defer func() {
		if r := recover(); r != nil { // the HCL 1 parser panics on some invalid input
			items = nil
			fault = oldFault(path, token.Pos{Line: 1, Column: 1}, fmt.Sprint(r))
		}
	}()
	file, err := hcl1.ParseBytes(hclmeter.EndHeredoc(src))
	if err != nil {
		if at, ok := err.(*parser.PosError); ok {
			return nil, oldFault(path, at.Pos, at.Err.Error())
		}
		return nil, oldFault(path, token.Pos{Line: 1, Column: 1}, err.Error())
	}
	r := &oldReader{path: path}
	list, ok := file.Node.(*ast.ObjectList)
	if !ok {
		return nil, oldFault(path, token.Pos{Line: 1, Column: 1}, "the file is not a list of attributes and blocks")
	}
	items = r.items(list)
	return items, r.fault
}

func oldFault(path string, at token.Pos, text string) *hcl.Diagnostic {
	place := hcl.Range{Filename: path, Start: oldPos(at), End: oldPos(at)}
	return &hcl.Diagnostic{Severity: hcl.DiagError, Summary: "Invalid configuration syntax", Detail: text, Subject: &place}
}

func oldPos(p token.Pos) hcl.Pos {
	return hcl.Pos{Line: max(p.Line, 1), Column: max(p.Column, 1), Byte: p.Offset}
}

// oldReader turns the syntax tree of HCL 1 into items.
type oldReader struct {
	path  string
	fault *hcl.Diagnostic // the first error
}

func (r *oldReader) place(at token.Pos, text string) hcl.Range {
	start := oldPos(at)
	text, _, _ = strings.Cut(text, "\n")
	end := start
	end.Column += len(text)
	end.Byte += len(text)
	return hcl.Range{Filename: r.path, Start: start, End: end}
}

func (r *oldReader) items(list *ast.ObjectList) []*Item {
	var out []*Item
	for _, o := range list.Items {
		if len(o.Keys) == 0 {
			continue
		}
		key := o.Keys[0].Token
		it := &Item{Key: keyText(key), Place: r.place(key.Pos, key.Text), Block: !o.Assign.IsValid(), Value: r.value(o.Val)}
		for _, k := range o.Keys[1:] {
			it.Labels = append(it.Labels, Label{keyText(k.Token), r.place(k.Token.Pos, k.Token.Text)})
		}
		out = append(out, it)
	}
	return out
}

func keyText(t token.Token) string {
	if s, ok := t.Value().(string); ok {
		return s
	}
	return t.Text
}

func (r *oldReader) value(n ast.Node) *Value {
	switch n := n.(type) {
	case *ast.ObjectType:
		return &Value{Place: r.place(n.Pos(), "{"), Object: r.items(n.List)}
	case *ast.ListType:
		out := &Value{Place: r.place(n.Pos(), "["), IsList: true}
		for _, e := range n.List {
			out.List = append(out.List, r.value(e))
		}
		return out
	case *ast.LiteralType:
		return &Value{Place: r.place(n.Pos(), n.Token.Text), Literal: r.literal(n.Token)}
	}
	if r.fault == nil {
		r.fault = oldFault(r.path, n.Pos(), "not a value")
	}
	return &Value{Place: r.place(n.Pos(), ""), Literal: cty.DynamicVal}
}

func (r *oldReader) literal(t token.Token) cty.Value {
	switch t.Type {
	case token.BOOL:
		return cty.BoolVal(t.Text == "true")
	case token.STRING, token.HEREDOC:
		if s, ok := t.Value().(string); ok {
			return cty.StringVal(s)
		}
	case token.NUMBER:
		if n, ok := new(big.Int).SetString(t.Text, 0); ok {
			return cty.NumberVal(new(big.Float).SetInt(n))
		}
	case token.FLOAT:
		if v, err := cty.ParseNumberVal(t.Text); err == nil {
			return v
		}
	}
	if r.fault == nil {
		r.fault = oldFault(r.path, t.Pos, fmt.Sprintf("%q is not a value", t.Text))
	}
	return cty.DynamicVal
}
