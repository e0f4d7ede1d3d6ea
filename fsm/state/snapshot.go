package state

import (
	"cmp"
	"iter"
	"strings"

	"github.com/steppe-project/steppe/fsm/state/tree"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

// Snapshot is the whole state after one log entry. It and its rows are immutable, and safe for concurrent use.
// Taking one is free, and keeping one only retains the rows that have changed since.
//
// A getter returns nil if there is no such row. Iterators are lazy, and may be abandoned at any time.
type Snapshot struct {
	index   uint64
	changed [maxSections]uint64 // index of the last change, by ordinal of the table
	tables  [maxSections]any    // a *table[T] by section number
	stored  storedSums
	links   tree.Tree[jobLink]
}

// Index returns the index of the last log entry that the snapshot includes.
func (s *Snapshot) Index() uint64 { return s.index }

// TableIndex is the index of the last entry that changed the table, 0 if none did. A blocking query on a list
// waits for this index to grow.
func (s *Snapshot) TableIndex(t Table) uint64 {
	i, ok := ordinals[t]
	if !ok {
		return 0
	}
	return s.changed[i]
}

// Count returns the number of rows in a table. For TableConfig, that includes the signing keys.
func (s *Snapshot) Count(t Table) int {
	n := 0
	for _, sec := range sections {
		if sec.table == t {
			n += sec.size(s)
		}
	}
	return n
}

// Range selects a part of an ordered list. The zero value is all of it.
type Range struct {
	Namespace string // "" and "*" mean all
	Prefix    string // selects the rows whose ID has this prefix
	From      Key    // inclusive start; the zero Key starts at the beginning
	Reverse   bool   // from last to first
}

// Key is a position in a list. Jobs are ordered by (Namespace, ID). Nodes, pools and lists selected by Prefix are
// ordered by ID. Everything else is ordered by (Index, ID), where Index is the row's CreateIndex.
type Key struct {
	Namespace string
	Index     uint64
	ID        string
}

// all reports whether the range covers every namespace.
func (r Range) all() bool { return r.Namespace == "" || r.Namespace == model.AllNamespaces }

// Namespace returns the namespace of that name.
func (s *Snapshot) Namespace(name string) *tenancy.Namespace {
	return namespaceSchema.get(s, name)
}

// Namespaces yields the namespaces in the range by name; only Prefix, From.ID
// and Reverse count.
func (s *Snapshot) Namespaces(r Range) iter.Seq[*tenancy.Namespace] {
	return scanID(namespaceSchema.tree(s, byKey), func(n *tenancy.Namespace) string { return n.Name }, r)
}

// Quota returns the quota of that name.
func (s *Snapshot) Quota(name string) *tenancy.Quota {
	return quotaSchema.get(s, name)
}

// Quotas yields the quotas in the range by name.
func (s *Snapshot) Quotas(r Range) iter.Seq[*tenancy.Quota] {
	return scanID(quotaSchema.tree(s, byKey), func(q *tenancy.Quota) string { return q.Name }, r)
}

// NodePool returns the pool of that name.
func (s *Snapshot) NodePool(name string) *model.NodePool {
	return poolSchema.get(s, name)
}

// NodePools yields the pools in the range by name.
func (s *Snapshot) NodePools(r Range) iter.Seq[*model.NodePool] {
	return scanID(poolSchema.tree(s, byKey), func(p *model.NodePool) string { return p.Name }, r)
}

// Node returns the node with that id.
func (s *Snapshot) Node(id string) *model.Node {
	return nodeSchema.tree(s, byKey).Marked(tree.Hex(id), func(n *model.Node) int { return strings.Compare(n.ID, id) })
}

// Nodes yields the nodes in the range by id.
func (s *Snapshot) Nodes(r Range) iter.Seq[*model.Node] {
	return scanID(nodeSchema.tree(s, byKey), func(n *model.Node) string { return n.ID }, r)
}

// NodesByPool yields a pool's nodes by id; the pool "all" has every node.
func (s *Snapshot) NodesByPool(pool string) iter.Seq[*model.Node] {
	if pool == model.AllNodePool {
		return s.Nodes(Range{})
	}
	return nodeSchema.tree(s, nodesByPool).Scan(func(n *model.Node) int { return strings.Compare(n.NodePool, pool) }, nil, false)
}

// scanID lists a tree that is ordered by one string.
func scanID[T any](t *tree.Tree[T], id func(*T) string, r Range) iter.Seq[*T] {
	var in, from func(*T) int
	if r.Prefix != "" {
		in = func(row *T) int { return comparePrefix(id(row), r.Prefix) }
	}
	if r.From.ID != "" {
		from = func(row *T) int { return strings.Compare(id(row), r.From.ID) }
	}
	return t.Scan(in, from, r.Reverse)
}

// scanNamespaced lists a table that is ordered by namespace and id.
func scanNamespaced[T any](t *tree.Tree[T], of func(*T) (namespace, id string), r Range) iter.Seq[*T] {
	var in, from func(*T) int
	if !r.all() {
		in = func(row *T) int {
			namespace, id := of(row)
			return cmp.Or(strings.Compare(namespace, r.Namespace), comparePrefix(id, r.Prefix))
		}
	}
	if r.From != (Key{}) {
		from = func(row *T) int {
			namespace, id := of(row)
			return comparePair(namespace, id, r.From.Namespace, r.From.ID)
		}
	}
	rows := t.Scan(in, from, r.Reverse)
	if !r.all() || r.Prefix == "" {
		return rows
	}
	return seq.Filter(rows, func(row *T) bool {
		_, id := of(row)
		return strings.HasPrefix(id, r.Prefix)
	})
}

// scanCreated lists a table by (CreateIndex, id), or by id alone when a prefix
// selects the rows.
func scanCreated[T any](ids, created *tree.Tree[T], of func(*T) (ns string, index uint64, id string), r Range) iter.Seq[*T] {
	var rows iter.Seq[*T]
	if r.Prefix != "" {
		rows = scanID(ids, func(row *T) string { _, _, id := of(row); return id }, r)
	} else {
		var from func(*T) int
		if r.From.Index != 0 || r.From.ID != "" {
			from = func(row *T) int {
				_, index, id := of(row)
				return compareCreated(index, id, r.From.Index, r.From.ID)
			}
		}
		rows = created.Scan(nil, from, r.Reverse)
	}
	if r.all() {
		return rows
	}
	return seq.Filter(rows, func(row *T) bool { ns, _, _ := of(row); return ns == r.Namespace })
}

// Counts returns the number of rows in each table that has any.
func (s *Snapshot) Counts() map[Table]int {
	counts := map[Table]int{}
	for _, sec := range sections {
		if n := sec.size(s); n > 0 {
			counts[sec.table] += n
		}
	}
	return counts
}
