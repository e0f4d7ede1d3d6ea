package state

import (
	"cmp"
	"fmt"
	"reflect"

	"github.com/steppe-project/steppe/model"
)

// Txn is the write transaction for one log entry; there is only one at a time. The embedded Snapshot's getters see
// its own writes, so an iterator must be collected before the next write. Only package fsm and tests create one.
//
// Do runs one command atomically, and Publish makes the results of all commands visible at once. Rows passed to
// Put belong to the store from then on, and must not be changed.
type Txn struct {
	Snapshot
	store   *Store
	epoch   uint64
	changes []Change

	// Jobs whose derived rows may be out of date, in order of first change.
	stale    []jobRef
	staleSet map[jobRef]bool
	queued   map[jobRef]map[string]int
	last     tallyCache
}

// Do runs one command, and rolls back its writes if it fails. If it succeeds, Do updates the statuses and
// summaries of the affected jobs.
func (x *Txn) Do(command func() error) error {
	mark, changed := len(x.changes), x.changed
	err := command()
	if err == nil {
		x.settle()
		return nil
	}
	for i := len(x.changes) - 1; i >= mark; i-- {
		x.undo(x.changes[i])
	}
	x.changes = x.changes[:mark]
	x.changed = changed
	x.forget()
	return err
}

// Changes returns what the transaction has written so far, oldest first.
func (x *Txn) Changes() []Change { return x.changes }

func (sc *schema[T]) put(x *Txn, row any)     { put(x, sc, row.(*T)) }
func (sc *schema[T]) drop(x *Txn, row any)    { drop(x, sc, row.(*T)) }
func (sc *schema[T]) revert(x *Txn, c Change) { revert(x, sc, c) }

// tableOf returns the table that a row belongs to. For a *model.Job, that is the jobs table.
func tableOf(row any) anySchema {
	if sc := byRowType[reflect.TypeOf(row)]; sc != nil {
		return sc
	}
	panic(fmt.Sprintf("state: no table has rows of type %T", row))
}

// Put inserts a row or replaces the one with the same key. A *model.Job goes
// to the jobs table; see PutVersion.
func (x *Txn) Put(row any) { tableOf(row).put(x, row) }

// PutVersion keeps a version of a job in the job_versions table.
func (x *Txn) PutVersion(job *model.Job) { put(x, versionSchema, job) }

// Delete removes the row with the same key, if there is one. A *model.Job is removed from the jobs table only; see DeleteVersion.
func (x *Txn) Delete(row any) { tableOf(row).drop(x, row) }

// DeleteVersion removes a version of a job from the job_versions table.
func (x *Txn) DeleteVersion(job *model.Job) { drop(x, versionSchema, job) }

// put replaces or inserts a row and records the change.
func put[T any](x *Txn, sc *schema[T], row *T) {
	before := sc.writable(x).trees[byKey].Put(row, sc.indexes[byKey].by(), x.epoch)
	set(x, sc, before, row, byKey+1)
	x.record(sc.name, sc.ordinal, sc.key(row), before != nil, before, row)
}

// drop removes a row and records the change.
func drop[T any](x *Txn, sc *schema[T], row *T) {
	if sc.permanent {
		panic(fmt.Sprintf("state: rows of type %T cannot be deleted", row))
	}
	before := sc.tree(&x.Snapshot, byKey).Row(row, sc.indexes[byKey].by())
	if before == nil {
		return
	}
	set(x, sc, before, nil, byKey)
	x.changed[sc.ordinal] = x.index
	x.changes = append(x.changes, Change{Table: sc.name, Key: sc.key(before), Index: x.index, Before: before})
}

// record appends a Change for a written row. existed is needed because a nil *T in before would be a non-nil
// interface.
func (x *Txn) record(name Table, ordinal int, key string, existed bool, before, after any) {
	c := Change{Table: name, Key: key, Index: x.index, After: after}
	if existed {
		c.Before = before
	}
	x.changed[ordinal] = x.index
	x.changes = append(x.changes, c)
}

// set replaces the row before with the row after in a table's indexes, skipping the indexes numbered below from. A
// nil row means that there is none.
func set[T any](x *Txn, sc *schema[T], before, after *T, from int) {
	tb := sc.writable(x)
	for i := from; i < len(sc.indexes); i++ {
		ix, t := &sc.indexes[i], &tb.trees[i]
		was := before != nil && (ix.has == nil || ix.has(before))
		is := after != nil && (ix.has == nil || ix.has(after))
		if was && !(is && ix.order(before, after) == 0) {
			t.Remove(before, ix.by(), x.epoch)
		}
		if is {
			t.Put(after, ix.by(), x.epoch)
		}
	}
	if sc.after != nil {
		sc.after(x, before, after)
	}
}

// undo reverts one recorded change.
func (x *Txn) undo(c Change) {
	if c.Table == TableJobVersions {
		versionSchema.revert(x, c)
		return
	}
	tableOf(cmp.Or(c.After, c.Before)).revert(x, c)
}

func revert[T any](x *Txn, sc *schema[T], c Change) {
	before, after := Rows[T](&c)
	set(x, sc, after, before, byKey)
}

// Forget takes an empty table out of the hash and of snapshots, as if it had never been written. An earlier release refuses a
// snapshot that names a table which it does not know.
func (x *Txn) Forget(t Table) { x.changed[ordinals[t]] = 0 }
