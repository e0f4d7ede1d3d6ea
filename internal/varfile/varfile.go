// Package varfile reads and writes the file of a variable, for steppe var and steppe apply.
package varfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/gohcl"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"
	"golang.org/x/text/unicode/norm"

	"github.com/steppe-project/steppe/internal/hclmeter"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model"
)

// notComposed is the explanation for refusing a value in HCL: HCL applies Unicode normalization to strings, which would change
// the value's bytes.
const notComposed = "has combining characters, which HCL would change"

// WriteHCL writes a variable's file. It quotes every key, because a first key "for" would begin a loop.
func WriteHCL(w io.Writer, v *model.Variable) error {
	f := hclwrite.NewEmptyFile()
	gohcl.EncodeIntoBody(&hclSpec{v.Namespace, v.Path, v.CreateIndex, v.ModifyIndex, v.CreateTime, v.ModifyTime}, f.Body())
	text := append(f.Bytes(), "\nitems = {\n"...)
	for _, key := range slices.Sorted(maps.Keys(v.Items)) {
		if !norm.NFC.IsNormalString(key + " " + v.Items[key]) {
			return model.Errorf(model.CodeInvalid, "item %q %s: use -out json", key, notComposed)
		}
		text = fmt.Appendf(text, "  %s = %s\n", quote(key), quote(v.Items[key]))
	}
	_, err := w.Write(append(text, "}\n"...))
	return err
}

// quote writes an HCL string. HCL misreads the escapes $${ and %%{ after another $ or %, so that character is written
// as a Unicode escape.
func quote(text string) string {
	return strings.NewReplacer("$$${", `\u0024$${`, "%%%{", `\u0025%%{`).Replace(string(hclwrite.TokensForValue(cty.StringVal(text)).Bytes()))
}

// hclSpec is a variable's file without its items, which are a block or an object.
type hclSpec struct {
	Namespace   string `hcl:"namespace,optional"`
	Path        string `hcl:"path,optional"`
	CreateIndex uint64 `hcl:"create_index,optional"`
	ModifyIndex uint64 `hcl:"modify_index,optional"`
	CreateTime  int64  `hcl:"create_time,optional"`
	ModifyTime  int64  `hcl:"modify_time,optional"`
}

// Parse reads a variable's file. format may be "".
func Parse(name string, src []byte, format string) (*model.Variable, error) {
	if name == "-" {
		name = "standard input"
	}
	src, err := textfile.Decode(name, src)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "%w", err)
	}
	if len(bytes.TrimSpace(src)) == 0 {
		return nil, model.Errorf(model.CodeInvalid, "%s is empty", name)
	}
	if format == "json" || format == "" && textfile.IsJSON(src) {
		return parseJSON(name, src)
	}
	src = hclmeter.EndHeredoc(src)
	tokens, _ := hclsyntax.LexConfig(src, name, hcl.InitialPos) // the parser reports any errors
	for _, t := range tokens {
		if t.Type != hclsyntax.TokenComment && !norm.NFC.IsNormal(t.Bytes) {
			return nil, model.Errorf(model.CodeInvalid, "%s:%d %s: use JSON, or KEY=@FILE", name, t.Range.Start.Line, notComposed)
		}
	}
	file, diags := hclmeter.ParseConfig(src, name, hcl.InitialPos)
	if diags.HasErrors() {
		return nil, model.Errorf(model.CodeInvalid, "%w\n%s", textfile.Explain(name, src, diags), `The form is: items = { "KEY" = "TEXT" }`)
	}
	v, diags := parseHCL(file.Body, src)
	if diags.HasErrors() {
		return nil, model.Errorf(model.CodeInvalid, "%w", diags)
	}
	return v, nil
}

func parseJSON(name string, src []byte) (*model.Variable, error) {
	if diags := textfile.Explain(name, src, nil); diags != nil {
		return nil, model.Errorf(model.CodeInvalid, "%w", diags)
	}
	var syntax *json.SyntaxError
	if errors.As(json.Unmarshal(src, new(json.RawMessage)), &syntax) {
		return nil, model.Errorf(model.CodeInvalid, "%s:%d: %w", name, 1+bytes.Count(src[:syntax.Offset], []byte("\n")), syntax)
	}
	var spec struct {
		model.Variable
		Items textfile.Strings
		// Tools such as jq round these to floats.
		CreateTime, ModifyTime json.Number
	}
	dec := json.NewDecoder(bytes.NewReader(src))
	dec.DisallowUnknownFields()
	switch err := dec.Decode(&spec); {
	case err != nil:
		return nil, model.Errorf(model.CodeInvalid, `%s: %w; the form is {"Path": "...", "Items": {"KEY": "TEXT"}}`, name, err)
	case spec.Items == nil:
		spec.Items = map[string]string{}
	}
	spec.Variable.Items = spec.Items
	return &spec.Variable, nil
}

func parseHCL(body hcl.Body, src []byte) (*model.Variable, hcl.Diagnostics) {
	items, rest, diags := body.PartialContent(&hcl.BodySchema{Attributes: []hcl.AttributeSchema{{Name: "items"}},
		Blocks: []hcl.BlockHeaderSchema{{Type: "items"}}})
	var spec hclSpec
	diags = diags.Extend(gohcl.DecodeBody(rest, nil, &spec))
	v := &model.Variable{Namespace: spec.Namespace, Path: spec.Path, ModifyIndex: spec.ModifyIndex, Items: map[string]string{}}
	add := func(key string, expr hcl.Expression) {
		value, more := expr.Value(nil)
		if !more.HasErrors() && (value.Type() == cty.Number || value.Type() == cty.Bool) {
			value = cty.StringVal(string(expr.Range().SliceBytes(src))) // keep the source text, so that 007 does not become 7
		}
		fault := ""
		switch _, twice := v.Items[key]; {
		case more.HasErrors() || value.IsNull() || value.Type() != cty.String:
			fault = "Put its value in quotes, and write $${ for ${."
		case twice:
			fault = "It is given twice."
		default:
			v.Items[key] = value.AsString()
			return
		}
		diags = diags.Append(&hcl.Diagnostic{Severity: hcl.DiagError, Summary: fmt.Sprintf("Invalid item %q", key), Detail: fault, Subject: expr.Range().Ptr()})
	}
	if a := items.Attributes["items"]; a != nil {
		pairs, more := hcl.ExprMap(a.Expr)
		diags = diags.Extend(more)
		for _, pair := range pairs {
			var key string
			diags = diags.Extend(gohcl.DecodeExpression(pair.Key, nil, &key))
			add(key, pair.Value)
		}
	}
	for _, b := range items.Blocks {
		attrs, more := b.Body.JustAttributes()
		diags = diags.Extend(more)
		for _, key := range slices.Sorted(maps.Keys(attrs)) {
			add(key, attrs[key].Expr)
		}
	}
	return v, diags
}
