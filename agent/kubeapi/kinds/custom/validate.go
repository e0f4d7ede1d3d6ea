package custom

import (
	"encoding/base64"
	"fmt"
	"math"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/openapi"
	"github.com/steppe-project/steppe/internal/seq"
)

// This file replaces the validator of kube-openapi. That one takes quadratic time in the number of errors, caches every regular
// expression forever, and adds half a megabyte to each process at startup.

// MaxFaults is the number of faults at which Validate stops.
const MaxFaults = 500

// Validate returns what is wrong with an object.
func (s *Schema) Validate(object jsontree.Map) field.ErrorList {
	return s.faults(nil, object, MaxFaults)
}

func (s *Schema) faults(path *field.Path, value any, limit int) field.ErrorList {
	v := &validator{limit: limit}
	v.value(path, value, s)
	return v.errs
}

type validator struct {
	errs  field.ErrorList
	limit int
}

func (v *validator) done() bool { return len(v.errs) >= v.limit }

func (v *validator) add(err *field.Error) {
	if !v.done() {
		v.errs = append(v.errs, err)
	}
}

func (v *validator) invalid(path *field.Path, value any, format string, args ...any) {
	if kind := kindOf(value); kind == "object" || kind == "array" {
		value = field.OmitValueType{}
	}
	v.add(field.Invalid(path, value, fmt.Sprintf(format, args...)))
}

func kindOf(value any) string {
	switch x := value.(type) {
	case jsontree.Map:
		return "object"
	case []any:
		return "array"
	case string:
		return "string"
	case bool:
		return "boolean"
	case int64:
		return "integer"
	case float64:
		if x == math.Trunc(x) && math.Abs(x) < 1<<53 {
			return "integer"
		}
		return "number"
	}
	return "null"
}

func (v *validator) value(path *field.Path, value any, s *Schema) {
	switch want, got := s.kind(), kindOf(value); {
	case v.done() || value == nil && s.Written.Nullable:
		return
	case s.is(openapi.IntOrString) && got != "integer" && got != "string":
		v.invalid(path, value, "must be an integer or a string")
		return
	case want != "" && want != got && (want != "number" || got != "integer"):
		v.invalid(path, value, "must be of type %s, and is of type %s", want, got)
		return
	}
	if len(s.enum) > 0 && !s.enum[string(jsontree.Encode(value))] {
		v.add(field.NotSupported(path, value, seq.Map(s.Written.Enum[:min(len(s.Written.Enum), 50)], func(allowed any) string { return fmt.Sprint(allowed) })))
	}
	switch x := value.(type) {
	case jsontree.Map:
		v.object(path, x, s)
	case []any:
		v.list(path, x, s)
	case string:
		v.text(path, x, s)
	case int64:
		v.number(path, value, float64(x), s)
	case float64:
		v.number(path, value, x, s)
	}
	v.alternatives(path, value, s)
}

func (v *validator) alternatives(path *field.Path, value any, s *Schema) {
	fits := func(option *Schema) bool { return len(option.faults(path, value, 1)) == 0 }
	for _, part := range s.allOf {
		v.value(path, value, part)
	}
	if len(s.anyOf) > 0 && !slices.ContainsFunc(s.anyOf, fits) {
		v.invalid(path, value, "must fit at least one schema of anyOf")
	}
	if len(s.oneOf) > 0 && len(seq.Select(s.oneOf, fits)) != 1 {
		v.invalid(path, value, "must fit exactly one schema of oneOf")
	}
	if s.not != nil && fits(s.not) {
		v.invalid(path, value, "must not fit the schema of not")
	}
}

func (v *validator) size(path *field.Path, value any, n int, least, most *int64, unit string) {
	if least != nil && int64(n) < *least {
		v.invalid(path, value, "should have at least %d %s", *least, unit)
	}
	if most != nil && int64(n) > *most {
		v.invalid(path, value, "should have at most %d %s", *most, unit)
	}
}

func (v *validator) object(path *field.Path, object jsontree.Map, s *Schema) {
	v.size(path, object, len(object), s.Written.MinProperties, s.Written.MaxProperties, "properties")
	required := s.Written.Required
	if s.is(openapi.Embedded) {
		required = slices.Concat(required, []string{"apiVersion", "kind"})
	}
	for _, name := range required {
		if v.done() {
			return
		}
		if _, has := object[name]; !has {
			v.add(field.Required(path.Child(name), ""))
		}
	}
	for _, name := range s.names(object, false) {
		v.value(path.Child(name), object[name], s.property(name))
	}
}

func (v *validator) list(path *field.Path, list []any, s *Schema) {
	v.size(path, list, len(list), s.Written.MinItems, s.Written.MaxItems, "items")
	kind, _ := s.Written.Extensions.GetString(openapi.ListType)
	keys, _ := s.Written.Extensions.GetStringSlice(openapi.ListKeys)
	seen := map[string]bool{}
	for i := 0; i < len(list) && s.items != nil && !v.done(); i++ {
		v.value(path.Index(i), list[i], s.items)
		identity := list[i]
		if kind == "map" {
			identity = jsontree.Only(jsontree.At(list[i]), keys...)
		} else if kind != "set" {
			continue
		}
		id := string(jsontree.Encode(identity))
		if seen[id] {
			v.add(field.Duplicate(path.Index(i), identity))
		}
		seen[id] = true
	}
}

func (v *validator) number(path *field.Path, value any, n float64, s *Schema) {
	w := s.Written
	if least := w.Minimum; least != nil && w.ExclusiveMinimum && n <= *least {
		v.invalid(path, value, "should be greater than %v", *least)
	} else if least != nil && n < *least {
		v.invalid(path, value, "should be greater than or equal to %v", *least)
	}
	if most := w.Maximum; most != nil && w.ExclusiveMaximum && n >= *most {
		v.invalid(path, value, "should be less than %v", *most)
	} else if most != nil && n > *most {
		v.invalid(path, value, "should be less than or equal to %v", *most)
	}
	const tolerance = 1e-9 // allow for floating-point error, so that 0.3 is a multiple of 0.1
	if step := w.MultipleOf; step != nil && math.Abs(math.Remainder(n / *step, 1)) > tolerance {
		v.invalid(path, value, "should be a multiple of %v", *step)
	}
	if w.Format == "int32" && (n < math.MinInt32 || n > math.MaxInt32) {
		v.invalid(path, value, "must have the format int32")
	}
}

func (v *validator) text(path *field.Path, text string, s *Schema) {
	w := s.Written
	v.size(path, text, utf8.RuneCountInString(text), w.MinLength, w.MaxLength, "characters")
	if s.pattern != nil {
		if pattern, err := s.pattern(); err != nil || !pattern.MatchString(text) {
			v.invalid(path, text, "should match '%s'", w.Pattern)
		}
	}
	if check := format(w.Format); check != nil && !check(text) {
		v.invalid(path, text, "must have the format %s", w.Format)
	}
}

func parses[T any](parse func(string) (T, error)) func(string) bool {
	return func(text string) bool {
		_, err := parse(text)
		return err == nil
	}
}

// format returns the check of a string's format, or nil if there is none.
func format(name string) func(string) bool {
	switch name {
	case "date-time", "datetime":
		return parses(func(text string) (time.Time, error) { return time.Parse(time.RFC3339, strings.ToUpper(text)) })
	case "date":
		return parses(func(text string) (time.Time, error) { return time.Parse(time.DateOnly, text) })
	case "byte":
		return parses(base64.StdEncoding.DecodeString)
	case "uri":
		return parses(url.ParseRequestURI)
	case "uuid":
		return parses(uuid.Parse)
	case "mac":
		return parses(net.ParseMAC)
	case "cidr":
		return parses(netip.ParsePrefix)
	case "ipv4", "ipv6":
		return func(text string) bool {
			address, err := netip.ParseAddr(text)
			return err == nil && address.Is4() == (name == "ipv4")
		}
	}
	return nil
}
