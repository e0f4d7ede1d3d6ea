package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

var writeSample = flag.Bool("write-sample", false, "store the sample of a new format in testdata")

func noise(seed byte, size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(data)
	return data
}

func write(t *testing.T, dir, name string, data []byte) {
	t.Helper()
	check(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
	check(t, os.WriteFile(filepath.Join(dir, name), data, 0o644))
}

// describe returns a line for each entry of a tree, with all that a backup keeps.
func describe(t *testing.T, dir string) (lines []string) {
	t.Helper()
	for e, err := range tree.Dir(dir).Entries(t.Context()) {
		check(t, err)
		var sum [sha256.Size]byte
		if e.HasData() && e.Size < 1<<30 {
			sum = sha256.Sum256(must(os.ReadFile(filepath.Join(dir, e.Path))))
		}
		lines = append(lines, fmt.Sprintf("%q %o %d:%d %d %d %q %q %d %q %.6x",
			e.Path, e.Mode, e.UID, e.GID, e.ModTime, e.Size, e.Target, e.LinkTo, e.Rdev, e.Xattrs, sum))
	}
	return lines
}

func wantRestored(t *testing.T, r *Repository, id string, want []string) string {
	t.Helper()
	dir := t.TempDir()
	check(t, r.Restore(t.Context(), id, dir, nil))
	if got := describe(t, dir); !slices.Equal(got, want) {
		t.Fatalf("restored\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	return dir
}

// variedTree has an entry of each kind, and links that point out of it.
func variedTree(t *testing.T, outside string) string {
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	write(t, dir, "a/first", []byte("hard link"))
	write(t, dir, "a/\xff\n odd", bytes.Repeat([]byte("text "), blockBytes/2))
	write(t, dir, "b/empty", nil)
	check(t, errors.Join(
		os.Link(at("a/first"), at("b/second")), os.Link(at("a/first"), at("b/third")),
		os.Symlink(outside, at("out")), os.Symlink("../../..", at("b/up")), unix.Mkfifo(at("fifo"), 0o640),
		os.Chmod(at("b"), 0o750|os.ModeSetgid), os.Chtimes(at("b/empty"), time.Time{}, time.Unix(-5, 7)),
	))
	sparse := must(os.Create(at("sparse")))
	must(sparse.WriteAt([]byte("middle"), 3*blockBytes+5000))
	check(t, errors.Join(sparse.Truncate(6*blockBytes+1), sparse.Close()))
	if err := unix.Setxattr(at("a/first"), "user.note", []byte("\x00value"), 0); err != nil && !errors.Is(err, unix.ENOTSUP) {
		t.Fatal(err)
	}
	if os.Geteuid() == 0 {
		check(t, errors.Join(os.Lchown(at("out"), 7, 8), os.Chown(at("a/first"), 1000, 2000), os.Chmod(at("a/first"), 0o755|os.ModeSetuid)))
	}
	return dir
}

func TestEverythingComesBack(t *testing.T) {
	outside := t.TempDir()
	write(t, outside, "secret", noise(1, 100_000))
	untouched := describe(t, outside)
	dir := variedTree(t, outside)
	write(t, dir, "large", noise(2, packBytes+2*blockBytes+17))
	huge := must(os.Create(filepath.Join(dir, "huge")))
	must(huge.WriteAt([]byte("far"), 1<<39))
	check(t, errors.Join(huge.Truncate(1<<40), huge.Close()))

	site := must(Create(t.Context(), openBucket(t, "s3://bucket/p", fakeS3(t)), NewKey()))
	r := NewRepository(served(t, site.StoreOf("volumes/v")), site.KeyOf("volumes/v"))
	info := must(r.SaveDir(t.Context(), dir))
	if extra := info.Stored - packBytes - 2*blockBytes; info.Files != 11 || extra > 10_000 {
		t.Errorf("%+v: what lies outside must not be read", info)
	}
	check(t, r.Verify(t.Context(), info.ID, true))
	restored := wantRestored(t, site.Repository("volumes/v"), info.ID, describe(t, dir))
	for name, offset := range map[string]int64{"sparse": 3*blockBytes + 5000, "huge": 1 << 39} {
		f := must(os.Open(filepath.Join(restored, name)))
		defer f.Close()
		var st unix.Stat_t
		data := must(io.ReadAll(io.NewSectionReader(f, offset, 3)))
		if unix.Fstat(int(f.Fd()), &st) != nil || st.Blocks*512 > 64<<10 || tree.AllZero(data) {
			t.Errorf("%s takes %d blocks, and has %q", name, st.Blocks, data)
		}
	}
	if !slices.Equal(describe(t, outside), untouched) {
		t.Error("the restore has followed a link")
	}
}

func TestOnePathWithHardLinksToOthers(t *testing.T) {
	dir, r := variedTree(t, "/nowhere"), NewRepository(newMemory(), NewKey())
	id := must(r.SaveDir(t.Context(), dir)).ID
	into := t.TempDir()
	must(r.Extract(t.Context(), id, into, RestoreOptions{Path: "b"}))
	got, all := describe(t, into), describe(t, dir)
	if len(got) != 6 || !slices.Contains(all, got[1]) || !strings.Contains(got[4], `"b/third"`) || !strings.Contains(got[4], `"b/second"`) {
		t.Errorf("restored\n%s", strings.Join(got, "\n"))
	}
	if data := must(os.ReadFile(filepath.Join(into, "b/third"))); string(data) != "hard link" {
		t.Errorf("the link has %q", data)
	}
	_, err := r.Extract(t.Context(), id, t.TempDir(), RestoreOptions{Path: "c"})
	wantError(t, err, `has no "c"`)
	wantError(t, r.Restore(t.Context(), id, into, nil), "not empty")
}

func TestAVolumeThatIsOneFile(t *testing.T) {
	dir, r := t.TempDir(), NewRepository(newMemory(), NewKey())
	write(t, dir, "db.sqlite", noise(1, 5000))
	file := filepath.Join(dir, "db.sqlite")
	into := filepath.Join(dir, "restored")
	check(t, r.Restore(t.Context(), must(r.SaveDir(t.Context(), file)).ID, into, nil))
	if !slices.Equal(describe(t, into), describe(t, file)) {
		t.Error("it differs")
	}
}

// listed is a tree that exists as a list, so that it can be large and have any versions. Files with data are in dir.
type listed struct {
	entries []*tree.Entry
	dir     string
	opened  []string
}

func newListed(t *testing.T) *listed {
	return &listed{dir: t.TempDir(), entries: []*tree.Entry{{Path: ".", Mode: tree.TypeDir | 0o755}}}
}

// put adds or changes a file.
func (l *listed) put(t *testing.T, name string, data []byte) {
	if data != nil {
		write(t, l.dir, name, data)
	}
	e := &tree.Entry{Path: name, Mode: tree.TypeRegular | 0o644, Size: int64(len(data)), Version: tree.Version{Inode: rand.Uint64(), Changed: 1}}
	i, found := slices.BinarySearchFunc(l.entries, name, func(e *tree.Entry, name string) int { return tree.Compare(e.Path, name) })
	if found {
		l.entries[i] = e
	} else {
		l.entries = slices.Insert(l.entries, i, e)
	}
}

func (l *listed) Entries(context.Context) tree.Listing {
	return func(yield func(*tree.Entry, error) bool) {
		for _, e := range l.entries {
			if !yield(e, nil) {
				return
			}
		}
	}
}

func (l *listed) Open(e *tree.Entry) (*os.File, error) {
	l.opened = append(l.opened, e.Path)
	return os.Open(filepath.Join(l.dir, e.Path))
}

func (l *listed) input() Input {
	l.opened = nil
	return Input{Live: l, Scratch: l.dir, Quiet: func(tree.Listing) (tree.Source, time.Time, error) { return l, time.Unix(7, 0), nil }}
}

func (l *listed) save(t *testing.T, r *Repository) *Info {
	t.Helper()
	info, err := r.Save(t.Context(), l.input())
	check(t, err)
	return info
}

func TestOnlyChangesAreReadAndStored(t *testing.T) {
	store, l := newMemory(), newListed(t)
	r := NewRepository(store, NewKey())
	for i := range 30_000 {
		l.put(t, fmt.Sprintf("file-%06d", i), nil)
	}
	data := noise(1, 4*blockBytes)
	l.put(t, "data", data)
	l.save(t, r)
	step := func(what string, most int, opened ...string) {
		t.Helper()
		before := store.size()
		info := l.save(t, r)
		if added := store.size() - before; added > most || int64(added) != info.Stored || !slices.Equal(l.opened, opened) {
			t.Errorf("%s: stored %d bytes, reported %d, opened %q", what, added, info.Stored, l.opened)
		}
	}
	step("unchanged", 3000)
	l.put(t, "file-015000-new", []byte("x"))
	step("one more file", 150_000, "file-015000-new")
	data[blockBytes+1]++
	l.put(t, "data", data)
	step("one changed block", blockBytes+100_000, "data")
	l.put(t, "copy", data)
	step("a copy", 100_000, "copy")
}

func TestWhatChangesDuringTheLivePassIsReadAgain(t *testing.T) {
	l, r := newListed(t), NewRepository(newMemory(), NewKey())
	for i, name := range []string{"away", "cut", "same"} {
		l.put(t, name, noise(byte(i), 2*blockBytes))
	}
	check(t, errors.Join(os.Remove(filepath.Join(l.dir, "away")), os.Truncate(filepath.Join(l.dir, "cut"), blockBytes+1)))
	in := l.input()
	_, err := r.Save(t.Context(), in)
	wantError(t, err, `"away" was removed`)

	// They come back with their old versions, as the files of a directory do that was renamed meanwhile.
	in.Quiet = func(tree.Listing) (tree.Source, time.Time, error) {
		l.opened = nil
		write(t, l.dir, "away", noise(0, 2*blockBytes))
		write(t, l.dir, "cut", noise(1, 2*blockBytes))
		return l, time.Now(), nil
	}
	into := t.TempDir()
	check(t, r.Restore(t.Context(), must(r.Save(t.Context(), in)).ID, into, nil))
	if !slices.Equal(l.opened, []string{"away", "cut"}) || !bytes.Equal(must(os.ReadFile(filepath.Join(into, "cut"))), noise(1, 2*blockBytes)) {
		t.Errorf("the instant opened %q", l.opened)
	}
}

func TestSmallFilesAreReadWithFewRequests(t *testing.T) {
	store, l := newMemory(), newListed(t)
	r := NewRepository(store, NewKey())
	for i := range 250 {
		l.put(t, fmt.Sprint(i), noise(byte(i), 8000))
	}
	id := l.save(t, r).ID
	store.gets = 0
	check(t, r.Verify(t.Context(), id, true))
	if store.gets > 10 {
		t.Errorf("%d requests", store.gets)
	}
}

// TestEveryFormatStillOpens reads backups that were stored once. They are never written again.
func TestEveryFormatStillOpens(t *testing.T) {
	key := must(ParseKey("STEPPE-AAAQEAYE-AUDAOCAJ-BIFQYDIO-B4IBCEQT-CQKRMFYY-DENBWHA5-DYPWGDON"))
	if *writeSample {
		dir := variedTree(t, "/etc")
		sample := fmt.Sprintf("testdata/format%d", Format)
		site := must(Create(t.Context(), Dir(sample), key))
		info := must(site.Repository(VolumeRepository("sample")).SaveDir(t.Context(), dir))
		v := RunVolume{ID: "sample", Namespace: "default", Name: "sample", BackupID: info.ID, At: info.At, Files: info.Files, Size: info.Size}
		check(t, site.Claim(t.Context(), Owner{ClusterID: "sample", Name: "sample", Since: info.At}))
		check(t, site.PutRun(t.Context(), &Run{ID: info.ID, ClusterID: "sample", Started: info.At, Ended: info.At, Volumes: []RunVolume{v}}))
		write(t, "", sample+".txt", []byte(strings.Join(describe(t, dir), "\n")+"\n"))
	}
	for format := 1; format <= Format; format++ {
		sample := fmt.Sprintf("testdata/format%d", format)
		site := must(OpenSite(t.Context(), Dir(sample), key))
		v := must(site.Runs(t.Context()))[0].Volumes[0]
		r := site.Repository(VolumeRepository(v.ID))
		if owner := must(site.Owner(t.Context())); owner.ClusterID != "sample" {
			t.Errorf("the owner is %v", owner)
		}
		want := strings.Split(strings.TrimSpace(string(must(os.ReadFile(sample+".txt")))), "\n")
		if os.Geteuid() == 0 {
			wantRestored(t, r, v.BackupID, want)
		} else if got := must(r.Extract(t.Context(), v.BackupID, t.TempDir(), RestoreOptions{})); got.Size != v.Size {
			t.Errorf("restored %+v", got)
		}
	}
}
