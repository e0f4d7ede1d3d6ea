package webhook

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	registrationv1 "k8s.io/api/admissionregistration/v1"
	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/uuid"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/steppe-project/steppe/agent/kubeapi/expression"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/internal/optional"
)

// The group and the kinds of admission webhooks' configurations.
const (
	Group      = "admissionregistration.k8s.io"
	Mutating   = "MutatingWebhookConfiguration"
	Validating = "ValidatingWebhookConfiguration"
)

const (
	defaultTimeout    = 10 * time.Second
	maxTimeoutSeconds = 30
	maxConditions     = 64
)

// Hook is an admission webhook. A validating one has the fields of a mutating one, less its policy for a second call.
type Hook struct {
	registrationv1.MutatingWebhook
	conditions []func() (*expression.Program, error)
}

// Read returns the webhooks in the JSON of a configuration.
func Read(manifest []byte) ([]Hook, error) {
	var configuration struct{ Webhooks []Hook }
	err := json.Unmarshal(manifest, &configuration)
	for i := range configuration.Webhooks {
		h := &configuration.Webhooks[i]
		for _, c := range h.MatchConditions {
			h.conditions = append(h.conditions, sync.OnceValues(func() (*expression.Program, error) { return expression.Compile(c.Expression) }))
		}
	}
	return configuration.Webhooks, err
}

// Check validates a webhook.
func (h *Hook) Check(path *field.Path) field.ErrorList {
	errs := CheckClient(path, h.ClientConfig, h.AdmissionReviewVersions)
	oneOf := func(name, value string, allowed ...string) {
		if !slices.Contains(allowed, value) {
			errs = append(errs, field.NotSupported(path.Child(name), value, allowed))
		}
	}
	oneOf("sideEffects", string(optional.Value(h.SideEffects)), "None", "NoneOnDryRun")
	oneOf("failurePolicy", string(optional.Value(h.FailurePolicy)), "", "Fail", "Ignore")
	oneOf("matchPolicy", string(optional.Value(h.MatchPolicy)), "", "Exact", "Equivalent")
	oneOf("reinvocationPolicy", string(optional.Value(h.ReinvocationPolicy)), "", "Never", "IfNeeded")
	for i := range h.Rules {
		errs = append(errs, CheckRule(path.Child("rules").Index(i), &h.Rules[i])...)
	}
	errs = append(errs, validation.IsFullyQualifiedName(path.Child("name"), h.Name)...)
	if s := h.ClientConfig.Service; s != nil && s.Port != nil && len(validation.IsValidPortNum(int(*s.Port))) > 0 {
		errs = append(errs, field.Invalid(path.Child("clientConfig", "service", "port"), *s.Port, "must be from 1 to 65535"))
	}
	if s := h.ClientConfig.Service; s != nil && optional.Value(s.Path) != "" && !strings.HasPrefix(*s.Path, "/") {
		errs = append(errs, field.Invalid(path.Child("clientConfig", "service", "path"), *s.Path, "must start with a '/'"))
	}
	if t := h.TimeoutSeconds; t != nil && (*t < 1 || *t > maxTimeoutSeconds) {
		errs = append(errs, field.Invalid(path.Child("timeoutSeconds"), *t, fmt.Sprint("must be from 1 to ", maxTimeoutSeconds)))
	}
	for _, s := range []*metav1.LabelSelector{h.NamespaceSelector, h.ObjectSelector} {
		if _, err := metav1.LabelSelectorAsSelector(s); err != nil {
			errs = append(errs, field.Invalid(path, field.OmitValueType{}, "a selector: "+err.Error()))
		}
	}
	if len(h.conditions) > maxConditions {
		return append(errs, field.TooMany(path.Child("matchConditions"), len(h.conditions), maxConditions))
	}
	for i, compile := range h.conditions {
		if name := h.MatchConditions[i].Name; len(content.IsLabelKey(name)) > 0 {
			errs = append(errs, field.Invalid(path.Child("matchConditions").Index(i).Child("name"), name, "must be a qualified name"))
		}
		if _, err := compile(); err != nil {
			errs = append(errs, field.Invalid(path.Child("matchConditions").Index(i), h.MatchConditions[i].Expression, err.Error()))
		}
	}
	return errs
}

// CheckRule validates a rule of a webhook or a policy.
func CheckRule(path *field.Path, r *registrationv1.RuleWithOperations) (errs field.ErrorList) {
	if scopes := []string{"", "*", "Cluster", "Namespaced"}; !slices.Contains(scopes, string(optional.Value(r.Scope))) {
		errs = append(errs, field.NotSupported(path.Child("scope"), *r.Scope, scopes[1:]))
	}
	for i, operation := range r.Operations {
		if known := []string{"*", "CREATE", "UPDATE", "DELETE", "CONNECT"}; !slices.Contains(known, string(operation)) {
			errs = append(errs, field.NotSupported(path.Child("operations").Index(i), operation, known))
		}
	}
	if min(len(r.Operations), len(r.APIGroups), len(r.APIVersions), len(r.Resources)) == 0 {
		errs = append(errs, field.Required(path, "a rule needs operations, apiGroups, apiVersions and resources"))
	}
	return errs
}

// Request is what an admission webhook is asked about.
type Request struct {
	UID                types.UID                   `json:"uid"`
	Kind               metav1.GroupVersionKind     `json:"kind"`
	Resource           metav1.GroupVersionResource `json:"resource"`
	SubResource        string                      `json:"subResource,omitempty"`
	RequestKind        metav1.GroupVersionKind     `json:"requestKind"`
	RequestResource    metav1.GroupVersionResource `json:"requestResource"`
	RequestSubResource string                      `json:"requestSubResource,omitempty"`
	Name               string                      `json:"name"`
	Namespace          string                      `json:"namespace,omitempty"`
	Operation          string                      `json:"operation"`
	UserInfo           authenticationv1.UserInfo   `json:"userInfo"`
	Object             any                         `json:"object"`
	OldObject          any                         `json:"oldObject"`
	Options            any                         `json:"options"`
	DryRun             bool                        `json:"dryRun"`
}

// Covers reports whether one of the webhook's rules names a request's operation and resource.
func (h *Hook) Covers(r *Request) bool {
	if r.Resource != r.RequestResource && optional.Value(h.MatchPolicy) == registrationv1.Exact {
		return false
	}
	scope := registrationv1.NamespacedScope
	if r.Namespace == "" {
		scope = registrationv1.ClusterScope
	}
	isResource := func(pattern string) bool {
		name, part, _ := strings.Cut(pattern, "/")
		return has(r.Resource.Resource, name) && has(r.SubResource, part)
	}
	return slices.ContainsFunc(h.Rules, func(rule registrationv1.RuleWithOperations) bool {
		return has(registrationv1.OperationType(r.Operation), rule.Operations...) && has(scope, cmp.Or(optional.Value(rule.Scope), "*")) &&
			has(r.Resource.Group, rule.APIGroups...) && has(r.Resource.Version, rule.APIVersions...) && slices.ContainsFunc(rule.Resources, isResource)
	})
}

func has[T ~string](value T, patterns ...T) bool {
	return slices.Contains(patterns, "*") || slices.Contains(patterns, value)
}

// Selects reports whether a webhook's selector, which may be nil, matches labels.
func Selects(s *metav1.LabelSelector, set labels.Set) bool {
	selector, err := metav1.LabelSelectorAsSelector(s)
	return s == nil || err != nil || selector.Matches(set)
}

// wants evaluates the webhook's conditions. One that is false outweighs the errors of others.
func (h *Hook) wants(ctx context.Context, r *Request) (wanted bool, failure error) {
	if len(h.conditions) == 0 {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, expression.Timeout)
	defer cancel()
	tree := jsontree.At(jsontree.Clone(r))
	for i, compile := range h.conditions {
		program, err := compile()
		if err == nil {
			wanted, err = expression.Eval[bool](ctx, program, map[string]any{"request": tree, "object": tree["object"], "oldObject": tree["oldObject"]})
		}
		if err != nil {
			failure = fmt.Errorf("its condition %q: %.200v", h.MatchConditions[i].Name, err)
		} else if !wanted {
			return false, nil
		}
	}
	return failure == nil, failure
}

// Verdict is the answer of an admission webhook.
type Verdict struct {
	UID      types.UID
	Allowed  bool
	Status   metav1.Status
	Patch    []byte
	Warnings []string
}

// Admit asks a webhook, and follows its failure policy. The error is the answer for the client if the request is not admitted.
func (c *Caller) Admit(ctx context.Context, h *Hook, r Request) (Verdict, error) {
	wanted, err := h.wants(ctx, &r)
	if !wanted && err == nil {
		return Verdict{}, nil
	}
	var answer struct{ Response *Verdict }
	version := reviewVersion(h.AdmissionReviewVersions)
	if err == nil {
		r.UID = uuid.NewUUID()
		review := jsontree.Map{"apiVersion": "admission.k8s.io/" + version, "kind": "AdmissionReview", "request": r}
		err = c.post(ctx, h.ClientConfig, cmp.Or(time.Duration(optional.Value(h.TimeoutSeconds))*time.Second, defaultTimeout), review, &answer)
	}
	if err == nil && (answer.Response == nil || answer.Response.UID != r.UID && version == "v1") {
		err = errors.New("the answer has no response with the request's uid")
	}
	switch {
	case err != nil && optional.Value(h.FailurePolicy) == registrationv1.Ignore:
		return Verdict{Warnings: []string{fmt.Sprintf("the webhook %q %s: %v", h.Name, Skipped, err)}}, nil
	case err != nil:
		return Verdict{}, apierrors.NewInternalError(fmt.Errorf("failed calling webhook %q: %w; repair it, or delete its configuration", h.Name, err))
	case answer.Response.Allowed:
		return *answer.Response, nil
	}
	status := answer.Response.Status
	status.Status = metav1.StatusFailure
	if status.Code < http.StatusBadRequest || status.Code > 599 {
		status.Code = http.StatusBadRequest
	}
	status.Message = fmt.Sprintf("admission webhook %q denied the request: %s", h.Name, cmp.Or(status.Message, string(status.Reason), "it gives no reason"))
	return *answer.Response, &apierrors.StatusError{ErrStatus: status}
}

// Skipped is part of the warning about a webhook that has failed. A chart gets one for each object while its webhook starts.
const Skipped = "was skipped, as its failurePolicy allows"
