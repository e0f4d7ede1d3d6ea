// Package checksum detects corruption and lost writes in a server's log.
//
// Contract and invariants:
//
//   - Log and Votes return the written value or ErrDamaged.
//   - TailedLog and TailedVotes record the last index, term and vote in a separate file (Tail).
//     Check reports a log that is behind this mark.
//   - Entries and values without a checksum are accepted.
//
// Example:
//
//	tail, err := OpenTail(dir)
//	logs := TailedLog{LogStore: Log{LogStore: files}, Tail: tail}
//	err = tail.Check(files, votes, covered)
package checksum

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"runtime/debug"

	"github.com/hashicorp/raft"
)

// ErrDamaged reports that stored data differs from what was written. The server must not continue with it, because
// its state would diverge from the others'.
var ErrDamaged = errors.New("the server's log is damaged; run steppe join on this machine to get the state from the other servers " +
	"(with a configuration of your own: steppe reset, then start it). A lone server needs steppe reset -force and a snapshot")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Log stores a checksum in each entry's Extensions, on disk only, and verifies it on reading.
type Log struct{ raft.LogStore }

// sumMark is the prefix of a checksum in Extensions; the digit identifies the algorithm.
const sumMark = "c1"

// checksum covers an entry's index, term, type and data.
func checksum(l *raft.Log) []byte {
	var head [17]byte
	binary.BigEndian.PutUint64(head[:], l.Index)
	binary.BigEndian.PutUint64(head[8:], l.Term)
	head[16] = byte(l.Type)
	sum := crc32.Update(crc32.Checksum(head[:], castagnoli), castagnoli, l.Data)
	return binary.BigEndian.AppendUint32([]byte(sumMark), sum)
}

// StoreLog implements raft.LogStore.
func (g Log) StoreLog(l *raft.Log) error { return g.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. It writes copies, because the entries belong to Raft.
func (g Log) StoreLogs(logs []*raft.Log) error {
	copies := make([]raft.Log, len(logs))
	guarded := make([]*raft.Log, len(logs))
	for i, l := range logs {
		copies[i] = *l
		copies[i].Extensions = checksum(l)
		guarded[i] = &copies[i]
	}
	return g.LogStore.StoreLogs(guarded)
}

// GetLog implements raft.LogStore.
func (g Log) GetLog(index uint64, l *raft.Log) error {
	if err := g.LogStore.GetLog(index, l); err != nil {
		return err
	}
	if l.Index != index || len(l.Extensions) > 0 && !bytes.Equal(l.Extensions, checksum(l)) {
		return fmt.Errorf("entry %d: %w", index, ErrDamaged)
	}
	l.Extensions = nil
	return nil
}

// Verify reads the whole log. Entries up to covered, the index of the newest snapshot, may be missing, because
// restoring a snapshot leaves a gap.
func (g Log) Verify(covered uint64) error {
	first, err := g.FirstIndex()
	if err != nil {
		return err
	}
	last, err := g.LastIndex()
	if err != nil {
		return err
	}
	for i := first; i <= last && i > 0; i++ {
		var l raft.Log
		switch err := g.GetLog(i, &l); {
		case errors.Is(err, raft.ErrLogNotFound) && i <= covered:
		case errors.Is(err, raft.ErrLogNotFound):
			return fmt.Errorf("entry %d is missing: %w", i, ErrDamaged)
		case err != nil && !errors.Is(err, ErrDamaged):
			return fmt.Errorf("entry %d cannot be decoded (%w): %w", i, err, ErrDamaged)
		case err != nil:
			return err
		}
	}
	return nil
}

// Votes stores a copy of term and vote with a checksum. A server with a corrupt vote could vote twice.
type Votes struct{ raft.StableStore }

// sumSuffix is appended to a key to store the copy of its value that has a checksum.
const sumSuffix = "+sum"

func voteSum(key, value []byte) []byte {
	sum := crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
	return binary.BigEndian.AppendUint32(nil, sum)
}

// Set implements raft.StableStore.
func (g Votes) Set(key, value []byte) error {
	if err := g.StableStore.Set(key, value); err != nil {
		return err
	}
	return g.StableStore.Set(append(bytes.Clone(key), sumSuffix...), append(bytes.Clone(value), voteSum(key, value)...))
}

// SetUint64 implements raft.StableStore.
func (g Votes) SetUint64(key []byte, value uint64) error {
	return g.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// Get implements raft.StableStore.
func (g Votes) Get(key []byte) ([]byte, error) {
	both, err := g.StableStore.Get(append(bytes.Clone(key), sumSuffix...))
	if err != nil || len(both) == 0 {
		return g.StableStore.Get(key) // never set, or set by a version without checksums
	}
	n := len(both) - crc32.Size
	if n < 0 || !bytes.Equal(both[n:], voteSum(key, both[:n])) {
		return nil, fmt.Errorf("%s: %w", key, ErrDamaged)
	}
	return both[:n], nil
}

// GetUint64 implements raft.StableStore.
func (g Votes) GetUint64(key []byte) (uint64, error) {
	value, err := g.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("%s: %w", key, ErrDamaged)
	}
	return binary.BigEndian.Uint64(value), nil
}

// Guard turns a panic or a memory fault into ErrDamaged. raft-wal and bbolt trust the data that they read, so damaged data crashes them.
func Guard(do func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v: %w", p, ErrDamaged)
		}
	}()
	return do()
}
