package consensus

import (
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

// recoverAt runs Recover on a stopped server's directory.
func recoverAt(t *testing.T, m *member, write bool) (*Recovery, error) {
	t.Helper()
	return Recover(Config{ID: m.id, Addr: m.addr, Dir: m.dir, Machine: &ledger{}, Logger: slog.New(slog.DiscardHandler)}, write, false)
}

// TestRecover loses two of three servers permanently. The third, which has no quorum, is made the only member. It
// keeps its data, accepts writes, and lets new servers join.
func TestRecover(t *testing.T) {
	members := startCluster(t, 3)
	leader := waitLeader(t, members...)
	if _, err := leader.Propose(testCtx(t), command("one"), command("two")); err != nil {
		t.Fatal(err)
	}
	left := members[slices.IndexFunc(members, func(m *member) bool { return m != leader })]
	waitFor(t, "the survivor has it", func() bool { left.ledger.mu.Lock(); defer left.ledger.mu.Unlock(); return len(left.bodies) == 2 })
	index := left.Stats().LastIndex
	for _, m := range members {
		if err := m.stop(); err != nil {
			t.Fatal(err)
		}
	}
	told, err := recoverAt(t, left, false)
	if err != nil || len(told.Servers) != 3 || told.Index != index || !told.Voter {
		t.Fatalf("before: %+v, %v, want 3 servers and index %d", told, err, index)
	}
	again := start(t, &member{id: left.id, addr: left.addr, dir: left.dir}) // nothing was changed
	if got, _ := again.Servers(); len(got) != 3 {
		t.Errorf("%d servers after a look", len(got))
	}
	if err := again.stop(); err != nil {
		t.Fatal(err)
	}
	if _, err := recoverAt(t, left, true); err != nil {
		t.Fatal(err)
	}
	alone := start(t, &member{id: left.id, addr: left.addr, dir: left.dir})
	waitLeader(t, alone)
	if got, _ := alone.Servers(); len(got) != 1 || got[0].ID != left.id {
		t.Errorf("servers %+v, want the survivor alone", got)
	}
	if _, err := alone.Propose(testCtx(t), command("three")); err != nil {
		t.Fatal(err)
	}
	fresh := start(t, &member{id: "fresh", dir: t.TempDir()})
	if err := alone.AddServer(testCtx(t), fresh.id, fresh.addr, true); err != nil {
		t.Fatal(err)
	}
	want := []string{"one", "two", "three"}
	for _, m := range []*member{alone, fresh} {
		waitFor(t, m.id+" has all of it", func() bool {
			m.ledger.mu.Lock()
			defer m.ledger.mu.Unlock()
			return slices.Equal(m.bodies, want)
		})
	}
}

// TestRecoverRefused checks that recovery fails if there is no data, or data that this version cannot read.
// TestRecoverFromASnapshot recovers a server whose data is partly in a snapshot, as it is after any backup.
func TestRecoverFromASnapshot(t *testing.T) {
	m := startAlone(t, t.TempDir())
	if _, err := m.Propose(testCtx(t), command("saved")); err != nil {
		t.Fatal(err)
	}
	if _, err := m.SaveSnapshot(testCtx(t), io.Discard); err != nil {
		t.Fatal(err)
	}
	if _, err := m.Propose(testCtx(t), command("logged")); err != nil {
		t.Fatal(err)
	}
	if err := m.stop(); err != nil {
		t.Fatal(err)
	}
	if _, err := recoverAt(t, m, true); err != nil {
		t.Fatal(err)
	}
	again := start(t, &member{id: m.id, addr: m.addr, dir: m.dir})
	waitLeader(t, again)
	again.ledger.mu.Lock()
	defer again.ledger.mu.Unlock()
	if want := []string{"saved", "logged"}; !slices.Equal(again.bodies, want) {
		t.Errorf("got %q, want %q", again.bodies, want)
	}
}

func TestRecoverRefused(t *testing.T) {
	empty := &member{id: "a", addr: "127.0.0.1:1", dir: t.TempDir()}
	if _, err := recoverAt(t, empty, true); model.CodeOf(err) != model.CodeInvalid || !strings.Contains(err.Error(), "never belonged") {
		t.Errorf("an empty directory: %v", err)
	}
	m := startAlone(t, t.TempDir())
	if _, err := m.Propose(testCtx(t), command("unknown")); err != nil {
		t.Fatal(err)
	}
	if _, err := recoverAt(t, m, false); model.CodeOf(err) != model.CodeInvalid || !strings.Contains(err.Error(), "another process") {
		t.Errorf("while it runs: %v", err)
	}
	if err := m.stop(); err != nil {
		t.Fatal(err)
	}
	stranger := &member{id: "b", addr: m.addr, dir: m.dir}
	if _, err := recoverAt(t, stranger, true); model.CodeOf(err) != model.CodeInvalid || !strings.Contains(err.Error(), "was removed") {
		t.Errorf("one that is no member: %v", err)
	}
	if r, err := recoverAt(t, stranger, false); err != nil || r.Member || r.Index == 0 {
		t.Errorf("what one that is no member has: %+v, %v", r, err)
	}
	cfg := Config{ID: "a", Addr: m.addr, Dir: m.dir, Machine: &ledger{fatal: "unknown"}, Logger: slog.New(slog.DiscardHandler)}
	if _, err := Recover(cfg, true, false); model.CodeOf(err) != model.CodeInvalid || !strings.Contains(err.Error(), "upgrade this server") {
		t.Errorf("entries of a later version: %v", err)
	}
}
