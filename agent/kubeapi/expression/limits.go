package expression

import (
	"slices"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/functions"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"

	"github.com/steppe-project/steppe/internal/seq"
)

// maxCallWork limits the product of the sizes of a call's arguments.
const maxCallWork = 32 << 20

// withLimits guards the functions whose time or memory grows with the product of their arguments. The library charges a call's
// cost only after it has returned, which is too late for these.
func withLimits(env *cel.Env) (*cel.Env, error) {
	var options []cel.EnvOption
	for _, name := range strings.Fields("replace join format indexOf lastIndexOf sets.contains sets.intersects sets.equivalent find findAll distinct") {
		function := env.Functions()[name]
		bindings, err := function.Bindings()
		if err != nil {
			return nil, err
		}
		for _, o := range function.OverloadDecls() {
			declare := cel.Overload
			if o.IsMemberFunction() {
				declare = cel.MemberOverload
			}
			binding := seq.Find(slices.Values(bindings), func(b *functions.Overload) bool { return b.Operator == o.ID() })
			options = append(options, cel.Function(name, declare(o.ID(), o.ArgTypes(), o.ResultType(), cel.FunctionBinding(limited(name, binding)))))
		}
	}
	return env.Extend(options...)
}

func limited(name string, call *functions.Overload) functions.FunctionOp {
	return func(args ...ref.Val) ref.Val {
		work := 1
		if name == "distinct" { // it compares all items with one another
			work = sizeOf(args[0])
		}
		for _, arg := range args {
			work *= sizeOf(arg)
			if work > maxCallWork {
				return types.NewErr("the arguments of %s are too large", name)
			}
		}
		switch {
		case call.Unary != nil:
			return call.Unary(args[0])
		case call.Binary != nil:
			return call.Binary(args[0], args[1])
		}
		return call.Function(args...)
	}
}

// sizeOf counts the bytes and items of a value, and stops soon after maxCallWork.
func sizeOf(value ref.Val) int {
	size := 1
	switch v := value.(type) {
	case types.String:
		size += len(v)
	case types.Bytes:
		size += len(v)
	case traits.Iterable:
		for items := v.Iterator(); items.HasNext() == types.True && size <= maxCallWork; {
			item := items.Next()
			size += sizeOf(item)
			if m, isMap := v.(traits.Mapper); isMap {
				size += sizeOf(m.Get(item))
			}
		}
	}
	return size
}

// costs charges for the text that a call makes. The library does so only where it knows the types of the arguments beforehand.
type costs struct{}

// CallCost implements interpreter.ActualCostEstimator.
func (costs) CallCost(function, _ string, _ []ref.Val, result ref.Val) *uint64 {
	const bytesPerUnit = 10
	switch result.(type) {
	case types.String, types.Bytes:
		return new(uint64(1 + sizeOf(result)/bytesPerUnit))
	}
	if function == "findAll" {
		return new(uint64(sizeOf(result)))
	}
	return nil
}
