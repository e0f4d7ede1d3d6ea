package cache

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/steppe-project/steppe/engine/build/source"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// put keeps a megabyte under a key, as last used some time ago, and returns its directory.
func put(t *testing.T, c Cache, key string, age time.Duration) string {
	t.Helper()
	e, err := c.New(t.Context())
	check(t, err)
	defer e.Close()
	check(t, errors.Join(os.WriteFile(filepath.Join(e.Dir, "file"), make([]byte, 1<<20), 0o600), c.Put(key, e)))
	check(t, os.Chtimes(e.Dir, time.Time{}, time.Now().Add(-age)))
	return e.Dir
}

func wantKeys(t *testing.T, c Cache, want map[string]bool) {
	t.Helper()
	for key, kept := range want {
		e := c.Find(key)
		if (e != nil) != kept {
			t.Errorf("found %s: %v, want %v", key, e != nil, kept)
		}
		if e != nil {
			e.Close()
		}
	}
}

func TestBound(t *testing.T) {
	c := Cache(t.TempDir())
	put(t, c, "new", time.Hour)
	put(t, c, "old", 2*time.Hour)
	put(t, c, "used", 3*time.Hour)
	put(t, c, "expired", maxAge+time.Hour)
	unfinished, err := c.New(t.Context())
	check(t, err)
	unfinished.Close()
	check(t, c.Settle(t.Context()))
	if n := len(source.NewestFirst(c.entry(""))); n != 3 {
		t.Errorf("%d entries, want 3 without the expired and the unfinished one", n)
	}
	defer c.Find("used").Close()
	_, err = c.Trim(5 << 19)
	check(t, err)
	wantKeys(t, c, map[string]bool{"new": true, "old": false, "used": true})
	_, err = c.Trim(0)
	check(t, err)
	wantKeys(t, c, map[string]bool{"new": false, "used": true})
}

func TestPowerLoss(t *testing.T) {
	c := Cache(t.TempDir())
	dirs := []string{put(t, c, "synced", 0), put(t, c, "changed", 0)}
	check(t, c.Settle(t.Context()))
	e := c.Find("changed")
	check(t, e.Change())
	e.Close()
	for _, dir := range append(dirs, put(t, c, "unsynced", 0)) {
		check(t, os.WriteFile(filepath.Join(dir, bootFile), []byte("earlier"), 0o600))
	}
	wantKeys(t, c, map[string]bool{"synced": true, "changed": false, "unsynced": false})
}

func TestTakeExcludesOthers(t *testing.T) {
	c := Cache(t.TempDir())
	e, err := c.Take(t.Context(), "mount")
	check(t, err)
	defer e.Close()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.Take(ended, "mount"); !errors.Is(err, context.Canceled) {
		t.Errorf("second Take: %v, want it to wait", err)
	}
}
