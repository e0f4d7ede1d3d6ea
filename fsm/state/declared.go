package state

import (
	"cmp"
	"iter"
	"strings"

	"github.com/steppe-project/steppe/model/kinds"
)

// TableDeclared has what the cluster remembers of the files of objects.
const TableDeclared Table = "declared"

const declaredBySet = 1

func declaredKey(k kinds.Key) string { return k.Namespace + "/" + k.Kind + "/" + k.Name }

func compareKeys(a, b kinds.Key) int {
	return cmp.Or(strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.Kind, b.Kind), strings.Compare(a.Name, b.Name))
}

var declaredSchema = declare(schema[kinds.Record]{
	name: TableDeclared, section: 98,
	key: func(r *kinds.Record) string { return declaredKey(r.Key) },
	indexes: []index[kinds.Record]{
		{order: func(a, b *kinds.Record) int { return compareKeys(a.Key, b.Key) }},
		{order: func(a, b *kinds.Record) int { return cmp.Or(compareKeys(a.Set, b.Set), compareKeys(a.Key, b.Key)) }},
	},
})

// Declared returns the record of an object, or nil.
func (s *Snapshot) Declared(key kinds.Key) *kinds.Record {
	for r := range declaredSchema.tree(s, byKey).Scan(func(r *kinds.Record) int { return compareKeys(r.Key, key) }, nil, false) {
		return r
	}
	return nil
}

// DeclaredIn yields the records of the objects in a namespace.
func (s *Snapshot) DeclaredIn(namespace string) iter.Seq[*kinds.Record] {
	return declaredSchema.tree(s, byKey).Scan(func(r *kinds.Record) int { return strings.Compare(r.Key.Namespace, namespace) }, nil, false)
}

// Members yields the records of a set's objects.
func (s *Snapshot) Members(set kinds.Key) iter.Seq[*kinds.Record] {
	return declaredSchema.tree(s, declaredBySet).Scan(func(r *kinds.Record) int { return compareKeys(r.Set, set) }, nil, false)
}

// MembersIn yields the records of the objects that belong to any set of a namespace.
func (s *Snapshot) MembersIn(namespace string) iter.Seq[*kinds.Record] {
	return declaredSchema.tree(s, declaredBySet).Scan(func(r *kinds.Record) int { return strings.Compare(r.Set.Namespace, namespace) }, nil, false)
}
