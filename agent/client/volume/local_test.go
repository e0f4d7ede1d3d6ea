package volume

import (
	"crypto/rand"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/test/treetest"
)

func TestLocalCopies(t *testing.T) {
	n := newNode(t)
	n.Dir = filepath.Join(treetest.Disk(t, "32m"), "volumes")
	v := n.create(0)
	do := func(op string, start msg.CopyStart) (*msg.CopyResult, error) {
		start.Op, start.Volume = op, v
		conn := n.open(start)
		_ = conn.CloseWrite() // this is the consent to a restore
		return conn.Result()
	}
	must(t, fillWith("first")(v.HostPath))
	first, err := do(msg.CopyLocalBackup, msg.CopyStart{})
	must(t, err)
	dir := filepath.Join(n.Dir, v.ID, "local-copies")
	must(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has the mode %v, want none for others", path, info.Mode())
		}
		return err
	}))

	noise := make([]byte, 7<<20) // the disk has room for it, but its share has not
	_, _ = rand.Read(noise)
	must(t, fillWith(string(noise))(v.HostPath))
	_, err = do(msg.CopyLocalBackup, msg.CopyStart{})
	wantError(t, err, string(errtext.NoRoomForCopy)+": all local copies together may take 6.4 MiB")

	pruned, err := do(msg.CopyLocalPrune, msg.CopyStart{Keep: []string{first.BackupID, "missing"}})
	must(t, err)
	if !slices.Equal(pruned.Kept, []string{first.BackupID}) {
		t.Errorf("got the copies %q, want only %s", pruned.Kept, first.BackupID)
	}
	_, err = do(msg.CopyLocalRestore, msg.CopyStart{Source: v.ID, BackupID: first.BackupID})
	must(t, err)
	wantFile(t, v.HostPath, "first")

	_, err = do(msg.CopyRetire, msg.CopyStart{})
	must(t, err)
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("got %v for the copies of a volume that has left, want none", err)
	}
}
