package tree

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/test/tier"
)

func TestAddMissing(t *testing.T) {
	for name, base := range map[string]string{"on one file system": t.TempDir(), "across two": "/dev/shm"} {
		t.Run(name, func(t *testing.T) {
			from, outside := t.TempDir(), t.TempDir()
			to, err := os.MkdirTemp(base, "add")
			if err != nil {
				t.Fatal(err)
			}
			defer os.RemoveAll(to)
			put := func(dir string, files map[string]string) {
				for name, text := range files {
					_ = os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755)
					if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o640); err != nil {
						t.Fatal(err)
					}
				}
			}
			put(from, map[string]string{"a/new": "1", "b/c/new": "2", "app.db": "old", "app.db-wal": "old", "own.db": "3", "own.db-wal": "4", "link/file": "5"})
			put(to, map[string]string{"a/kept": "6", "app.db": "newer"})
			if err := os.Symlink(outside, filepath.Join(to, "link")); err != nil {
				t.Fatal(err)
			}

			left, err := AddMissing(from, to)
			slices.Sort(left)
			if err != nil || !slices.Equal(left, []string{"app.db", "app.db-wal", "link"}) {
				t.Errorf("left %v, %v", left, err)
			}
			want := map[string]string{
				"a/new": "1", "b/c/new": "2", "own.db": "3", "own.db-wal": "4", "a/kept": "6", "app.db": "newer", "app.db-wal": "", "link/file": "",
			}
			for name, text := range want {
				if got, _ := os.ReadFile(filepath.Join(to, name)); string(got) != text {
					t.Errorf("%s has %q, want %q", name, got, text)
				}
			}
			if info, err := os.Stat(filepath.Join(to, "b/c/new")); err != nil || info.Mode().Perm() != 0o640 {
				t.Errorf("the mode is lost: %v, %v", info, err)
			}
		})
	}
}

func TestAFailedAdditionLeavesNoFiles(t *testing.T) {
	tier.CI(t, tier.Root)
	from, to := t.TempDir(), t.TempDir()
	if err := unix.Mount("tmpfs", to, "tmpfs", 0, "size=64k"); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(to, 0)
	for _, name := range []string{filepath.Join(to, "own"), filepath.Join(from, "a"), filepath.Join(from, "b"), filepath.Join(from, "c")} {
		if err := os.WriteFile(name, bytes.Repeat([]byte("x"), 20<<10), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	_, err := AddMissing(from, to)
	if files, _ := os.ReadDir(to); !errors.Is(err, unix.ENOSPC) || len(files) != 1 || files[0].Name() != "own" {
		t.Errorf("%v has left %v", err, files)
	}
}
