package shim

import (
	"encoding/binary"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The order of lines survives although all are written while the shim does not read.
func TestOrderOfStreams(t *testing.T) {
	dir, began := t.TempDir(), time.Now()
	task := start(t, script(dir, "until test -e go; do sleep 0.01; done; echo 1 >&2; echo 2; echo 3; echo 4 >/dev/stderr; echo 5; echo 6 >&2; printf 7"))
	syscall.Kill(task.ShimPID(), syscall.SIGSTOP)
	if err := os.WriteFile(filepath.Join(dir, "go"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the task has ended", func() bool { p, _ := ReadProcess(task.PID()); return p.Zombie() })
	syscall.Kill(task.ShimPID(), syscall.SIGCONT)
	wait(t, task)
	pieces := map[int64]string{}
	for _, stream := range []string{"out", "err"} {
		text, _ := os.ReadFile(filepath.Join(dir, "task.std"+stream+".0"))
		raw, _ := os.ReadFile(filepath.Join(dir, ".task."+stream+"-times.0"))
		stamps := make([]struct{ Offset, Time int64 }, len(raw)/16)
		binary.Decode(raw, binary.LittleEndian, stamps)
		for _, s := range slices.Backward(stamps) {
			pieces[s.Time], text = string(text[s.Offset:]), text[:s.Offset]
			if at := time.Unix(0, s.Time); at.Before(began) || at.After(time.Now()) {
				t.Errorf("stamped %v", at)
			}
		}
	}
	got := ""
	for _, at := range slices.Sorted(maps.Keys(pieces)) {
		got += strings.ReplaceAll(pieces[at], "\n", " ")
	}
	if got != "1 2 3 4 5 6 7" {
		t.Errorf("%q", got)
	}
}

func TestStampsRotate(t *testing.T) {
	dir := t.TempDir()
	wait(t, start(t, script(dir, "seq 3000")))
	if files, _ := filepath.Glob(filepath.Join(dir, ".task.*")); len(files) != 3 {
		t.Errorf("stamps of three files: %v", files)
	}
}
