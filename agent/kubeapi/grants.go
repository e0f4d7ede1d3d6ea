package kubeapi

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/rbac"
	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
)

// checkGrant judges the write of a role or binding by the rule against escalation, and reports whether the write puts it into effect.
// Safety against Steppe's tokens does not rest on it: the leader records their rights as the object's ceiling.
func (q *request) checkGrant(e edit) (grants bool, err error) {
	if q.res.Group != kube.RBAC {
		return false, nil
	}
	same := e.old != nil && kube.SameGrant(e.old, &e.Row)
	switch {
	case same && (e.old.Ceiling != nil || e.old.DeleteTime != 0):
		return false, nil
	case q.who().App != "":
		q.warn("a repository cannot grant rights, so it %s", view.DormantRole)
		return false, nil
	}
	o := rbac.Decode(&e.Row)
	if err := q.validateGrant(o, e.old); err != nil {
		return false, err
	}
	switch err := q.checkEscalation(o); {
	case err != nil && same:
		q.warn("it still has no effect: %v", err)
		return false, nil
	case err != nil:
		if q.pass != nil {
			q.pass.Finish(err)
		}
		return false, err
	case e.old != nil && e.old.Ceiling == nil:
		q.warn("it was stored without effect, and takes effect now")
	}
	q.warnOfSubjects(o)
	q.warnOfClosedKubelets(o)
	return true, nil
}

func (q *request) isBinding() bool { return strings.HasSuffix(q.res.Kind, "Binding") }

func (q *request) validateGrant(o *rbac.Object, old *kube.Object) error {
	var problems translate.Refusal
	refuse := func(wrong bool, field, text string) {
		if wrong {
			problems = append(problems, translate.Refusal{{Field: field, Text: text}}...)
		}
	}
	for i, r := range o.Rules {
		field, paths := fmt.Sprintf("rules[%d]", i), len(r.NonResourceURLs) > 0
		refuse(len(r.Verbs) == 0 || !paths && min(len(r.APIGroups), len(r.Resources)) == 0, field, "needs verbs, apiGroups and resources")
		refuse(paths && (q.res.Namespaced || len(r.Resources) > 0), field, "nonResourceURLs need a rule of their own, in a ClusterRole")
	}
	for i, s := range o.Subjects {
		field := fmt.Sprintf("subjects[%d]", i)
		known := s.Kind == rbacv1.ServiceAccountKind || s.Kind == rbacv1.UserKind || s.Kind == rbacv1.GroupKind
		refuse(!known || s.Name == "", field, "needs a name, and the kind ServiceAccount, User or Group")
		refuse(s.Kind == rbacv1.ServiceAccountKind && s.Namespace+q.namespace == "", field+".namespace", "Required value")
	}
	for _, s := range optional.Value(o.AggregationRule).ClusterRoleSelectors {
		_, err := metav1.LabelSelectorAsSelector(&s)
		refuse(err != nil, "aggregationRule", fmt.Sprint(err))
	}
	if q.isBinding() {
		ref := o.RoleRef
		refuse(ref.Name == "" || ref.Kind != "ClusterRole" && ref.Kind+"Binding" != q.res.Kind, "roleRef", "must name a ClusterRole, or a RoleBinding's Role")
		refuse(old != nil && rbac.Decode(old).Role() != o.Role(), "roleRef", "cannot change roleRef: delete the binding, and create it again")
	}
	if problems == nil {
		return nil
	}
	return problems
}

// checkEscalation refuses a role or binding that gives what its writer does not have.
func (q *request) checkEscalation(o *rbac.Object) error {
	rules, known := o.Rules, o.AggregationRule == nil
	waiver := rbac.Request{Verb: "escalate", Group: kube.RBAC, Resource: q.res.Plural, Name: q.name}
	if q.isBinding() {
		rules, known = q.roles.Rules(q.snap, o.Role())
		waiver = rbac.Request{Verb: "bind", Group: kube.RBAC, Resource: strings.ToLower(o.RoleRef.Kind) + "s", Name: o.RoleRef.Name}
	}
	byRole := optional.Value(q.subject).byRole
	if !known && byRole { // the rules may become anything
		rules = rbac.Everything()
	}
	asked, ok := rbac.Requests(rules)
	switch {
	case !ok:
		return translate.Unsupported{{Field: "rules", Text: fmt.Sprintf("a role allows at most %d combinations of verb, resource and name", rbac.MaxRequests)}}
	case !byRole:
		return q.checkTokenHolds(rules)
	}
	held := q.roles.Grants(q.snap, q.user(), q.namespace)
	if slices.ContainsFunc(held, func(g rbac.Grant) bool { return g.Allows(waiver) }) {
		asked = []rbac.Request{waiver}
	} else if !known && q.isBinding() {
		return apierrors.NewNotFound(kinds.Lookup(kube.RBAC, o.RoleRef.Kind).GroupResource(), o.RoleRef.Name)
	}
	ceiling := q.who().Ceiling()
	for _, r := range asked {
		i := slices.IndexFunc(held, func(g rbac.Grant) bool { return g.Allows(r) })
		if i < 0 {
			return q.escalation(r, "no role that is bound to it allows that")
		}
		ceiling = ceiling.And(held[i].Ceiling) // a right is passed on with the limits under which it is held
	}
	return q.actAs(q.who().With(ceiling))
}

// checkTokenHolds refuses rules that allow something which the caller's Steppe token does not.
func (q *request) checkTokenHolds(rules []rbacv1.PolicyRule) error {
	who := q.who().With(q.who().Ceiling()) // a task cannot pass on its implicit rights
	if who.Management {
		return nil
	}
	for _, a := range q.accesses(cmp.Or(q.namespace, model.AllNamespaces)) {
		if q.res.Namespaced && !a.res.Namespaced {
			continue
		}
		asked := a.request()
		for _, rule := range rules {
			names := rbac.NamesOf(rule)
			asked.Name = names[0]
			if !asked.Matches(rule) {
				continue
			}
			for _, a.name = range names {
				if err := cmp.Or(q.ctx.Err(), checkRights(q.snap, who, a)); err != nil {
					return q.escalation(asked, err.Error())
				}
			}
		}
	}
	return nil
}

func (q *request) escalation(r rbac.Request, why string) error {
	return model.Errorf(model.CodeDenied, "user %q is attempting to grant RBAC permissions not currently held: the %s %q would allow to %s %s: %s",
		q.user().Username, q.res.Kind, q.name, r, scopeText(q.namespace), why)
}

// warnOfSubjects says whom a binding does not reach, and whom it reaches besides its subjects.
func (q *request) warnOfSubjects(o *rbac.Object) {
	for _, s := range o.Subjects {
		if s.Kind != rbacv1.ServiceAccountKind && !strings.HasPrefix(s.Name, "system:") {
			q.warn("subjects: the %s %q has the role only under --as: Steppe's tokens get their rights from ACL policies", s.Kind, s.Name)
		}
		if s.Kind != rbacv1.ServiceAccountKind || cmp.Or(s.Namespace, q.namespace) == q.namespace || q.subject != nil || !q.who().Management {
			continue
		}
		enters := rpc.Can(acl.Namespace, acl.SubmitJob, acl.RegisterJob, acl.AllocExec)
		if p := seq.Find(q.snap.ACLPolicies(), func(p *acl.Policy) bool { return enters.Allows(&acl.Principal{Rules: p.Parsed}, s.Namespace) }); p != nil {
			q.warn("subjects: whoever has the ACL policy %q can act as the account %q, through the pods of namespace %q", p.Name, s.Name, s.Namespace)
		}
	}
}
