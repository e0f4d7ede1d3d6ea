package kubeapi

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/rbac"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// Accounts signs and checks the tokens and certificates of the Kubernetes API. identity.Signer describes the methods.
type Accounts interface {
	Request(ctx context.Context, a acl.Account, audiences []string, expires time.Time, by acl.Requester) (string, error)
	Review(token string, audiences []string) (*acl.Principal, []string, error)
	Requester(token string) (acl.Requester, error)
	TokenRules(accessor string) acl.Rules
	Delegate(ctx context.Context, who *acl.Principal, parent string) (string, error)
	Authority(ctx context.Context, purpose string) (string, error)
	Issue(ctx context.Context, purpose string, template *x509.Certificate) (*msg.ServingCertificate, error)
}

const (
	authenticated = "system:authenticated"
	// accessorExtra names a caller's ACL token to an aggregated API, which repeats it when it asks what the caller may do.
	accessorExtra = "steppe.io/accessor"
)

// roleSubject is a caller that roles apply to: a ServiceAccount, or an impersonated user.
//
// Roles decide whether it may use a verb. It then acts with the rights of the authors of that role and its binding, to which the
// leader and the nodes hold everything that the request entails.
type roleSubject struct {
	user authenticationv1.UserInfo
	// own returns the rights that the subject has without roles: the ACL policies of a pod's job.
	own func() *acl.Principal
	// acting has the rights with which it makes the request. byRole is set unless they are its own.
	acting *acl.Principal
	byRole bool
}

func newSubject(user authenticationv1.UserInfo, own *acl.Principal) *roleSubject {
	return &roleSubject{user: user, acting: own, own: func() *acl.Principal { return own }}
}

// user returns the caller as webhooks and aggregated APIs are told.
func (q *request) user() authenticationv1.UserInfo {
	if q.subject != nil {
		return q.subject.user
	}
	if q.controller != "" {
		return userOf(&acl.Principal{Account: &acl.Account{Namespace: "kube-system", Name: q.controller}})
	}
	return userOf(q.who())
}

func userOf(who *acl.Principal) authenticationv1.UserInfo {
	user := authenticationv1.UserInfo{UID: who.ID, Groups: []string{authenticated}}
	switch {
	case who.Account != nil:
		return authenticationv1.UserInfo{
			Username: who.Account.User(), Groups: []string{"system:serviceaccounts", "system:serviceaccounts:" + who.Account.Namespace, authenticated},
		}
	case who.Workload != nil:
		user.Username = "steppe:job:" + who.Workload.Namespace + ":" + who.Workload.JobID
	case who.Kind == acl.KindAnonymous:
		user.Username, user.Groups = "system:anonymous", []string{"system:unauthenticated"}
	default:
		user.Username, user.Extra = "steppe:token:"+who.Name, map[string]authenticationv1.ExtraValue{accessorExtra: {who.ID}}
	}
	if who.Management {
		user.Groups = append(user.Groups, rbac.Masters)
	}
	return user
}

// findSubject sets the request's subject, if it has one.
func (q *request) findSubject() error {
	if who, pass := q.who(), q.pass; who.Account != nil {
		q.subject = newSubject(userOf(who), who)
		q.subject.own = func() *acl.Principal { return rpc.PrincipalOf(pass) } // kept current during a watch
	}
	user, account, needs := impersonation(q.r.Header)
	if len(needs) == 0 {
		return nil
	}
	if user.Username == "" {
		return apierrors.NewBadRequest("impersonating a group, a UID or extras needs a user too: add --as")
	}
	if err := q.catchUp(); err != nil {
		return err
	}
	for _, a := range needs {
		if err := q.check(a); err != nil {
			q.pass.Finish(err)
			return apierrors.NewForbidden(a.res.GroupResource(), a.name, err)
		}
	}
	real := q.who()
	name := cmp.Or(real.Name, "anonymous") + " as " + user.Username
	q.subject = newSubject(user, &acl.Principal{Kind: acl.KindAccount, ID: real.ID, Name: name, Expires: real.Expires, Account: account})
	return q.actAs(q.subject.acting)
}

// impersonation reads the headers of --as and its like, and returns what they need. account is nil for other users.
func impersonation(header http.Header) (user authenticationv1.UserInfo, account *acl.Account, needs []access) {
	need := func(group, plural, subresource string, names ...string) {
		for _, name := range names {
			needs = append(needs, access{unserved(group, plural, ""), "impersonate", "", name, subresource})
		}
	}
	user.Username, user.Groups = header.Get(authenticationv1.ImpersonateUserHeader), []string{authenticated}
	rest, isAccount := strings.CutPrefix(user.Username, acl.AccountPrefix)
	if namespace, name, _ := strings.Cut(rest, ":"); isAccount && namespace != "" && name != "" {
		account = &acl.Account{Namespace: namespace, Name: name}
		user = userOf(&acl.Principal{Account: account})
		needs = append(needs, access{kinds.Lookup("", "ServiceAccount"), "impersonate", namespace, name, ""})
	} else if user.Username != "" {
		need("", "users", "", user.Username)
	}
	if groups := header.Values(authenticationv1.ImpersonateGroupHeader); len(groups) > 0 {
		need("", "groups", "", groups...)
		user.Groups = append(seq.Select(groups, func(g string) bool { return g != authenticated }), authenticated)
	}
	if user.UID = header.Get(authenticationv1.ImpersonateUIDHeader); user.UID != "" {
		need(authenticationv1.GroupName, "uids", "", user.UID)
	}
	user.Extra = map[string]authenticationv1.ExtraValue{}
	for name, values := range header {
		if key, ok := strings.CutPrefix(name, authenticationv1.ImpersonateUserExtraHeaderPrefix); ok {
			plain, _ := url.PathUnescape(key) // a malformed key counts as it is written
			key = strings.ToLower(cmp.Or(plain, key))
			need(authenticationv1.GroupName, "userextras", key, values...)
			user.Extra[key] = values
		}
	}
	return user, account, needs
}

// unserved returns a resource that roles may name, although the API has no objects of it.
func unserved(group, plural, namespace string) *kinds.Resource {
	return &kinds.Resource{Group: group, Plural: plural, Kind: plural, Namespaced: namespace != "", Role: kinds.Stored}
}

// actAs gives the rest of the request, and the calls that it makes, the rights of a principal.
func (q *request) actAs(who *acl.Principal) (err error) {
	c := rpc.CredentialOf(q.pass)
	if c.Secret, err = q.cfg.Accounts.Delegate(q.ctx, who, c.Secret); err != nil {
		return err
	}
	q.subject.acting = who
	q.ctx = rpc.WithPrincipal(rpc.WithCredential(q.ctx, c), who)
	q.r = q.r.WithContext(rpc.WithCredential(q.r.Context(), c))
	return nil
}

// authorizeSubject is authorize for a request that has a subject.
func (q *request) authorizeSubject(a access) error {
	switch {
	case a.subresource == "exec" || a.subresource == "attach" || a.subresource == "portforward":
		a.verb = "create" // also over a WebSocket, or a role that may read everything could run commands
	case a.verb == "create" && a.subresource == "" && q.r.Method == http.MethodPost:
		a.name = "" // resourceNames allow no creation
	}
	s := q.subject
	who, byRole, err := q.rightsOf(s, a)
	if err != nil {
		return err
	}
	s.byRole = byRole
	return q.actAs(who)
}

// reauthorize brings a subject's rights up to date before it is sent events. The watch ends if it has lost them.
func (w *watcher) reauthorize() error {
	if w.request.subject == nil {
		return nil
	}
	who, _, err := w.request.rightsOf(w.request.subject, access{w.request.res, "watch", w.request.namespace, w.request.name, w.request.subresource})
	w.request.subject.acting = cmp.Or(who, w.request.subject.acting)
	return err
}

func (a access) request() rbac.Request {
	return rbac.Request{Verb: a.verb, Group: a.res.Group, Resource: strings.TrimSuffix(a.res.Plural+"/"+a.subresource, "/"), Name: a.name}
}

// rightsOf returns the rights with which a subject makes an access, or why it may not.
func (f *Front) rightsOf(s *roleSubject, a access) (who *acl.Principal, byRole bool, err error) {
	snap, own, asked, namespace := f.cfg.Store.Snapshot(), s.own(), a.request(), a.namespace
	if a.res.Group == "" && a.res.Kind == "Namespace" {
		namespace = a.name // a RoleBinding also counts for its own namespace's object
	}
	why := "no role that is bound to it allows that"
	for _, g := range f.roles.Grants(snap, s.user, namespace) {
		if !slices.ContainsFunc(g.Rules, asked.Matches) {
			continue
		}
		who := own.With(g.Ceiling)
		if g.Dormant != nil {
			why = fmt.Sprintf("the %s %q %s", g.Dormant.Kind, g.Dormant.Name, view.DormantRole)
		} else if err := checkRights(snap, who, a); err != nil {
			why = "its binding is limited to a namespace, or the token that wrote its role or binding could not grant that (" + err.Error() + ")"
		} else {
			return who, true, nil
		}
	}
	if (len(own.Rules) > 0 || isSelfReview(a.res)) && checkRights(snap, own, a) == nil {
		return own, false, nil
	}
	return nil, false, model.Errorf(model.CodeDenied, "User %q cannot %s %s: %s", s.user.Username, asked, scopeText(namespace), why)
}

func scopeText(namespace string) string {
	if namespace == "" {
		return "at the cluster scope"
	}
	return fmt.Sprintf("in the namespace %q", namespace)
}
