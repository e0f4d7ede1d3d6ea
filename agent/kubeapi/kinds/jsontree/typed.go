package jsontree

import (
	"encoding/json"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	kjson "sigs.k8s.io/json"
)

// Of converts a pointer to a struct into generic JSON values, without the zero values that encoding/json would add. An empty
// object is kept where omitting it would change the meaning.
func Of(object any) Map { return At(of(reflect.ValueOf(object))) }

func of(v reflect.Value) any {
	if Opaque(v.Type()) {
		data, _ := json.Marshal(v.Interface()) // cannot fail, because the value came from a decoder
		value, _, _ := Parse(data)
		return value
	}
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			return of(v.Elem())
		}
	case reflect.Struct:
		return ofStruct(v)
	case reflect.Map:
		object := make(Map, v.Len())
		for key, value := range v.Seq2() {
			if object[key.String()] = of(value); object[key.String()] == nil {
				object[key.String()] = "" // an empty byte slice
			}
		}
		return object
	case reflect.Slice:
		list := make([]any, v.Len())
		for i := range list {
			list[i] = of(v.Index(i))
		}
		return list
	case reflect.String:
		return v.String()
	case reflect.Bool:
		return v.Bool()
	case reflect.Int32, reflect.Int64:
		return v.Int()
	}
	return nil
}

func ofStruct(v reflect.Value) Map {
	object := Map{}
	for name, f := range Fields(v.Type()) {
		field := v.FieldByIndex(f.index)
		kind := field.Kind()
		selectsAll := f.Type == reflect.TypeFor[metav1.LabelSelector]()
		if field.IsZero() && !selectsAll || (kind == reflect.Map || kind == reflect.Slice) && field.Len() == 0 {
			continue
		}
		value := of(field)
		inner, isObject := value.(Map)
		if kind == reflect.Struct && !selectsAll && (isObject && len(inner) == 0 || f.Type == quantityType() && value == "0") {
			continue
		}
		if value != nil {
			object[name] = value
		}
	}
	return object
}

// Into fills the struct that object points to from decoded JSON, in which any scalar may be given as a string. Values of the
// wrong type are skipped, but list items keep their positions.
func Into(value Map, object any) error {
	return kjson.UnmarshalCaseSensitivePreserveInts(Encode(coerce(value, reflect.TypeOf(object))), object)
}

func coerce(value any, t reflect.Type) any {
	if t = Base(t); t == nil || value == nil {
		return nil
	}
	if Opaque(t) {
		return coerceOpaque(value, t)
	}
	switch v := value.(type) {
	case Map:
		if t.Kind() != reflect.Struct && t.Kind() != reflect.Map {
			return nil
		}
		object := make(Map, len(v))
		for key, field := range v {
			if fitted := coerce(field, child(t, key).Type); fitted != nil || field == nil && t.Kind() == reflect.Map {
				object[key] = fitted
			}
		}
		return object
	case []any:
		if t.Kind() != reflect.Slice {
			return nil
		}
		list := make([]any, len(v))
		for i, item := range v {
			list[i] = coerce(item, t.Elem())
		}
		return list
	}
	return coerceScalar(textOf(value), t)
}

func textOf(scalar any) string {
	if text, ok := scalar.(string); ok {
		return text
	}
	return string(Encode(scalar))
}

func coerceScalar(text string, t reflect.Type) any {
	switch t.Kind() {
	case reflect.String:
		return text
	case reflect.Bool:
		if i := slices.Index([]string{"true", "false", "yes", "no", "on", "off"}, strings.ToLower(text)); i >= 0 {
			return i%2 == 0
		}
	case reflect.Int32, reflect.Int64:
		if n, ok := Integer(text); ok && !t.OverflowInt(n) {
			return n
		}
	}
	return nil
}

// Integer parses a whole number as the manifest converter does, accepting forms such as 0644 and 2.0.
func Integer(text string) (int64, bool) {
	n, err := strconv.ParseInt(strings.TrimSuffix(text, ".0"), 0, 64)
	return n, err == nil
}

func coerceOpaque(value any, t reflect.Type) any {
	if t == reflect.TypeFor[intstr.IntOrString]() {
		if n, err := strconv.ParseUint(textOf(value), 10, 64); err == nil && n <= math.MaxInt32 {
			return int64(n)
		}
	}
	if t == quantityType() && HugeNumber(textOf(value)) || json.Unmarshal(Encode(value), reflect.New(t).Interface()) != nil {
		return nil
	}
	return value
}

// Respell rewrites the quantities in a tree of type t to their canonical form, in place, so that 0.5 equals 500m. The tree must
// have passed Measure.
func Respell(value any, t reflect.Type) any {
	if t == nil || value == nil {
		return value
	}
	switch v := value.(type) {
	case Map:
		for key, field := range v {
			v[key] = Respell(field, child(t, key).Type)
		}
	case []any:
		for i, item := range v {
			v[i] = Respell(item, element(t))
		}
	default:
		if Base(t) != quantityType() {
			break
		}
		if q, err := resource.ParseQuantity(textOf(value)); err == nil {
			return q.String()
		}
	}
	return value
}
