package backup

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

// changing is a tree whose files change between their listing and their reading.
type changing struct {
	*tree.Directory
	dir, further string
}

func (c changing) Begin(context.Context) (tree.Source, error) { return c, nil }

func (c changing) Open(e *tree.Entry) (*os.File, error) {
	switch e.Path {
	case "dropped":
		_ = os.Remove(filepath.Join(c.dir, e.Path))
	case "vacuumed":
		_ = os.Truncate(filepath.Join(c.dir, e.Path), blockBytes+100)
	}
	return c.Directory.Open(e)
}

func (c changing) Complete(context.Context) (tree.Source, time.Time, error) {
	return filesOnly{tree.Dir(c.further)}, time.Unix(7, 0), os.WriteFile(filepath.Join(c.dir, "a"), []byte("too late"), 0o644)
}

type filesOnly struct{ *tree.Directory }

func (f filesOnly) Entries(ctx context.Context) tree.Listing {
	return func(yield func(*tree.Entry, error) bool) {
		for e, err := range f.Directory.Entries(ctx) {
			if (err != nil || !e.IsDir()) && !yield(e, err) {
				return
			}
		}
	}
}

func TestAnOnlineTreeIsSavedAsItWasRead(t *testing.T) {
	dir, further, table := t.TempDir(), t.TempDir(), noise(1, 3*blockBytes)
	for name, data := range map[string][]byte{"a": []byte("read"), "dropped": table, "log/history": nil, "vacuumed": table} {
		write(t, dir, name, data)
	}
	for _, name := range []string{"label", "log/1", "z"} {
		write(t, further, name, []byte(name))
	}
	r := must(Create(t.Context(), Dir(t.TempDir()), NewKey())).Repository("volumes/v")
	info := must(r.Save(t.Context(), Input{Online: changing{tree.Dir(dir), dir, further}, Scratch: t.TempDir()}))
	restored := t.TempDir()
	check(t, r.Restore(t.Context(), info.ID, restored, nil))
	padded := append(bytes.Clone(table[:blockBytes+100]), make([]byte, 2*blockBytes-100)...)
	for name, want := range map[string][]byte{"a": []byte("read"), "label": []byte("label"), "log/1": []byte("log/1"), "z": []byte("z"), "vacuumed": padded} {
		if !bytes.Equal(must(os.ReadFile(filepath.Join(restored, name))), want) {
			t.Errorf("%s has other content", name)
		}
	}
	if _, err := os.Stat(filepath.Join(restored, "dropped")); err == nil || info.At != 7e9 {
		t.Errorf("the dropped file gives %v, and the time is %d", err, info.At)
	}
}

func TestALogIsReadByANodeAndPruned(t *testing.T) {
	dir, id := t.TempDir(), NewID(time.Now())
	site := must(Create(t.Context(), Dir(dir), NewKey()))
	pieces := []Piece{{From: 8, To: 24, Through: 2}, {From: 8, To: 16, Through: 1}, {From: 24, To: 32, Through: 3}}
	for _, p := range pieces {
		check(t, site.Log(id).Put(t.Context(), p, "header", noise(1, int(p.To-p.From))))
	}
	store := served(t, site.StoreWithLog("volumes/v", id))
	log := NewLog(Sub(store, ServedLog), site.KeyOf(LogRepository(id)))
	var header string
	if got := must(log.Pieces(t.Context())); !slices.Equal(got, pieces) {
		t.Fatalf("the node lists %v", got)
	}
	if data := must(log.Get(t.Context(), pieces[2], &header)); !bytes.Equal(data, noise(1, 8)) || header != "header" {
		t.Errorf("the node reads %x with %q", data, header)
	}
	if log.Prune(t.Context(), 100) == nil {
		t.Error("a node has pruned the log")
	}

	in := filepath.Join(dir, LogRepository(id))
	check(t, os.Rename(filepath.Join(in, pieces[1].name()), filepath.Join(in, pieces[2].name())))
	for _, p := range pieces[1:] {
		if _, err := log.Get(t.Context(), p, &header); !errors.Is(err, ErrDamaged) {
			t.Errorf("a missing or swapped piece gives %v", err)
		}
	}
	check(t, site.Log(id).Prune(t.Context(), 31))
	if got := must(log.Pieces(t.Context())); !slices.Equal(got, pieces[2:]) || !slices.Equal(must(site.LogIDs(t.Context())), []string{id}) {
		t.Errorf("pruning has left %v", got)
	}
}
