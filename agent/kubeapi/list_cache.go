package kubeapi

import (
	"encoding/json"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/steppe-project/steppe/agent/answers"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
)

const (
	// maxCachedBytes limits the cached items of lists, together with the rows that they keep in memory.
	maxCachedBytes = 32 << 20
	// cacheLife is how long the cache lasts, so that it neither keeps replaced rows nor costs memory while nobody lists.
	cacheLife = 2 * time.Minute
)

// encodedItem is an object as a list has it. Nobody may change it.
type encodedItem struct {
	text   []byte
	labels labels.Set
}

// itemCache has the JSON of small objects that were listed lately. Rows are immutable, so no entry is ever out of date.
type itemCache struct {
	mu    sync.RWMutex
	items map[view.Rows]*encodedItem
	bytes int
}

func (c *itemCache) get(rows view.Rows) *encodedItem {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.items[rows]
}

// put adds nothing to a full cache. Evicting would make a list that is larger than the cache miss every time.
func (c *itemCache) put(rows view.Rows, item *encodedItem) {
	c.mu.Lock()
	defer c.mu.Unlock()
	size := 2*len(item.text) + rows.Bytes()
	if c.bytes+size > maxCachedBytes {
		return
	}
	if c.items == nil {
		c.items = map[view.Rows]*encodedItem{}
		time.AfterFunc(cacheLife, c.clear)
	}
	c.items[rows] = item
	c.bytes += size
}

func (c *itemCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.items, c.bytes = nil, 0
}

// cachedItem returns the JSON of an object that the caller may read, or nil if that is not for the cache.
func (q *request) cachedItem(reader *view.Reader, name view.Name) (item *encodedItem, err error) {
	rows, ok := reader.RowsOf(q.res, name)
	if !ok || rows.Bytes() > smallObjectBytes {
		return nil, nil
	}
	if item = q.listed.get(rows); item != nil {
		return item, nil
	}
	err = q.viewing(func() error {
		o, err := reader.Shared(q.res, name)
		if o == nil || err != nil {
			return err
		}
		text, err := json.Marshal(o)
		if err == nil && len(text) <= answers.Large { // defaults may have enlarged it
			item = &encodedItem{text, o.GetLabels()}
			q.listed.put(rows, item)
		}
		return err
	})
	return item, err
}
