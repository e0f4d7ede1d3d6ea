package state

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"

	"github.com/tinylib/msgp/msgp"

	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/model"
)

// Encoded changes are a sequence of rows, each as its section, these flags, a length (4 bytes) and the form that it has in a snapshot.
const (
	redoDelete = 1 << iota
	// An allocation has the job, the resources or the metrics of the row that it replaces.
	redoSameJob
	redoSameResources
	redoSameMetrics

	redoHeader = 6
)

// noRows lets an allocWriter refer to no other row, since changes are encoded after the state has moved on.
var noRows = new(Snapshot)

func init() { noRows.tables = emptyTables } // once all tables are declared

// Only returns the snapshot with all other tables empty.
func (s *Snapshot) Only(tables ...Table) *Snapshot {
	only := *s
	for _, sec := range sections {
		if !slices.Contains(tables, sec.table) {
			only.tables[sec.number] = emptyTables[sec.number]
		}
	}
	return &only
}

// AppendChanges encodes changes for Redo. Unlike the commands that made them, they mean the same to every later version.
func AppendChanges(b []byte, changes []Change) (_ []byte, err error) {
	var allocs *allocWriter
	var record allocRecord
	var sec *section
	for i := range changes {
		c := &changes[i]
		row, flags := c.After, byte(0)
		if row == nil {
			row, flags = c.Before, redoDelete
		}
		if kind := reflect.TypeOf(row); sec == nil || sec.row != kind || sec.table != c.Table {
			sec = sections[slices.IndexFunc(sections, func(sec *section) bool { return sec.row == kind && sec.table == c.Table })]
		}
		if sec.table == TableAllocs {
			if allocs == nil {
				allocs = newAllocWriter(noRows)
			}
			var changed model.Allocation
			changed, flags = allocChange(Rows[model.Allocation](c))
			if err := allocs.record(&record, &changed); err != nil {
				return nil, err
			}
			row = short{&record}
		}
		b = append(b, sec.number, flags, 0, 0, 0, 0)
		start := len(b)
		if b, err = row.(msgp.Marshaler).MarshalMsg(b); err != nil {
			return nil, fmt.Errorf("a row of %s cannot be encoded: %w", sec.name, err)
		}
		binary.LittleEndian.PutUint32(b[start-4:], uint32(len(b)-start))
	}
	return b, nil
}

// allocChange returns an allocation without the large values that it keeps.
func allocChange(before, after *model.Allocation) (a model.Allocation, flags byte) {
	if after == nil {
		return model.Allocation{ID: before.ID}, redoDelete
	}
	a = *after
	if before == nil {
		return a, 0
	}
	if a.Job == before.Job {
		a.Job, flags = nil, flags|redoSameJob
	}
	if a.AllocatedResources == before.AllocatedResources {
		a.AllocatedResources, flags = nil, flags|redoSameResources
	}
	if a.Metrics == before.Metrics {
		a.Metrics, flags = nil, flags|redoSameMetrics
	}
	return a, flags
}

// Redo writes the rows that AppendChanges encoded for the entry at index, and derives nothing from them. It is for a store that
// nobody follows: the changes do not reach its feed. After an error the store must be dropped.
func (x *Txn) Redo(index uint64, b []byte) error {
	x.index = index
	allocs := newAllocReader(noRows)
	for len(b) > 0 {
		if len(b) < redoHeader || int(binary.LittleEndian.Uint32(b[2:])) > len(b)-redoHeader {
			return message.ErrDamaged
		}
		sec, flags, end := sectionOf(b[0]), b[1], redoHeader+int(binary.LittleEndian.Uint32(b[2:]))
		if sec == nil {
			return fmt.Errorf("%w: it has a section of kind %d", ErrSnapshotNewer, b[0])
		}
		var row any
		var err error
		if sec.table == TableAllocs {
			row, err = x.redoneAlloc(allocs, flags, b[redoHeader:end])
		} else {
			row = reflect.New(sec.row.Elem()).Interface()
			err = decode(row.(msgp.Unmarshaler), b[redoHeader:end])
		}
		if err != nil {
			return err
		}
		if flags&redoDelete != 0 {
			sec.drop(x, row)
		} else {
			sec.put(x, row)
		}
		b, x.changes = b[end:], x.changes[:0]
	}
	return nil
}

func (x *Txn) redoneAlloc(r *allocReader, flags byte, b []byte) (*model.Allocation, error) {
	var record allocRecord
	if err := decode(&record, b); err != nil {
		return nil, err
	}
	a, err := r.alloc(&record)
	if err != nil || flags&^redoDelete == 0 {
		return a, err
	}
	before := x.Alloc(a.ID)
	if before == nil {
		return nil, message.ErrDamaged
	}
	if flags&redoSameJob != 0 {
		a.Job = before.Job
	}
	if flags&redoSameResources != 0 {
		a.AllocatedResources = before.AllocatedResources
	}
	if flags&redoSameMetrics != 0 {
		a.Metrics = before.Metrics
	}
	return a, nil
}
