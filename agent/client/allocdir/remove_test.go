package allocdir

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/shim/tasks"
)

func TestDropIPC(t *testing.T) {
	d, _ := newDir(t)
	shm := filepath.Join(d.Path(), tasks.GroupIPC, tasks.GroupShm)
	if err := os.MkdirAll(shm, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("shm", shm, "tmpfs", 0, ""); err != nil {
		t.Skip("needs the right to mount:", err)
	}
	defer d.Remove()
	if err := os.WriteFile(filepath.Join(shm, "segment"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	d.DropIPC()
	if left, err := os.ReadDir(shm); err != nil || len(left) > 0 {
		t.Errorf("still in memory: %v %v", left, err)
	}
}
