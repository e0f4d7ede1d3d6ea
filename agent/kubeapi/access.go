package kubeapi

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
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
	judge := q.check
	if q.subject != nil {
		judge = q.authorizeSubject
	}
	err := judge(access{q.res, verb, q.namespace, q.name, q.subresource})
	if err != nil {
		q.pass.Finish(err) // audit here, because the leader audits only the writes that reach it
	}
	return err
}

// check returns why the caller may not make an access, or nil.
func (q *request) check(a access) error {
	if q.subject == nil {
		return checkRights(q.snap, q.who(), a)
	}
	_, _, err := q.rightsOf(q.subject, a)
	return err
}

// checkRights judges an access by Steppe's own permissions.
func checkRights(snap *state.Snapshot, who *acl.Principal, a access) error {
	switch {
	case who.Management || isSelfReview(a.res):
		return nil
	case a.verb == "impersonate" && !a.res.Namespaced, (a.subresource == "proxy" || a.subresource == nodeMetrics) && !a.res.Namespaced:
		return rpc.Denied(who, "a management token")
	case a.res.Namespaced && a.namespace == "":
		return checkAnywhere(snap, who, a)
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
func checkAnywhere(snap *state.Snapshot, who *acl.Principal, a access) error {
	reads := a.verb == "get" || a.verb == "list" || a.verb == "watch"
	for ns := range snap.Namespaces(state.Range{}) {
		a.namespace = ns.Name
		if reads && checkRights(snap, who, a) == nil {
			return nil
		}
	}
	return rpc.Denied(who, fmt.Sprintf("the right to %s %s in all namespaces", a.verb, a.res.Plural))
}

// subresourceNeeds returns the capabilities that allow an access to a subresource; any one is enough. It returns nil if the
// parent object's permissions apply.
func subresourceNeeds(a access) []acl.Capability {
	switch a.subresource {
	case "log", "attach":
		return []acl.Capability{acl.ReadLogs, acl.ReadFS}
	case "exec", "portforward", "proxy", "ephemeralcontainers":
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
