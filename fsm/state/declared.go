package state

import (
	"cmp"
	"iter"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model/kinds"
)

const (
	// TableDeclared has what the cluster remembers of the files of objects.
	TableDeclared Table = "declared"
	// TableLabels has the labels that nodes have yet to store.
	TableLabels Table = "labels"
	// TableParts has the pieces of a large change that is being staged.
	TableParts Table = "parts"
)

const declaredBySet = 1

func declaredKey(k kinds.Key) string { return k.Namespace + "/" + k.Kind + "/" + k.Name }

func compareKeys(a, b kinds.Key) int {
	return cmp.Or(strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.Kind, b.Kind), strings.Compare(a.Name, b.Name))
}

var declaredSchema = declare(schema[kinds.Record]{
	name: TableDeclared, section: 98, after: countStored[kinds.Record],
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

var labelsSchema = declare(keyed(TableLabels, 99, func(l *kinds.Labels) string { return l.NodeID }))

// Labels returns those that a node has yet to store, or nil.
func (s *Snapshot) Labels(nodeID string) *kinds.Labels { return labelsSchema.get(s, nodeID) }

func partKey(change string, number int) string { return change + "/" + strconv.Itoa(number) }

var partsSchema = declare(keyed(TableParts, 100, func(p *kinds.Part) string { return partKey(p.Change, p.Number) }))

// Part returns a piece of a staged change, or nil.
func (s *Snapshot) Part(change string, number int) *kinds.Part {
	return partsSchema.get(s, partKey(change, number))
}
