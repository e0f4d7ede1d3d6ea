package state

import (
	"encoding/binary"
	"fmt"
	"io"

	"github.com/tinylib/msgp/msgp"

	"github.com/steppe-project/steppe/model"
)

// A snapshot is a sequence of blocks (block.go). The first is the header, and the last records the number of rows
// in each section. The blocks in between contain rows, each as a length (uvarint) and a msgpack message. A row
// never spans blocks.

// Section numbers of the first and last block. Section numbers are never reused.
const (
	blockHeader = 1
	blockEnd    = 2
)

// WriteTo writes the snapshot in the form that Store.Restore reads, and returns
// the number of bytes.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) {
	sw := &snapshotWriter{out: newBlockWriter(w), end: snapshotEnd{Rows: make(map[string]uint64)}}
	sw.allocs = newAllocWriter(s)
	err := sw.write(s)
	if err == nil {
		err = sw.out.Flush()
	}
	return sw.out.Bytes(), err
}

// snapshotWriter is the visitor that writes a snapshot.
type snapshotWriter struct {
	out     *blockWriter
	open    *section
	payload []byte
	scratch []byte
	allocs  *allocWriter
	record  allocRecord
	end     snapshotEnd
}

func (w *snapshotWriter) write(s *Snapshot) error {
	if err := w.out.Open(); err != nil {
		return err
	}
	header := snapshotHeader{Index: s.index, Changed: make(map[string]uint64)}
	if active := s.Feature(); active != nil {
		header.Level = int(active.Level)
	}
	for t, index := range s.tableIndexes() {
		header.Changed[string(t)] = index
	}
	if err := w.single(blockHeader, &header); err != nil {
		return err
	}
	if err := eachTable(s, w); err != nil {
		return err
	}
	if err := w.flush(); err != nil {
		return err
	}
	return w.single(blockEnd, &w.end)
}

// single writes a block that contains a single message.
func (w *snapshotWriter) single(section byte, m msgp.Marshaler) error {
	b, err := m.MarshalMsg(nil)
	if err != nil {
		return err
	}
	return w.out.Write(section, b)
}

func (w *snapshotWriter) section(sec *section, _ int) error {
	if err := w.flush(); err != nil {
		return err
	}
	w.open = sec
	return nil
}

func (w *snapshotWriter) row(row msgp.Marshaler) error {
	b, err := row.MarshalMsg(w.scratch[:0])
	if err != nil {
		return fmt.Errorf("a row of %s cannot be encoded: %w", w.open.name, err)
	}
	w.scratch = b
	w.payload = binary.AppendUvarint(w.payload, uint64(len(b)))
	w.payload = append(w.payload, b...)
	w.end.Rows[w.open.name]++
	if len(w.payload) >= blockBytes {
		return w.flush()
	}
	return nil
}

func (w *snapshotWriter) alloc(a *model.Allocation) error {
	if err := w.allocs.record(&w.record, a); err != nil {
		return fmt.Errorf("allocation %s cannot be encoded: %w", a.ID, err)
	}
	return w.row(short{&w.record})
}

// flush closes the open block.
func (w *snapshotWriter) flush() error {
	if len(w.payload) == 0 {
		return nil
	}
	err := w.out.Write(w.open.number, w.payload)
	w.payload = w.payload[:0]
	return err
}
