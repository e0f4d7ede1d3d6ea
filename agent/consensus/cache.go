package consensus

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// logCache keeps the newest log entries in memory, limited by count and by size. Raft's own cache limits only the count, so
// large entries could use too much memory.
type logCache struct {
	raft.LogStore

	mu      sync.RWMutex
	entries []*raft.Log // without gaps, oldest first
	bytes   int
}

// GetLog implements raft.LogStore.
func (c *logCache) GetLog(index uint64, l *raft.Log) error {
	if kept := c.find(index); kept != nil {
		*l = *kept
		return nil
	}
	return c.LogStore.GetLog(index, l)
}

func (c *logCache) find(index uint64) *raft.Log {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if n := len(c.entries); n == 0 || index < c.entries[0].Index || index > c.entries[n-1].Index {
		return nil
	}
	return c.entries[index-c.entries[0].Index]
}

// StoreLog implements raft.LogStore.
func (c *logCache) StoreLog(l *raft.Log) error { return c.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (c *logCache) StoreLogs(logs []*raft.Log) error {
	if err := c.LogStore.StoreLogs(logs); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range logs {
		if n := len(c.entries); n > 0 && c.entries[n-1].Index+1 != l.Index {
			c.entries, c.bytes = nil, 0
		}
		own := *l // copy: l is part of a Raft future, whose results the cache must not keep alive
		c.entries, c.bytes = append(c.entries, &own), c.bytes+cap(l.Data)
	}
	drop := 0
	for ; len(c.entries)-drop > logCacheEntries || c.bytes > logCacheBytes; drop++ {
		c.bytes -= cap(c.entries[drop].Data)
	}
	c.entries = slices.Delete(c.entries, 0, drop)
	return nil
}

// DeleteRange implements raft.LogStore.
func (c *logCache) DeleteRange(from, to uint64) error {
	c.mu.Lock()
	c.entries, c.bytes = nil, 0
	c.mu.Unlock()
	return c.LogStore.DeleteRange(from, to)
}
