package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/steppe-project/steppe/internal/hcltree"
)

// field is one tagged field of a configuration type.
type field struct {
	kind   string       // attr, block
	typ    reflect.Type // the attribute's type, or the block's struct type
	many   bool         // the block may be repeated
	labels int          // the number of labels of a block
}

// fieldsOf returns the HCL fields of a configuration type. free is true for a type that accepts arbitrary content.
func fieldsOf(t reflect.Type) (fields map[string]field, free bool) {
	fields = map[string]field{}
	for i := range t.NumField() {
		name, kind, _ := strings.Cut(t.Field(i).Tag.Get("hcl"), ",")
		typ := t.Field(i).Type
		switch kind {
		case "remain":
			free = true
		case "optional":
			fields[name] = field{kind: "attr", typ: typ}
		case "block":
			f := field{kind: "block", many: typ.Kind() == reflect.Slice}
			if f.many {
				typ = typ.Elem()
			}
			f.typ = typ.Elem()
			for j := range f.typ.NumField() {
				if strings.HasSuffix(f.typ.Field(j).Tag.Get("hcl"), ",label") {
					f.labels++
				}
			}
			fields[name] = f
		}
	}
	return fields, free
}

// builder converts parsed items to an HCL 2 body with the shape of a configuration type.
type builder struct{ diags hcl.Diagnostics }

func (b *builder) body(items []*hcltree.Item, t reflect.Type, place hcl.Range) *hclsyntax.Body {
	out := &hclsyntax.Body{Attributes: hclsyntax.Attributes{}, SrcRange: place, EndRange: place}
	fields, free := fieldsOf(t)
	for i, it := range items {
		f, known := fields[it.Key]
		switch {
		case free || !known:
			b.asWritten(out, it)
		case f.kind == "attr" && f.typ.Kind() == reflect.Map:
			b.table(out, it)
		case f.kind == "attr":
			if !it.Block && len(it.Labels) == 0 {
				it.Value.Literal = weak(it.Value.Literal, f.typ)
			}
			b.asWritten(out, it)
		case f.many || firstOf(items, i):
			b.blocks(out, items[i:], f)
		}
	}
	return out
}

// firstOf reports whether an item is the first one with its key.
func firstOf(items []*hcltree.Item, i int) bool {
	return !slices.ContainsFunc(items[:i], func(it *hcltree.Item) bool { return it.Key == items[i].Key })
}

// asWritten adds an item to the body as a block or as an attribute, whichever form the file uses. If that form is wrong,
// decoding the body reports the error later.
func (b *builder) asWritten(out *hclsyntax.Body, it *hcltree.Item) {
	if it.Block || len(it.Labels) > 0 {
		inner := &hclsyntax.Body{Attributes: hclsyntax.Attributes{}, SrcRange: it.Value.Place, EndRange: it.Value.Place}
		for _, i := range it.Value.Object {
			b.asWritten(inner, i)
		}
		out.Blocks = append(out.Blocks, blockOf(it, it.Labels, inner))
		return
	}
	if was := out.Attributes[it.Key]; was != nil {
		place := it.Place
		b.diags = append(b.diags, &hcl.Diagnostic{
			Severity: hcl.DiagError, Summary: "Attribute redefined", Subject: &place,
			Detail: fmt.Sprintf("The argument %q was already set at %s. Each argument may be set only once.", it.Key, was.NameRange),
		})
		return
	}
	if it.Value.Literal != cty.NilVal && it.Value.Literal.IsNull() {
		return // null in JSON means not set
	}
	b.set(out, it, it.Value.Cty())
}

func (b *builder) set(out *hclsyntax.Body, it *hcltree.Item, v cty.Value) {
	out.Attributes[it.Key] = &hclsyntax.Attribute{
		Name: it.Key, NameRange: it.Place, EqualsRange: it.Place, SrcRange: hcl.RangeBetween(it.Place, it.Value.Place),
		Expr: &hclsyntax.LiteralValueExpr{Val: v, SrcRange: it.Value.Place},
	}
}

func blockOf(it *hcltree.Item, labels []hcltree.Label, body *hclsyntax.Body) *hclsyntax.Block {
	out := &hclsyntax.Block{
		Type: it.Key, TypeRange: it.Place, Body: body, OpenBraceRange: it.Value.Place, CloseBraceRange: it.Value.Place,
	}
	for _, l := range labels {
		out.Labels, out.LabelRanges = append(out.Labels, l.Text), append(out.LabelRanges, l.Place)
	}
	return out
}

// table adds a map attribute, whether it was written as an object, as a block, or as several of these.
func (b *builder) table(out *hclsyntax.Body, it *hcltree.Item) {
	objects := it.Value.Objects()
	if objects == nil || len(it.Labels) > 0 {
		b.asWritten(out, it)
		return
	}
	attrs := map[string]cty.Value{}
	if was := out.Attributes[it.Key]; was != nil {
		if e, ok := was.Expr.(*hclsyntax.LiteralValueExpr); ok && e.Val.Type().IsObjectType() {
			attrs = e.Val.AsValueMap()
		}
	}
	if attrs == nil {
		attrs = map[string]cty.Value{}
	}
	for _, o := range objects {
		for _, i := range o.Object {
			if v := i.Value.Cty(); len(i.Labels) == 0 && !v.IsNull() {
				attrs[i.Key] = v
			}
		}
	}
	b.set(out, it, cty.ObjectVal(attrs))
}

// blocks adds the blocks for items[0]. If that block may occur only once, all items with its key are merged into
// one.
func (b *builder) blocks(out *hclsyntax.Body, items []*hcltree.Item, f field) {
	first := items[0]
	if f.many {
		b.labelled(out, first, first.Labels, first.Value, f)
		return
	}
	var inner []*hcltree.Item
	for _, it := range items {
		if it.Key != first.Key {
			continue
		}
		objects := it.Value.Objects()
		if objects == nil || len(it.Labels) > 0 {
			b.asWritten(out, it)
			continue
		}
		for _, o := range objects {
			inner = over(inner, o.Object, f.typ)
		}
	}
	if inner != nil || first.Value.IsObject() {
		out.Blocks = append(out.Blocks, blockOf(first, nil, b.body(inner, f.typ, first.Value.Place)))
	}
}

// over merges the items of a later block into those of earlier blocks of the same type. Later attributes win.
func over(items, later []*hcltree.Item, t reflect.Type) []*hcltree.Item {
	fields, _ := fieldsOf(t)
	single := func(it *hcltree.Item) bool {
		f := fields[it.Key]
		return f.kind == "attr" && f.typ.Kind() != reflect.Map
	}
	replaced := map[string]bool{}
	for _, it := range later {
		replaced[it.Key] = single(it)
	}
	out := make([]*hcltree.Item, 0, len(items)+len(later))
	for _, it := range items {
		if !replaced[it.Key] {
			out = append(out, it)
		}
	}
	return append(out, later...)
}

// labelled adds the blocks for a value. Missing labels are taken from the keys of its nested objects.
func (b *builder) labelled(out *hclsyntax.Body, it *hcltree.Item, labels []hcltree.Label, v *hcltree.Value, f field) {
	objects := v.Objects()
	if objects == nil {
		b.asWritten(out, it)
		return
	}
	for _, o := range objects {
		if len(labels) >= f.labels {
			out.Blocks = append(out.Blocks, blockOf(it, labels, b.body(o.Object, f.typ, o.Place)))
			continue
		}
		if it.Block && len(labels) == 0 {
			b.asWritten(out, it) // the block is missing a label
			continue
		}
		for _, i := range o.Object {
			next := append(append([]hcltree.Label{}, labels...), hcltree.Label{Text: i.Key, Place: i.Place})
			b.labelled(out, it, append(next, i.Labels...), i.Value, f)
		}
	}
}

// weak converts 0 and 1 to a bool, as HCL 1 does. Other strings are converted when the body is decoded.
func weak(v cty.Value, t reflect.Type) cty.Value {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() != reflect.Bool || v == cty.NilVal || !v.IsKnown() || v.IsNull() {
		return v
	}
	switch {
	case v.RawEquals(cty.NumberIntVal(1)), v.RawEquals(cty.StringVal("1")):
		return cty.True
	case v.RawEquals(cty.NumberIntVal(0)), v.RawEquals(cty.StringVal("0")):
		return cty.False
	}
	return v
}
