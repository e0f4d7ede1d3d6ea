package entry

import (
	"os"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
)

func TestAnAddedGroupWritesAnotherUsersNewVolume(t *testing.T) {
	for uid, want := range map[int]os.FileMode{os.Getuid(): 0o700, os.Getuid() + 1: 0o770} {
		dir := t.TempDir() + "/v"
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		err := share(dir, uid, []string{strconv.Itoa(os.Getgid())})
		if info, _ := os.Stat(dir); err != nil || info.Mode().Perm() != want {
			t.Errorf("user %d: %v, %v", uid, info.Mode(), err)
		}
	}
}

func TestAnInterruptedFillIsCompleted(t *testing.T) {
	for name, c := range map[string]struct {
		left map[string]string
		want string
	}{
		"not begun":     {nil, "AB"},
		"while copying": {map[string]string{"v/.data.draft/a": ""}, "AB"},
		"while moving":  {map[string]string{"v/data/a": "A", "v/.data.whole/d/b": "B"}, "AB"},
		"written since": {map[string]string{"v/data/a": "own", "v/.data.whole/a": "A", "v/.data.whole/d/b": "B"}, "ownB"},
		"in use":        {map[string]string{"v/data/a": "own"}, "own"},
	} {
		dir, files := t.TempDir(), fstest.MapFS{"x/a": {Data: []byte("A")}, "x/d/b": {Data: []byte("B")}}
		for path, text := range c.left {
			files[path] = &fstest.MapFile{Data: []byte(text)}
		}
		files["v/data"] = &fstest.MapFile{Mode: os.ModeDir}
		if err := os.CopyFS(dir, files); err != nil {
			t.Fatal(err)
		}
		root, err := os.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		err = fillVolume(int(root.Fd()), "/x", dir+"/v/data", func(string) error { return nil })
		root.Close()
		a, _ := os.ReadFile(dir + "/v/data/a")
		b, _ := os.ReadFile(dir + "/v/data/d/b")
		if left, _ := os.ReadDir(dir + "/v"); err != nil || string(a)+string(b) != c.want || len(left) != 1 {
			t.Errorf("%s: %q and %q in %v: %v", name, a, b, left, err)
		}
	}
}

func TestOnlyAnEmptyLostAndFoundCountsAsNew(t *testing.T) {
	for path, want := range map[string]bool{"lost+found": true, "lost+found/#12": false, "data": false} {
		dir := t.TempDir()
		if err := os.MkdirAll(dir+"/"+path, 0o700); err != nil {
			t.Fatal(err)
		}
		got, err := isNew(dir)
		if _, gone := os.Stat(dir + "/" + path); err != nil || got != want || (gone != nil) != want {
			t.Errorf("%s: new is %v (%v), and stat says %v", path, got, err, gone)
		}
	}
}

func TestAVolumeThatTheImageLacksIsShared(t *testing.T) {
	dir := t.TempDir()
	root, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	if err := os.MkdirAll(dir+"/v/data", 0o755); err != nil {
		t.Fatal(err)
	}
	err = fillVolume(int(root.Fd()), "/absent", dir+"/v/data", func(at string) error {
		return share(at, os.Getuid()+1, []string{strconv.Itoa(os.Getgid())})
	})
	if info, _ := os.Stat(dir + "/v/data"); err != nil || info.Mode().Perm()&0o070 != 0o070 {
		t.Errorf("the volume has the mode %v: %v", info.Mode(), err)
	}
}

func TestALostVolumeIsNotMadeAnew(t *testing.T) {
	dir := t.TempDir() + "/data"
	err := fillVolume(-1, "/x", dir, nil)
	if _, absent := os.Stat(dir); absent == nil || err == nil || !strings.Contains(err.Error(), "mount its disk") {
		t.Errorf("got %v, and stat says %v", err, absent)
	}
}
