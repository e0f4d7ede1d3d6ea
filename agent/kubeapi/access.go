package kubeapi

import (
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// access is an operation to authorize: a verb on a resource. An empty name means the whole collection, and an empty namespace
// means all namespaces.
type access struct {
	res                                *kinds.Resource
	verb, namespace, name, subresource string
}

// authorize refuses the request unless its caller may use a verb on its target.
func (q *request) authorize(verb string) error {
	err := q.check(access{q.res, verb, q.namespace, q.name, q.subresource})
	if err != nil {
		q.pass.Finish(err) // audit here, because the leader audits only the writes that reach it
	}
	return err
}

func (q *request) check(a access) error {
	who := q.who()
	if who.Management || a.res.Role == kinds.Review {
		return nil
	}
	if a.res.Namespaced && a.namespace == "" {
		return q.checkAnywhere(a)
	}
	if needed := subresourceNeeds(a); needed != nil {
		return rpc.Can(acl.Namespace, needed...).Check(who, a.namespace)
	}
	capability := acl.Write
	switch a.verb {
	case "get", "list", "watch":
		capability = acl.Read
	case "delete", "deletecollection":
		capability = acl.Destroy
	}
	key := a.res.Key(a.namespace, a.name)
	switch {
	case a.name == "" && key.VariablePath() != "" && hasVariableRule(who, a.namespace, capability):
		return nil // allowed for now; each object is checked by name later
	case a.name == "" && key.Group == "" && key.Kind == "Namespace" && capability == acl.Read:
		return nil
	case key.Group == "" && key.Kind == "Pod" && capability == acl.Destroy && who.May(acl.Namespace, a.namespace, acl.AllocLifecycle):
		return nil
	}
	return msg.CheckObject(who, key, capability)
}

// checkAnywhere allows a read across all namespaces if the caller may read at least one. The response is then limited to the
// readable namespaces.
func (q *request) checkAnywhere(a access) error {
	reads := a.verb == "get" || a.verb == "list" || a.verb == "watch"
	for ns := range q.snap.Namespaces(state.Range{}) {
		a.namespace = ns.Name
		if reads && q.check(a) == nil {
			return nil
		}
	}
	return rpc.Denied(q.who(), fmt.Sprintf("the right to %s %s in all namespaces", a.verb, a.res.Plural))
}

// subresourceNeeds returns the capabilities that allow an access to a subresource; any one is enough. It returns nil if the
// parent object's permissions apply.
func subresourceNeeds(a access) []acl.Capability {
	switch a.subresource {
	case "log", "attach":
		return []acl.Capability{acl.ReadLogs, acl.ReadFS}
	case "exec", "portforward":
		return []acl.Capability{acl.AllocExec}
	case "eviction":
		return msg.AllocStop.Needs.AnyOf
	case "scale":
		if a.verb != "get" {
			return msg.JobScale.Needs.AnyOf
		}
	}
	return nil
}

// hasVariableRule reports whether a principal may have a capability on some variables of a namespace.
func hasVariableRule(who *acl.Principal, namespace string, c acl.Capability) bool {
	return slices.ContainsFunc(who.Rules, func(r acl.Rule) bool {
		return r.Resource == acl.Variables && slices.Contains(r.Capabilities, c) && (r.Name == namespace || strings.Contains(r.Name, "*"))
	})
}

// checkOwners requires delete permission for setting an object's ownerReferences, because the garbage collector deletes the
// object once its owners are gone.
func (q *request) checkOwners(e edit, current kinds.Object) error {
	key := q.key()
	if current == nil && (key.VariablePath() != "" || !key.Converted()) { // other new objects are checked, since they may adopt an existing job or policy
		return nil
	}
	if len(e.Row.Owners) == 0 || e.old != nil && reflect.DeepEqual(e.old.Owners, e.Row.Owners) {
		return nil
	}
	err := msg.CheckObject(q.who(), key, acl.Destroy)
	if err == nil && key.Kind == "NetworkPolicy" {
		err = msg.NetworkPolicyDelete.Needs.Check(q.who(), q.namespace)
	}
	if err != nil {
		err = model.Errorf(model.CodeDenied, "setting metadata.ownerReferences needs the right to delete the object: %w", err)
	}
	if err != nil && q.pass != nil {
		q.pass.Finish(err)
	}
	return err
}

// visible reports whether the caller may read an object of the request's resource.
func (q *request) visible(name view.Name) bool {
	return msg.CheckObject(q.who(), q.res.Key(name.Namespace, name.Name), acl.Read) == nil
}

// concealed reports whether an object must be hidden from the caller although the caller may read its namespace.
func (q *request) concealed(o kinds.Object) bool {
	about := ""
	switch event := o.(type) {
	case *corev1.Event:
		about = event.InvolvedObject.Kind
	case *eventsv1.Event:
		about = event.Regarding.Kind
	}
	return about == "Node" && !q.who().May(acl.Node, "", acl.Read)
}

// review answers kubectl auth can-i and whoami.
func (q *request) review() error {
	o, err := q.decode(q.res)
	if err != nil {
		return err
	}
	switch r := o.(type) {
	case *authenticationv1.SelfSubjectReview:
		r.Status.UserInfo = userOf(q.who())
	case *authorizationv1.SelfSubjectAccessReview:
		r.Status = q.reviewAccess(r.Spec.ResourceAttributes)
	case *authorizationv1.SelfSubjectRulesReview:
		r.Status = q.reviewRules(r.Spec.Namespace)
	}
	return q.send(http.StatusCreated, o)
}

func userOf(who *acl.Principal) authenticationv1.UserInfo {
	switch {
	case who.Workload != nil:
		return authenticationv1.UserInfo{Username: "steppe:job:" + who.Workload.Namespace + ":" + who.Workload.JobID, UID: who.ID}
	case who.Kind == acl.KindAnonymous:
		return authenticationv1.UserInfo{Username: "system:anonymous"}
	}
	return authenticationv1.UserInfo{Username: "steppe:token:" + who.Name, UID: who.ID}
}

func (q *request) reviewAccess(a *authorizationv1.ResourceAttributes) authorizationv1.SubjectAccessReviewStatus {
	if a == nil { // non-resource paths, such as /version, are always allowed
		return authorizationv1.SubjectAccessReviewStatus{Allowed: true}
	}
	all := q.resources(q.snap)
	i := slices.IndexFunc(all, func(r *kinds.Resource) bool { return r.Plural == a.Resource && (r.Group == a.Group || a.Group == "*") })
	if i < 0 || a.Verb == "*" {
		return authorizationv1.SubjectAccessReviewStatus{Allowed: q.who().Management}
	}
	asked := access{all[i], a.Verb, a.Namespace, a.Name, a.Subresource}
	if !asked.res.Namespaced {
		asked.namespace = ""
	}
	if err := q.check(asked); err != nil {
		return authorizationv1.SubjectAccessReviewStatus{Reason: err.Error()}
	}
	return authorizationv1.SubjectAccessReviewStatus{Allowed: true}
}

func (q *request) reviewRules(namespace string) (status authorizationv1.SubjectRulesReviewStatus) {
	for _, r := range q.resources(q.snap) {
		for _, described := range describe(r) {
			a := access{res: r}
			_, a.subresource, _ = strings.Cut(described.Name, "/")
			if r.Namespaced {
				a.namespace = namespace
			}
			verbs := seq.Select(described.Verbs, func(verb string) bool {
				a.verb = verb
				return q.check(a) == nil
			})
			if len(verbs) > 0 {
				status.ResourceRules = append(status.ResourceRules,
					authorizationv1.ResourceRule{Verbs: verbs, APIGroups: []string{r.Group}, Resources: []string{described.Name}})
			}
		}
	}
	return status
}
