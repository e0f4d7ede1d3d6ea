package state

import (
	"cmp"
	"fmt"
	"iter"
	"reflect"
	"slices"

	"github.com/tinylib/msgp/msgp"

	"github.com/steppe-project/steppe/fsm/state/tree"
	"github.com/steppe-project/steppe/internal/seq"
)

const (
	// maxIndexes is the largest number of indexes that a table has.
	maxIndexes = 8
	// maxSections bounds section numbers and ordinals. No stored format depends on it, so it can be raised, but every log entry
	// copies 24 bytes per section. A tableSet has room for 128.
	maxSections = 101
	// lastBaseSection is the highest snapshot section number that all server versions know. Later sections are left out of the
	// state hash and snapshots until they are used, so that older servers compute the same hash.
	lastBaseSection = 25
)

// baseTables are the tables that every server knows, in the order of the state hash.
// The list never changes. A later table's ordinal is its section number.
var baseTables = []Table{
	TableNamespaces, TableNodePools, TableConfig, TableNodes, TableJobs, TableJobVersions, TableSubmissions,
	TableJobSummary, TableEvals, TableDeployments, TableAllocs, TableRequests, "services", TableVariables, TableScaling,
}

// declare fills these while the package is initialized.
var (
	sections             []*section // in the order of hash and snapshot
	emptyTables          [maxSections]any
	byRowType            = map[reflect.Type]anySchema{}
	tableBits            = map[Table]tableSet{}
	tableNames, ordinals = baseOrdinals()
)

func baseOrdinals() (names [maxSections]Table, ordinals map[Table]int) {
	ordinals = make(map[Table]int)
	for i, t := range baseTables {
		names[i], ordinals[t] = t, i
	}
	return names, ordinals
}

// schema describes the rows of one type in a table.
type schema[T any] struct {
	name    Table
	section byte // its number in snapshots; a new one must be the highest, and none is reused
	key     func(row *T) string
	pair    func(row *T) (namespace, name string) // the parts of the key; set by namespaced
	indexes []index[T]                            // the first orders by key and is unique

	// noun is the user-facing name for this table's rows. Tables that have one are listed in the preview of a restore. It is
	// empty for rows that users do not write themselves. Only one schema per table sets it.
	noun string

	after     func(x *Txn, before, after *T) // runs after each change of a row; may be nil
	part      string                         // distinguishes several schemas of one table
	permanent bool                           // rows cannot be deleted
	secondary bool                           // Put and Delete route this row type to another table

	// Set by declare.
	ordinal int
	codec   func(row *T) rowCodec
}

// called returns the schema with noun, the user-facing name of its rows, set.
func (sc schema[T]) called(noun string) schema[T] {
	sc.noun = noun
	return sc
}

// counted returns the schema, configured so that its rows count towards their namespace's storage usage.
func (sc schema[T]) counted() schema[T] {
	sc.after = countStored[T]
	return sc
}

// UserTables yields the tables that users write, each with the noun for its rows.
func UserTables(yield func(Table, string) bool) {
	for _, sec := range sections {
		if sec.noun != "" && !yield(sec.table, sec.noun) {
			return
		}
	}
}

// rowCodec is the generated msgpack code of a row.
type rowCodec interface {
	msgp.Marshaler
	msgp.Unmarshaler
}

// anySchema is a schema, whatever the type of its rows.
type anySchema interface {
	put(x *Txn, row any)
	drop(x *Txn, row any)
	revert(x *Txn, c Change)
	size(s *Snapshot) int
	collect(s *Snapshot, rows map[string]any)
	visit(s *Snapshot, v visitor) error
	stage(x *Txn) stage
}

// section identifies a schema in the hash and in snapshots.
type section struct {
	anySchema
	table  Table
	name   string
	noun   string
	number byte
	row    reflect.Type // a pointer to its rows
	diff   func(from, to *Snapshot) []Change
}

// declare adds a table to the store. The table then automatically supports Put, Delete, rollback, Count, watches, the change
// feed, the hash, snapshots and restores.
func declare[T any, P interface {
	*T
	rowCodec
}](sc schema[T]) *schema[T] {
	rowType := reflect.TypeFor[*T]()
	if !sc.secondary && byRowType[rowType] != nil {
		panic(fmt.Sprintf("state: table %s needs a row type of its own", sc.name))
	}
	addSection(&section{anySchema: &sc, table: sc.name, name: string(sc.name), noun: sc.noun, number: sc.section, row: rowType, diff: sc.diff}, sc.part)
	if !sc.secondary {
		byRowType[rowType] = &sc
	}
	sc.ordinal, sc.codec = ordinals[sc.name], func(row *T) rowCodec { return P(row) }
	emptyTables[sc.section] = new(table[T])
	return &sc
}

// addSection does the part of declare that is the same for all types of rows.
func addSection(sec *section, part string) {
	if sec.number <= blockEnd || sec.number >= maxSections || emptyTables[sec.number] != nil {
		panic(fmt.Sprintf("state: table %s needs a section number below %d of its own", sec.table, maxSections))
	}
	if _, known := ordinals[sec.table]; !known {
		tableNames[sec.number], ordinals[sec.table] = sec.table, int(sec.number)
	}
	if _, known := tableBits[sec.table]; !known {
		var bit tableSet
		bit[len(tableBits)/64] = 1 << (len(tableBits) % 64)
		tableBits[sec.table] = bit
	}
	if part != "" {
		sec.name += "_" + part
	}
	at, _ := slices.BinarySearchFunc(sections, sec, func(a, b *section) int { return cmp.Or(a.rank()-b.rank(), cmp.Compare(a.number, b.number)) })
	sections = slices.Insert(sections, at, sec)
}

// rank orders sections by table. Allocations come last, because their records refer to other rows.
func (sec *section) rank() int {
	if sec.table == TableAllocs {
		return maxSections
	}
	return ordinals[sec.table]
}

// sectionOf returns the section with that number, or nil.
func sectionOf(number byte) *section {
	return seq.Find(slices.Values(sections), func(sec *section) bool { return sec.number == number })
}

// tableIndexes yields the last change index of each table that is part of the hash and snapshot: the base tables,
// and later ones that have been used.
func (s *Snapshot) tableIndexes() iter.Seq2[Table, uint64] {
	return func(yield func(Table, uint64) bool) {
		for i, index := range s.changed {
			if (i < len(baseTables) || index > 0) && !yield(tableNames[i], index) {
				return
			}
		}
	}
}

// table is the content of one schema: a tree for each index.
type table[T any] struct {
	epoch uint64 // epoch of the transaction that may modify it
	trees [maxIndexes]tree.Tree[T]
}

// tree returns an index for reading. It has no branches so that getters stay inlinable; otherwise their iterators
// would allocate.
func (sc *schema[T]) tree(s *Snapshot, index int) *tree.Tree[T] {
	return &s.tables[sc.section].(*table[T]).trees[index]
}

func (sc *schema[T]) size(s *Snapshot) int { return sc.tree(s, byKey).Size() }

// writable returns the transaction's own copy of the table. Snapshots share the original.
func (sc *schema[T]) writable(x *Txn) *table[T] {
	t := x.tables[sc.section].(*table[T])
	if t.epoch != x.epoch {
		t = &table[T]{epoch: x.epoch, trees: t.trees}
		x.tables[sc.section] = t
	}
	return t
}

// Dump returns the rows of every declared table, also the empty ones, by their keys in the change feed.
func (s *Snapshot) Dump() map[Table]map[string]any {
	tables := map[Table]map[string]any{}
	for _, sec := range sections {
		if tables[sec.table] == nil {
			tables[sec.table] = map[string]any{}
		}
		sec.collect(s, tables[sec.table])
	}
	return tables
}

func (sc *schema[T]) collect(s *Snapshot, rows map[string]any) {
	for row := range sc.tree(s, byKey).All() {
		rows[sc.key(row)] = row
	}
}
