package federation

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/tenancy"
)

// plan has the writes that make a region's copies match what its source shares.
type plan struct {
	snap    *state.Snapshot
	source  string
	replace bool
	// continued is set if what is missing from the answer was deleted on purpose.
	continued bool

	put, delete []acl.Row
	namespaces  []*fsm.CopyNamespace
	skipped     []string
	// replaced ends the copies of namespaces that the source has deleted and made again since the last round, and
	// created is set if it has made any namespace since.
	replaced []*fsm.CopyNamespace
	created  bool

	// usable has the policies that mean the same here, and copied the rows that are to be copies.
	usable map[string]bool
	copied map[[2]string]bool
	// others has the names under which this region has another namespace than its source.
	others map[string]bool
}

// lostBy returns the Origin of a former copy that its source has lost. It can be changed and deleted like a region's own object.
// If it is left as it is, it becomes a copy again when the source has one of that name.
func lostBy(source string) string { return source + " (lost there)" }

func keyOf(row acl.Row) [2]string { return [2]string{string(row.Head().Noun), *row.Head().Key} }

func nameOf(row acl.Row) string {
	switch {
	case row.Token != nil:
		return fmt.Sprintf("token %s (%q)", row.Token.AccessorID, row.Token.Name)
	case row.Role != nil:
		return fmt.Sprintf("role %q", row.Role.Name)
	}
	return fmt.Sprintf("policy %q", row.Policy.Name)
}

// planCopies takes over the rows of shared, which come in the order of accessRows.
func planCopies(snap *state.Snapshot, shared *msg.Shared, replace bool) *plan {
	p := &plan{snap: snap, source: snap.Follows(), replace: replace, usable: map[string]bool{}, copied: map[[2]string]bool{}}
	p.others = map[string]bool{}
	r := snap.Region().Replication
	p.continued = continues(r, shared)
	p.planNamespaces(shared, p.continued && shared.Lineage == r.Lineage)
	for _, row := range shared.Rows {
		if !p.admit(row) {
			continue
		}
		p.copied[keyOf(row)] = true
		*row.Origin() = p.source
		if !sameRow(row, snap.ACLRow(row.Head().Noun, *row.Head().Key)) {
			p.put = append(p.put, row)
		}
	}
	for row := range copiesIn(snap) {
		switch {
		case p.copied[keyOf(row)]:
		case p.continued:
			p.delete = append(p.delete, row)
		default:
			own := clone(row)
			*own.Origin() = lostBy(p.source)
			p.put = append(p.put, own)
		}
	}
	return p
}

func (p *plan) skip(what, why string) bool {
	p.skipped = append(p.skipped, what+": "+why)
	return false
}

// admit reports whether a row is to be copied. It takes from the row the policies that would mean something else here.
func (p *plan) admit(row acl.Row) bool {
	switch {
	case row.Policy != nil:
		own := p.snap.ACLPolicy(row.Policy.Name)
		p.translate(row.Policy)
		copied := own == nil || own.Origin != "" || p.replace
		p.usable[row.Policy.Name] = copied || own.Parsed.Equal(row.Policy.Parsed)
		if !p.usable[row.Policy.Name] {
			p.skip(nameOf(row), "this region has a different one of its own, from which copied tokens and roles get no rights")
		}
		return copied
	case row.Role != nil:
		row.Role.Policies = slices.DeleteFunc(row.Role.Policies, func(l *acl.PolicyLink) bool { return !p.usable[l.Name] })
		if other := p.snap.ACLRoleNamed(row.Role.Name); other != nil && other.ID != row.Role.ID && !p.givesWay(other.Origin) {
			return p.skip(nameOf(row), "this region has one of its own: rename or delete that")
		}
		return true
	}
	t := row.Token
	t.Policies = slices.DeleteFunc(t.Policies, func(name string) bool { return !p.usable[name] })
	t.Roles = slices.DeleteFunc(t.Roles, func(l *acl.RoleLink) bool { return !p.copied[[2]string{string(acl.Roles), l.ID}] })
	own, twin := p.snap.ACLToken(t.AccessorID), p.snap.ACLTokenByDigest(t.Digest)
	if own != nil && !own.Global || twin != nil && twin != own && !p.givesWay(twin.Origin) {
		return p.skip(nameOf(row), "this region has a token of its own with that ID or secret: delete that")
	}
	return true
}

// translate keeps a policy from granting anything in a namespace that only has the name of the source's. A rule that has
// its namespace's ID does that by itself.
func (p *plan) translate(policy *acl.Policy) {
	if policy.JobACL != nil && p.others[policy.JobACL.Namespace] {
		policy.JobACL = nil
	}
	policy.Parsed = slices.Clone(policy.Parsed)
	for i, r := range policy.Parsed {
		if r.InNamespaces() && r.NamespaceID == "" && p.others[r.Name] {
			r = r.Suspended()
		}
		policy.Parsed[i] = r
	}
}

// givesWay reports whether a row that holds a unique name will be renamed or deleted. A copy will, since the source has given
// its name to another row. That does not hold in a new lineage, whose missing rows are kept.
func (p *plan) givesWay(origin string) bool { return p.snap.IsCopy(origin) && p.continued }

func clone(row acl.Row) (out acl.Row) {
	data, _ := row.MarshalMsg(nil) // a stored row encodes and decodes
	_, _ = out.UnmarshalMsg(data)
	return out
}

// sameRow compares two rows but for their indexes, which it takes over from the stored one.
func sameRow(row, stored acl.Row) bool {
	if stored.Head().Value == nil {
		return false
	}
	*row.Head().CreateIndex, *row.Head().ModifyIndex = *stored.Head().CreateIndex, *stored.Head().ModifyIndex
	a, _ := row.MarshalMsg(nil)
	b, _ := stored.MarshalMsg(nil)
	return bytes.Equal(a, b)
}

// planNamespaces deletes copies only if deletes is set. Otherwise a restore may have lost them.
func (p *plan) planNamespaces(shared *msg.Shared, deletes bool) {
	seen := p.snap.Index()
	if shared.Level > int(p.snap.FeatureLevel()) {
		p.skip("all namespaces", "the authoritative region is upgraded and this one is not, so rules could get lost")
		return
	}
	there := map[string]bool{}
	for _, ns := range shared.Namespaces {
		if shared.Level < int(p.snap.FeatureLevel()) { // this region is upgraded first, and a copy must not close what is open there
			ns = ns.Upgraded()
		}
		there[ns.Name] = true
		ns.Origin = p.source
		p.planNamespace(ns, deletes && ns.CreateIndex > p.snap.Region().Replication.Index)
	}
	for ns := range p.snap.Namespaces(state.Range{}) {
		if there[ns.Name] || !p.snap.IsCopy(ns.Origin) {
			continue
		}
		c := &fsm.CopyNamespace{Namespace: *ns, Gone: deletes, Seen: seen}
		c.Namespace.Origin = lostBy(p.source)
		p.namespaces = append(p.namespaces, c)
	}
}

// planNamespace takes over one namespace. created is set if the source has made it since the last round.
func (p *plan) planNamespace(ns *tenancy.Namespace, created bool) {
	now, seen := p.snap.Namespace(ns.Name), p.snap.Index()
	identified := now != nil && now.ID != "" && ns.ID != ""
	another := identified && !now.Same(ns)
	p.created = p.created || created && ns.ID == ""
	own := now != nil && now.Origin != p.source && !p.replace && (now.Origin == "" || another)
	switch {
	case now != nil && now.Origin == p.source && (another || created && !identified): // the next round copies the new one
		p.others[ns.Name] = true
		p.replaced = append(p.replaced, &fsm.CopyNamespace{Namespace: *now, Gone: true, Seen: seen})
	case own && (another || !identified && !kube.IsBuiltInNamespace(ns.Name)):
		p.others[ns.Name] = true
		p.skip(fmt.Sprintf("namespace %q", ns.Name), "this region has another one of that name, in which copied policies grant nothing. "+
			"If both are the same team's, follow with -replace")
	case own && sameRules(*ns, *now):
	case own && !untouched(now):
		p.skip(fmt.Sprintf("namespace %q", ns.Name), "this region has a different one of its own")
	case now == nil || now.Origin != p.source || !sameRules(*ns, *now) || slices.ContainsFunc(ns.IDs(), func(id string) bool { return !now.Is(id) }):
		p.namespaces = append(p.namespaces, &fsm.CopyNamespace{Namespace: *ns, Seen: seen})
	}
}

// untouched reports whether a namespace is the default one as every region begins with it.
func untouched(ns *tenancy.Namespace) bool {
	return ns.Name == model.DefaultNamespace && ns.ModifyIndex == ns.CreateIndex
}

func sameRules(a, b tenancy.Namespace) bool {
	if maps.Equal(a.Meta, b.Meta) { // nil or empty
		a.Meta = b.Meta
	}
	a.CreateIndex, a.ModifyIndex, a.Origin = b.CreateIndex, b.ModifyIndex, b.Origin
	a.ID, a.Merged, a.Since = b.ID, b.Merged, b.Since
	return reflect.DeepEqual(a, b)
}

// accessCommands returns the deletions first, since a revoked token is what cannot wait.
func (p *plan) accessCommands() (out []*fsm.CopyAccess) {
	size := maxCommandBytes
	next := func(row acl.Row) *fsm.CopyAccess {
		if size >= maxCommandBytes {
			out, size = append(out, &fsm.CopyAccess{Seen: p.snap.Index()}), 0
		}
		size += row.Msgsize()
		return out[len(out)-1]
	}
	for _, row := range p.delete {
		c := next(row)
		c.Delete = append(c.Delete, row)
	}
	for _, row := range p.put {
		c := next(row)
		c.Put = append(c.Put, row)
	}
	return out
}
