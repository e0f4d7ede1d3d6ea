package policy

import (
	"slices"
	"strings"

	registrationv1 "k8s.io/api/admissionregistration/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/steppe-project/steppe/agent/kubeapi/webhook"
	"github.com/steppe-project/steppe/internal/lazy"
)

var identifier = lazy.Regexp(`^[A-Za-z_]\w*$`)

type checks struct{ errs field.ErrorList }

func (c *checks) want(ok bool, path *field.Path, value any, detail string) {
	if !ok {
		c.errs = append(c.errs, field.Invalid(path, value, detail))
	}
}

// oneOf checks an enumeration, which may be nil.
func oneOf[T ~string](c *checks, path *field.Path, value *T, allowed ...T) {
	if value != nil && !slices.Contains(allowed, *value) {
		c.errs = append(c.errs, field.NotSupported(path, *value, allowed))
	}
}

// Check validates a policy, and compiles its expressions.
func (p *Policy) Check() field.ErrorList {
	c, s, spec := new(checks), &p.Spec, field.NewPath("spec")
	if n := max(len(s.Validations), len(s.Variables), len(s.MatchConditions), len(s.AuditAnnotations)); n > maxExpressions {
		return field.ErrorList{field.TooMany(spec, n, maxExpressions)}
	}
	compiles := func(path *field.Path, text string) {
		if _, err := p.compile(text); err != nil {
			c.want(false, path, text, err.Error())
		}
	}
	oneOf(c, spec.Child("failurePolicy"), s.FailurePolicy, registrationv1.Fail, registrationv1.Ignore)
	c.want(s.MatchConstraints != nil && len(s.MatchConstraints.ResourceRules) > 0, spec.Child("matchConstraints", "resourceRules"), "", "must have a rule")
	c.match(spec.Child("matchConstraints"), s.MatchConstraints)
	c.want(len(s.Validations)+len(s.AuditAnnotations) > 0, spec.Child("validations"), "", "must have an item, unless auditAnnotations has one")
	if k := s.ParamKind; k != nil {
		version, err := schema.ParseGroupVersion(k.APIVersion)
		valid := err == nil && len(validation.IsDNS1035Label(version.Version))+len(validation.IsDNS1035Label(strings.ToLower(k.Kind))) == 0
		c.want(valid, spec.Child("paramKind"), k.APIVersion+" "+k.Kind, "must have an apiVersion and a kind")
	}
	for i, m := range s.MatchConditions {
		c.want(len(content.IsLabelKey(m.Name)) == 0, spec.Child("matchConditions").Index(i).Child("name"), m.Name, "must be a qualified name")
		compiles(spec.Child("matchConditions").Index(i).Child("expression"), m.Expression)
	}
	for i, v := range s.Variables {
		c.want(identifier().MatchString(v.Name), spec.Child("variables").Index(i).Child("name"), v.Name, "must be an identifier")
		compiles(spec.Child("variables").Index(i).Child("expression"), v.Expression)
	}
	for i, a := range s.AuditAnnotations {
		c.want(len(content.IsLabelKey(a.Key)) == 0, spec.Child("auditAnnotations").Index(i).Child("key"), a.Key, "must be a qualified name")
		compiles(spec.Child("auditAnnotations").Index(i).Child("valueExpression"), a.ValueExpression)
	}
	for i, v := range s.Validations {
		path := spec.Child("validations").Index(i)
		compiles(path.Child("expression"), v.Expression)
		if v.MessageExpression != "" {
			compiles(path.Child("messageExpression"), v.MessageExpression)
		}
		oneOf(c, path.Child("reason"), v.Reason, metav1.StatusReasonForbidden, metav1.StatusReasonInvalid, metav1.StatusReasonRequestEntityTooLarge)
	}
	return c.errs
}

// CheckBinding validates a binding.
func CheckBinding(b *Binding) field.ErrorList {
	c, s, spec := new(checks), &b.Spec, field.NewPath("spec")
	c.want(len(validation.IsDNS1123Subdomain(s.PolicyName)) == 0, spec.Child("policyName"), s.PolicyName, "must be the name of a policy")
	c.match(spec.Child("matchResources"), s.MatchResources)
	actions := spec.Child("validationActions")
	both := slices.Contains(s.ValidationActions, registrationv1.Deny) && slices.Contains(s.ValidationActions, registrationv1.Warn)
	c.want(len(s.ValidationActions) > 0 && !both, actions, s.ValidationActions, "must have an action, and not both Deny and Warn")
	for i := range s.ValidationActions {
		oneOf(c, actions.Index(i), &s.ValidationActions[i], registrationv1.Deny, registrationv1.Warn, registrationv1.Audit)
	}
	if r := s.ParamRef; r != nil {
		path := spec.Child("paramRef")
		c.want((r.Name == "") != (r.Selector == nil), path, r.Name, "must have either a name or a selector")
		c.want(r.ParameterNotFoundAction != nil, path.Child("parameterNotFoundAction"), "", "must be Allow or Deny")
		oneOf(c, path.Child("parameterNotFoundAction"), r.ParameterNotFoundAction, registrationv1.AllowAction, registrationv1.DenyAction)
		c.selector(path.Child("selector"), r.Selector)
	}
	return c.errs
}

func (c *checks) selector(path *field.Path, s *metav1.LabelSelector) {
	c.errs = append(c.errs, metavalidation.ValidateLabelSelector(s, metavalidation.LabelSelectorValidationOptions{}, path)...)
}

func (c *checks) match(path *field.Path, m *registrationv1.MatchResources) {
	if m == nil {
		return
	}
	oneOf(c, path.Child("matchPolicy"), m.MatchPolicy, registrationv1.Exact, registrationv1.Equivalent)
	c.selector(path.Child("namespaceSelector"), m.NamespaceSelector)
	c.selector(path.Child("objectSelector"), m.ObjectSelector)
	for i := range m.ResourceRules {
		c.errs = append(c.errs, webhook.CheckRule(path.Child("resourceRules").Index(i), &m.ResourceRules[i].RuleWithOperations)...)
	}
	for i := range m.ExcludeResourceRules {
		c.errs = append(c.errs, webhook.CheckRule(path.Child("excludeResourceRules").Index(i), &m.ExcludeResourceRules[i].RuleWithOperations)...)
	}
}
