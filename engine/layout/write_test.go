package layout_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/steppe-project/steppe/engine/layout"
)

func TestOnlyItsOwnFilesAreOverwritten(t *testing.T) {
	dir := t.TempDir()
	edit := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	export := func(want, text string, names ...string) {
		t.Helper()
		files := map[string][]byte{}
		for _, name := range names {
			files[name] = []byte(text)
		}
		if report, err := layout.Write(dir, files); fmt.Sprintf("%+v", report) != want || err != nil {
			t.Errorf("got %+v, %v; want %s", report, err, want)
		}
	}
	edit("own", "mine")
	export("{Written:[a/b edited gone] Unchanged:[] Kept:[own] Left:[]}", "1\n", "a/b", "edited", "gone", "own")
	edit("a/b", "1\r\n")
	edit("edited", "mine")
	export("{Written:[a/b] Unchanged:[] Kept:[edited] Left:[gone]}", "2\n", "a/b", "edited")
	export("{Written:[] Unchanged:[a/b] Kept:[edited] Left:[gone]}", "2\n", "a/b", "edited")
	if text, _ := os.ReadFile(filepath.Join(dir, "edited")); string(text) != "mine" {
		t.Errorf("the edited file has %q", text)
	}
}
