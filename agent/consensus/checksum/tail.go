package checksum

import (
	"fmt"
	"hash/crc32"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/internal/durable"
)

// TailFile is the name of the file, in the log's directory, that records the log's last index, term and vote (see Tail).
const TailFile = "log.tail"

// Tail records the log's last index, term and vote in a separate file, so that lost writes can be detected; see
// durable.Mark. It is synced only when a value is lowered, as when the log's end is truncated.
type Tail struct{ *durable.Mark }

// Indexes into the array of numbers that a Tail stores. tailCandidate is a checksum of the name of the Raft
// candidate that this server last voted for, or noCandidate while that is unknown.
const (
	tailLast = iota
	tailTerm
	tailVoteTerm
	tailCandidate
	tailValues
)

const (
	tailMagic    = "STEPPEt1"
	noCandidate  = 0
	KeyTerm      = "CurrentTerm" // the keys that Raft uses
	KeyVoteTerm  = "LastVoteTerm"
	KeyCandidate = "LastVoteCand"
)

// OpenTail opens or creates the file in dir that records the log's last index, term and vote.
func OpenTail(dir string) (Tail, error) {
	m, err := durable.OpenMark(filepath.Join(dir, TailFile), tailMagic, tailValues)
	return Tail{m}, err
}

// Check returns ErrDamaged if the log, the stable store and the snapshots are behind the index, term or vote recorded
// in the Tail. covered is the index of the newest snapshot.
func (t Tail) Check(logs raft.LogStore, stable raft.StableStore, covered uint64) error {
	last, err := logs.LastIndex()
	if err != nil {
		return err
	}
	if err := t.CheckLast(last, covered); err != nil {
		return err
	}
	v := t.Values()
	term, voteTerm := StoredUint64(stable, KeyTerm), StoredUint64(stable, KeyVoteTerm)
	candidate, err := stable.Get([]byte(KeyCandidate))
	changed := err == nil && voteTerm == v[tailVoteTerm] && v[tailCandidate] != noCandidate && candidateSum(candidate) != v[tailCandidate]
	if term < v[tailTerm] || voteTerm < v[tailVoteTerm] || changed {
		return fmt.Errorf("the newest term or vote is missing (term %d, vote of term %d; there were %d and %d): %w",
			term, voteTerm, v[tailTerm], v[tailVoteTerm], ErrDamaged)
	}
	return nil
}

// CheckLast returns ErrDamaged if both the log and the snapshots end before the last index recorded in the Tail.
func (t Tail) CheckLast(last, covered uint64) error {
	reached := max(last, covered)
	want := t.Values()[tailLast]
	if reached < want {
		return fmt.Errorf("entries %d to %d are missing at the log's end (only if an older version of steppe ran here since, "+
			"and ran without them, remove %s to accept their loss): %w", reached+1, want, TailFile, ErrDamaged)
	}
	return nil
}

// StoredUint64 returns the value of key, or 0 if it is missing or unreadable. Raft reports damage when it reads
// the key itself.
func StoredUint64(stable raft.StableStore, key string) uint64 {
	v, err := stable.GetUint64([]byte(key))
	if err != nil {
		return 0
	}
	return v
}

func candidateSum(value []byte) uint64 {
	return max(uint64(crc32.Checksum(value, castagnoli)), noCandidate+1)
}

// TailedLog is a log store that records its last index in a Tail.
type TailedLog struct {
	raft.LogStore
	Tail Tail
}

// StoreLog implements raft.LogStore.
func (l TailedLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore.
func (l TailedLog) StoreLogs(logs []*raft.Log) error {
	if err := l.LogStore.StoreLogs(logs); err != nil {
		return err
	}
	return l.Tail.Note(func(v []uint64) { v[tailLast] = logs[len(logs)-1].Index }, false)
}

// DeleteRange implements raft.LogStore.
func (l TailedLog) DeleteRange(from, to uint64) error {
	if to >= l.Tail.Values()[tailLast] {
		if err := l.Tail.Note(func(v []uint64) { v[tailLast] = min(v[tailLast], from-1) }, true); err != nil {
			return err
		}
	}
	return l.LogStore.DeleteRange(from, to)
}

// TailedVotes is a stable store that records the term and the vote in a Tail.
type TailedVotes struct {
	raft.StableStore
	Tail Tail
}

// Set implements raft.StableStore.
func (v TailedVotes) Set(key, value []byte) error {
	if err := v.StableStore.Set(key, value); err != nil || string(key) != KeyCandidate {
		return err
	}
	return v.Tail.Note(func(m []uint64) { m[tailCandidate] = candidateSum(value) }, false)
}

// SetUint64 implements raft.StableStore.
func (v TailedVotes) SetUint64(key []byte, value uint64) error {
	if string(key) == KeyTerm && value == 0 { // the term is being reset after an interrupted bootstrap; see undoFounding
		if err := v.Tail.Note(func(m []uint64) { m[tailTerm] = 0 }, true); err != nil {
			return err
		}
	}
	if err := v.StableStore.SetUint64(key, value); err != nil {
		return err
	}
	return v.Tail.Note(func(m []uint64) {
		switch string(key) {
		case KeyTerm:
			m[tailTerm] = value
		case KeyVoteTerm:
			m[tailVoteTerm], m[tailCandidate] = value, noCandidate
		}
	}, false)
}
