package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

func TestReopenKeepsID(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a", "b")
	d, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	id := d.ID()
	if sub, err := d.Sub("x", "y"); err != nil || sub != filepath.Join(d.Path(), "x", "y") {
		t.Fatal(sub, err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	d, err = Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if d.ID() != id || len(id) != 36 {
		t.Errorf("id %q, then %q", id, d.ID())
	}
}

// TestFormatIsRaised checks that Open upgrades a directory from the first format to the current one.
func TestFormatIsRaised(t *testing.T) {
	path := t.TempDir()
	if err := os.WriteFile(filepath.Join(path, formatFile), []byte("1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	d, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if text, err := d.Read(formatFile); text != "2" || err != nil {
		t.Errorf("format %q, %v", text, err)
	}
}

// TestLostID checks that an agent with data recovers its lost id or asks for it, and that a client whose id file
// is removed gets a new id.
func TestLostID(t *testing.T) {
	for _, c := range []struct {
		name                 string
		removed, server, old bool // old: the lock file is an earlier version's
		want                 string
	}{
		{"a client's is removed", true, false, false, "new"},
		{"a client's is emptied", false, false, false, "same"},
		{"a client's is emptied, with nothing to go by", false, false, true, "is lost"},
		{"a server's is removed", true, true, false, "same"},
		{"a server's is removed, with nothing to go by", true, true, true, "is lost"},
	} {
		path := t.TempDir()
		d, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}
		if c.server {
			_, err = d.Sub("server", "raft")
		}
		id := d.ID()
		err = errors.Join(err, d.Close(), os.Truncate(filepath.Join(path, idFile), 0))
		if c.removed {
			err = errors.Join(err, os.Remove(filepath.Join(path, idFile)))
		}
		if c.old {
			err = errors.Join(err, os.WriteFile(filepath.Join(path, lockFile), []byte("17\n"), 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
		got := "same"
		if d, err = Open(path); err != nil {
			got = err.Error()
		} else if d.ID() != id {
			got = "new"
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
		if err == nil {
			if text, rerr := d.Read(idFile); rerr != nil || text != d.ID() || d.Close() != nil {
				t.Errorf("%s: the file holds %q, %v", c.name, text, rerr)
			}
		}
	}
}

func TestRefusals(t *testing.T) {
	write := func(name, text string) func(t *testing.T, dir string) {
		return func(t *testing.T, dir string) {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	tests := []struct {
		name  string
		spoil func(t *testing.T, dir string)
		want  string
		root  bool // holds for root too
	}{
		{"newer data", write(formatFile, "99\n"), "written by a newer version of steppe (format 99, this binary understands up to 2)", true},
		{"strange format", write(formatFile, "x"), "not a version", true},
		{"strange id", write(idFile, "me"), "does not hold an agent id", true},
		{"in use", func(t *testing.T, dir string) {
			d, err := Open(dir)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { d.Close() })
		}, "is in use by another agent (process ", true},
		{"no permission", func(t *testing.T, dir string) {
			if err := os.Chmod(dir, 0o500); err != nil {
				t.Fatal(err)
			}
		}, "has no permission; change its owner or give another data_dir", false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if !tt.root && os.Getuid() == 0 {
				tier.Excuse(t, "root may do anything")
			}
			dir := t.TempDir()
			tt.spoil(t, dir)
			d, err := Open(dir)
			if err == nil {
				d.Close()
				t.Fatal("opened")
			}
			if !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), dir) {
				t.Errorf("got %q", err)
			}
		})
	}
	file := filepath.Join(t.TempDir(), "f")
	write("f", "")(t, filepath.Dir(file))
	if _, err := Open(filepath.Join(file, "d")); model.CodeOf(err) != model.CodeInvalid || !strings.Contains(err.Error(), "a part of the path is a file") {
		t.Errorf("file in the path: %v", err)
	}
}

// Tasks of other users pass through a new data directory, and can read nothing in it.
func TestOthersPassThrough(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o022))
	top := filepath.Join(t.TempDir(), "var")
	d, err := Open(filepath.Join(top, "data"))
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	sub, _ := d.Sub("server")
	for path, want := range map[string]os.FileMode{top: 0o711, d.Path(): 0o711, sub: 0o700, d.Path() + "/agent-id": 0o600} {
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: %v, %v", path, info, err)
		}
	}
}
