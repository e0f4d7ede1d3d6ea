package source

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"
)

const (
	// A file that is younger than settleTime can change again within the same tick of its file system's clock.
	settleTime = 2 * time.Second
	cacheLife  = 30 * 24 * time.Hour
)

// CacheDir returns the user's directory for Options.CacheDir, or "" if there is none.
func CacheDir() string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "steppe", "contexts")
}

// cache remembers hashes by path, size and times. Its file has a checksum, and then pairs of a key and a Sum.
// It only saves time, so failures to read or write it are ignored.
type cache struct {
	file    string
	known   map[key]Sum
	next    []byte
	changed bool
}

func openCache(cacheDir, dir string) *cache {
	c := &cache{known: map[key]Sum{}, next: make([]byte, sha256.Size)}
	if cacheDir == "" {
		return c
	}
	c.file = filepath.Join(cacheDir, fmt.Sprintf("%x", keyOf(dir)))
	data, _ := os.ReadFile(c.file)
	sum := sha256.Sum256(data[min(len(data), sha256.Size):])
	if pairs, ok := bytes.CutPrefix(data, sum[:]); ok {
		for pair := range slices.Chunk(pairs, len(key{})+sha256.Size) {
			c.known[key(pair)] = Sum(pair[len(key{}):])
		}
	}
	return c
}

func (c *cache) sum(name string, info fs.FileInfo, buffer []byte) (sum Sum, err error) {
	changed := changeTime(name, info)
	settled := time.Since(changed) > settleTime
	k := keyOf(fmt.Sprintln(name, info.Size(), info.ModTime().UnixNano(), changed.UnixNano()))
	sum, ok := c.known[k]
	if !ok {
		c.changed = true
		sum, err = transferFile(io.Discard, name, info.Size(), buffer)
	}
	if settled {
		c.next = append(append(c.next, k[:]...), sum[:]...)
	}
	return sum, err
}

func (c *cache) save() {
	dir := filepath.Dir(c.file)
	if c.file == "" || !c.changed || os.MkdirAll(dir, 0o700) != nil {
		return
	}
	sum := sha256.Sum256(c.next[sha256.Size:])
	copy(c.next, sum[:])
	_ = os.WriteFile(c.file, c.next, 0o600)
	others, _ := os.ReadDir(dir)
	for _, other := range others {
		if info, err := other.Info(); err == nil && time.Since(info.ModTime()) > cacheLife {
			_ = os.Remove(filepath.Join(dir, other.Name()))
		}
	}
}
