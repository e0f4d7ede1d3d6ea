package postgres

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	pg "github.com/steppe-project/steppe/internal/postgres"
)

func TestABackupOfAClosedDatabaseIsOpen(t *testing.T) {
	volume, closing := t.TempDir(), "host all all all reject "+pg.ClosedMark
	if err := os.WriteFile(filepath.Join(volume, "pg_hba.conf"), []byte(closing+"\nlocal all all trust\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	files := &liveFiles{Directory: tree.Dir(volume), dir: ".", scratch: t.TempDir()}
	var saved []byte
	for e, err := range files.Entries(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		if e.IsDir() {
			continue
		}
		f, err := files.Open(e)
		if err != nil {
			t.Fatal(err)
		}
		saved, _ = io.ReadAll(io.NewSectionReader(f, 0, e.Size))
		f.Close()
	}
	if want := strings.Repeat(" ", len(closing)) + "\nlocal all all trust\n"; string(saved) != want {
		t.Errorf("the backup has %q", saved)
	}
}
