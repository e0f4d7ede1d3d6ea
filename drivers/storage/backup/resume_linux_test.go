package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestABackupGoesOnFromItsPacks(t *testing.T) {
	ctx, failed, l, key := t.Context(), newMemory(), newListed(t), NewKey()
	l.put(t, "large", noise(1, packBytes+blockBytes))
	failed.crashAt(2) // after the first pack and its note
	_, err := NewRepository(failed, key).Save(ctx, l.input())
	wantError(t, err, "crash")
	pack, note := failed.names(packsPrefix)[0], failed.names(notesPrefix)[0]
	for name, harm := range map[string]func(*memoryStore){
		"whole":        func(*memoryStore) {},
		"cut pack":     func(m *memoryStore) { m.objects[pack] = m.objects[pack][:100] },
		"damaged note": func(m *memoryStore) { m.flip(note, 20) },
	} {
		store := failed.clone()
		harm(store)
		r := NewRepository(store, key)
		must(r.PruneSparing(ctx, nil, func(time.Time) bool { return true }))
		info := l.save(t, r)
		if got, want := info.Stored < packBytes, name == "whole"; got != want {
			t.Errorf("%s: the pack was used again: %t, want %t", name, got, want)
		}
		must(r.Prune(ctx, []string{info.ID}))
		check(t, r.Verify(ctx, info.ID, true))
		if notes := store.names(notesPrefix); len(notes) > 0 {
			t.Errorf("%s: got the notes %q after a backup, want none", name, notes)
		}
	}
}

// distantStore delays reads, and counts their bytes.
type distantStore struct {
	Store
	delay time.Duration
	read  atomic.Int64
}

func (s *distantStore) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	time.Sleep(s.delay)
	data, err := s.Store.Get(ctx, name, offset, length)
	s.read.Add(int64(len(data)))
	return data, err
}

func TestARestoreGoesOnFromItsFiles(t *testing.T) {
	whole := variedTree(t, "/nowhere")
	write(t, whole, "0", noise(1, 6*blockBytes))
	for file, from := range map[string]string{"0": whole, "": filepath.Join(whole, "0")} {
		store := &distantStore{Store: newMemory()}
		r, into := NewRepository(store, NewKey()), filepath.Join(t.TempDir(), "draft")
		id := must(r.SaveDir(t.Context(), from)).ID
		room := int64(5*blockBytes + blockBytes/2)
		_, err := r.Extract(t.Context(), id, into, RestoreOptions{Resume: true, Room: func(size int64) error {
			room -= size
			if room < 0 {
				return errCrash
			}
			return nil
		}})
		wantError(t, err, "crash")
		f := must(os.OpenFile(filepath.Join(into, file), os.O_WRONLY, 0))
		must(f.WriteAt([]byte("torn"), blockBytes+7))
		check(t, f.Close())
		store.read.Store(0)
		must(r.Extract(t.Context(), id, into, RestoreOptions{Resume: true}))
		if got := store.read.Load() / blockBytes; got != 2 {
			t.Errorf("fetched %d blocks, want the missing one and the torn one", got)
		}
		if got, want := describe(t, into), describe(t, from); !slices.Equal(got, want) {
			t.Errorf("restored %q, want %q", got, want)
		}
	}
}

func TestScatteredFilesAreReadByPackAndInParallel(t *testing.T) {
	store, l, key := newMemory(), newListed(t), NewKey()
	var id string
	for backup := range 2 * parallelReads {
		for i := range 10 {
			l.put(t, fmt.Sprint(i, "-", backup), noise(byte(backup*10+i), 1000))
		}
		id = l.save(t, NewRepository(store, key)).ID
	}
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		check(t, NewRepository(&distantStore{Store: store, delay: time.Second}, key).Restore(t.Context(), id, t.TempDir(), nil))
		if got := time.Since(begun); got != 4*time.Second {
			t.Errorf("took %s, want 4s: the head, the manifest, and two rounds of packs", got)
		}
	})
}

func TestANodeWaitsForABucketThatIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer near.Close()
		go Serve(t.Context(), &distantStore{Store: newMemory(), delay: time.Hour}, far)
		node, begun := Remote(struct{ io.ReadWriter }{near}), time.Now()
		var calls sync.WaitGroup
		for range parallelReads {
			calls.Go(func() {
				if _, err := node.Get(t.Context(), "a", 0, -1); !errors.Is(err, fs.ErrNotExist) || time.Since(begun) != time.Hour {
					t.Errorf("got %v after %s, want the bucket's answer after 1h", err, time.Since(begun))
				}
			})
		}
		calls.Wait()
	})
}
