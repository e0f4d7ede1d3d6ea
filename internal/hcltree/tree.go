// Package hcltree parses HCL 1, HCL 2 or JSON into one tree of items with their places. Existing agent, policy and
// volume files are HCL 1, which does not distinguish blocks from attributes, so their readers work on this tree.
package hcltree

import (
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"

	"github.com/steppe-project/steppe/internal/seq"
)

// Item is "key = value", or "key "label" { ... }".
type Item struct {
	Key    string
	Place  hcl.Range // position of the key
	Labels []Label
	Block  bool // written without an equals sign
	Value  *Value
}

// Label is a name between a block's type and its body.
type Label struct {
	Text  string
	Place hcl.Range
}

// Value is a literal, a list or an object, in that order of precedence.
type Value struct {
	Place   hcl.Range
	Literal cty.Value // cty.NilVal for a list or an object
	List    []*Value
	Object  []*Item
	IsList  bool
}

// IsObject tells whether the value is an object.
func (v *Value) IsObject() bool { return v.Literal == cty.NilVal && !v.IsList }

// Objects returns the value itself if it is an object, or its elements if it is a list of objects. Otherwise it returns nil.
func (v *Value) Objects() []*Value {
	switch {
	case v.IsObject():
		return []*Value{v}
	case !v.IsList, slices.ContainsFunc(v.List, func(e *Value) bool { return !e.IsObject() }):
		return nil
	}
	return v.List
}

// Cty converts the value to a cty.Value. If a key is repeated, its last value wins.
func (v *Value) Cty() cty.Value {
	switch {
	case v.Literal != cty.NilVal:
		return v.Literal
	case v.IsList:
		return cty.TupleVal(seq.Map(v.List, (*Value).Cty))
	}
	attrs := make(map[string]cty.Value, len(v.Object))
	for _, it := range v.Object {
		val := it.Value.Cty()
		for i := len(it.Labels) - 1; i >= 0; i-- {
			val = cty.ObjectVal(map[string]cty.Value{it.Labels[i].Text: val})
		}
		attrs[it.Key] = val
	}
	return cty.ObjectVal(attrs)
}
