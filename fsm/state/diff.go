package state

import (
	"slices"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/steppe-project/steppe/fsm/state/tree"
	"github.com/steppe-project/steppe/internal/seq"
)

// Diff returns the changes that would turn a table of one state into that of another, deletions first, and each part by key. The
// states may be of different stores. If one descends from the other, it takes time only for what has changed.
func Diff(from, to *Snapshot, t Table) []Change {
	var changes []Change
	for _, sec := range sections {
		if sec.table == t {
			changes = append(changes, sec.diff(from, to)...)
		}
	}
	slices.SortFunc(changes, func(a, b Change) int { return strings.Compare(a.Key, b.Key) })
	isDeletion := func(c Change) bool { return c.After == nil }
	deletions := seq.Select(changes, isDeletion)
	return append(deletions, slices.DeleteFunc(changes, isDeletion)...)
}

func (sc *schema[T]) diff(from, to *Snapshot) (changes []Change) {
	for before, after := range tree.Diff(sc.tree(from, byKey), sc.tree(to, byKey), sc.indexes[byKey].by()) {
		switch {
		case after == nil:
			changes = append(changes, Change{Table: sc.name, Key: sc.key(before), Before: before})
		case before == nil:
			changes = append(changes, Change{Table: sc.name, Key: sc.key(after), After: after})
		case digestOf(before) != digestOf(after):
			changes = append(changes, Change{Table: sc.name, Key: sc.key(after), Before: before, After: after})
		}
	}
	return changes
}

func digestOf(row any) [32]byte { return (&hasher{last: new(Hasher)}).digest(row.(msgp.Marshaler)) }
