package kinds

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// Tree has the attributes of a block that differ from their defaults, by name. The values are strings, booleans, numbers, lists of
// strings, maps of strings, a Tree, or a list of them.
type Tree = map[string]any

// Tree returns the attributes of an object.
func (k *Kind) Tree(spec any) Tree {
	return k.Block().tree(reflect.ValueOf(spec).Elem(), reflect.ValueOf(k.New()).Elem())
}

// Defaults returns the attributes whose defaults are not zero.
func (k *Kind) Defaults() Tree {
	defaults := reflect.ValueOf(k.New()).Elem()
	return k.Block().tree(defaults, reflect.Zero(defaults.Type()))
}

func (b *Block) tree(body, defaults reflect.Value) Tree {
	tree := Tree{}
	for _, a := range b.Attributes {
		field := body.FieldByIndex(a.index)
		isEmpty := (field.Kind() == reflect.Slice || field.Kind() == reflect.Map) && field.Len() == 0
		if isEmpty || reflect.DeepEqual(field.Interface(), defaults.FieldByIndex(a.index).Interface()) {
			continue
		}
		inner := seq.Map(a.bodies(field), func(v reflect.Value) Tree { return a.Block.tree(v, reflect.Zero(v.Type())) })
		switch value := reflect.Indirect(field); a.Type {
		case Nested:
			tree[a.Name] = inner[0]
		case Repeated:
			tree[a.Name] = inner
		case Text:
			tree[a.Name] = value.String()
		case Time:
			tree[a.Name] = ShortDuration(value.Interface().(Duration))
		case Map:
			var items map[string]string
			assign(reflect.ValueOf(&items).Elem(), value)
			tree[a.Name] = items
		default:
			tree[a.Name] = value.Interface()
		}
	}
	return tree
}

// ShortDuration writes 8h for 8h0m0s.
func ShortDuration(d Duration) string {
	text := d.String()
	for _, zeros := range []string{"m0s", "h0m"} {
		if strings.HasSuffix(text, zeros) {
			text = text[:len(text)-2]
		}
	}
	return text
}

// Hidden stands for the value of a secret in a Field.
const Hidden = "(secret)"

// Field is an attribute that differs. Its values are as a file has them, and "" if it has none.
type Field struct {
	Path     string
	Old, New string `json:",omitempty"`
}

// String returns the field as a line of a plan.
func (f Field) String() string {
	switch {
	case f.Old == "":
		return "+ " + f.Path + assigned(f.New)
	case f.New == "":
		return "- " + f.Path + assigned(f.Old)
	case f.Old == Hidden && f.New == Hidden:
		return "+/- " + f.Path + assigned(Hidden)
	}
	return fmt.Sprintf("+/- %s = %s => %s", f.Path, f.Old, f.New)
}

// present is the value of a block.
const present = "{}"

func assigned(value string) string {
	if value == present {
		return ""
	}
	return " = " + value
}

// Diff returns the attributes in which two objects of the kind differ. nil stands for the defaults.
func (k *Kind) Diff(before, after any) (fields []Field) {
	if reflect.DeepEqual(before, after) { // most are
		return nil
	}
	was, now := k.leaves(before), k.leaves(after)
	paths := slices.Concat(seq.SortedKeys(was), seq.SortedKeys(now))
	slices.Sort(paths)
	for _, path := range slices.Compact(paths) {
		if was[path] != now[path] {
			fields = append(fields, Field{Path: path, Old: was[path].shown(), New: now[path].shown()})
		}
	}
	return fields
}

func (k *Kind) leaves(spec any) map[string]leaf {
	all := map[string]leaf{}
	if spec != nil {
		k.Block().flatten(all, "", k.Tree(spec))
	}
	return all
}

// leaf is one value of an object.
type leaf struct {
	text string
	// name is its key in a map, and attribute what it is the value of. That is nil for a block.
	name      string
	attribute *Attribute
}

func (l leaf) shown() string {
	switch {
	case l.attribute == nil:
	case l.attribute.Secret:
		return Hidden
	case l.attribute.Mixed:
		var value any
		_ = json.Unmarshal([]byte(l.text), &value) // it has just been encoded
		mask := func(v Value) (string, error) { return v.Masked(nil), nil }
		_ = replaceTexts(reflect.ValueOf(&value), Value{Name: l.name}, mask) // that does not fail
		return literal(value)
	}
	return l.text
}

func (b *Block) flatten(into map[string]leaf, prefix string, tree Tree) {
	for _, a := range b.Attributes {
		path := prefix + a.Name
		switch value := tree[a.Name].(type) {
		case nil:
		case Tree:
			a.Block.flattenInner(into, path, value)
		case []Tree:
			for i, inner := range value {
				name := fmt.Sprintf("%s[%d]", path, i)
				if label := a.Block.Label; label != nil {
					name = path + " " + strconv.Quote(inner[label.Name].(string))
				}
				a.Block.flattenInner(into, name, inner)
			}
		case map[string]string:
			for key, text := range value {
				into[path+"."+key] = leaf{literal(text), key, a}
			}
		default:
			if a != b.Label {
				into[path] = leaf{text: literal(value), attribute: a}
			}
		}
	}
}

// flattenInner adds a block within an object. One without attributes is a value itself.
func (b *Block) flattenInner(into map[string]leaf, path string, tree Tree) {
	before := len(into)
	b.flatten(into, path+".", tree)
	if len(into) == before {
		into[path] = leaf{text: present}
	}
}

func literal(value any) string {
	var out strings.Builder
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(value) // a tree has only what JSON has
	return strings.TrimSpace(out.String())
}
