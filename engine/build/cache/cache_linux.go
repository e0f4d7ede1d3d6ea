// Package cache keeps a node's directories for builds within a bound: layers, the blobs of base images, and cache mounts.
// The agent and the builds share it through file locks.
//
//	entries/NAME/         locked while it is in use
//	entries/NAME/boot     the boot in which it was last changed; an entry without it is unfinished
//	entries/NAME/size     written once its files are on disk; an entry of an earlier boot without it may be damaged
//	keys/KEY              a link to the entry of a layer
//	sources/              the uploaded contexts
package cache

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/engine/build/source"
	"github.com/steppe-project/steppe/internal/durable"
)

const (
	// The entries take at most one part in diskShare of their disk, and at most maxBytes. The contexts take a quarter as much.
	diskShare = 10
	maxBytes  = 20 << 30
	maxAge    = 14 * 24 * time.Hour
	// leastFileBytes is counted for each file, so that the bound also holds for inodes.
	leastFileBytes = 4096

	bootFile = "boot"
)

// Cache is the directory of a node's cache.
type Cache string

// Entry is a directory that is not removed until it is closed.
type Entry struct {
	Dir  string
	lock *os.File
}

// Key hashes the parts of a key.
func Key(parts ...string) string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q", parts)))
}

func (c Cache) entry(name string) string { return filepath.Join(string(c), "entries", name) }
func (c Cache) key(key string) string    { return filepath.Join(string(c), "keys", key) }

// Limit returns how many bytes the entries may take.
func (c Cache) Limit() int64 {
	var disk unix.Statfs_t
	if unix.Statfs(string(c), &disk) != nil {
		return maxBytes
	}
	return min(int64(disk.Blocks)*int64(disk.Bsize)/diskShare, maxBytes)
}

// Sources returns the store of contexts that goes with a limit of the entries.
func (c Cache) Sources(limit int64) source.Store {
	return source.Store{Dir: filepath.Join(string(c), "sources"), MaxBytes: limit / 4}
}

func (c Cache) create(ctx context.Context, name string, how int) (*Entry, error) {
	lock, err := source.Lock(ctx, c.entry(name), how)
	return &Entry{Dir: c.entry(name), lock: lock}, err
}

// New returns an empty entry, whose name is never used again. It is removed after Close, unless Put has kept it.
func (c Cache) New(ctx context.Context) (*Entry, error) {
	return c.create(ctx, rand.Text(), unix.LOCK_SH)
}

// Put makes a finished entry the one that Find returns for a key.
func (c Cache) Put(key string, e *Entry) error {
	link := filepath.Join(e.Dir, "key")
	if err := e.Change(); err != nil {
		return err
	}
	if err := os.MkdirAll(c.key(""), 0o700); err != nil {
		return err
	}
	if err := os.Symlink(filepath.Join("..", "entries", filepath.Base(e.Dir)), link); err != nil {
		return err
	}
	return os.Rename(link, c.key(key))
}

// Find returns the entry of a key, or nil. Other builds may read it at the same time.
func (c Cache) Find(key string) *Entry {
	target, err := os.Readlink(c.key(key))
	if err != nil {
		return nil
	}
	e := &Entry{Dir: c.entry(filepath.Base(target))}
	if e.lock, _ = source.TryLock(e.Dir, unix.LOCK_SH); e.lock == nil || !intact(e.Dir) || e.touch() != nil {
		e.Close()
		return nil
	}
	return e
}

// Take returns the entry of a name for changes, and waits while another build has it. It is empty at first.
func (c Cache) Take(ctx context.Context, name string) (*Entry, error) {
	e, err := c.create(ctx, name, unix.LOCK_EX)
	if err != nil {
		return nil, err
	}
	if !intact(e.Dir) {
		rest, _ := os.ReadDir(e.Dir) // an unreadable directory fails below
		for _, f := range rest {
			if err == nil {
				err = os.RemoveAll(filepath.Join(e.Dir, f.Name()))
			}
		}
	}
	if err == nil {
		err = e.Change()
		if err == nil {
			err = e.touch()
		}
	}
	if err != nil {
		e.Close()
		return nil, err
	}
	return e, nil
}

// Close releases the entry.
func (e *Entry) Close() { e.lock.Close() }

func (e *Entry) touch() error { return os.Chtimes(e.Dir, time.Time{}, time.Now()) }

// Change must be called before files are added to a finished entry. It is then discarded if the machine loses power before Settle.
func (e *Entry) Change() error {
	if err := os.WriteFile(filepath.Join(e.Dir, bootFile), []byte(durable.BootID()), 0o600); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(e.Dir, source.SizeFile)); !errors.Is(err, fs.ErrNotExist) {
		if err != nil {
			return err
		}
		return durable.SyncDir(e.Dir)
	}
	return nil
}

func intact(dir string) bool {
	_, synced := source.SizeOf(dir)
	boot, err := os.ReadFile(filepath.Join(dir, bootFile))
	return err == nil && (synced || strings.TrimSpace(string(boot)) == durable.BootID())
}

// ifUnused calls f while it has locked an entry, unless that is in use.
func ifUnused(dir string, f func() error) error {
	lock, err := source.TryLock(dir, unix.LOCK_EX|unix.LOCK_NB)
	if lock == nil {
		return err
	}
	defer lock.Close()
	return f()
}

// Settle syncs and measures the entries that builds have changed, and then enforces the bound. Builds do not wait for it.
func (c Cache) Settle(ctx context.Context) (err error) {
	changed := map[string]time.Time{}
	for _, e := range source.NewestFirst(c.entry("")) {
		dir := c.entry(e.Name())
		if _, synced := source.SizeOf(dir); !synced && intact(dir) {
			failed := ifUnused(dir, func() (err error) {
				changed[dir], err = changeTime(dir)
				return err
			})
			err = cmp.Or(err, failed)
		}
	}
	flush := sync.OnceValue(c.sync)
	for dir, before := range changed {
		size := measure(ctx, dir)
		if ctx.Err() != nil {
			return nil // the next agent goes on
		}
		if err := flush(); err != nil {
			return err
		}
		failed := ifUnused(dir, func() error {
			if now, err := changeTime(dir); !now.Equal(before) {
				return err
			}
			used, err := os.Stat(dir)
			if err != nil {
				return err
			}
			if err := os.WriteFile(filepath.Join(dir, source.SizeFile), strconv.AppendInt(nil, size, 10), 0o600); err != nil {
				return err
			}
			return os.Chtimes(dir, time.Time{}, used.ModTime())
		})
		err = cmp.Or(err, failed)
	}
	_, failure := c.Trim(c.Limit())
	return cmp.Or(err, failure)
}

func changeTime(dir string) (time.Time, error) {
	info, err := os.Stat(filepath.Join(dir, bootFile))
	if err != nil {
		return time.Time{}, err
	}
	return info.ModTime(), nil
}

func (c Cache) sync() error {
	dir, err := os.Open(string(c))
	if err != nil {
		return err
	}
	defer dir.Close()
	return os.NewSyscallError("syncfs", unix.Syncfs(int(dir.Fd())))
}

// measure returns the bytes of a tree. One that cannot be read counts as too large to keep.
func measure(ctx context.Context, dir string) (size int64) {
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var st unix.Stat_t
		err = cmp.Or(err, ctx.Err())
		if err == nil {
			err = unix.Lstat(path, &st)
		}
		size += max(st.Blocks*512, leastFileBytes)
		return err
	})
	if err != nil {
		return maxBytes
	}
	return size
}

// Trim removes the unused entries that are unfinished, old, or beyond a limit. It returns the bytes that those had when they were measured.
func (c Cache) Trim(limit int64) (freed int64, err error) {
	var total int64
	for _, e := range source.NewestFirst(c.entry("")) {
		dir := c.entry(e.Name())
		size, _ := source.SizeOf(dir)
		stays := func() bool { return intact(dir) && total+size < limit && time.Since(e.ModTime()) < maxAge }
		if stays() {
			total += size
			continue
		}
		failed := ifUnused(dir, func() error {
			if stays() { // a build has just finished it
				return nil
			}
			freed += size
			aside := c.entry(rand.Text()) // no key leads there, so a half-deleted entry is never used
			if os.Rename(dir, aside) != nil {
				aside = dir // the disk is full
			}
			if err := os.RemoveAll(filepath.Join(aside, bootFile)); err != nil {
				return err
			}
			return os.RemoveAll(aside)
		})
		err = cmp.Or(err, failed)
	}
	keys, _ := os.ReadDir(c.key(""))
	for _, k := range keys {
		if _, gone := os.Stat(c.key(k.Name())); gone != nil {
			failed := os.RemoveAll(c.key(k.Name()))
			err = cmp.Or(err, failed)
		}
	}
	return freed, errors.Join(err, c.Sources(limit).Trim())
}
