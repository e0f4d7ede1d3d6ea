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

func TestSuspects(t *testing.T) {
	for line, want := range map[string]int{
		`args = ["--password=hunter2"]`:               1,
		`data = "API_TOKEN=abcd1234"`:                 1,
		`API_TOKEN=abcd1234`:                          1,
		`command = ["curl", "-u", "me:hunter2"]`:      1,
		`URL = "postgres://me:hunter2@db/shop"`:       1,
		`API_KEY = "sealed:YWdlLWVuY3J5cHRpb24ub3Jn"`: 0,
		`PASSWORD={{.password}}`:                      0,
		`repository = "ssh://git@example.com:2222/a"`: 0,
		`max_token_ttl = "1h30m"`:                     0,
		`image = "nginx:1.29"`:                        0,
	} {
		if got := layout.Suspects("", map[string][]byte{"a.hcl": []byte(line)}); len(got) != want {
			t.Errorf("%s: got %v", line, got)
		}
	}
}
