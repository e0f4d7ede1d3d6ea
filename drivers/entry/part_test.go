package entry

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestPart changes the source and the volume in turns. "name=text" writes, "name>target" links, "name" removes.
func TestPart(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(t.TempDir())
	check(os.Mkdir("v", 0o700))
	image, err := unix.Open(".", unix.O_PATH, 0)
	check(err)
	defer unix.Close(image)
	files := &Part{Source: Source{Base: "v", Path: "d"}, Files: "./f"}
	built := &Part{Source: Source{Base: "v", Path: "."}, Files: "/i", FromImage: true, Covered: []string{"mods"}}
	for _, step := range []struct {
		part          *Part
		changes, want string
	}{
		{files, "f/a=1 f/b=1 f/c=1 f/empty/.steppe=", "d/a=1 d/b=1 d/c=1"},
		{files, "v/d/a=mine v/d/b v/d/new=mine f/c=2", "d/a=mine d/c=2 d/new=mine"},
		{files, "f/a=2 f/c", ".steppe/replaced/d/a.1=mine .steppe/replaced/d/c.1=2 d/a=2 d/new=mine"},
		{files, "v/.steppe/replaced v/d/a=mine f/a", "d/a=mine d/new=mine"},
		{files, "f/a=2", "d/a=mine d/new=mine"},
		{files, "f/a", "d/a=mine d/new=mine"},
		{files, "v/d", "d/b=1"},
		{files, "v/d/b=mine f/b=2", ".steppe/replaced/d/b.1=mine d/b=2"},
		{files, "f/b=1", "d/b=mine"},
		{files, "f/b=2", "d/b=mine"},
		{files, "v/d f/b=1", "d/b=1"},
		{files, "f/b", "d/b=1"},
		{files, "f/b=1", "d/b=1"},
		{built, "i/d/b=stale i/main=1 i/link>main i/mods/x=1", "d/b=1 link=1 main=1"},
		{built, "i/link i/main i/main/x=2", "d/b=1 main/x=2"},
		{files, "outside/b=0 v/d v/d>../outside f/b=2", "path escapes"},
	} {
		for change := range strings.FieldsSeq(step.changes) {
			if name, text, ok := strings.Cut(change, "="); ok {
				check(os.MkdirAll(filepath.Dir(name), 0o700))
				check(os.WriteFile(name, []byte(text), 0o600))
			} else if name, target, ok := strings.Cut(change, ">"); ok {
				check(os.Symlink(target, name))
			} else {
				check(os.RemoveAll(name))
			}
		}
		if err := step.part.prepare(image, os.Getuid(), os.Getgid()); err != nil {
			if !strings.Contains(err.Error(), step.want) {
				t.Fatalf("after %s: %v", step.changes, err)
			}
			continue
		}
		var got []string
		check(fs.WalkDir(os.DirFS("v"), ".", func(name string, _ fs.DirEntry, err error) error {
			if data, err := os.ReadFile("v/" + name); err == nil && name != copiesFile {
				got = append(got, name+"="+string(data))
			}
			return err
		}))
		if strings.Join(got, " ") != step.want {
			t.Fatalf("after %s: %s, want %s", step.changes, got, step.want)
		}
	}
}
