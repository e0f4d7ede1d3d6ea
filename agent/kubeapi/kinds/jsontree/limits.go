package jsontree

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"
)

const (
	// maxDepth is how deeply objects and lists may be nested.
	maxDepth = 128
	// MaxMergedItems bounds the lists that strategic patches merge, which takes more than linear time.
	MaxMergedItems = 2000
	// maxListBytes limits the decoded size of all lists, because a two-byte item can decode to a struct of hundreds of bytes.
	maxListBytes = 16 << 20
	// maxNumberLength is needed because the time to parse a quantity grows with the number of digits in its expanded form.
	maxNumberLength   = 100
	maxExponentLength = 3
)

var errDeep = fmt.Errorf("it is nested more than %d levels deep", maxDepth)

func quantityType() reflect.Type { return reflect.TypeFor[resource.Quantity]() }

// HugeNumber reports whether a text would take long to parse as a quantity.
func HugeNumber(text string) bool {
	text = strings.TrimSpace(text)
	rest := strings.TrimLeft(text, "+-.0123456789")
	if len(text)-len(rest) > maxNumberLength {
		return true
	}
	if rest == "" || rest[0] != 'e' && rest[0] != 'E' {
		return false
	}
	exponent := strings.TrimLeft(rest[1:], "+-0")
	return len(exponent) > maxExponentLength && strings.TrimLeft(exponent, "0123456789") == ""
}

// scan refuses JSON that is too deep, or has a number that could be a huge quantity.
func scan(data []byte) error {
	depth, quoted := 0, false
	for i := 0; i < len(data); i++ {
		switch c := data[i]; {
		case c == '"':
			quoted = !quoted
		case quoted && c == '\\':
			i++
		case quoted:
		case c == '{' || c == '[':
			depth++
			if depth > maxDepth {
				return errDeep
			}
		case c == '}' || c == ']':
			depth--
		case c >= '0' && c <= '9':
			end := len(data) - len(bytes.TrimLeft(data[i:], "+-.0123456789eE"))
			if HugeNumber(string(data[i:end])) {
				return errors.New("it has a number with too many digits")
			}
			i = end - 1
		}
	}
	return nil
}

// Measure returns an error if a JSON value would take too long to decode into the type t, or to patch.
func Measure(value any, t reflect.Type) error { return measure(value, Field{Type: t}, "", new(int)) }

func measure(value any, f Field, name string, listBytes *int) error {
	if f.Type == nil {
		return nil
	}
	switch v := value.(type) {
	case Map:
		for key, field := range v {
			if err := measure(field, child(f.Type, key), key, listBytes); err != nil {
				return err
			}
		}
	case []any:
		if f.Strategy != "" && len(v) > MaxMergedItems {
			return fmt.Errorf("%s has more than %d items", name, MaxMergedItems)
		}
		if item := element(f.Type); item != nil {
			*listBytes += len(v) * int(item.Size())
		}
		if *listBytes > maxListBytes {
			return fmt.Errorf("%s has too many items: its lists would take more than %d MiB", name, maxListBytes>>20)
		}
		for _, item := range v {
			if err := measure(item, Field{Type: element(f.Type)}, name, listBytes); err != nil {
				return err
			}
		}
	case string:
		if Base(f.Type) == quantityType() && HugeNumber(v) {
			return fmt.Errorf("the quantity %s has too many digits", name)
		}
	}
	return nil
}

// LongestList returns the length of the longest list in a tree.
func LongestList(value any) (n int) {
	switch v := value.(type) {
	case Map:
		for _, field := range v {
			n = max(n, LongestList(field))
		}
	case []any:
		n = len(v)
		for _, item := range v {
			n = max(n, LongestList(item))
		}
	}
	return n
}
