package tree

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/test/treetest"
)

func TestMain(m *testing.M) { treetest.Main(m) }

var (
	must  = treetest.Must
	seeds = flag.Uint64("seeds", 12, "how many random histories to stage")
)

func list(t *testing.T, s Source) (all []*Entry) {
	t.Helper()
	for e, err := range s.Entries(t.Context()) {
		must(t, err)
		all = append(all, e)
	}
	return all
}

func listing(all []*Entry) Listing {
	return func(yield func(*Entry, error) bool) {
		for _, e := range all {
			if !yield(e, nil) {
				return
			}
		}
	}
}

func read(t *testing.T, s Source, e *Entry) []byte {
	t.Helper()
	f, err := s.Open(e)
	must(t, err)
	defer f.Close()
	data, err := io.ReadAll(f)
	must(t, err)
	return data
}

// build writes entries into a new directory.
func build(t *testing.T, dir string, entries []*Entry, content func(*Entry) []byte) {
	t.Helper()
	w, err := NewWriter(dir)
	must(t, err)
	for _, e := range entries {
		f, err := w.Add(e)
		must(t, err)
		if f != nil {
			_, err := f.Write(content(e))
			must(t, err, f.Close())
		}
	}
	must(t, w.Close())
	if warnings := w.Warnings(); warnings != nil {
		t.Fatal(warnings)
	}
}

func TestRandomTreesSurvive(t *testing.T) {
	disk := treetest.Disk(t, "200m")
	var all string
	for seed := range uint64(20) {
		from, to := t.TempDir(), filepath.Join(disk, strconv.Itoa(int(seed)))
		treetest.Change(rand.New(rand.NewPCG(seed, 0)), from, 80)
		entries := list(t, Dir(from))
		if !slices.IsSortedFunc(entries, func(a, b *Entry) int { return Compare(a.Path, b.Path) }) {
			t.Fatalf("seed %d: the listing is not sorted", seed)
		}
		build(t, to, entries, func(e *Entry) []byte { return read(t, Dir(from), e) })
		treetest.Equal(t, to, treetest.Describe(t, from))
		all += treetest.Describe(t, to)
	}
	for _, want := range []string{"posix_acl_access", "posix_acl_default", "security.capability", " 104", " 20640 ", " 10640 ", " 120777 "} {
		if !strings.Contains(all, want) {
			t.Errorf("no tree had %q", want)
		}
	}
}

func TestOneFile(t *testing.T) {
	from, to := filepath.Join(t.TempDir(), "f"), filepath.Join(treetest.Disk(t, "1m"), "f")
	must(t, os.WriteFile(from, []byte("text"), 0o640))
	build(t, to, list(t, Dir(from)), func(e *Entry) []byte { return read(t, Dir(from), e) })
	treetest.Equal(t, to, treetest.Describe(t, from))
}

func TestSocketsAndMountsAreLeftOut(t *testing.T) {
	treetest.NeedRoot(t)
	dir, other := t.TempDir(), t.TempDir()
	must(t, os.WriteFile(other+"/foreign", nil, 0o600), os.Mkdir(dir+"/mounted", 0o755), unix.Mknod(dir+"/socket", unix.S_IFSOCK|0o600, 0))
	must(t, unix.Mount(other, dir+"/mounted", "", unix.MS_BIND, ""))
	defer unix.Unmount(dir+"/mounted", 0)
	d := Dir(dir)
	if all := list(t, d); len(all) != 2 || all[1].Path != "mounted" {
		t.Errorf("%d entries", len(all))
	}
	if w := d.Warnings(); len(w) != 1 || !strings.Contains(w[0], "/mounted") {
		t.Errorf("warnings %q", w)
	}
}

func TestLinksAreNeverFollowed(t *testing.T) {
	dir, outside := t.TempDir(), t.TempDir()
	must(t, os.Mkdir(dir+"/d", 0o755), os.WriteFile(dir+"/d/f", []byte("inside"), 0o600), os.Symlink(outside, dir+"/link"))
	must(t, os.WriteFile(outside+"/f", []byte("outside"), 0o600), os.WriteFile(outside+"/g", nil, 0o600))
	ctx, stop := context.WithCancel(t.Context())
	var swapper sync.WaitGroup
	defer swapper.Wait()
	defer stop()
	swapper.Go(func() {
		for ctx.Err() == nil {
			_ = unix.Renameat2(unix.AT_FDCWD, dir+"/d", unix.AT_FDCWD, dir+"/link", unix.RENAME_EXCHANGE)
		}
	})
	for opened := 0; opened < 500; {
		for _, e := range list(t, Dir(dir)) {
			if strings.HasSuffix(e.Path, "/g") {
				t.Fatal("listed a file outside")
			}
			e.Version = Version{}
			f, err := Dir(dir).Open(e)
			if errors.Is(err, fs.ErrNotExist) {
				continue
			}
			must(t, err)
			data, err := io.ReadAll(f)
			must(t, err, f.Close())
			if string(data) != "inside" {
				t.Fatalf("read %q", data)
			}
			opened++
		}
	}
}

func TestWriterStaysInside(t *testing.T) {
	outside := t.TempDir()
	must(t, os.WriteFile(outside+"/f", []byte("kept"), 0o600))
	before := treetest.Describe(t, outside)
	for _, e := range []*Entry{
		{Path: "../x", Mode: TypeRegular}, {Path: outside + "/x", Mode: TypeRegular}, {Path: "", Mode: TypeDir},
		{Path: "dir/x", Mode: TypeRegular}, {Path: "file", Mode: TypeRegular}, {Path: "dir", Mode: TypeDir | 0o777},
		{Path: "x", Mode: TypeRegular, LinkTo: "dir/f"}, {Path: "x", Mode: TypeRegular, LinkTo: "../f"},
		{Path: ".", Mode: TypeSymlink, Target: outside}, {Path: ".", Mode: TypeRegular}, {Path: "x"},
		{Path: strings.Repeat("a/", MaxDepth) + "a", Mode: TypeDir},
	} {
		w, err := NewWriter(t.TempDir())
		must(t, err)
		for name, target := range map[string]string{"dir": outside, "file": outside + "/f"} {
			_, err := w.Add(&Entry{Path: name, Mode: TypeSymlink | 0o777, Target: target})
			must(t, err)
		}
		if _, err := w.Add(e); err == nil {
			t.Errorf("%.80q was accepted", e.Path)
		}
		w.Abort()
	}
	treetest.Equal(t, outside, before)
	if _, err := NewWriter(outside); err == nil {
		t.Error("a directory with files was accepted")
	}
}

func TestFreshFilesHaveNoVersion(t *testing.T) {
	dir := t.TempDir()
	begun := time.Now()
	must(t, os.WriteFile(dir+"/f", nil, 0o600))
	treetest.Age()
	if e := list(t, Snapshot(dir, begun))[1]; e.Unchanged(e) {
		t.Error("a file that was written after the snapshot began has a version")
	}
}

func TestWritesThroughAMappingShow(t *testing.T) {
	for _, dir := range []string{t.TempDir(), treetest.Disk(t, "1m")} {
		must(t, os.WriteFile(dir+"/f", make([]byte, 4096), 0o600))
		f, err := os.OpenFile(dir+"/f", os.O_RDWR, 0)
		must(t, err)
		page, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		must(t, err, f.Close())
		page[0] = 1
		treetest.Age()
		known := list(t, Dir(dir))[1]
		read(t, Dir(dir), known)
		page[0] = 2
		treetest.Age()
		if list(t, Dir(dir))[1].Unchanged(known) {
			t.Errorf("the second write to a page in %s went unnoticed", dir)
		}
		must(t, unix.Munmap(page))
	}
}

func TestStagedIsOfTheInstant(t *testing.T) {
	disk := treetest.Disk(t, "200m")
	skipped := 0
	for seed := range *seeds {
		r := rand.New(rand.NewPCG(seed, 1))
		from, to := t.TempDir(), filepath.Join(disk, strconv.Itoa(int(seed)))
		treetest.Change(r, from, 60)
		treetest.Age()
		known, stored := map[string]*Entry{}, map[string][]byte{}
		earlier := list(t, Dir(from))
		for _, e := range earlier {
			known[e.Path] = e
			if e.HasData() {
				stored[e.Path] = read(t, Dir(from), e)
			}
		}
		treetest.Change(r, from, 6)
		treetest.Age()
		var want string
		writers := Writers{Pause: func(ctx context.Context, read func(context.Context) error) error {
			treetest.Change(r, from, 6)
			must(t, read(ctx)) // a try that a writer has spoilt
			treetest.Change(r, from, 6)
			want = treetest.Describe(t, from)
			return read(ctx)
		}}
		if seed%3 > 0 {
			writers.Processes = thisProcess
		}
		s, err := Stage(t.Context(), Dir(from), t.TempDir(), listing(earlier), writers)
		must(t, err)
		treetest.Change(r, from, 30)
		build(t, to, list(t, s), func(e *Entry) []byte {
			if e.Unchanged(known[e.Path]) {
				skipped++
				return stored[e.Path]
			}
			return read(t, s, e)
		})
		treetest.Equal(t, to, want)
		must(t, s.Close(), os.RemoveAll(to))
	}
	if skipped == 0 {
		t.Error("no file counted as unchanged")
	}
}

func noPause(ctx context.Context, read func(context.Context) error) error { return read(ctx) }

func TestStagingKeepsHolesAndLeavesRoom(t *testing.T) {
	from, disk := t.TempDir(), treetest.Disk(t, "8m")
	must(t, os.WriteFile(from+"/sparse", []byte("x"), 0o600), os.Truncate(from+"/sparse", 1<<40), os.Mkdir(disk+"/s", 0o700))
	s, err := Stage(t.Context(), Dir(from), disk+"/s", nil, Writers{Pause: noPause})
	must(t, err)
	must(t, s.Close(), os.WriteFile(from+"/large", bytes.Repeat([]byte("x"), 7900<<10), 0o600), os.Mkdir(disk+"/s", 0o700))
	if _, err = Stage(t.Context(), Dir(from), disk+"/s", nil, Writers{Pause: noPause}); !errors.Is(err, unix.ENOSPC) ||
		!strings.Contains(err.Error(), "must stay free") {
		t.Errorf("got %v", err)
	}
	must(t, checkEmpty(disk))
}

func TestIdleTreeIsNotCopiedAhead(t *testing.T) {
	from, scratch := t.TempDir(), t.TempDir()
	must(t, os.WriteFile(from+"/a", []byte("a"), 0o600), os.WriteFile(from+"/b", []byte("b"), 0o600))
	treetest.Age()
	s, err := StageIdle(t.Context(), Dir(from), scratch, noPause)
	must(t, err, checkEmpty(scratch), os.WriteFile(from+"/b", []byte("B"), 0o600))
	defer s.Close()
	all := list(t, s)
	if got := read(t, s, all[1]); string(got) != "a" {
		t.Errorf("read %q", got)
	}
	if _, err := s.Open(all[2]); err == nil || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a changed file gave %v", err)
	}
}

func TestATimeThatDoesNotFitBecomesTheNearest(t *testing.T) {
	dir := treetest.Disk(t, "1m")
	for seconds, want := range map[int64]int{10_000_000_000: 2262, -10_000_000_000: 1677, -1: 1969} {
		must(t, unix.UtimesNano(dir, []unix.Timespec{{}, {Sec: seconds, Nsec: 999_999_999}}))
		top, err := Dir(dir).Top()
		must(t, err)
		if got := time.Unix(0, top.ModTime).UTC(); got.Year() != want {
			t.Errorf("%d became %s", seconds, got)
		}
	}
}
