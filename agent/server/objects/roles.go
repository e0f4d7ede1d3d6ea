package objects

import (
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/tenancy"
)

// ceilingOf returns the most that a role or binding will give. It is never taken from the request. A write that changes no right
// keeps the ceiling, so that an administrator's label, or the collector's work on finalizers, does not widen a team's role.
func ceilingOf(who *acl.Principal, snap *state.Snapshot, put *msg.ObjectPut) *acl.Ceiling {
	switch old := snap.Object(put.Object.Key); {
	case put.Object.Key.Group != kube.RBAC:
	case old != nil && old.Ceiling != nil && kube.SameGrant(old, &put.Object):
		return old.Ceiling
	case put.Grants && who.App == "": // a ceiling could not hold a repository to its app
		return stored(who.Ceiling())
	}
	return nil
}

// stored returns the part of a ceiling that a role or binding keeps.
func stored(c acl.Ceiling) *acl.Ceiling { return &acl.Ceiling{Limits: c.Limits, Lenders: c.Lenders} }

// lowerCeiling holds a role or binding that comes back from the trash to the rights of whoever brings it back. o may be nil.
func lowerCeiling(who *acl.Principal, o *kube.Object) (notes []string) {
	if o == nil || o.Ceiling == nil || who.Management {
		return nil
	}
	o.Ceiling = stored(o.Ceiling.And(who.Ceiling()))
	if who.App != "" {
		o.Ceiling = nil
	}
	return []string{"it gives no more than your token may do"}
}

// addSystemNamespaces makes a request create kube-system and its like with their first object.
func addSystemNamespaces(snap *state.Snapshot, r *msg.ObjectsWriteRequest) {
	for _, name := range kube.SystemNamespaces {
		used := slices.ContainsFunc(r.Put, func(put msg.ObjectPut) bool { return put.Object.Key.Namespace == name })
		if used && snap.Namespace(name) == nil && !slices.ContainsFunc(r.Namespaces, func(n *tenancy.Namespace) bool { return n != nil && n.Name == name }) {
			r.Namespaces = append(slices.Clip(r.Namespaces), &tenancy.Namespace{Name: name})
		}
	}
}
