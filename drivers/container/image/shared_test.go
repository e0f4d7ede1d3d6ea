package image

import (
	"testing"
	"time"
)

func TestSharedFilesAreCheckedAndLimited(t *testing.T) {
	files := Shared(t.TempDir())
	l, err := files.Listen()
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	add := func(claimed, sent string) (SharedLayer, error) {
		layer := SharedLayer{Repository: "r", Blob: digestOf([]byte(claimed)), Size: int64(len(claimed))}
		p, err := files.Create(layer)
		if err != nil {
			t.Fatal(err)
		}
		_, err = p.Write([]byte(sent))
		return layer, joinErrors(err, p.Close())
	}
	for sent, fails := range map[string]bool{"ab": false, "abx": true, "abcd": true} {
		if _, err := add("abc", sent); (err != nil) != fails || len(files.files()) > 0 {
			t.Errorf("after %q: error %v and %d files, want none kept", sent, err, len(files.files()))
		}
	}
	for _, content := range []string{"abc", "def"} {
		layer, err := add(content, content)
		layer.Owner = "another"
		if _, missing := files.Open(layer); err != nil || missing == nil {
			t.Errorf("adding: %v; opening it for another owner: %v", err, missing)
		}
	}
	if !files.Trim(time.Hour) || len(files.files()) != 2 || !files.trim(time.Time{}, 5) || len(files.files()) != 1 || files.Trim(-time.Hour) {
		t.Errorf("trimming has left %d files", len(files.files()))
	}
}
