package tree

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/test/treetest"
)

func thisProcess() ([]int, error) { return []int{os.Getpid()}, nil }

// watchedTree has 100 files that no test changes, the file d/f, and one that is both a/first and z/second.
func watchedTree(t *testing.T) string {
	dir := t.TempDir()
	n, err := newNotifier(dir)
	if err != nil {
		t.Skip(err)
	}
	n.close()
	for _, name := range []string{"a", "d", "z"} {
		must(t, os.Mkdir(filepath.Join(dir, name), 0o755))
	}
	for i := range 100 {
		must(t, os.WriteFile(fmt.Sprint(dir, "/d/", i), nil, 0o600))
	}
	must(t, overwrite(dir+"/d/f", "old"), overwrite(dir+"/a/first", "old"), os.Link(dir+"/a/first", dir+"/z/second"))
	return dir
}

func overwrite(path, text string) error { return os.WriteFile(path, []byte(text), 0o600) }

// stageAfter stages a tree that is changed just before the pause, and requires the tree as it is then.
func stageAfter(t *testing.T, dir string, writers Writers, change func()) *Staged {
	t.Helper()
	treetest.Age()
	writers.Pause = func(ctx context.Context, read func(context.Context) error) error {
		change()
		return read(ctx)
	}
	s, err := Stage(t.Context(), Dir(dir), t.TempDir(), nil, writers)
	must(t, err)
	defer s.Close()
	to := filepath.Join(treetest.Disk(t, "200m"), "copy")
	build(t, to, list(t, s), func(e *Entry) []byte { return read(t, s, e) })
	treetest.Equal(t, to, treetest.Describe(t, dir))
	return s
}

func wantOnlyChangesRead(t *testing.T, dir string, change func()) {
	t.Helper()
	writers := Writers{Processes: thisProcess, WalksAll: func(why error) { t.Errorf("the pause walked the tree: %v", why) }}
	if s := stageAfter(t, dir, writers, change); s.changes != nil && len(s.changes.before) > 20 {
		t.Errorf("the pause read %d entries, want only those that have changed", len(s.changes.before))
	}
}

func TestAPauseMissesNoWriteThroughALink(t *testing.T) {
	for name, change := range map[string]func(dir, outside string) error{
		"none":         func(string, string) error { return nil },
		"second name":  func(dir, _ string) error { return overwrite(dir+"/z/second", "new") },
		"name outside": func(_, outside string) error { return overwrite(outside+"/d/link", "new") },
		"name that is gone again": func(dir, _ string) error {
			return errors.Join(os.Link(dir+"/d/7", dir+"/x"), overwrite(dir+"/x", "new"), os.Remove(dir+"/x"))
		},
		"first name removed":    func(dir, _ string) error { return os.Remove(dir + "/a/first") },
		"first name moved out":  func(dir, outside string) error { return os.Rename(dir+"/a", outside+"/a") },
		"earlier name moved in": func(dir, outside string) error { return os.Rename(outside+"/d", dir+"/b") },
		"directories swapped": func(dir, _ string) error {
			return unix.Renameat2(unix.AT_FDCWD, dir+"/a", unix.AT_FDCWD, dir+"/z", unix.RENAME_EXCHANGE)
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir, outside := watchedTree(t), t.TempDir()
			must(t, os.Mkdir(outside+"/d", 0o755), os.Link(dir+"/d/f", outside+"/d/link"))
			wantOnlyChangesRead(t, dir, func() { must(t, change(dir, outside)) })
		})
	}
}

func TestAPauseMissesNoWriteThroughAMapping(t *testing.T) {
	for name, then := range map[string]func([]byte) error{
		"still mapped":  func([]byte) error { return nil },
		"unmapped":      unix.Munmap,
		"read-only now": func(page []byte) error { return unix.Mprotect(page, unix.PROT_READ) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := watchedTree(t)
			f, err := os.OpenFile(dir+"/z/second", os.O_RDWR, 0)
			must(t, err)
			page, err := unix.Mmap(int(f.Fd()), 0, 3, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			must(t, err, f.Close())
			defer unix.Munmap(page)
			page[0] = '1'
			wantOnlyChangesRead(t, dir, func() {
				page[0] = '2'
				must(t, then(page))
			})
		})
	}
}

func TestAPauseInDoubtWalksTheTree(t *testing.T) {
	dir := watchedTree(t)
	sockets, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	must(t, err)
	defer unix.Close(sockets[0])
	defer unix.Close(sockets[1])
	f, err := os.OpenFile(dir+"/d/f", os.O_RDWR, 0)
	must(t, err)
	page, err := unix.Mmap(int(f.Fd()), 0, 3, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	var doubt error
	stageAfter(t, dir, Writers{Processes: thisProcess, WalksAll: func(why error) { doubt = why }}, func() {
		page[0] = '1'
		// The file stays open in the socket, so there is neither an event nor a descriptor.
		must(t, unix.Sendmsg(sockets[0], []byte{0}, unix.UnixRights(int(f.Fd())), nil, 0), f.Close(), unix.Munmap(page))
	})
	if doubt == nil {
		t.Error("got no reason for walking the tree, want one")
	}
}

func TestChangesDuringTheWalkAreNotMissed(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			dir, r := t.TempDir(), rand.New(rand.NewPCG(seed, 2))
			treetest.Change(r, dir, 120)
			treetest.Age()
			s := &Staged{from: Dir(dir), scratch: t.TempDir(), recopied: map[string]bool{}}
			defer s.Close()
			before := list(t, s.from)
			s.known = func(yield func(*Entry, error) bool) { // the walk reads it step by step
				for _, e := range before {
					if s.live == nil && r.IntN(3) == 0 {
						treetest.Change(r, dir, 1)
					}
					if !yield(&Entry{Path: e.Path}, nil) {
						return
					}
				}
			}
			_, err := s.fill(t.Context(), Writers{Pause: noPause, Processes: thisProcess})
			must(t, err)
			to := filepath.Join(treetest.Disk(t, "200m"), "copy")
			build(t, to, list(t, s), func(e *Entry) []byte { return read(t, s, e) })
			treetest.Equal(t, to, treetest.Describe(t, dir))
		})
	}
}
