package allocdir

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/internal/idrange"
)

func TestFilesOfAContainerInAUserNamespace(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	d := &Dir{path: t.TempDir()}
	if err := d.BuildTask("web", Owner{Isolated: true, Mounted: true, Nested: true}); err != nil {
		t.Fatal(err)
	}
	const root = idrange.First + 3*idrange.Size
	if err := os.Chown(filepath.Join(d.path, d.SecretsPath("web")), root+999, root); err != nil { // as the launcher does
		t.Fatal(err)
	}
	for _, c := range []struct {
		path      string
		uid, want int
	}{{"web/secrets/a", -1, root + 999}, {"web/secrets/b", 5, root + 5}, {"web/local/a", -1, 999}, {"web/local/b", 5, 5}} {
		path := d.Locate("web", c.path)
		if err := d.Write("web", File{Path: path, Mode: 0o600, UID: c.uid, GID: -1}); err != nil {
			t.Fatal(err)
		}
		var st syscall.Stat_t
		if err := syscall.Stat(filepath.Join(d.path, path), &st); err != nil || int(st.Uid) != c.want {
			t.Errorf("%s belongs to %d, want %d (%v)", c.path, st.Uid, c.want, err)
		}
	}
}
