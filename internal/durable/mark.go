package durable

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"sync"
)

// Mark is a small file beside a database that records how far it was written.
// Without it, a flipped bit in a page's count or a damaged root page would silently
// drop the newest records.
//
// Note is called after the database's own fsync and before anything is
// acknowledged. It costs microseconds, because it is not flushed itself. A
// mark is never ahead of the database, whatever is lost, and is exact unless
// the power failed within the last seconds.
//
// Two slots are written in turn, one sector each, so that one of them is always intact:
//
//	magic 8 │ sequence 8 │ values 8 each │ CRC-32C 4
type Mark struct {
	mu     sync.Mutex
	f      *os.File
	magic  string
	seq    uint64
	values []uint64
}

const (
	markSlot  = 512 // a sector
	markSlots = 2
	markMagic = 8
	// maxValues is the number of values that fit in a slot.
	maxValues = (markSlot - markMagic - 8 - crc32.Size) / 8
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// OpenMark opens or creates the mark at path, which holds n values. magic is 8 bytes that identify their meaning.
// Damaged slots count as never written.
func OpenMark(path, magic string, n int) (*Mark, error) {
	if len(magic) != markMagic || n > maxValues {
		return nil, fmt.Errorf("a mark with the magic %q and %d values", magic, n)
	}
	m := &Mark{magic: magic, values: make([]uint64, n)}
	data, err := ReadFile(path)
	if err != nil {
		return nil, err
	}
	for i := range markSlots {
		m.read(data, i)
	}
	if len(data) != markSlots*markSlot {
		if err := WriteFile(path, make([]byte, markSlots*markSlot), 0o600); err != nil {
			return nil, err
		}
	}
	m.f, err = os.OpenFile(path, os.O_RDWR, 0)
	return m, err
}

// read loads a slot's values if the slot is intact and newer than the current ones.
func (m *Mark) read(data []byte, slot int) {
	size := markMagic + 8 + 8*len(m.values) + crc32.Size
	if len(data) < slot*markSlot+size {
		return
	}
	b := data[slot*markSlot:][:size]
	body, seq := b[:size-crc32.Size], binary.BigEndian.Uint64(b[markMagic:])
	if string(b[:markMagic]) != m.magic || crc32.Checksum(body, castagnoli) != binary.BigEndian.Uint32(b[len(body):]) || seq <= m.seq {
		return
	}
	m.seq = seq
	for i := range m.values {
		m.values[i] = binary.BigEndian.Uint64(body[markMagic+8+8*i:])
	}
}

// Values returns the values that Note last stored.
func (m *Mark) Values() []uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.values)
}

// Note stores new values. With flush it also syncs the file, which is required for changes that may shrink the database.
func (m *Mark) Note(change func(values []uint64), flush bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := slices.Clone(m.values)
	change(next)
	if slices.Equal(next, m.values) && !flush {
		return nil
	}
	b := append(make([]byte, 0, markSlot), m.magic...)
	b = binary.BigEndian.AppendUint64(b, m.seq+1)
	for _, v := range next {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	if _, err := m.f.WriteAt(b, int64((m.seq+1)%markSlots)*markSlot); err != nil {
		return err
	}
	m.seq, m.values = m.seq+1, next
	if flush {
		return m.f.Sync()
	}
	return nil
}

// Close syncs and closes the mark.
func (m *Mark) Close() error { return errors.Join(m.f.Sync(), m.f.Close()) }
