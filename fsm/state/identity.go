package state

import (
	"slices"

	"github.com/steppe-project/steppe/model/acl"
)

// NamespaceID returns the ID of the namespace that now has a name, or "".
func (s *Snapshot) NamespaceID(name string) string {
	if ns := s.Namespace(name); ns != nil {
		return ns.ID
	}
	return ""
}

// NamespaceIndex returns the CreateIndex of a namespace, by which nodes keep its images and caches apart, or 0 if there is none.
func (s *Snapshot) NamespaceIndex(name string) uint64 {
	if ns := s.Namespace(name); ns != nil {
		return ns.CreateIndex
	}
	return 0
}

// Reaches reports whether a caller's rights in a namespace extend to a record that can outlast its namespace. id and index are the
// record's; see tenancy.Namespace.Owns.
func (s *Snapshot) Reaches(who *acl.Principal, namespace, id string, index uint64) bool {
	return who.Management || namespace == "" || s.Namespace(namespace).Owns(id, index)
}

// IsFormer reports whether a rule is for a namespace that no longer has its name.
func (s *Snapshot) IsFormer(r acl.Rule) bool {
	return r.NamespaceID != "" && !s.Namespace(r.Name).Is(r.NamespaceID)
}

// InForce returns stored rules as they apply in this state. Every principal gets its rules through it.
func (s *Snapshot) InForce(rules acl.Rules) acl.Rules {
	if !slices.ContainsFunc(rules, s.IsFormer) {
		return rules
	}
	rules = slices.Clone(rules)
	for i, r := range rules {
		if s.IsFormer(r) {
			rules[i] = r.Suspended()
		}
	}
	return rules
}
