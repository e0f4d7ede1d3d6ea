package sealing

import (
	"crypto/sha256"
	"sync"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/kinds"
)

// maxCacheBytes is enough for tens of thousands of passwords.
const maxCacheBytes = 8 << 20

// Cache remembers the values that it has opened, because each takes an exchange of keys. Its zero value is ready for concurrent use.
type Cache struct {
	mu     sync.Mutex
	values map[[sha256.Size]byte]string
	bytes  int
}

// Open is like the function Open.
func (c *Cache) Open(keys []*Key, object kinds.Key, text string) (string, error) {
	id := sha256.Sum256([]byte(keys[0].public + "\x00" + binding(object) + text))
	c.mu.Lock()
	value, isKnown := c.values[id]
	c.mu.Unlock()
	if isKnown {
		return value, nil
	}
	value, err := Open(keys, object, text)
	if err != nil {
		return "", err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bytes += len(text)
	if c.bytes > maxCacheBytes {
		c.values, c.bytes = nil, len(text)
	}
	seq.Put(&c.values, id, value)
	return value, nil
}
