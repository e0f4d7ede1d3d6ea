package backup

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// served returns a Remote of a store.
func served(t *testing.T, s Store) Store {
	near, far := net.Pipe()
	var server sync.WaitGroup
	server.Go(func() { _ = Serve(t.Context(), s, far) })
	t.Cleanup(func() {
		near.Close()
		server.Wait()
	})
	return Remote(near)
}

func TestStoresBehaveAlike(t *testing.T) {
	for name, open := range map[string]func() Store{
		"directory": func() Store { return Dir(filepath.Join(t.TempDir(), "new", "place")) },
		"remote":    func() Store { return served(t, Dir(t.TempDir())) },
		"bucket":    func() Store { return openBucket(t, "s3://bucket/some/prefix/", fakeS3(t)) },
	} {
		t.Run(name, func(t *testing.T) {
			ctx, whole := t.Context(), open()
			must(Create(ctx, whole, NewKey()))
			s := Sub(whole, "volumes/a")
			check(t, Sub(whole, "volumes/ab").Put(ctx, "packs/other", []byte("x")))
			check(t, s.Put(ctx, "packs/one", []byte("old")))
			check(t, s.Put(ctx, "packs/one", []byte("0123456789")))
			for _, c := range []struct {
				offset, length int64
				want           string
			}{{0, -1, "0123456789"}, {4, -1, "456789"}, {2, 3, "234"}, {8, 100, "89"}, {10, 5, ""}, {50, 5, ""}, {3, 0, ""}} {
				if got, err := s.Get(ctx, "packs/one", c.offset, c.length); err != nil || string(got) != c.want {
					t.Errorf("%d bytes from %d: %q, %v", c.length, c.offset, got, err)
				}
			}
			if got := must(s.List(ctx, "")); !slices.Equal(got, []Object{{"packs/one", 10}}) {
				t.Errorf("listed %v", got)
			}
			check(t, s.Delete(ctx, "packs/one"))
			check(t, s.Delete(ctx, "packs/one"))
			if _, err := s.Get(ctx, "packs/one", 0, -1); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("a deleted object: %v", err)
			}
			if got := must(s.List(ctx, "backups/")); len(got) > 0 {
				t.Errorf("listed %v", got)
			}
		})
	}
}

func TestANodeStaysInItsRepositoryAndDestroysNothing(t *testing.T) {
	ctx, store := t.Context(), newMemory()
	site := must(Create(ctx, store, NewKey()))
	check(t, store.Put(ctx, "volumes/a/packs/old", []byte("old")))
	check(t, store.Put(ctx, "volumes/b/packs/secret", []byte("secret")))
	node := served(t, site.StoreOf("volumes/a"))
	for _, name := range []string{"../b/packs/secret", "/owner", "", ".", "packs/../../b/packs/secret", `..\b`, "a//b", "a%2f..",
		"a\x00", strings.Repeat("a", 300)} {
		_, getErr := node.Get(ctx, name, 0, -1)
		_, listErr := node.List(ctx, name+"/")
		for _, err := range []error{getErr, listErr, node.Put(ctx, name, nil), node.Delete(ctx, name)} {
			wantError(t, err, "not a valid name")
		}
	}
	wantError(t, node.Put(ctx, "packs/old", nil), "may not replace")
	wantError(t, node.Delete(ctx, "packs/old"), "may not delete")
	check(t, node.Put(ctx, "packs/new", nil))
	wantError(t, node.Put(ctx, "packs/new", nil), "may not replace")
	_, err := node.Get(ctx, "packs/old", -1, 1)
	wantError(t, err, "not valid")
	if len(store.objects) != 4 || string(store.objects["volumes/a/packs/old"]) != "old" {
		t.Errorf("the store has %q", store.objects)
	}
}

func TestServeRefusesOversizedAndCutMessages(t *testing.T) {
	var put bytes.Buffer
	check(t, writeMessage(&put, request{Op: "put", Name: "a"}, []byte("data")))
	header := put.Bytes()[:put.Len()-8]
	for want, input := range map[string][]byte{
		"may have 1048576":  {0xff, 0xff, 0xff, 0xff},
		"may have 33554432": binary.BigEndian.AppendUint32(bytes.Clone(header), maxObjectBytes+1),
		"unexpected EOF":    put.Bytes()[:put.Len()-1],
	} {
		store := newMemory()
		wantError(t, Serve(t.Context(), store, struct {
			io.Reader
			io.Writer
		}{bytes.NewReader(input), io.Discard}), want)
		if len(store.objects) > 0 {
			t.Errorf("stored %q", store.objects)
		}
	}
}

func TestARemoteCallEndsWithItsContext(t *testing.T) {
	near, far := net.Pipe()
	defer far.Close()
	ctx, cancel := context.WithCancel(t.Context())
	var peer sync.WaitGroup
	defer peer.Wait()
	peer.Go(func() {
		_, _ = readMessage(far, &request{}, nil)
		cancel()
	})
	if _, err := Remote(near).List(ctx, ""); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
}

func TestAnUnmountedDirectoryIsNotEmpty(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	check(t, os.Mkdir(filepath.Join(dir, "lost+found"), 0o700))
	site := must(Create(ctx, served(t, Dir(dir)), NewKey()))
	check(t, os.Remove(filepath.Join(dir, markerName)))
	_, runsErr := site.Runs(ctx)
	_, ownerErr := site.Owner(ctx)
	_, pruneErr := site.Repository(StateRepository).Prune(ctx, nil)
	for _, err := range []error{runsErr, ownerErr, pruneErr, site.Claim(ctx, Owner{})} {
		if !errors.Is(err, ErrNoBackups) || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("got %v", err)
		}
		wantError(t, err, dir, "not mounted")
	}
	if left := must(os.ReadDir(dir)); len(left) != 1 {
		t.Errorf("the directory has %v", left)
	}
}
