package agent

import (
	"os"
	"path/filepath"
	"testing"
)

func TestWithoutLinks(t *testing.T) {
	disk := must(filepath.EvalSymlinks(t.TempDir()))
	link := filepath.Join(t.TempDir(), "steppe")
	must(0, os.Symlink(disk, link))
	for _, below := range []string{"", "alloc", "not/made/yet"} {
		if got, want := withoutLinks(filepath.Join(link, below)), filepath.Join(disk, below); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
