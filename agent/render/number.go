package render

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// A float64 loses digits, and prints 12345678 as 1.2345678e+07. So templates get a decimal or a literal in its place. Both calculate
// as a float64 does.

// decimal is a float64 that prints without an exponent. Its kind makes 0 false in a template's conditions.
type decimal float64

// literal is a number with its text, for those that a decimal would print differently, such as a long ID or 1.10. It is never 0.
type literal struct {
	text  string
	value float64
	whole bool // the text has neither a point nor an exponent
}

// fromFloat returns f as a decimal, unless it is tiny, or so large that its last digits may be wrong.
func fromFloat(f float64) any {
	if size := math.Abs(f); f == 0 || size >= 1e-6 && size < 1<<53 {
		return decimal(f)
	}
	return f
}

// fromText returns the number that a text in JSON's syntax stands for. value is the nearest float64.
func fromText(text string, value float64) any {
	if d, ok := fromFloat(value).(decimal); ok && d.literal().text == text {
		return d
	}
	if value == 0 {
		return value
	}
	return literal{text, value, !strings.ContainsAny(text, ".eE")}
}

func (d decimal) literal() literal {
	f := float64(d)
	return literal{strconv.FormatFloat(f, 'f', -1, 64), f, f == math.Trunc(f)}
}

func (d decimal) Format(s fmt.State, verb rune) { d.literal().Format(s, verb) }
func (d decimal) MarshalYAML() (any, error)     { return d.literal().MarshalYAML() }
func (d decimal) MarshalTOML() ([]byte, error)  { return d.literal().MarshalTOML() }

func (l literal) MarshalJSON() ([]byte, error) { return []byte(l.text), nil }
func (l literal) MarshalTOML() ([]byte, error) { return []byte(l.text), nil }
func (l literal) MarshalYAML() (any, error) {
	return &yaml.Node{Kind: yaml.ScalarNode, Value: l.text}, nil
}

// Format implements fmt.Formatter. A whole number keeps its digits under %d and %f too.
func (l literal) Format(s fmt.State, verb rune) {
	var v any = l.value
	_, rounds := s.Precision()
	switch {
	case !rounds && strings.ContainsRune("vsq", verb):
		v = l.text
	case l.whole && verb == 'd':
		v, _ = new(big.Int).SetString(l.text, 10)
	case l.whole && verb == 'f':
		v, _ = new(big.Float).SetPrec(1024).SetString(l.text) // the size of the largest float64
	}
	fmt.Fprintf(s, fmt.FormatString(s, verb), v)
}

func (l literal) integer() int {
	if n, err := strconv.Atoi(l.text); err == nil {
		return n
	}
	return int(l.value)
}

// decodeJSON is json.Unmarshal with exact numbers.
func decodeJSON(text string) (v any, err error) {
	if err := json.Unmarshal([]byte(text), new(any)); err != nil { // unlike a decoder, it refuses trailing text and numbers out of range
		return nil, err
	}
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	err = d.Decode(&v)
	return plain(v, nil), err
}

// decodeYAML is yaml.Unmarshal with exact numbers. The library has no hook for them, so each float is decoded as its index in a list.
func decodeYAML(text string) (v any, err error) {
	var root yaml.Node
	if err := yaml.Unmarshal([]byte(text), &root); err != nil {
		return nil, err
	}
	var floats []any
	indexes := map[string]int{} // equal keys must stay equal, to be refused
	for todo := []*yaml.Node{&root}; len(todo) > 0; {
		n := todo[0]
		todo = append(todo[1:], n.Content...)
		var value float64
		if n.Kind != yaml.ScalarNode || n.ShortTag() != "!!float" || n.Decode(&value) != nil {
			continue
		}
		if _, known := indexes[n.Value]; !known {
			number := fromFloat(value)
			if digits := strings.TrimPrefix(strings.ReplaceAll(n.Value, "_", ""), "+"); json.Valid([]byte(digits)) {
				number = fromText(digits, value)
			}
			indexes[n.Value], floats = len(floats), append(floats, number)
		}
		n.Value = strconv.Itoa(indexes[n.Value]) + ".0"
	}
	err = root.Decode(&v)
	return plain(v, floats), err
}

func isInteger(v any) bool { r := reflect.ValueOf(v); return r.CanInt() || r.CanUint() }

func numeric(v any) bool {
	_, isLiteral := v.(literal)
	return isLiteral || isInteger(v) || reflect.ValueOf(v).CanFloat()
}

func float(v any) float64 {
	if l, ok := v.(literal); ok {
		return l.value
	}
	return reflect.ValueOf(v).Convert(reflect.TypeFor[float64]()).Float()
}

// integer converts v to an int, or returns 0 if it is not a number.
func integer(v any) int {
	if n := convert(v, reflect.TypeFor[int]()); n.IsValid() {
		return int(n.Int())
	}
	n, _ := strconv.Atoi(fmt.Sprint(v))
	return n
}

// compare orders two numbers. It tells whole numbers apart that have the same float64. ok is false if one is NaN.
func compare(a, b any) (order int, ok bool) {
	whole := func(v any) bool { l, _ := v.(literal); return l.whole || isInteger(v) }
	exact := func(v any) *big.Int { n, _ := new(big.Int).SetString(fmt.Sprintf("%d", v), 10); return n }
	x, y := float(a), float(b)
	if ambiguous := x == y && math.Abs(x) >= 1<<53; ambiguous && whole(a) && whole(b) {
		return exact(a).Cmp(exact(b)), true
	}
	return cmp.Compare(x, y), !math.IsNaN(x) && !math.IsNaN(y)
}

// ordered builds a comparison of two numbers or two texts, which holds if their order is one of those given.
func ordered(orders ...int) any {
	return func(a, b any) (bool, error) {
		switch x, y := reflect.ValueOf(a), reflect.ValueOf(b); {
		case numeric(a) && numeric(b):
			order, ok := compare(a, b)
			return ok && slices.Contains(orders, order), nil
		case x.Kind() == reflect.String && y.Kind() == reflect.String:
			return slices.Contains(orders, strings.Compare(x.String(), y.String())), nil
		}
		return false, fmt.Errorf("it compares two numbers or two texts, not %T and %T: use parseInt to convert a string", a, b)
	}
}
