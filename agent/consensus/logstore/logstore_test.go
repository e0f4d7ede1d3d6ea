package logstore

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/agent/consensus/checksum"
)

var backends = []string{WAL, BoltDB}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func entry(i uint64) *raft.Log {
	return &raft.Log{Index: i, Term: 2, Type: raft.LogType(i % 2), Data: bytes.Repeat([]byte{byte(i)}, 200), AppendedAt: time.Unix(0, int64(i)).UTC()}
}

// written makes a log of some entries, with term, vote, name and tail mark.
func written(t *testing.T, backend string, indexes ...uint64) Config {
	t.Helper()
	dir := t.TempDir()
	tail, err := checksum.OpenTail(dir)
	must(t, err)
	t.Cleanup(func() { must(t, tail.Close()) })
	c := Config{Dir: dir, Backend: backend, Tail: tail, Bytes: 4 << 10, Logger: hclog.NewNullLogger()}
	s, err := Open(c)
	must(t, err)
	votes := checksum.TailedVotes{StableStore: s, Tail: tail}
	must(t, votes.SetUint64([]byte(checksum.KeyTerm), 4), votes.SetUint64([]byte(checksum.KeyVoteTerm), 3),
		votes.Set([]byte(checksum.KeyCandidate), []byte("b")), votes.Set([]byte(KeyCluster), []byte("c")))
	for batch := range slices.Chunk(indexes, 20) {
		var logs []*raft.Log
		for _, i := range batch {
			logs = append(logs, entry(i))
		}
		must(t, checksum.TailedLog{LogStore: checksum.Log{LogStore: s}, Tail: tail}.StoreLogs(logs))
	}
	must(t, s.Close())
	return c
}

func to60() (out []uint64) {
	for i := range uint64(60) {
		out = append(out, i+1)
	}
	return out
}

// only checks that the directory has the log of one backend and no leftovers.
func only(t *testing.T, c Config, backend string) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(c.Dir, "*"))
	if !slices.Equal(names, []string{c.path(backend), filepath.Join(c.Dir, checksum.TailFile)}) {
		t.Errorf("want %s alone: %v, %v", backend, names, err)
	}
}

// reopen opens the log in a backend, and checks its content if that succeeds.
func reopen(t *testing.T, c Config, backend string, first, last uint64) error {
	t.Helper()
	c.Backend = backend
	s, err := Open(c)
	if err != nil {
		return err
	}
	f, err1 := s.FirstIndex()
	l, err2 := s.LastIndex()
	term, err3 := s.GetUint64([]byte(checksum.KeyTerm))
	voted, err4 := s.GetUint64([]byte(checksum.KeyVoteTerm))
	candidate, err5 := s.Get([]byte(checksum.KeyCandidate))
	name, err6 := s.Get([]byte(KeyCluster))
	must(t, err1, err2, err3, err4, err5, err6)
	if f != first || l != last || term != 4 || voted != 3 || string(candidate) != "b" || string(name) != "c" {
		t.Errorf("entries %d to %d, term %d, vote of %d for %q, cluster %q", f, l, term, voted, candidate, name)
	}
	for i := first; i <= last && i > 0; i++ {
		var got raft.Log
		want := entry(i)
		if err := (checksum.Log{LogStore: s}).GetLog(i, &got); err != nil || got.Term != want.Term ||
			got.Type != want.Type || !bytes.Equal(got.Data, want.Data) {
			t.Errorf("entry %d: %+v, %v", i, got, err)
		}
	}
	return s.Close()
}

// TestInterruptedMigration: either backend may be chosen after a crash at any step.
func TestInterruptedMigration(t *testing.T) {
	for i, from := range backends {
		to := backends[1-i]
		for step, crash := range map[string]func(Config) error{
			"before":  func(Config) error { return nil },
			"copying": func(c Config) error { return os.WriteFile(c.path(to)+tmpSuffix, []byte("x"), 0o600) },
			"copied":  func(c Config) error { return c.migrate(from, to) },
			"removing": func(c Config) error {
				return errors.Join(c.migrate(from, to), os.Rename(c.path(from), c.path(from)+tmpSuffix))
			},
		} {
			for _, next := range backends {
				t.Run(from+"/"+step+"/"+next, func(t *testing.T) {
					c := written(t, from, to60()...)
					must(t, crash(c), reopen(t, c, next, 1, 60), reopen(t, c, "", 1, 60))
					only(t, c, next)
				})
			}
		}
	}
}

// TestStaleCopy: an outdated log in the chosen backend does not replace the current one.
func TestStaleCopy(t *testing.T) {
	for i, current := range backends {
		stale := backends[1-i]
		c := written(t, current, to60()...)
		must(t, os.Rename(written(t, stale, 1, 2).path(stale), c.path(stale)))
		if err := reopen(t, c, stale, 1, 60); !errors.Is(err, checksum.ErrDamaged) {
			t.Errorf("%s: %v", stale, err)
		}
		must(t, reopen(t, c, current, 1, 60))
	}
}

// TestGap: entries before a gap that a snapshot covers are dropped.
func TestGap(t *testing.T) {
	for _, tt := range []struct {
		indexes              []uint64
		covered, first, last uint64
	}{
		{[]uint64{1, 2, 3, 20, 21, 22}, 19, 20, 22},
		{[]uint64{1, 2, 3, 20, 21, 22}, 21, 20, 22},
		{[]uint64{1, 2, 3}, 0, 1, 3},
		{[]uint64{1, 2, 3}, 19, 0, 0},
		{nil, 0, 0, 0},
	} {
		for _, backend := range backends {
			c := written(t, BoltDB, tt.indexes...)
			c.Covered = tt.covered
			must(t, reopen(t, c, backend, tt.first, tt.last))
		}
	}
}

// TestBoltCountsBytes: the compactor sees the log's size after a restart, removals and appends.
func TestBoltCountsBytes(t *testing.T) {
	s, err := Open(written(t, BoltDB, to60()...))
	must(t, err)
	defer s.Close()
	ends := func(want ...uint64) {
		t.Helper()
		var got []uint64
		for _, run := range s.Full() {
			got = append(got, run.Last)
		}
		if !slices.Equal(got, want) {
			t.Errorf("runs end at %v, want %v", got, want)
		}
	}
	ends(13, 26, 39, 52)
	must(t, s.DeleteRange(1, 20), s.DeleteRange(46, 60))
	ends(33)
	must(t, s.StoreLog(entry(46)))
	ends(33, 46)
}

// TestDamagedBolt checks that a damaged or truncated file is rejected and left unchanged.
func TestDamagedBolt(t *testing.T) {
	for _, backend := range backends {
		c, page := written(t, BoltDB, to60()...), os.Getpagesize()
		good, err := os.ReadFile(c.path(BoltDB))
		must(t, err)
		attempt := func(bad []byte) error {
			must(t, os.RemoveAll(c.path(WAL)), os.WriteFile(c.path(BoltDB), bad, 0o600))
			err := reopen(t, c, backend, 1, 60)
			if err != nil {
				only(t, c, BoltDB)
				if now, _ := os.ReadFile(c.path(BoltDB)); !bytes.Equal(now, bad) {
					t.Errorf("the file was changed: %v", err)
				}
			}
			return err
		}
		flip := func(at int) error {
			bad := bytes.Clone(good)
			bad[at] ^= 16
			return attempt(bad)
		}
		if err := errors.Join(flip(40), flip(page+40)); err == nil || strings.Count(err.Error(), "are missing") != 1 {
			t.Errorf("want a refusal for the newer meta page alone: %v", err)
		}
		refused := 0
		for at := 2 * page; at < len(good); at += 1021 {
			if flip(at) != nil {
				refused++
			}
		}
		if refused < 5 || !errors.Is(attempt(nil), checksum.ErrDamaged) || attempt(good[:4*page]) == nil {
			t.Errorf("%d flips were refused, or a cut file was not", refused)
		}
		must(t, attempt(good))
	}
}
