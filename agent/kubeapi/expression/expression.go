// Package expression evaluates CEL, in which custom resources have their rules, webhooks their conditions, and admission
// policies their validations. It has Kubernetes' libraries, but for the authorizer.
//
// Variables have no static type, so a misspelt field is found when the expression is evaluated.
package expression

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
	"weak"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/ext"
	"k8s.io/apiserver/pkg/cel/library"
)

const (
	// Timeout is the time for all expressions about one object.
	Timeout = 2 * time.Second
	// maxCost limits the work and the memory of one evaluation. It is Kubernetes' limit, in cel-go's units.
	maxCost     = 1_000_000
	maxKeptCost = 2 * maxCost
	maxLength   = 16 << 10
)

// ErrUnknown marks an expression that uses a function or variable that does not exist here, but may in Kubernetes.
var ErrUnknown = errors.New("compilation failed")

var environment = sync.OnceValues(func() (*cel.Env, error) {
	options := []cel.EnvOption{
		cel.OptionalTypes(), cel.CrossTypeNumericComparisons(true), cel.ParserExpressionSizeLimit(maxLength),
		ext.Strings(), ext.Sets(), ext.TwoVarComprehensions(), ext.Network(), ext.Lists(),
		library.Lists(), library.Regex(), library.URLs(), library.Quantity(), library.Format(), library.SemverLib(library.SemverVersion(1)),
	}
	for _, name := range []string{"self", "oldSelf", "object", "oldObject", "request"} {
		options = append(options, cel.Variable(name, cel.DynType))
	}
	env, err := cel.NewEnv(options...)
	if err != nil {
		return nil, err
	}
	return withLimits(env)
})

var policyEnvironment = sync.OnceValues(func() (*cel.Env, error) {
	env, err := environment()
	if err != nil {
		return nil, err
	}
	return env.Extend(cel.Variable("params", cel.DynType), cel.Variable("namespaceObject", cel.DynType), cel.Variable("variables", cel.DynType))
})

// Program is a compiled expression.
type Program struct {
	// plan returns the form that can be run.
	plan func() (*cel.Program, error)
	// UsesOldSelf is set for a rule about a change.
	UsesOldSelf bool
}

// Compile compiles an expression.
func Compile(text string) (*Program, error) {
	p, err := compile(environment, text)
	if err != nil {
		return nil, err
	}
	p.plan = sync.OnceValues(p.plan)
	_, err = p.plan()
	return p, err
}

// CompilePolicy compiles an expression of an admission policy, which has more variables.
// A cluster may have thousands. Each plan has its own table of all functions, of about 50 KB, so it is left to the garbage collector.
func CompilePolicy(text string) (*Program, error) {
	p, err := compile(policyEnvironment, text)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	var last weak.Pointer[cel.Program]
	anew := p.plan
	p.plan = func() (plan *cel.Program, err error) {
		mu.Lock()
		defer mu.Unlock()
		if plan = last.Value(); plan == nil {
			plan, err = anew()
			last = weak.Make(plan)
		}
		return plan, err
	}
	_, err = p.plan()
	return p, err
}

func compile(environment func() (*cel.Env, error), text string) (*Program, error) {
	env, err := environment()
	if err != nil {
		return nil, err
	}
	checked, issues := env.Compile(text)
	if issues.Err() != nil {
		problem, _, _ := strings.Cut(issues.Errors()[0].Message, " (in container")
		if strings.HasPrefix(problem, "undeclared reference") {
			return nil, fmt.Errorf("%w: %s", ErrUnknown, problem)
		}
		return nil, fmt.Errorf("compilation failed: %s", problem)
	}
	p := new(Program)
	for _, reference := range checked.NativeRep().ReferenceMap() {
		p.UsesOldSelf = p.UsesOldSelf || reference.Name == "oldSelf"
	}
	p.plan = func() (*cel.Program, error) {
		plan, err := env.Program(checked, cel.CostTracking(costs{}), cel.CostLimit(maxCost), cel.InterruptCheckFrequency(1))
		if err != nil {
			return nil, err
		}
		return &plan, nil
	}
	return p, nil
}

// Eval returns the result of a program, which must be a T.
func Eval[T bool | string](ctx context.Context, p *Program, variables map[string]any) (result T, err error) {
	value, _ := p.run(ctx, variables)
	if ctx.Err() != nil {
		return result, fmt.Errorf("the expressions take more than %s", Timeout)
	}
	if err, failed := value.(error); failed {
		return result, err
	}
	result, ok := value.Value().(T)
	if !ok {
		return result, fmt.Errorf("the result is a %s, and must be a %T", value.Type().TypeName(), result)
	}
	return result, nil
}

// Keeper evaluates the expressions whose results stay in memory together, as variables for others. The zero value is ready.
type Keeper struct{ spent uint64 }

// Value returns the result of a program. If that is an error, it fails only the expressions that use it.
func (k *Keeper) Value(ctx context.Context, p *Program, variables map[string]any) ref.Val {
	if k.spent > maxKeptCost {
		return types.NewErr("the variables together exceed the cost limit of %d", maxKeptCost)
	}
	value, cost := p.run(ctx, variables)
	k.spent += cost
	return value
}

// run returns the result of a program with its cost, or an error with 0.
func (p *Program) run(ctx context.Context, variables map[string]any) (ref.Val, uint64) {
	if err := ctx.Err(); err != nil { // the library notices that only in loops
		return types.WrapErr(err), 0
	}
	plan, err := p.plan()
	if err != nil {
		return types.WrapErr(err), 0
	}
	value, details, err := (*plan).ContextEval(ctx, variables)
	if err != nil {
		return types.WrapErr(err), 0
	}
	return value, *details.ActualCost()
}

// Optional returns a value as CEL's optional, which is empty for nil.
func Optional(value any) any {
	if value == nil {
		return types.OptionalNone
	}
	return types.OptionalOf(types.DefaultTypeAdapter.NativeToValue(value))
}
