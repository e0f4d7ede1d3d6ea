// Package policy reads, checks and evaluates ValidatingAdmissionPolicies and their bindings. Its caller finds those that match a
// request, and their parameters.
//
// Example:
//
//	failures := policy.Read(row.Manifest).Evaluate(ctx, policy.Input{Request: request})
package policy

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"

	registrationv1 "k8s.io/api/admissionregistration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/expression"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
)

// The kinds, which are in webhook.Group.
const (
	Kind        = "ValidatingAdmissionPolicy"
	BindingKind = "ValidatingAdmissionPolicyBinding"
)

const (
	// MaxObjects limits the policies of a cluster, and their bindings. MaxParams limits the parameters that one binding selects.
	MaxObjects, MaxParams = 1000, 100
	// MaxBytes limits the JSON of a cluster's policies together. Compiled, they take many times as much.
	MaxBytes = 4 << 20
	// maxExpressions limits each list of expressions in a policy.
	maxExpressions = 64
	maxMessage     = 5 << 10
)

// Policy is a ValidatingAdmissionPolicy, whose expressions are compiled on first use.
type Policy struct {
	registrationv1.ValidatingAdmissionPolicy
	programs sync.Map // by the expression: a func() (*expression.Program, error)
	compiled sync.Once
}

// Binding is a ValidatingAdmissionPolicyBinding.
type Binding = registrationv1.ValidatingAdmissionPolicyBinding

// Read decodes the JSON of a policy that fits its type.
func Read(manifest []byte) *Policy {
	p := new(Policy)
	_ = json.Unmarshal(manifest, &p.ValidatingAdmissionPolicy)
	return p
}

// ReadBinding decodes the JSON of a binding that fits its type.
func ReadBinding(manifest []byte) *Binding {
	b := new(Binding)
	_ = json.Unmarshal(manifest, b)
	return b
}

func (p *Policy) compile(text string) (*expression.Program, error) {
	once, _ := p.programs.LoadOrStore(text, sync.OnceValues(func() (*expression.Program, error) { return expression.CompilePolicy(text) }))
	return once.(func() (*expression.Program, error))()
}

// Compile does the work of first use, which must not count against the time of a request's expressions.
func (p *Policy) Compile() { p.compiled.Do(func() { p.Check() }) }

func evaluate[T bool | string](ctx context.Context, p *Policy, text string, variables map[string]any) (result T, err error) {
	program, err := p.compile(text)
	if err != nil {
		return result, err
	}
	return expression.Eval[T](ctx, program, variables)
}

// Input is what expressions see, as JSON trees. Request is an admission request with its objects. The others may be nil.
type Input struct {
	Request           jsontree.Map
	Params, Namespace any
}

// Failure is one reason to refuse a request.
type Failure struct {
	Message string
	Reason  metav1.StatusReason
}

// Broken returns what an error means under the policy's failurePolicy.
func (p *Policy) Broken(err error) []Failure {
	if p.Spec.FailurePolicy != nil && *p.Spec.FailurePolicy == registrationv1.Ignore {
		return nil
	}
	return []Failure{{Message: fmt.Sprintf("%.*v", maxMessage, err), Reason: metav1.StatusReasonInvalid}}
}

// Evaluate returns the validations that fail, or nothing if the policy's conditions leave the request out.
func (p *Policy) Evaluate(ctx context.Context, in Input) (failures []Failure) {
	own := map[string]any{}
	variables := map[string]any{
		"request": in.Request, "object": in.Request["object"], "oldObject": in.Request["oldObject"],
		"params": in.Params, "namespaceObject": in.Namespace, "variables": own,
	}
	for _, c := range p.Spec.MatchConditions { // one that is false outweighs the errors of others
		if matches, err := evaluate[bool](ctx, p, c.Expression, variables); err != nil {
			failures = p.Broken(fmt.Errorf("the condition %q has failed: %w", c.Name, err))
			own = nil
		} else if !matches {
			return nil
		}
	}
	if own == nil {
		return failures
	}
	var keeper expression.Keeper
	for _, v := range p.Spec.Variables {
		if program, err := p.compile(v.Expression); err == nil { // otherwise its users fail, because it is missing
			own[v.Name] = keeper.Value(ctx, program, variables)
		}
	}
	for _, v := range p.Spec.Validations {
		if passes, err := evaluate[bool](ctx, p, v.Expression, variables); err != nil {
			failures = append(failures, p.Broken(fmt.Errorf("expression '%s' resulted in error: %w", strings.TrimSpace(v.Expression), err))...)
		} else if !passes {
			failures = append(failures, Failure{p.message(ctx, &v, variables), *cmp.Or(v.Reason, new(metav1.StatusReasonInvalid))})
		}
	}
	return failures
}

// message falls back to the fixed one if the computed one is of no use.
func (p *Policy) message(ctx context.Context, v *registrationv1.Validation, variables map[string]any) string {
	if v.MessageExpression != "" {
		text, _ := evaluate[string](ctx, p, v.MessageExpression, variables)
		if text = strings.TrimSpace(text); text != "" && len(text) <= maxMessage && !strings.Contains(text, "\n") {
			return text
		}
	}
	return cmp.Or(strings.TrimSpace(v.Message), "failed expression: "+strings.TrimSpace(v.Expression))
}
