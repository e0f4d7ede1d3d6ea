package fsm

import (
	"fmt"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/claims"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/trash"
)

// identified returns a namespace with an ID, if it is to have one. The ID depends only on the cluster and the row, so a snapshot
// from before namespaces had IDs gets the IDs that its cluster has given since. A copy waits for the ID of its original.
func (x *tx) identified(ns tenancy.Namespace) *tenancy.Namespace {
	if ns.ID != "" || kube.IsBuiltInNamespace(ns.Name) || x.IsCopy(ns.Origin) || !x.follows(namespacesGetIDs) {
		return &ns
	}
	seed := fmt.Sprint(ns.CreateIndex)
	if c := x.ClusterMetadata(); c != nil {
		seed += c.ClusterID
	}
	if ns.CreateIndex == x.index { // servers that are recovered from old disks use an index again
		seed += fmt.Sprint(x.time)
	}
	ns.ID = claims.DerivedID(seed, ns.Name)
	return &ns
}

// grantReadCrashes keeps the rights of policies from the time when the right to read a job included its crashes.
func (x *tx) grantReadCrashes() {
	for _, p := range slices.Collect(x.ACLPolicies()) {
		next := *p
		next.Parsed = slices.Clone(p.Parsed)
		for i, r := range p.Parsed {
			if slices.Contains(r.Capabilities, acl.ReadJob) && !slices.Contains(r.Capabilities, acl.ReadLogs) {
				next.Parsed[i].Capabilities = slices.Sorted(slices.Values(append(slices.Clip(r.Capabilities), acl.ReadCrashes)))
			}
		}
		x.Put(&next)
	}
}

// identifyAll gives an ID to each namespace that lacks one, and ties the rights to them.
func (x *tx) identifyAll() {
	for _, ns := range slices.Collect(x.Namespaces(state.Range{})) {
		if next := x.identified(*ns); next.ID != ns.ID {
			x.Put(next)
		}
	}
	deleted := slices.Collect(x.Trash(""))
	for _, item := range deleted {
		if item.Tenant == nil || item.Tenant.ID != "" {
			continue
		}
		next := *item
		next.Tenant = x.identified(*item.Tenant)
		next.NameReused = item.NameReused || x.Txn.Namespace(item.Name) != nil ||
			slices.ContainsFunc(deleted, func(other *trash.Item) bool {
				return other.Tenant != nil && other.Name == item.Name && other.Index > item.Index
			})
		x.Put(&next)
	}
	x.bindNames()
}

// ownerOf returns the ID of the namespace that a policy or receiver, last written at an index, means by a name: the present one, or
// else one that was deleted after that.
func (x *tx) ownerOf(name string, written uint64) (id string) {
	if ns := x.Txn.Namespace(name); ns != nil {
		return ns.ID
	}
	for item := range x.Trash("") {
		if item.Tenant != nil && item.Name == name && item.Index > written {
			id, written = item.Tenant.ID, item.Index
		}
	}
	return id
}

// bindNames ties the policies and receivers that name a namespace, and are not tied to one yet.
func (x *tx) bindNames() {
	for _, p := range slices.Collect(x.ACLPolicies()) {
		next := *p
		if !x.IsCopy(p.Origin) && x.bindPolicy(&next, p.ModifyIndex) {
			x.Put(&next)
		}
	}
	for _, r := range slices.Collect(x.Receivers()) {
		next := *r
		if x.bindReceiver(&next) {
			x.Put(&next)
		}
	}
}

func (x *tx) bindPolicy(p *acl.Policy, written uint64) (changed bool) {
	p.Parsed = slices.Clone(p.Parsed)
	for i, r := range p.Parsed {
		if r.InNamespaces() && r.NamespaceID == "" {
			p.Parsed[i].NamespaceID = x.ownerOf(r.Name, written)
			changed = changed || p.Parsed[i].NamespaceID != ""
		}
	}
	return changed
}

func (x *tx) bindReceiver(r *alert.Receiver) (changed bool) {
	r.NamespaceIDs = maps.Clone(r.NamespaceIDs)
	for _, name := range r.Namespaces {
		if id := x.ownerOf(name, r.ModifyIndex); id != "" && r.NamespaceIDs[name] == "" {
			seq.Put(&r.NamespaceIDs, name, id)
			changed = true
		}
	}
	return changed
}

// takeName records in the trash that a name has passed to another namespace.
func (x *tx) takeName(ns *tenancy.Namespace) {
	if !x.follows(trashNotesReusedNames) {
		return
	}
	for _, item := range slices.Collect(x.Trash("")) {
		if item.Tenant != nil && item.Name == ns.Name && !item.NameReused && !item.Tenant.Same(ns) {
			next := *item
			next.NameReused = true
			x.Put(&next)
		}
	}
}
