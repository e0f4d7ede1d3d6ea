package hclmeter

import (
	"errors"
	"slices"

	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/function"
)

// maxExponent limits a number's binary exponent, to about 1,300 decimal digits. HCL's numbers are exact, so adding 1 to
// 1e600000000 would take 250 MB.
const maxExponent = 4096

// Size is how large a value is when it is written out.
type Size struct {
	Elements  int
	TextBytes int
	// OutOfRange is set if the value contains a number that is too large or too small to compute with.
	OutOfRange bool
}

// Plus adds two sizes.
func (s Size) Plus(other Size) Size {
	return Size{s.Elements + other.Elements, s.TextBytes + other.TextBytes, s.OutOfRange || other.OutOfRange}
}

func (s Size) bytes() int { return s.TextBytes + elementBytes*s.Elements }

// SizeOf measures a value with all that it holds. It stops counting soon after MaxElements.
func SizeOf(value cty.Value) Size {
	var size Size
	size.add(value)
	return size
}

func (s *Size) add(value cty.Value) {
	value, _ = value.Unmark()
	if !isCollection(value) {
		*s = s.Plus(shallowSize(value))
		return
	}
	keyed := value.Type().IsMapType() || value.Type().IsObjectType()
	for it := value.ElementIterator(); s.Elements <= MaxElements && it.Next(); {
		key, element := it.Element()
		s.Elements++
		if keyed {
			s.TextBytes += len(key.AsString())
		}
		s.add(element)
	}
}

func isCollection(value cty.Value) bool {
	return value.IsKnown() && !value.IsNull() && value.CanIterateElements()
}

// shallowSize measures a value without descending into the elements of a collection.
func shallowSize(value cty.Value) Size {
	value, _ = value.Unmark()
	switch {
	case !value.IsKnown() || value.IsNull():
		return Size{}
	case value.Type() == cty.String:
		return Size{TextBytes: len(value.AsString())}
	case value.Type() == cty.Number:
		number := value.AsBigFloat()
		exponent := number.MantExp(nil)
		return Size{OutOfRange: number.IsInf() || exponent > maxExponent || exponent < -maxExponent}
	case value.CanIterateElements():
		return Size{Elements: value.LengthInt()}
	}
	return Size{}
}

// TextOutOfRange reports whether a value is a string that would convert to an out-of-range number.
func TextOutOfRange(value cty.Value) bool {
	value, _ = value.Unmark()
	if !value.IsKnown() || value.IsNull() || value.Type() != cty.String {
		return false
	}
	number, err := cty.ParseNumberVal(value.AsString())
	return err == nil && shallowSize(number).OutOfRange
}

// ErrOutOfRange is the error for a number that is too large or too small to pass to a function.
var ErrOutOfRange = errors.New("the number is out of range")

// Guard wraps a function so that its arguments are checked first. It is for functions whose result can be much
// larger than their arguments, or take very long to compute.
func Guard(f function.Function, check func(args []cty.Value) error) function.Function {
	return function.New(&function.Spec{
		Description: f.Description(),
		Params:      f.Params(),
		VarParam:    f.VarParam(),
		Type: func(args []cty.Value) (cty.Type, error) {
			if err := check(args); err != nil {
				return cty.NilType, err
			}
			return f.ReturnTypeForValues(args)
		},
		Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) { return f.Call(args) },
	})
}

// GuardNumbers guards each function that takes a number. HCL converts a string argument to a number only after the Meter has
// checked it, so the Meter would miss a huge one.
func GuardNumbers(functions map[string]function.Function) map[string]function.Function {
	for name, f := range functions {
		params := f.Params()
		if last := f.VarParam(); last != nil {
			params = append(params, *last)
		}
		if slices.ContainsFunc(params, func(p function.Parameter) bool { return p.Type == cty.Number }) {
			functions[name] = Guard(f, checkNumbers)
		}
	}
	return functions
}

func checkNumbers(args []cty.Value) error {
	for _, arg := range args {
		if shallowSize(arg).OutOfRange {
			return ErrOutOfRange
		}
	}
	return nil
}
