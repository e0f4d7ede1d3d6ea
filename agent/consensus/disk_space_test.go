package consensus

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/consensus/diskspace"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

// smallDisk mounts a file system of a given size, or skips.
func smallDisk(t *testing.T, size string) string {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("needs root to mount a small file system")
	}
	mnt := t.TempDir()
	if err := unix.Mount("steppe-test", mnt, "tmpfs", 0, "size="+size); err != nil {
		t.Skipf("cannot mount: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(mnt, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return mnt
}

// fill uses up the space that is free now, but not the space that the reserve releases meanwhile. The returned
// function frees it again.
func fill(t *testing.T, dir string) (release func()) {
	t.Helper()
	path := filepath.Join(dir, "filler")
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		t.Fatal(err)
	}
	for {
		var st unix.Statfs_t
		if err := unix.Statfs(dir, &st); err != nil {
			t.Fatal(err)
		}
		free := int64(st.Bavail) * st.Bsize
		if free == 0 {
			break
		}
		if err := unix.Fallocate(int(f.Fd()), 0, size, free); err == nil {
			break
		} else if !errors.Is(err, syscall.ENOSPC) { // of which something was written meanwhile
			t.Fatal(err)
		}
	}
	return func() {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
}

// TestReserve checks that a server with a full disk rejects new work with a clear message, but still serves reads,
// stops work, saves snapshots and restarts. It accepts new work again once there is space.
func TestReserve(t *testing.T) {
	mnt := smallDisk(t, "64m")
	dir := filepath.Join(mnt, "raft")
	m := startAlone(t, dir)
	propose := func(kind fsm.Kind, body string) error {
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		_, err := m.Propose(ctx, fsm.Command{Kind: kind, Body: []byte(body)})
		return err
	}
	if err := propose(fsm.KindRegisterJob, "before"); err != nil {
		t.Fatal(err)
	}
	if st := m.Space(); st.Level != diskspace.Ample || st.HeldBytes != st.ReserveBytes || st.ReserveBytes < 3<<20 {
		t.Fatalf("at first %+v", st)
	}
	release := fill(t, mnt)
	waitFor(t, "the disk counts as full", func() bool { return m.Space().Level == diskspace.Short })
	check := func(when string) {
		t.Helper()
		err := propose(fsm.KindRegisterJob, "refused")
		if model.CodeOf(err) != model.CodeUnavailable || !strings.Contains(err.Error(), "new work is refused until") || !strings.Contains(err.Error(), dir) {
			t.Fatalf("%s: new work: %v", when, err)
		}
		if err := errors.Join(propose(fsm.KindDeregisterJob, "stop "+when), propose(fsm.KindUpdateAllocs, "report "+when)); err != nil {
			t.Fatalf("%s: what ends work: %v", when, err)
		}
		if _, err := m.ReadIndex(context.Background()); err != nil {
			t.Fatalf("%s: a read: %v", when, err)
		}
		var archive bytes.Buffer
		if _, err := m.SaveSnapshot(context.Background(), &archive); err != nil {
			t.Fatalf("%s: snapshot: %v", when, err)
		}
	}
	check("full")
	if err := m.stop(); err != nil {
		t.Fatal(err)
	}
	m = startAlone(t, dir)
	if level := m.Space().Level; level == diskspace.Ample {
		t.Fatalf("after a restart on a full disk: %s", level)
	}
	check("restarted")
	m.store.space.HandleNoSpace(m.Space().HeldBytes)
	fill(t, mnt) // the same file
	waitFor(t, "nothing is left", func() bool { return m.Space().Level == diskspace.Scarce })
	if err := propose(fsm.KindUpdateAllocs, "report"); model.CodeOf(err) != model.CodeUnavailable {
		t.Errorf("scarce: a report: %v", err)
	}
	if err := propose(fsm.KindCollect, "gc"); err != nil {
		t.Logf("scarce: gc: %v", err) // as far as the space goes
	}
	release()
	waitFor(t, "room again", func() bool {
		st := m.Space()
		return st.Level == diskspace.Ample && st.HeldBytes == st.ReserveBytes
	})
	if err := propose(fsm.KindRegisterJob, "after"); err != nil {
		t.Fatal(err)
	}
	have := strings.Join(m.all(), "|")
	for _, body := range []string{"before", "stop full", "report full", "stop restarted", "report restarted", "after"} {
		if strings.Count(have, body) != 1 {
			t.Errorf("%q is not there once: %s", body, have)
		}
	}
	if strings.Contains(have, "refused") {
		t.Error("refused work is there")
	}
}

// TestFullAtOnce checks that a disk that fills up between two checks causes no failed write or lost leadership,
// because the reserve is released and the write retried.
func TestFullAtOnce(t *testing.T) {
	mnt := smallDisk(t, "64m")
	m := startAlone(t, filepath.Join(mnt, "raft"))
	term := m.Leadership().Term
	release := fill(t, mnt)
	defer release()
	if _, err := m.SaveSnapshot(context.Background(), io.Discard); err != nil {
		t.Error(err)
	}
	large := fsm.Command{Kind: fsm.KindUpdateAllocs, Body: bytes.Repeat([]byte("x"), 5<<19)} // more than a segment has allocated
	if _, err := m.Propose(context.Background(), large); err != nil {
		t.Fatal(err)
	}
	if now := m.Leadership(); !now.Self || now.Term != term {
		t.Errorf("term %d was led; now %+v", term, now)
	}
	if m.Space().Level == diskspace.Ample {
		t.Error("the reserve was not needed")
	}
}

// TestGreedyWriterLeavesTheLogItsRoom writes more than a segment while another writer takes each block that becomes free.
func TestGreedyWriterLeavesTheLogItsRoom(t *testing.T) {
	mnt := smallDisk(t, "64m") // a segment has 2 MiB
	m := startAlone(t, filepath.Join(mnt, "raft"))
	term := m.Leadership().Term
	fill(t, mnt)
	greedy, err := os.Create(filepath.Join(mnt, "greedy"))
	if err != nil {
		t.Fatal(err)
	}
	defer greedy.Close()
	ctx, cancel := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer cancel()
	writer.Go(func() {
		for block := make([]byte, 4096); ctx.Err() == nil; {
			_, _ = greedy.Write(block) // it fails until something is free
		}
	})
	report := fsm.Command{Kind: fsm.KindUpdateAllocs, Body: bytes.Repeat([]byte("x"), 64<<10)}
	for i := range 48 {
		if _, err := m.Propose(ctx, report); err != nil {
			t.Fatalf("report %d: %v", i, err)
		}
	}
	if now := m.Leadership(); !now.Self || now.Term != term {
		t.Errorf("term %d was led; now %+v", term, now)
	}
	if err := m.stop(); err != nil {
		t.Fatal(err)
	}
	cancel()
	if got := len(startAlone(t, filepath.Join(mnt, "raft")).all()); got != 48 {
		t.Errorf("got %d reports after a restart, want 48", got)
	}
}

// TestOversizedReserve: the reserve of a data directory that was moved to a smaller disk hides no full disk.
func TestOversizedReserve(t *testing.T) {
	mnt := smallDisk(t, "32m")
	if err := os.WriteFile(filepath.Join(mnt, "reserve"), make([]byte, 16<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := diskspace.Open(diskspace.Config{Dir: mnt, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	fill(t, mnt)
	for range 2 {
		s.Check()
		if st := s.Status(); st.Level != diskspace.Short {
			t.Errorf("%+v", st)
		}
	}
}
