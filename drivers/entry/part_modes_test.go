package entry

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// TestMarkClosesAnOldDirectory copies a directory without a mark, as releases up to 0.4 did, and later with one of user 1000.
func TestMarkClosesAnOldDirectory(t *testing.T) {
	tier.CI(t, tier.Root)
	write := func(name string, uid int) error {
		return errors.Join(os.WriteFile(name, []byte("data"), 0o600), os.Chown(name, uid, uid))
	}
	for name, c := range map[string]struct {
		mark os.FileMode
		use  func() error
		want string
	}{
		"only copies":      {0o755, func() error { return nil }, "755 1000"},
		"a private mark":   {0o700, func() error { return nil }, "755 1000"},
		"a group's mark":   {0o775, func() error { return nil }, "775 1000"},
		"an open mark":     {0o777, func() error { return nil }, "777 0"},
		"one writer":       {0o755, func() error { return write("v/d/new", 999) }, "755 999"},
		"root has written": {0o755, func() error { return write("v/d/new", 0) }, "755 0"},
		"a replaced copy":  {0o755, func() error { return write("v/d/copy", 999) }, "755 999"},
		"two writers":      {0o755, func() error { return errors.Join(write("v/d/a", 999), write("v/d/b", 33)) }, "777 0"},
		"an open copy":     {0o755, func() error { return errors.Join(write("v/d/copy", 0), os.Chmod("v/d/copy", 0o666)) }, "777 0"},
		"another mode":     {0o755, func() error { return os.Chmod("v/d", 0o773) }, "773 0"},
		"another owner":    {0o755, func() error { return os.Chown("v/d", 999, 999) }, "777 999"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			part := &Part{Source: Source{Base: "v", Path: "d"}, Files: "./f"}
			startAfter := func(changes ...error) string {
				t.Helper()
				err := errors.Join(append(changes, part.prepare(-1, 0, 0))...)
				info, statErr := os.Stat("v/d")
				if err != nil || statErr != nil {
					t.Fatal(err, statErr)
				}
				return fmt.Sprintf("%o %d", info.Mode().Perm(), ownerOf(info).uid)
			}
			startAfter(os.Mkdir("v", 0o700), os.MkdirAll("f/sub", 0o700), os.WriteFile("f/copy", nil, 0o600))
			if got := startAfter(c.use(), write("f/.steppe", 1000), os.Chmod("f/.steppe", c.mark)); got != c.want {
				t.Errorf("got the mode and owner %s, want %s", got, c.want)
			}
			if name == "only copies" {
				if got := startAfter(os.Chown("v/d", 0, 0), os.Chmod("v/d", 0o777)); got != "777 0" {
					t.Errorf("a task has opened it again, and the next start has made that %s", got)
				}
			}
		})
	}
}
