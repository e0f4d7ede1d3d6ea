package jobspec

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"
	ctyjson "github.com/zclconf/go-cty/cty/json"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
)

// WriteObject returns the block of an object.
func WriteObject(o kinds.Object) ([]byte, error) {
	schema := objectBlocks()[o.Kind]
	if schema == nil {
		return nil, model.Errorf(model.CodeInvalid, "this version does not know the kind %q: use that of the servers", o.Kind)
	}
	if _, err := kinds.Named(o.Kind).Decode(o.Spec); err != nil {
		return nil, fmt.Errorf("%s: %w; use the version of the servers", o.Key, err)
	}
	tree := plainOf(o.Spec).(map[string]any)
	tree[keyLabel] = o.Name
	if o.Namespace != "" { // also the default one, or the command's namespace would take its place
		tree[keyNamespace] = o.Namespace
	}
	return render(o.Kind, tree, schema), nil
}

// plainOf returns a value as a tree has it.
func plainOf(value any) (plain any) {
	data, _ := json.Marshal(value) // all of it has come as JSON
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	_ = decoder.Decode(&plain) // it has just been encoded
	return plain
}

func render(name string, tree map[string]any, s *block) []byte {
	var w writer
	w.block(name, tree, s)
	return hclwrite.Format(w.Bytes())
}

// writer makes HCL of trees, with the arguments of a block before its blocks.
type writer struct{ bytes.Buffer }

func (w *writer) block(name string, tree map[string]any, s *block) {
	w.open(name, tree[s.label], s.label != "")
	for _, name := range s.order {
		if f := s.fields[name]; tree[f.json] != nil && !f.kind.isBlock() && !f.kind.isMap() {
			w.argument(name, tree[f.json], f.kind)
		}
	}
	for _, name := range s.order {
		if f := s.fields[name]; tree[f.json] != nil && f.kind.isMap() {
			w.items(name, tree[f.json].(map[string]any))
		}
	}
	isLong := func(name string) bool { return name == "group" || name == "task" }
	for _, name := range slices.Concat(slices.DeleteFunc(slices.Clone(s.order), isLong), seq.Select(s.order, isLong)) {
		if f := s.fields[name]; f.kind.isBlock() {
			for _, inner := range bodiesOf(tree[f.json], f.kind) {
				w.block(name, inner, f.block)
			}
		}
	}
	w.close()
}

func (w *writer) open(name string, label any, hasLabel bool) {
	if w.Len() > 0 && !bytes.HasSuffix(w.Bytes(), []byte("{\n")) {
		w.WriteString("\n")
	}
	if hasLabel {
		text, _ := label.(string)
		name += " " + literal(text)
	}
	w.WriteString(name + " {\n")
}

func (w *writer) close() {
	if bytes.HasSuffix(w.Bytes(), []byte("{\n")) {
		w.Truncate(w.Len() - 1)
	}
	w.WriteString("}\n")
}

// items writes a map as a block, unless one of its keys needs quotes.
func (w *writer) items(name string, items map[string]any) {
	keys := seq.SortedKeys(items)
	if slices.ContainsFunc(keys, func(key string) bool { return !hclsyntax.ValidIdentifier(key) }) {
		w.argument(name, items, kindAnyMap)
		return
	}
	w.open(name, nil, false)
	for _, key := range keys {
		w.argument(key, items[key], kindString)
	}
	w.close()
}

func (w *writer) argument(name string, value any, k kind) {
	if number, is := value.(json.Number); is && k == kindDuration {
		nanoseconds, _ := number.Int64() // it was a time.Duration
		value = kinds.ShortDuration(kinds.Duration(time.Duration(nanoseconds)))
	}
	if text, is := value.(string); is && fitsHeredoc(text) {
		fmt.Fprintf(w, "%s = <<EOT\n%sEOT\n", name, strings.NewReplacer("${", "$${", "%{", "%%{").Replace(text))
		return
	}
	fmt.Fprintf(w, "%s = %s\n", name, literal(value))
}

func fitsHeredoc(text string) bool {
	needsEscape := strings.ContainsFunc(text, func(r rune) bool { return r != '\n' && r != '\t' && !unicode.IsPrint(r) })
	isAmbiguous := strings.Contains(text, "EOT") || strings.Contains(text, "$$") || strings.Contains(text, "%%")
	return strings.HasSuffix(text, "\n") && strings.Count(text, "\n") > 1 && !needsEscape && !isAmbiguous
}

func literal(value any) string {
	if text, is := value.(string); is {
		return string(hclwrite.TokensForValue(cty.StringVal(text)).Bytes())
	}
	data, _ := json.Marshal(value) // it is a plain value
	var v ctyjson.SimpleJSONValue
	_ = v.UnmarshalJSON(data) // it has just been encoded
	return string(hclwrite.TokensForValue(v.Value).Bytes())
}

// bodiesOf returns the trees of the blocks that a field holds.
func bodiesOf(value any, k kind) (bodies []map[string]any) {
	switch value := value.(type) {
	case []any:
		return seq.Flatten[map[string]any](value)
	case map[string]any:
		if k == kindBlock {
			return []map[string]any{value}
		}
		for _, label := range seq.SortedKeys(value) {
			bodies = append(bodies, value[label].(map[string]any))
		}
	}
	return bodies
}
