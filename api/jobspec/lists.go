package jobspec

import (
	"slices"

	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"
	"github.com/zclconf/go-cty/cty/function"
	"github.com/zclconf/go-cty/cty/function/stdlib"
)

// cty takes quadratic time in distinct, and whenever it converts a tuple, the result of [...] and for, to a list.
// This file does both in linear time.

var distinctFunc = function.New(&function.Spec{
	Description: stdlib.DistinctFunc.Description(),
	Params:      stdlib.DistinctFunc.Params(),
	Type:        stdlib.DistinctFunc.ReturnTypeForValues,
	Impl: func(args []cty.Value, result cty.Type) (cty.Value, error) {
		if !args[0].IsWhollyKnown() {
			return cty.UnknownVal(result), nil
		}
		var kept []cty.Value
		byHash := map[int][]cty.Value{}
		for _, element := range args[0].AsValueSlice() {
			hash := element.Hash()
			if !slices.ContainsFunc(byHash[hash], func(other cty.Value) bool { return other.Equals(element).True() }) {
				byHash[hash] = append(byHash[hash], element)
				kept = append(kept, element)
			}
		}
		if len(kept) == 0 {
			return args[0], nil
		}
		return cty.ListVal(kept), nil
	},
})

// maxElementTypes bounds the different types in a tuple that tupleAsList unifies.
const maxElementTypes = 16

// tupleAsList converts a tuple to a list. It returns the value unchanged if it is not a tuple, or if its elements have no
// simple conversion to the given type.
func tupleAsList(value cty.Value, element cty.Type) cty.Value {
	if !value.Type().IsTupleType() || !value.IsKnown() || value.IsNull() || value.IsMarked() || value.LengthInt() == 0 {
		return value
	}
	if element == cty.DynamicPseudoType {
		var types []cty.Type
		for _, t := range value.Type().TupleElementTypes() {
			if !slices.ContainsFunc(types, t.Equals) {
				types = append(types, t)
			}
			if len(types) > maxElementTypes || t.HasDynamicTypes() {
				return value
			}
		}
		element, _ = convert.UnifyUnsafe(types)
	}
	if element == cty.NilType || element.HasDynamicTypes() {
		return value
	}
	elements := value.AsValueSlice()
	for i := range elements {
		converted, err := convert.Convert(elements[i], element)
		if err != nil {
			return value
		}
		elements[i] = converted
	}
	if !cty.CanListVal(elements) {
		return value
	}
	return cty.ListVal(elements)
}

func isListOrSet(t cty.Type) bool { return t.IsListType() || t.IsSetType() }

// convertValue is convert.Convert with a short cut for tuples.
func convertValue(value cty.Value, want cty.Type) (cty.Value, error) {
	if isListOrSet(want) {
		value = tupleAsList(value, want.ElementType())
	}
	return convert.Convert(value, want)
}

// convertingLists wraps a function so that it converts its own list and set arguments, instead of HCL doing so, slowly, before the call.
func convertingLists(f function.Function) function.Function {
	params := f.Params()
	fixed := len(params)
	if last := f.VarParam(); last != nil {
		params = append(params, *last)
	}
	if !slices.ContainsFunc(params, func(p function.Parameter) bool { return isListOrSet(p.Type) }) {
		return f
	}
	open := slices.Clone(params)
	for i := range open {
		open[i].AllowNull = true // leave these checks to f
		open[i].AllowUnknown = true
		open[i].AllowDynamicType = true
		if isListOrSet(open[i].Type) {
			open[i].Type = cty.DynamicPseudoType
		}
	}
	spec := &function.Spec{
		Description: f.Description(),
		Params:      open[:fixed],
		Type:        function.StaticReturnType(cty.DynamicPseudoType),
		Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
			converted := make([]cty.Value, len(args))
			for i, arg := range args {
				var err error
				converted[i], err = convertValue(arg, params[min(i, len(params)-1)].Type)
				if err != nil {
					return cty.NilVal, function.NewArgError(i, err)
				}
			}
			return f.Call(converted)
		},
	}
	if fixed < len(open) {
		spec.VarParam = &open[fixed]
	}
	return function.New(spec)
}
