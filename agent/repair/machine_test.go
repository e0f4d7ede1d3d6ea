package repair

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestWithoutLinks(t *testing.T) {
	disk, err := filepath.EvalSymlinks(t.TempDir())
	link := filepath.Join(t.TempDir(), "steppe")
	if err := errors.Join(err, os.Symlink(disk, link)); err != nil {
		t.Fatal(err)
	}
	for _, below := range []string{"", "alloc", "not/made/yet"} {
		if got, want := withoutLinks(filepath.Join(link, below)), filepath.Join(disk, below); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
