package diskspace

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/model"
)

func TestSizes(t *testing.T) {
	for _, size := range []int64{-1, 1, MinReserve - 1, MaxReserve + 1} {
		if _, err := Open(Config{Dir: t.TempDir(), Reserve: size, Logger: slog.New(slog.DiscardHandler)}); model.CodeOf(err) != model.CodeInvalid {
			t.Errorf("a reserve of %d: %v", size, err)
		}
	}
}

// TestLevels uses a disk of 64 MiB, with a reserve of 4 MiB, a mark of 1 MiB and slices of 64 KiB.
// It fills the disk, with and without a failed write, and frees it again.
func TestLevels(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root to mount a small file system")
	}
	dir := t.TempDir()
	if err := unix.Mount("steppe-test", dir, "tmpfs", 0, "size=64m"); err != nil {
		t.Skipf("cannot mount: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	s, err := Open(Config{Dir: dir, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	filler := filepath.Join(dir, "filler")
	leave := func(mib int64) { // so much free, but for the reserve
		t.Helper()
		f, err := os.OpenFile(filler, os.O_WRONLY|os.O_CREATE, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		had, _ := f.Seek(0, io.SeekEnd)
		size := had + s.Free() - mib<<20
		if err := errors.Join(f.Truncate(size), unix.Fallocate(int(f.Fd()), 0, 0, size)); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(when string, level Level, heldKiB int64) {
		t.Helper()
		st := s.Status()
		if st.Level != level || st.HeldBytes != heldKiB<<10 || (st.NeededBytes == 0) != (level == Ample) {
			t.Fatalf("%s: %+v", when, st)
		}
		err := s.Refuse()
		if (err == nil) != (level == Ample) || err != nil && (model.CodeOf(err) != model.CodeUnavailable || !strings.Contains(err.Error(), dir)) {
			t.Fatalf("%s: refusal %v", when, err)
		}
	}
	expect("at first", Ample, 4096)
	leave(2)
	s.Check()
	expect("more than the mark is free", Ample, 4096)
	s.HandleNoSpace(128 << 10)
	expect("a write failed", Short, 4096-128-64)
	leave(1)
	s.Check()
	expect("not enough for reserve and twice the mark", Short, 4096-128-64)
	leave(0)
	s.Check()
	expect("one slice is kept free", Short, 4096-128-64-64)
	for range 40 {
		leave(0)
		s.Check()
	}
	expect("another process takes all that is free", Short, 2048)
	leave(0)
	s.HandleNoSpace(1 << 20)
	if err := os.WriteFile(filepath.Join(dir, "x"), make([]byte, 1<<20), 0o600); err != nil {
		t.Errorf("the reserve is of no use: %v", err)
	}
	if err := os.WriteFile(filler+"2", make([]byte, 1<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("more than was asked for: %v", err)
	}
	if !s.HandleNoSpace(4<<20) || s.HandleNoSpace(0) {
		t.Error("the rest of the reserve was not given up exactly once")
	}
	leave(0)
	s.Check()
	expect("the reserve is used up", Scarce, 0)
	leave(3)
	s.Check()
	expect("some is back", Short, 2048)
	again, err := Open(s.cfg)
	if err != nil || again.Status().Level != Short {
		t.Errorf("opened on a full disk: %+v, %v", again.Status(), err)
	}
	leave(5)
	s.Check()
	expect("enough is back", Ample, 4096)
}
