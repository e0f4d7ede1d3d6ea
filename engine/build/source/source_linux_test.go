package source

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func write(dir, text string, names ...string) string {
	for _, name := range names {
		must(0, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		must(0, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	return dir
}

func TestIgnore(t *testing.T) {
	for ignore, want := range map[string]string{
		"":                            "a.md docs docs/b.md src src/c.go",
		"\ufeff*.md \r\n# x\r\n/src/": "docs docs/b.md",
		"*\n!src":                     "src src/c.go",
		"*\n!**/*.go":                 "src src/c.go",
		"*\n!.env":                    ".env",
		"*\n!.git/HEAD":               ".git .git/HEAD",
	} {
		dir := write(t.TempDir(), "x", "a.md", "docs/b.md", "src/c.go", "src/.env", ".env", ".env.local", ".git/HEAD", ".git/config")
		c := must(Scan(t.Context(), write(dir, ignore, ".dockerignore"), Options{Ignore: []string{".dockerignore"}}))
		var names []string
		must(0, eachEntry(bytes.NewReader(c.Manifest), func(_ int, e *entry) error {
			names = append(names, e.path)
			return nil
		}))
		if got := strings.Join(names, " "); got != want || ignore == "" && len(c.LeftOut) != 4 {
			t.Errorf("%q keeps %q and leaves out %q, want %q", ignore, got, c.LeftOut, want)
		}
	}
	dir := write(t.TempDir(), "a\n[", "Other.dockerignore")
	if _, err := Scan(t.Context(), dir, Options{Dockerfile: dir + "/Other"}); err == nil || !strings.Contains(err.Error(), "Other.dockerignore:2") {
		t.Errorf("a bad pattern: %v", err)
	}
}

// upload checks that so many files travel, and that the copy is exact.
func upload(t *testing.T, s Store, key, dir string, want int) *Tree {
	t.Helper()
	c := must(Scan(t.Context(), dir, Options{}))
	tree := must(s.Open(t.Context(), key))
	defer tree.Close()
	wanted := must(tree.Offer(bytes.NewReader(c.Manifest)))
	var stream bytes.Buffer
	must(0, c.Send(&stream, wanted))
	must(0, tree.Receive(&stream))
	same := bytes.Equal(c.Manifest, must(Scan(t.Context(), tree.Dir, Options{})).Manifest)
	if got, _ := c.Size(wanted); got != want || !same {
		t.Errorf("%d files were sent, want %d; the copy is exact: %v", got, want, same)
	}
	return tree
}

func TestOnlyChangedFilesTravel(t *testing.T) {
	s, outside := Store{Dir: t.TempDir(), MaxBytes: 1 << 20}, t.TempDir()
	dir := write(t.TempDir(), "old", "a", "b", "dir/c", "gone/d")
	must(0, os.Symlink(outside, dir+"/link"))
	upload(t, s, "shop", dir, 4)
	upload(t, s, "other", dir, 4)
	upload(t, s, "shop", dir, 0)
	must(0, errors.Join(os.RemoveAll(dir+"/dir"), os.RemoveAll(dir+"/gone"), os.Remove(dir+"/link"), os.Chmod(dir+"/b", 0o700)))
	tree := upload(t, s, "shop", write(dir, "new", "a", "dir", "link/e"), 3)
	if len(must(os.ReadDir(outside))) > 0 {
		t.Error("a file was written through an old link")
	}

	t.Log("a power failure has damaged a file")
	must(0, os.Rename(tree.manifest, tree.manifest+"-earlier"))
	write(tree.Dir, "\x00\x00\x00", "a")
	upload(t, s, "shop", dir, 1)

	t.Log("an upload breaks off in its second file")
	c := must(Scan(t.Context(), write(dir, "two", "a", "b"), Options{}))
	tree = must(s.Open(t.Context(), "shop"))
	wanted := must(tree.Offer(bytes.NewReader(c.Manifest)))
	if tree.Receive(strings.NewReader("twot")) == nil {
		t.Error("half an upload was accepted")
	}
	must(0, tree.Close())
	upload(t, s, "shop", dir, 1)
	write(dir, "six", "a")
	if c.Send(io.Discard, wanted) == nil {
		t.Error("a change since the scan went unnoticed")
	}
}

func TestInvalidManifests(t *testing.T) {
	link := entry{path: "a", target: t.TempDir(), record: record{Mode: fs.ModeSymlink}}
	dir := entry{path: "a", record: record{Mode: fs.ModeDir | 0o755}}
	tree := must(Store{Dir: t.TempDir()}.Open(t.Context(), "shop"))
	defer tree.Close()
	for _, entries := range [][]entry{
		{{path: "../a"}}, {{path: "/a"}}, {{path: "."}}, {link, {path: "a/b"}}, {dir, {path: "a/b"}, link},
		{{path: "a", record: record{Mode: fs.ModeDevice}}}, {{path: "a", record: record{Size: MaxBytes}}, {path: "b", record: record{Size: 1}}},
	} {
		var body []byte
		for _, e := range entries {
			body = e.appendTo(body)
		}
		manifest := append(binary.BigEndian.AppendUint32([]byte(magic), uint32(len(body))), body...)
		if _, err := tree.Offer(bytes.NewReader(manifest)); err == nil {
			t.Errorf("%+v was accepted", entries)
		}
	}
}

func TestStoreIsBounded(t *testing.T) {
	s, dir := Store{Dir: t.TempDir(), MaxBytes: 1}, write(t.TempDir(), "x", "a")
	upload(t, s, "busy", dir, 1)
	busy := must(s.Open(t.Context(), "busy"))
	upload(t, s, "idle", dir, 1)
	must(0, s.Trim())
	upload(t, s, "idle", dir, 1)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.Open(ctx, "busy"); !errors.Is(err, context.Canceled) {
		t.Errorf("opening a tree twice: %v", err)
	}
	must(0, busy.Close())
	upload(t, s, "busy", dir, 0)
}

func TestCacheSurvivesDamage(t *testing.T) {
	dir := t.TempDir()
	c := openCache(dir, "shop")
	old := must(filepath.EvalSymlinks("/bin/sh"))
	want := must(c.sum(old, must(os.Stat(old)), nil))
	c.save()
	for _, damaged := range []bool{false, true} {
		c = openCache(dir, "shop")
		if got := must(c.sum(old, must(os.Stat(old)), nil)); got != want || c.changed != damaged {
			t.Errorf("with damage %v, the file was read: %v, and its sum is %x", damaged, c.changed, got)
		}
		must(0, os.Truncate(c.file, 70))
	}
}

func TestSecretsStayOut(t *testing.T) {
	dir := write(t.TempDir(), "VITE_A=1\nKEY=2", ".env.production", ".env.example", "conf/live", "token", "wanted")
	write(dir, "\ufeff# x\r\nVITE_A=1\r\n\r\nexport NEXT_PUBLIC_B=2", ".env.public")
	write(dir, "!wanted\n!conf", ".dockerignore")
	link := filepath.Join(t.TempDir(), "link")
	must(0, os.Symlink(dir, link))
	c := must(Scan(t.Context(), dir, Options{Secrets: []string{link + "/token", dir + "/wanted", ""}, Settings: []string{dir + "/.env.production"}}))
	if got, want := strings.Join(c.LeftOut, " "), ".env.production token"; got != want {
		t.Errorf("left out %q, want %q", got, want)
	}
	if _, err := Scan(t.Context(), link, Options{Settings: []string{dir + "/conf/live"}}); err == nil || !strings.Contains(err.Error(), "conf/live has") {
		t.Errorf("got %v, want a refusal of conf/live", err)
	}
}

func TestSelection(t *testing.T) {
	dir := write(t.TempDir(), "x", "a.md", "docs/b.md", "docs/pack/c", "src/c.go", "src/docs", "src/.env")
	write(dir, "*\n!a.md", ".dockerignore")
	if _, err := Scan(t.Context(), dir, Options{Buildpacks: true}); err == nil || !strings.Contains(err.Error(), "the whole project") {
		t.Errorf("a list of what a Dockerfile needs: %v", err)
	}
	keeping := Select(nil, []string{"docs/", "src"})
	if !keeping.Keep("docs/pack") {
		t.Error("the buildpack is not excluded")
	}
	for want, selection := range map[string]*Selection{
		"a.md src src/c.go src/docs":      Select(nil, []string{"docs/"}),
		"docs docs/b.md":                  Select(nil, []string{"*", "!b.md"}),
		"src src/c.go":                    Select([]string{"*.go"}, nil),
		"src src/docs":                    Select([]string{"/src/", "!*.go"}, nil),
		"a.md docs docs/pack docs/pack/c": keeping,
	} {
		var names []string
		c := must(Scan(t.Context(), dir, Options{Selection: selection, Buildpacks: true, Ignore: []string{".dockerignore"}}))
		must(0, eachEntry(bytes.NewReader(c.Manifest), func(_ int, e *entry) error {
			names = append(names, e.path)
			return nil
		}))
		if got := strings.Join(names, " "); got != want {
			t.Errorf("%+v keeps %q, want %q", selection, got, want)
		}
	}
}
