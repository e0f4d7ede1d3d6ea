package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/wake"
)

const (
	lockInterval = 10 * time.Millisecond
	treeLife     = 14 * 24 * time.Hour
	// SizeFile says how much disk space a tree takes at most.
	SizeFile = "size"
)

// Store keeps the last context of each key on a node. Several processes may use it at once.
type Store struct {
	Dir string
	// MaxBytes bounds the trees that are not open. The least recently used go first.
	MaxBytes int64
}

// Open returns the tree of a key, and waits while somebody else has it open. Keys share nothing, so a key that includes
// the namespace keeps teams from learning of one another's files.
func (s Store) Open(ctx context.Context, key string) (*Tree, error) {
	boot := durable.BootID()
	if boot == "" {
		return nil, errors.New("the ID of this boot cannot be read: mount /proc")
	}
	home := filepath.Join(s.Dir, fmt.Sprintf("%x", keyOf(key)))
	t := &Tree{Dir: filepath.Join(home, "files"), store: s, home: home, manifest: filepath.Join(home, "manifest-"+boot)}
	var err error
	if t.lock, err = Lock(ctx, home, unix.LOCK_EX); err != nil {
		return nil, err
	}
	return t, nil
}

// Lock makes a directory unless it exists, and waits for its lock. how is an operation of flock.
func Lock(ctx context.Context, dir string, how int) (*os.File, error) {
	for {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
		if f, err := TryLock(dir, how|unix.LOCK_NB); f != nil || err != nil {
			return f, err
		}
		if !wake.Sleep(ctx, lockInterval) {
			return nil, context.Cause(ctx)
		}
	}
}

// TryLock locks a directory. It returns no file if that is gone, or if how has LOCK_NB and somebody else holds the lock.
func TryLock(dir string, how int) (*os.File, error) {
	f, err := os.Open(dir)
	if err == nil {
		err = unix.Flock(int(f.Fd()), how)
		locked, _ := f.Stat()
		current, _ := os.Stat(dir)
		if err == nil && os.SameFile(locked, current) {
			return f, nil
		}
		_ = f.Close() // nothing was written
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.EWOULDBLOCK) {
		return nil, nil
	}
	return nil, err
}

// Trim removes the trees that exceed MaxBytes, or have had no upload for two weeks.
func (s Store) Trim() error { return s.trim("") }

// NewestFirst lists a directory, which most nodes lack because they never build.
func NewestFirst(dir string) (list []fs.FileInfo) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			list = append(list, info)
		}
	}
	slices.SortFunc(list, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	return list
}

func (s Store) trim(spare string) (err error) {
	var total int64
	for _, info := range NewestFirst(s.Dir) {
		home := filepath.Join(s.Dir, info.Name())
		size, known := SizeOf(home)
		if home == spare || known && total+size <= s.MaxBytes && time.Since(info.ModTime()) < treeLife {
			total += size
			continue
		}
		lock, failure := TryLock(home, unix.LOCK_EX|unix.LOCK_NB)
		if lock != nil {
			failure = errors.Join(os.RemoveAll(home), lock.Close())
		}
		err = cmp.Or(err, failure)
	}
	return err
}

// SizeOf reads the SizeFile of a directory.
func SizeOf(home string) (size int64, known bool) {
	text, _ := os.ReadFile(filepath.Join(home, SizeFile))
	size, err := strconv.ParseInt(string(text), 10, 64)
	return size, err == nil
}
