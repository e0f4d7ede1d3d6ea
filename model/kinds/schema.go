package kinds

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/acl"
)

// Duration is a text such as "30s" in files and in JSON.
type Duration = acl.Duration

// Type says what an attribute holds.
type Type string

// The types, as the manual names them.
const (
	Text     Type = "string"
	Bool     Type = "bool"
	Integer  Type = "integer"
	Number   Type = "number"
	Time     Type = "duration"
	List     Type = "list"
	Map      Type = "map"
	Nested   Type = "block"
	Repeated Type = "blocks"
)

// Attribute describes a field of a kind's type.
type Attribute struct {
	Name, Doc string
	Type      Type
	// Secret is set for a Secret, and for a map of them.
	Secret bool
	// Mixed is set for a text that may have secrets within it, such as a command.
	Mixed    bool
	Required bool
	// Optional is set if a zero value means something other than its absence. Lines is set for a text of several lines.
	Optional, Lines bool
	// Filled makes an empty value an error, because the attribute's absence allows anything.
	Filled bool
	// Block describes the body of a Nested or Repeated attribute.
	Block *Block

	index []int
}

// Block describes a kind's type, or that of a block within it.
type Block struct {
	Attributes []*Attribute
	// Label is the attribute that a file writes after the block's type, or nil.
	Label *Attribute
}

// blocks has the description of each kind, by its name.
var blocks = lazy.Value(func() map[string]*Block {
	all := map[string]*Block{}
	for _, k := range All {
		all[k.Name] = blockOf(reflect.TypeOf(k.New()).Elem())
	}
	return all
})

// Block describes the kind's attributes.
func (k *Kind) Block() *Block { return blocks()[k.Name] }

func blockOf(t reflect.Type) *Block {
	b := &Block{}
	for _, f := range reflect.VisibleFields(t) {
		if f.Anonymous {
			continue
		}
		is := func(word string) bool { return slices.Contains(strings.Split(f.Tag.Get("is"), ","), word) }
		a := &Attribute{Name: f.Tag.Get("json"), Doc: f.Tag.Get("doc"), index: f.Index}
		a.Required, a.Filled, a.Mixed = is("required") || is("label"), is("filled"), is("mixed")
		a.Optional, a.Lines = f.Type.Kind() == reflect.Pointer, is("lines")
		a.describe(f.Type)
		b.Attributes = append(b.Attributes, a)
		if is("label") {
			b.Label = a
		}
	}
	return b
}

func (a *Attribute) describe(t reflect.Type) {
	secret := reflect.TypeFor[Secret]()
	switch t.Kind() {
	case reflect.Pointer: // the pointer tells a zero from an absence
		a.describe(t.Elem())
	case reflect.String:
		a.Type, a.Secret = Text, t == secret
	case reflect.Bool:
		a.Type = Bool
	case reflect.Int:
		a.Type = Integer
	case reflect.Int64:
		a.Type = Time
	case reflect.Float64:
		a.Type = Number
	case reflect.Map:
		a.Type, a.Secret = Map, t.Elem() == secret
	case reflect.Struct:
		a.Type, a.Block = Nested, blockOf(t)
	case reflect.Slice:
		a.Type = List
		if t.Elem().Kind() == reflect.Pointer {
			a.Type, a.Block = Repeated, blockOf(t.Elem().Elem())
		}
	}
}

// bodies returns the structs that a block's attribute holds.
func (a *Attribute) bodies(field reflect.Value) (list []reflect.Value) {
	switch {
	case a.Type == Nested && !field.IsNil():
		list = append(list, field.Elem())
	case a.Type == Repeated:
		for _, element := range field.Seq2() {
			list = append(list, element.Elem())
		}
	}
	return list
}

// check refuses a body that lacks a required attribute, has a label twice, or a sealed value that nobody would open.
func (b *Block) check(body reflect.Value) error {
	for _, a := range b.Attributes {
		field := body.FieldByIndex(a.index)
		if a.Required && field.IsZero() {
			return fmt.Errorf("%s is required", a.Name)
		}
		if !a.Secret && !a.Mixed && holdsSealed(field) {
			return fmt.Errorf("%s has a sealed value, but is stored as text: move the value to an attribute for secrets", a.Name)
		}
		labels := map[string]bool{}
		for _, inner := range a.bodies(field) {
			if !inner.IsValid() {
				return fmt.Errorf("%s has an empty element", a.Name)
			}
			if err := a.Block.check(inner); err != nil {
				return fmt.Errorf("%s: %w", a.Name, err)
			}
			if a.Block.Label == nil {
				continue
			}
			label := strings.ToLower(inner.FieldByIndex(a.Block.Label.index).String())
			if labels[label] {
				return fmt.Errorf("%s %.80q is there twice", a.Name, label)
			}
			labels[label] = true
		}
	}
	return nil
}

func holdsSealed(field reflect.Value) bool {
	switch value := field.Interface().(type) {
	case string:
		return HasSealed(value)
	case []string:
		return slices.ContainsFunc(value, HasSealed)
	case map[string]string:
		return seq.Any(maps.Values(value), HasSealed)
	}
	return false
}

// Copy gives the fields of to the values of the fields of from that have their names. It leads from a kind's type to the row that
// stores it, and back. Both arguments point to structs.
func Copy[T any](to *T, from any) *T {
	assignFields(reflect.ValueOf(to).Elem(), reflect.ValueOf(from).Elem())
	return to
}

func assignFields(to, from reflect.Value) {
	for _, f := range reflect.VisibleFields(to.Type()) {
		if source := from.FieldByName(f.Name); source.IsValid() && !f.Anonymous {
			assign(to.FieldByIndex(f.Index), source)
		}
	}
}

func assign(to, from reflect.Value) {
	switch {
	case from.IsZero():
		to.SetZero()
	case to.Kind() == reflect.Pointer:
		to.Set(reflect.New(to.Type().Elem()))
		assign(to.Elem(), reflect.Indirect(from))
	case from.Kind() == reflect.Pointer:
		assign(to, from.Elem())
	case to.Kind() == reflect.Struct:
		assignFields(to, from)
	case to.Kind() == reflect.Slice:
		to.Set(reflect.MakeSlice(to.Type(), from.Len(), from.Len()))
		for i := range from.Len() {
			assign(to.Index(i), from.Index(i))
		}
	case to.Kind() == reflect.Map:
		to.Set(reflect.MakeMap(to.Type()))
		for key, value := range from.Seq2() {
			to.SetMapIndex(key, value.Convert(to.Type().Elem()))
		}
	default:
		to.Set(from.Convert(to.Type()))
	}
}
