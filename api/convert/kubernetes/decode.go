package kubernetes

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/typo"
	"github.com/steppe-project/steppe/model"
)

// origin is the YAML mapping that a struct was decoded from.
type origin struct{ node *yaml.Node }

func (o *origin) setNode(n *yaml.Node) { o.node = n }

// line returns the line number of a key, or of the mapping if the key is absent, or 0 if there is no mapping.
func (o origin) line(key string) int {
	if o.node == nil {
		return 0
	}
	for _, p := range pairs(o.node) {
		if p.key.Value == key {
			return p.key.Line
		}
	}
	return o.node.Line
}

type pair struct{ key, value *yaml.Node }

func resolve(n *yaml.Node) *yaml.Node { return cmp.Or(n.Alias, n) }

// pairs returns a YAML mapping's entries, including those merged in with the << key.
func pairs(n *yaml.Node) []pair {
	if n.Kind != yaml.MappingNode {
		return nil
	}
	var own, merged []pair
	for i := 0; i < len(n.Content); i += 2 {
		switch key, value := resolve(n.Content[i]), resolve(n.Content[i+1]); {
		case key.Tag != "!!merge" || value.Kind == yaml.ScalarNode:
			own = append(own, pair{key, value})
		case value.Kind == yaml.SequenceNode:
			for _, item := range value.Content {
				merged = append(merged, pairs(resolve(item))...)
			}
		default:
			merged = append(merged, pairs(value)...)
		}
	}
	if merged == nil {
		return own
	}
	seen := map[string]bool{}
	return slices.DeleteFunc(append(own, merged...), func(p pair) bool {
		again := seen[p.key.Value]
		seen[p.key.Value] = true
		return again
	})
}

// child follows a path of keys through nested YAML mappings. It returns an empty node if a key is missing.
func child(n *yaml.Node, keys ...string) *yaml.Node {
	if len(keys) == 0 {
		return resolve(n)
	}
	for _, p := range pairs(resolve(n)) {
		if p.key.Value == keys[0] {
			return child(p.value, keys[1:]...)
		}
	}
	return &yaml.Node{}
}

// note adds a line to the report, unless it is a duplicate. Line 0 means the object's own line.
func (d *document) note(line int, v convert.Verdict, format string, args ...any) {
	n := convert.Note{Place: d.place, Verdict: v, Text: fmt.Sprintf(format, args...)}
	n.Line = cmp.Or(line, n.Line)
	d.lacking = d.lacking || v == refused
	d.spend(0)
	if !d.all.noted[n] {
		d.spend(itemCost + len(n.Text))
		d.all.noted[n] = true
		d.all.result.Notes = append(d.all.result.Notes, n)
	}
}

// fail records an error for input that Kubernetes would reject too. The first such error ends the conversion.
func (d *document) fail(line int, format string, args ...any) {
	at := d.place
	at.Line = cmp.Or(line, at.Line)
	if d.all.err == nil {
		d.all.failure = convert.Note{Place: at, Verdict: refused, Text: fmt.Sprintf(format, args...) + d.stray}
		d.all.err = model.Errorf(model.CodeInvalid, "%s: %s", at, d.all.failure.Text)
	}
}

// giveUp is like fail, for an object that Kubernetes would accept.
func (d *document) giveUp(line int, format string, args ...any) {
	d.all.beyondUs = d.all.beyondUs || d.all.err == nil
	d.fail(line, format, args...)
}

// oneOf checks that a field has one of the allowed values. The first allowed value is the default.
func (d *document) oneOf(in origin, key, value string, allowed ...string) string {
	if value != "" && !slices.Contains(allowed, value) {
		d.fail(in.line(key), "%s is %q: write one of %s", key, value, strings.Join(allowed, ", "))
	}
	return cmp.Or(value, allowed[0])
}

func (d *document) read(n *yaml.Node, key string, into any) {
	if n != nil {
		d.decode(n, key, reflect.ValueOf(into).Elem())
	}
}

var shapes = map[yaml.Kind]string{yaml.MappingNode: "a mapping (key: value)", yaml.SequenceNode: "a list (- item)", yaml.ScalarNode: "a single value"}

// is checks that a YAML node has the wanted kind. The error quotes no value, which may be a secret.
func (d *document) is(n *yaml.Node, key string, want yaml.Kind) bool {
	if n.Kind == yaml.MappingNode && len(n.Content) > 0 && n.Content[0].Kind == yaml.MappingNode {
		d.fail(n.Line, "%s holds {{ }}: quote it, or render the chart first: helm template CHART | steppe apply -", key)
	} else if n.Kind != want {
		d.fail(n.Line, "%s must be %s, but is %s: check the indentation and the dashes", key, shapes[want], shapes[n.Kind])
	}
	return n.Kind == want
}

func (d *document) decode(n *yaml.Node, key string, v reflect.Value) {
	switch n = resolve(n); {
	case n.Tag == "!!null":
	case v.Type() == reflect.TypeOf(n):
		v.Set(reflect.ValueOf(n))
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		d.decode(n, key, v.Elem())
	case v.Kind() == reflect.Struct && d.is(n, key, yaml.MappingNode):
		d.structure(n, key, v)
	case v.Kind() == reflect.Map && d.is(n, key, yaml.MappingNode):
		m := map[string]string{}
		for _, p := range pairs(n) {
			var text string
			d.read(p.value, key+"."+p.key.Value, &text)
			m[p.key.Value] = text
		}
		v.Set(reflect.ValueOf(m))
	case v.Kind() == reflect.Slice && d.is(n, key, yaml.SequenceNode) && len(n.Content) > 0:
		d.spend(len(n.Content) * int(v.Type().Elem().Size()))
		v.Set(reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content)))
		for i, item := range n.Content {
			d.decode(item, "an item of "+key, v.Index(i))
		}
	case v.Kind() == reflect.String && d.is(n, key, yaml.ScalarNode):
		v.SetString(n.Value)
	case v.Kind() == reflect.Bool && d.is(n, key, yaml.ScalarNode):
		i := slices.Index([]string{"true", "false", "yes", "no", "on", "off"}, strings.ToLower(n.Value))
		v.SetBool(i%2 == 0)
		if i < 0 {
			d.fail(n.Line, "%s must be true or false", key)
		}
	case v.Kind() == reflect.Int && d.is(n, key, yaml.ScalarNode):
		i, err := strconv.ParseUint(strings.TrimSuffix(n.Value, ".0"), 0, 31)
		v.SetInt(int64(i))
		if err != nil {
			d.fail(n.Line, "%s must be a whole number from 0 to 2147483647", key)
		}
	}
}

func (c *converter) fieldsOf(t reflect.Type) map[string]reflect.StructField {
	if c.fields[t] == nil {
		c.fields[t] = map[string]reflect.StructField{}
		for _, f := range reflect.VisibleFields(t) {
			if f.IsExported() {
				c.fields[t][cmp.Or(f.Tag.Get("key"), strings.ToLower(f.Name[:1])+f.Name[1:])] = f
			}
		}
	}
	return c.fields[t]
}

func hasWord(words, word string) bool { return slices.Contains(strings.Fields(words), word) }

func (d *document) structure(n *yaml.Node, key string, v reflect.Value) {
	if o, ok := v.Addr().Interface().(interface{ setNode(*yaml.Node) }); ok {
		o.setNode(n)
	}
	fields := d.all.fieldsOf(v.Type())
	for _, p := range pairs(n) {
		f, known := fields[p.key.Value]
		switch kinds := f.Tag.Get("of"); {
		case !known:
			d.unmapped(p, key, v.Type())
		case kinds != "" && !hasWord(kinds, d.Kind) && !hasWord(kindLists[kinds], d.Kind):
			d.note(p.key.Line, refused, "a %s has no field %s here: delete it, or check the indentation", d.Kind, p.key.Value)
		default:
			d.decode(p.value, p.key.Value, v.FieldByIndex(f.Index))
		}
	}
}

// ruleFor finds the conversion rule for a name. If there is none, it returns the names that do have rules.
func ruleFor(rules []rule, name string) (found *rule, others []string) {
	for i, r := range rules {
		for word := range strings.FieldsSeq(r.names) {
			if word, _, _ = strings.Cut(word, "="); word == name {
				return &rules[i], nil
			}
			others = append(others, word)
		}
	}
	return nil, others
}

func (d *document) unmapped(p pair, in string, t reflect.Type) {
	name, value := p.key.Value, p.value
	if value.Kind == yaml.SequenceNode && len(value.Content) == 1 {
		value = resolve(value.Content[0])
	}
	switch r, others := ruleFor(unmappedFields[t.Name()], name); {
	case r == nil && strings.HasPrefix(name, "x-"):
		d.note(p.key.Line, dropped, "%s: an extension is used only where an alias refers to it", name)
	case r == nil:
		hint := suggest(name, append(others, keys(d.all.fieldsOf(t))...), "check the indentation, or delete it")
		d.note(p.key.Line, refused, "unknown field %q in %s: %s", name, in, hint)
		d.mistyped = true
		d.stray = cmp.Or(d.stray, fmt.Sprintf("; line %d has the unknown field %q: %s", p.key.Line, name, hint))
	case value.Tag == "!!null", value.Value == "" && len(value.Content) == 0, hasWord(r.names, name+"="+value.Value):
	case r.text == recorded:
		d.note(0, dropped, recorded)
	default:
		d.note(p.key.Line, r.verdict, "%s: %s", name, r.text)
	}
}

func suggest(word string, known []string, otherwise string) string {
	if meant := typo.Closest(word, known, min(3, 1+len(word)/4)); meant != "" {
		return fmt.Sprintf("did you mean %q?", meant)
	}
	return otherwise
}

func keys[V any](m map[string]V) []string { return seq.SortedKeys(m) }

func valueOr[T any](p *T, otherwise T) T { return *cmp.Or(p, &otherwise) }
