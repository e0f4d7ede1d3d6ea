package kubeapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"time"

	registrationv1 "k8s.io/api/admissionregistration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/steppe-project/steppe/agent/kubeapi/expression"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/agent/kubeapi/policy"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/kubeapi/webhook"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/kube"
)

func (q *request) isPolicy() bool {
	return q.res.Group == webhook.Group && (q.res.Kind == policy.Kind || q.res.Kind == policy.BindingKind)
}

// bindings returns those of all ValidatingAdmissionPolicies. None judges policies and bindings, so a broken one can always be removed.
func (q *request) bindings() []*policy.Binding {
	if !q.byUser() && q.controller == "" || q.isPolicy() {
		return nil
	}
	return q.policyBindings.of(q.snap.ObjectsOfKind(webhook.Group, policy.BindingKind, ""), func(row *kube.Object) []*policy.Binding {
		return []*policy.Binding{policy.ReadBinding(row.Manifest)}
	})
}

// checkPolicy refuses more policies or bindings than each write can be matched against, and one that reads what its writer may not.
func (q *request) checkPolicy(next, current kinds.Object) error {
	if !q.isPolicy() || q.subresource != "" {
		return nil
	}
	manifest, before := jsontree.Clone(next), jsontree.Clone(current)
	if current != nil && reflect.DeepEqual(jsontree.At(manifest, "spec"), jsontree.At(before, "spec")) {
		return nil
	}
	text, err := json.Marshal(manifest)
	if err != nil {
		return err
	}
	count, size := 1, len(text)
	for row := range q.snap.ObjectsOfKind(webhook.Group, q.res.Kind, "") {
		if row.Key.Name != q.name {
			count, size = count+1, size+len(row.Manifest)
		}
	}
	if current == nil && count > policy.MaxObjects || size > policy.MaxBytes {
		err = fmt.Errorf("a cluster can have %d %s, of %d MiB together: delete some", policy.MaxObjects, q.res.Plural, policy.MaxBytes>>20)
	} else {
		err = q.checkParams(text)
	}
	if err != nil {
		return apierrors.NewForbidden(q.res.GroupResource(), q.name, err)
	}
	return nil
}

// checkParams requires the right to read the parameters of a policy or binding, because a message can quote them. As in Kubernetes,
// a policy needs it for all objects of its paramKind, and a binding whose kind is not known yet needs it for all kinds.
func (q *request) checkParams(manifest []byte) error {
	var kind *registrationv1.ParamKind
	a := access{verb: "get"}
	if q.res.Kind == policy.Kind {
		kind = policy.Read(manifest).Spec.ParamKind
	} else if spec := policy.ReadBinding(manifest).Spec; spec.ParamRef != nil {
		kind, a.namespace, a.name = new(registrationv1.ParamKind), spec.ParamRef.Namespace, spec.ParamRef.Name
		if row := q.snap.Object(kube.Key{Group: webhook.Group, Kind: policy.Kind, Name: spec.PolicyName}); row != nil {
			kind = policy.Read(row.Manifest).Spec.ParamKind
		}
	}
	if kind == nil || q.subject == nil { // without roles, only a management token writes these kinds
		return nil
	}
	if a.res = q.paramResource(kind); a.res == nil {
		a.res = unserved("*", "*", a.namespace)
	} else if !a.res.Namespaced {
		a.namespace = ""
	}
	who, _, err := q.rightsOf(q.subject, a)
	if err == nil && !who.Management && a.namespace == "" { // other rights allow a read of all namespaces if they cover one
		err = rpc.Denied(who, "a role that a management token has granted")
	}
	if err != nil {
		return fmt.Errorf("its writer must be allowed to read its parameters: %w", err)
	}
	return nil
}

// paramResource returns nil if the cluster has no such kind.
func (q *request) paramResource(kind *registrationv1.ParamKind) *kinds.Resource {
	wanted := schema.FromAPIVersionAndKind(kind.APIVersion, kind.Kind)
	return seq.Find(slices.Values(q.resources(q.snap)), func(r *kinds.Resource) bool { return r.GroupVersionKind() == wanted })
}

// enforcePolicies evaluates the ValidatingAdmissionPolicies that match a subject. Together they have the time of one expression.
func (q *request) enforcePolicies(s subject) error {
	bindings := q.bindings()
	if len(bindings) == 0 {
		return nil
	}
	policies := map[string]*policy.Policy{}
	read := func(row *kube.Object) []*policy.Policy { return []*policy.Policy{policy.Read(row.Manifest)} }
	for _, p := range q.policies.of(q.snap.ObjectsOfKind(webhook.Group, policy.Kind, ""), read) {
		policies[p.Name] = p
	}
	j := &judgement{request: q, subject: s, inputs: map[*kinds.Resource]policy.Input{}, left: expression.Timeout}
	for _, b := range bindings {
		if p := policies[b.Spec.PolicyName]; p != nil {
			if err := j.enforce(p, b); err != nil {
				return err
			}
		}
	}
	return nil
}

// judgement is the state of enforcePolicies.
type judgement struct {
	request *request
	subject subject
	// inputs has the subject in each version in which a policy has asked for it.
	inputs map[*kinds.Resource]policy.Input
	left   time.Duration
}

// matches is reviewOf for the constraints of a policy or a binding.
func (j *judgement) matches(m *registrationv1.MatchResources) (webhook.Request, *kinds.Resource) {
	name := ""
	if j.subject.res == j.request.res {
		name = j.request.name
	}
	included, excluded := policy.Hooks(m, name)
	if _, res := j.request.reviewOf(excluded, &j.subject); res != nil {
		return webhook.Request{}, nil
	}
	return j.request.reviewOf(included, &j.subject)
}

func (j *judgement) enforce(p *policy.Policy, b *policy.Binding) error {
	r, res := j.matches(p.Spec.MatchConstraints)
	if _, bound := j.matches(b.Spec.MatchResources); res == nil || bound == nil {
		return nil
	}
	in, err := j.inputFor(r, res)
	if err != nil {
		return err
	}
	p.Compile()
	began := time.Now()
	ctx, cancel := context.WithTimeout(j.request.ctx, j.left)
	defer cancel()
	var failures []policy.Failure
	err = j.eachParam(ctx, p.Spec.ParamKind, b.Spec.ParamRef, func(params any) {
		in.Params = params
		failures = append(failures, p.Evaluate(ctx, in)...)
		failures = failures[:min(len(failures), maxWarnings)]
	})
	if err != nil {
		failures = append(failures, p.Broken(fmt.Errorf("failed to configure binding: %w", err))...)
	}
	j.left -= time.Since(began)
	for _, f := range failures {
		if slices.Contains(b.Spec.ValidationActions, registrationv1.Audit) { // without the message, which may quote a Secret
			j.request.cfg.Logger.Info("an object breaks an admission policy", "policy", p.Name, "binding", b.Name, "object", j.request.key().String())
		}
		if slices.Contains(b.Spec.ValidationActions, registrationv1.Warn) {
			j.request.warn("Validation failed for ValidatingAdmissionPolicy '%s' with binding '%s': %s", p.Name, b.Name, f.Message)
		}
		if slices.Contains(b.Spec.ValidationActions, registrationv1.Deny) {
			return j.denial(fmt.Sprintf("ValidatingAdmissionPolicy '%s' with binding '%s' denied request: %s", p.Name, b.Name, f.Message), f.Reason)
		}
	}
	return nil
}

func (j *judgement) denial(text string, reason metav1.StatusReason) error {
	codes := map[metav1.StatusReason]int32{
		metav1.StatusReasonForbidden: http.StatusForbidden, metav1.StatusReasonInvalid: http.StatusUnprocessableEntity,
		metav1.StatusReasonRequestEntityTooLarge: http.StatusRequestEntityTooLarge,
	}
	if j.subject.res != j.request.res { // Kubernetes would refuse only the workload's pods, and operators delete a workload that is called invalid
		reason = metav1.StatusReasonForbidden
	}
	err := apierrors.NewForbidden(j.request.res.GroupResource(), j.request.name, errors.New(text))
	err.ErrStatus.Reason, err.ErrStatus.Code = reason, codes[reason]
	err.ErrStatus.Details.Causes = []metav1.StatusCause{{Message: text}}
	return err
}

func (j *judgement) inputFor(r webhook.Request, res *kinds.Resource) (policy.Input, error) {
	if in, known := j.inputs[res]; known {
		return in, nil
	}
	if _, err := j.request.addObjects(&r, res, &j.subject); err != nil {
		return policy.Input{}, err
	}
	in := policy.Input{Request: jsontree.At(jsontree.Clone(r))}
	if j.request.namespace != "" {
		namespace, err := j.request.viewOf(j.request.snap).Get(kinds.Lookup("", "Namespace"), view.Name{Name: j.request.namespace})
		if err != nil {
			return in, err
		}
		in.Namespace = jsontree.Clone(namespace)
	}
	j.inputs[res] = in
	return in, nil
}

// eachParam passes each of a binding's parameters to use, or nil once if it has none. They may be a team's own objects, of any size
// and number, so only one is decoded at a time, and finding them counts against the time of the expressions.
func (j *judgement) eachParam(ctx context.Context, kind *registrationv1.ParamKind, ref *registrationv1.ParamRef, use func(any)) error {
	if kind == nil || ref == nil {
		use(nil)
		return nil
	}
	res := j.request.paramResource(kind)
	if res == nil {
		return fmt.Errorf("the cluster has no kind %s in %s", kind.Kind, kind.APIVersion)
	}
	namespace := ref.Namespace
	if res.Namespaced {
		namespace = cmp.Or(namespace, j.request.namespace)
	}
	if res.Namespaced != (namespace != "") {
		return errors.New("paramRef must have a namespace if, and only if, its kind has namespaces and the object has none")
	}
	reader, names := j.request.viewOf(j.request.snap), []view.Name{{Namespace: namespace, Name: ref.Name}}
	if ref.Selector != nil {
		names = reader.Names(res, view.Query{Namespace: namespace})
	}
	found := 0
	for _, name := range names {
		if ctx.Err() != nil {
			return fmt.Errorf("the policies and their parameters take more than %s", expression.Timeout)
		}
		o, err := reader.Shared(res, name)
		if err != nil {
			return err
		}
		if o != nil && webhook.Selects(ref.Selector, o.GetLabels()) {
			found++
			if found > policy.MaxParams {
				return fmt.Errorf("it selects more than %d parameters", policy.MaxParams)
			}
			use(jsontree.Clone(o))
		}
		reader.Trim()
	}
	if found == 0 && optional.Value(ref.ParameterNotFoundAction) != registrationv1.AllowAction {
		return errors.New("no params found for policy binding with `Deny` parameterNotFoundAction")
	}
	return nil
}
