package state

import (
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/fsm/state/tree"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

// Restore replaces the whole state with a snapshot that WriteTo wrote. It may read ahead past the snapshot's end.
// On failure the state is unchanged, and the error is ErrSnapshotCut, ErrSnapshotDamaged, ErrSnapshotNewer or the
// reader's. On success subscribers get ErrLagged and all watches wake.
func (s *Store) Restore(r io.Reader) error {
	s.writer.Lock()
	defer s.writer.Unlock()
	s.epoch++
	scratch := &Store{tallies: make(map[jobRef]*tally)}
	l := &loader{
		understands: s.understands,
		in:          newBlockReader(r),
		x:           &Txn{Snapshot: Snapshot{tables: emptyTables}, store: scratch, epoch: s.epoch, staleSet: make(map[jobRef]bool)},
	}
	if err := l.load(); err != nil {
		return err
	}
	next := l.x.Snapshot
	s.tallies, s.demand = scratch.tallies, scratch.demand
	s.feed.reset(next.index, func() { s.current.Store(&next) })
	s.watches.wakeAll()
	s.indexes.reached(next.index)
	return nil
}

// loader reads a snapshot into a transaction's content, table by table.
type loader struct {
	understands feature.Level
	in          *blockReader
	x           *Txn
	open        *section // the section being read
	stage       stage    // collects the rows of that section
	seen        [maxSections]bool
	rows        map[string]uint64
}

// stage buffers the rows of one table during a restore, until all have been read.
type stage interface {
	add(b []byte) error // adds one encoded row
	build(x *Txn)
}

func (sc *schema[T]) stage(x *Txn) stage {
	if allocs, ok := any(sc).(*schema[model.Allocation]); ok {
		return &allocStage{rowStage: rowStage[model.Allocation]{schema: allocs}, reader: newAllocReader(&x.Snapshot)}
	}
	return &rowStage[T]{schema: sc}
}

func (l *loader) load() error {
	if err := l.in.Open(); err != nil {
		return err
	}
	if err := l.header(); err != nil {
		return err
	}
	l.rows = make(map[string]uint64)
	for {
		section, payload, err := l.in.Next()
		if err != nil {
			return err
		}
		if section == blockEnd {
			l.close()
			return l.end(payload)
		}
		if err := l.section(section); err != nil {
			return err
		}
		if err := l.block(payload); err != nil {
			return err
		}
	}
}

func (l *loader) header() error {
	section, payload, err := l.in.Next()
	if err != nil {
		return err
	}
	var h snapshotHeader
	if section != blockHeader || decode(&h, payload) != nil {
		return fmt.Errorf("%w: it has no header", ErrSnapshotDamaged)
	}
	if level := feature.Level(h.Level); level > l.understands {
		return fmt.Errorf("%w: it is of feature level %d, and this binary understands up to %d", ErrSnapshotNewer, level, l.understands)
	}
	l.x.index = h.Index
	for name, index := range h.Changed {
		i, ok := ordinals[Table(name)]
		if !ok {
			return fmt.Errorf("%w: it has a table %q", ErrSnapshotNewer, name)
		}
		l.x.changed[i] = index
	}
	return nil
}

// section switches to the section with the given number, and finishes the previous one. A section must not
// reappear.
func (l *loader) section(number byte) error {
	sec := sectionOf(number)
	if sec == nil {
		return fmt.Errorf("%w: it has a section of kind %d", ErrSnapshotNewer, number)
	}
	if sec == l.open {
		return nil
	}
	l.close()
	if l.seen[number] {
		return fmt.Errorf("%w: the rows of %s are not in one place", ErrSnapshotDamaged, sec.name)
	}
	l.open = sec
	l.stage = sec.stage(l.x)
	l.seen[number] = true
	return nil
}

// close builds the table that was being read.
func (l *loader) close() {
	if l.open != nil {
		l.stage.build(l.x)
	}
}

// end checks the number of rows read against the counts in the snapshot's last block.
func (l *loader) end(payload []byte) error {
	var e snapshotEnd
	if err := decode(&e, payload); err != nil {
		return fmt.Errorf("%w: its end cannot be read", ErrSnapshotDamaged)
	}
	if !maps.Equal(e.Rows, l.rows) {
		return fmt.Errorf("%w: it has %v rows, %v were written", ErrSnapshotDamaged, l.rows, e.Rows)
	}
	return nil
}

// block reads the rows of one block.
func (l *loader) block(payload []byte) error {
	for len(payload) > 0 {
		size, n := binary.Uvarint(payload)
		if n <= 0 || size > uint64(len(payload)-n) {
			return fmt.Errorf("%w: a row of %s is longer than its block", ErrSnapshotDamaged, l.open.name)
		}
		row := payload[n : n+int(size)]
		payload = payload[n+int(size):]
		if err := l.stage.add(row); err != nil {
			return fmt.Errorf("%w: row %d of %s: %w", ErrSnapshotDamaged, l.rows[l.open.name], l.open.name, err)
		}
		l.rows[l.open.name]++
	}
	return nil
}

// rowStage is the stage for a table whose rows are encoded directly, without conversion to records.
type rowStage[T any] struct {
	schema *schema[T]
	rows   []*T
}

func (s *rowStage[T]) add(b []byte) error {
	row := new(T)
	if err := decode(s.schema.codec(row), b); err != nil {
		return err
	}
	return s.append(row)
}

// append adds a row, whose key must be greater than the previous row's.
func (s *rowStage[T]) append(row *T) error {
	if n := len(s.rows); n > 0 && s.schema.indexes[byKey].order(s.rows[n-1], row) >= 0 {
		return fmt.Errorf("key %q does not come after key %q", s.schema.key(row), s.schema.key(s.rows[n-1]))
	}
	s.rows = append(s.rows, row)
	return nil
}

// build makes all indexes of the table.
func (s *rowStage[T]) build(x *Txn) {
	tb := s.schema.writable(x)
	for i := range s.schema.indexes {
		tb.trees[i] = tree.Of(sortedFor(s.rows, &s.schema.indexes[i], i == byKey), s.schema.indexes[i].by(), x.epoch)
	}
	if s.schema.after != nil {
		for _, row := range s.rows {
			s.schema.after(x, nil, row)
		}
		x.forget()
	}
}

// sortedFor returns the rows that belong in an index, sorted in that index's order. The input must be sorted by
// primary key.
func sortedFor[T any](rows []*T, ix *index[T], primary bool) []*T {
	if primary {
		return rows
	}
	held := rows
	if ix.has != nil {
		held = seq.Select(rows, ix.has)
	}
	if ix.group == nil {
		held = slices.Clone(held)
		slices.SortFunc(held, ix.order)
		return held
	}
	return tree.Sorted(held, ix.group)
}

// allocStage collects the allocations during a restore, decoding them from their allocRecord form.
type allocStage struct {
	rowStage[model.Allocation]
	reader *allocReader
	record allocRecord
}

func (s *allocStage) add(b []byte) error {
	s.record = allocRecord{}
	if err := decode(&s.record, b); err != nil {
		return err
	}
	a, err := s.reader.alloc(&s.record)
	if err != nil {
		return err
	}
	return s.append(a)
}
