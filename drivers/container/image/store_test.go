package image

import (
	"archive/tar"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
)

// TestPull checks that an image is pulled completely, is found by its names, is pinned by tasks, and survives a
// restart.
func TestPull(t *testing.T) {
	for name, p := range packings {
		t.Run(name, func(t *testing.T) {
			h := newHub(t, nil)
			img := build(t, p, object{"config": object{"Cmd": []string{"/run"}, "User": "1:2"}},
				tarOf(t, file{name: "etc", kind: tar.TypeDir}, file{name: "etc/a", body: "one"}),
				tarOf(t, file{name: "b", body: "two"}))
			ref := h.push(t, "x/web", "1", img)
			dir := t.TempDir()
			s := open(t, Options{Dir: dir})
			if _, err := s.Find(ref); !errors.Is(err, ErrNotFound) {
				t.Fatalf("found before it was pulled: %v", err)
			}
			got, err := s.Pull(t.Context(), Request{Ref: ref}, nil)
			if err != nil {
				t.Fatal(err)
			}
			if got.Digest != img.digest() || got.Size != 6 || !slices.Equal(got.Names, []string{ref}) ||
				!slices.Equal(got.Config.Cmd, []string{"/run"}) || got.Config.User != "1:2" {
				t.Errorf("%+v", got)
			}
			for i, want := range []string{"b two", "etc/a one"} {
				data, err := os.ReadFile(filepath.Join(got.Layers[i], want[:len(want)-4]))
				if err != nil || string(data) != want[len(want)-3:] {
					t.Errorf("%s: %q, %v", want, data, err)
				}
			}
			h.Close() // from here on nothing is asked
			if err := s.Use(got.Digest, "alloc/web/1"); err != nil {
				t.Fatal(err)
			}
			next := open(t, Options{Dir: dir})
			for _, ref := range []string{ref, got.Digest, h.host + "/x/web@" + got.Digest} {
				again, err := next.Pull(t.Context(), Request{Ref: ref}, nil)
				if err != nil || !slices.Equal(again.Users, []string{"alloc/web/1"}) || !slices.Equal(again.Layers, got.Layers) {
					t.Errorf("%s: %+v, %v", ref, again, err)
				}
			}
			if err := next.Release("alloc/web/1"); err != nil {
				t.Fatal(err)
			}
			if again, err := next.Find(ref); err != nil || len(again.Users) != 0 {
				t.Errorf("after its release: %+v, %v", again, err)
			}
		})
	}
}

func TestProcessesOpenOneStoreAtOnce(t *testing.T) {
	dir := t.TempDir()
	var processes sync.WaitGroup
	for range 8 {
		processes.Go(func() {
			for range 50 {
				s, err := Open(Options{Dir: dir})
				if err == nil {
					_, err = os.Stat(s.tmp)
					err = errors.Join(err, s.Close())
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	processes.Wait()
}
