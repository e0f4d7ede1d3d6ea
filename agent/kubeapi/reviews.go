package kubeapi

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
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
)

// The lifetimes of a requested token.
const (
	defaultTokenLife = time.Hour
	minTokenLife     = 10 * time.Minute
	maxTokenLife     = 10 * 365 * 24 * time.Hour
)

func isSelfReview(res *kinds.Resource) bool {
	return res.Role == kinds.Review && strings.HasPrefix(res.Kind, "Self")
}

// review answers questions about who a token is, and what a user may do.
func (q *request) review() error {
	if err := q.authorize("create"); err != nil {
		return err
	}
	if accepted := q.r.Header.Get("Accept"); q.form() == "Table" && !strings.Contains(accepted, ",") {
		return failure(http.StatusNotAcceptable, metav1.StatusReasonNotAcceptable, "a review cannot be shown as a table")
	}
	o, err := q.decode(q.res)
	if err != nil {
		return err
	}
	switch r := o.(type) {
	case *authenticationv1.SelfSubjectReview:
		r.Status.UserInfo = q.user()
	case *authenticationv1.TokenReview:
		r.Status = q.reviewToken(r.Spec)
	case *authorizationv1.SelfSubjectAccessReview:
		r.Status = q.reviewAccess(r.Spec.ResourceAttributes, r.Spec.NonResourceAttributes)
	case *authorizationv1.SubjectAccessReview:
		r.Status = q.reviewOther(r.Spec)
	case *authorizationv1.LocalSubjectAccessReview:
		a := r.Spec.ResourceAttributes
		if a == nil || a.Namespace != q.namespace {
			return apierrors.NewBadRequest("spec.resourceAttributes.namespace must be the namespace of the review")
		}
		r.Status = q.reviewOther(r.Spec)
	case *authorizationv1.SelfSubjectRulesReview:
		r.Status = q.reviewRules(r.Spec.Namespace)
	}
	return q.send(http.StatusCreated, o)
}

func (q *request) reviewToken(spec authenticationv1.TokenReviewSpec) authenticationv1.TokenReviewStatus {
	who, audiences, err := q.cfg.Accounts.Review(spec.Token, spec.Audiences)
	if err != nil && len(spec.Audiences) == 0 && q.snap.ACLTokenOf(spec.Token) != nil {
		who, err = q.cfg.Guard.Resolve(q.ctx, spec.Token)
	}
	if err != nil {
		return authenticationv1.TokenReviewStatus{Error: err.Error()}
	}
	user := userOf(who)
	if who.Account != nil {
		user.UID, user.Extra = q.viewOf(q.snap).AccountDetails(who.Account)
	}
	return authenticationv1.TokenReviewStatus{Authenticated: true, User: user, Audiences: audiences}
}

func (q *request) reviewOther(spec authorizationv1.SubjectAccessReviewSpec) authorizationv1.SubjectAccessReviewStatus {
	own := &acl.Principal{Kind: acl.KindAccount}
	if accessors := spec.Extra[accessorExtra]; len(accessors) == 1 {
		own.Rules = q.cfg.Accounts.TokenRules(accessors[0])
	}
	other := &request{Front: q.Front, snap: q.snap, subject: newSubject(authenticationv1.UserInfo{Username: spec.User, Groups: spec.Groups}, own)}
	return other.reviewAccess(spec.ResourceAttributes, spec.NonResourceAttributes)
}

func (q *request) reviewAccess(a *authorizationv1.ResourceAttributes, path *authorizationv1.NonResourceAttributes) authorizationv1.SubjectAccessReviewStatus {
	if a == nil {
		asked := rbac.Request{Verb: optional.Value(path).Verb, Path: optional.Value(path).Path}
		return authorizationv1.SubjectAccessReviewStatus{Allowed: slices.ContainsFunc(rbac.Discovery(), asked.Matches) || q.hasUnlimited(asked, "")}
	}
	res := seq.Find(slices.Values(q.resources(q.snap)), func(r *kinds.Resource) bool {
		return r.Plural == a.Resource && (r.Group == a.Group || a.Group == "*" && q.subject == nil)
	})
	asked := access{cmp.Or(res, unserved(a.Group, a.Resource, a.Namespace)), a.Verb, a.Namespace, a.Name, a.Subresource}
	if !asked.res.Namespaced {
		asked.namespace = ""
	}
	if a.Verb == "*" || a.Resource == "*" || asked.res.Group == "*" {
		return authorizationv1.SubjectAccessReviewStatus{Allowed: q.hasUnlimited(asked.request(), asked.namespace)}
	}
	if err := q.check(asked); err != nil {
		return authorizationv1.SubjectAccessReviewStatus{Reason: err.Error()}
	}
	return authorizationv1.SubjectAccessReviewStatus{Allowed: true}
}

// hasUnlimited judges what Steppe's permissions have no words for. Only a management token has or grants that.
func (q *request) hasUnlimited(asked rbac.Request, namespace string) bool {
	if q.subject == nil {
		return q.who().Management
	}
	return slices.ContainsFunc(q.roles.Grants(q.snap, q.user(), namespace), func(g rbac.Grant) bool { return g.Unlimited && g.Allows(asked) })
}

// accesses lists everything that can be done with the served resources, in a namespace if they have one.
func (q *request) accesses(namespace string) (all []access) {
	for _, r := range q.resources(q.snap) {
		for _, described := range describe(r) {
			a := access{res: r}
			_, a.subresource, _ = strings.Cut(described.Name, "/")
			if r.Namespaced {
				a.namespace = namespace
			}
			for _, a.verb = range described.Verbs {
				all = append(all, a)
			}
		}
	}
	return all
}

func (q *request) reviewRules(namespace string) (status authorizationv1.SubjectRulesReviewStatus) {
	var last access
	for _, a := range seq.Select(q.accesses(namespace), func(a access) bool { return q.check(a) == nil }) {
		if a.res != last.res || a.subresource != last.subresource {
			rule := authorizationv1.ResourceRule{APIGroups: []string{a.res.Group}, Resources: []string{a.request().Resource}}
			status.ResourceRules = append(status.ResourceRules, rule)
		}
		rule := &status.ResourceRules[len(status.ResourceRules)-1]
		rule.Verbs, last = append(rule.Verbs, a.verb), a
	}
	for _, g := range q.roles.Grants(q.snap, optional.Value(q.subject).user, namespace) {
		for _, r := range g.Rules {
			if g.Dormant == nil && len(r.ResourceNames) > 0 {
				status.ResourceRules = append(status.ResourceRules,
					authorizationv1.ResourceRule{Verbs: r.Verbs, APIGroups: r.APIGroups, Resources: r.Resources, ResourceNames: r.ResourceNames})
			}
		}
	}
	return status
}

// requestToken serves the subresource token of a ServiceAccount. It needs what running a pod as that account needs.
func (q *request) requestToken() error {
	if q.r.Method != http.MethodPost {
		return apierrors.NewMethodNotSupported(q.res.GroupResource(), q.r.Method)
	}
	if err := q.authorize("create"); err != nil {
		return err
	}
	o, err := q.decode(kinds.TokenRequest())
	if err == nil {
		err = q.signToken(o.(*authenticationv1.TokenRequest))
	}
	q.pass.Finish(err)
	if err != nil {
		return err
	}
	return q.send(http.StatusCreated, o)
}

func (q *request) signToken(r *authenticationv1.TokenRequest) (err error) {
	reader, account := q.viewOf(q.snap), acl.Account{Namespace: q.namespace, Name: q.name}
	if o, err := reader.Get(q.res, q.viewName()); o == nil {
		if err != nil {
			return err
		}
		return q.notFound()
	}
	if ref := r.Spec.BoundObjectRef; ref != nil {
		name := view.Name{Namespace: q.namespace, Name: ref.Name}
		pod, _ := reader.Get(kinds.Lookup("", "Pod"), name) // nil on an error
		if ref.Kind != "Pod" || pod == nil || reader.Alloc(name) == nil || cmp.Or(ref.UID, pod.GetUID()) != pod.GetUID() {
			return translate.Refusal{{Field: "spec.boundObjectRef", Text: "must name a Pod of the namespace that is on a node"}}
		}
		account.AllocID = reader.Alloc(name).ID
	}
	life := defaultTokenLife
	if seconds := r.Spec.ExpirationSeconds; seconds != nil {
		life = time.Duration(max(0, min(*seconds, int64(maxTokenLife.Seconds())))) * time.Second
	}
	if life < minTokenLife {
		return translate.Refusal{{Field: "spec.expirationSeconds", Text: "may not specify a duration less than 10 minutes"}}
	}
	requester, err := q.requester()
	if err != nil {
		return err
	}
	if requester.Expires != 0 {
		life = min(life, time.Until(time.Unix(0, requester.Expires)))
	}
	if len(r.Spec.Audiences) == 0 {
		r.Spec.Audiences = []string{model.APIAudience}
	}
	r.Name, r.Namespace = q.name, q.namespace
	r.Spec.ExpirationSeconds = new(int64(life.Seconds()))
	r.Status.ExpirationTimestamp = metav1.NewTime(time.Now().Add(life))
	r.Status.Token, err = q.cfg.Accounts.Request(q.ctx, account, r.Spec.Audiences, r.Status.ExpirationTimestamp.Time, requester)
	return err
}

// requester returns what a requested token ends with, so that it outlasts neither a user's revocation nor a pod.
func (q *request) requester() (acl.Requester, error) {
	switch real := rpc.PrincipalOf(q.pass); {
	case real.Account != nil:
		return q.cfg.Accounts.Requester(rpc.CredentialOf(q.pass).Secret)
	case real.Kind == acl.KindWorkload:
		return acl.Requester{AllocID: real.ID}, nil
	case real.Kind == acl.KindToken && (!real.Management || q.snap.ACLToken(real.ID) != nil): // root of a server has no stored token
		return acl.Requester{AccessorID: real.ID, Expires: real.Expires}, nil
	}
	return acl.Requester{}, nil
}
