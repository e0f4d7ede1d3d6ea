package imagestore

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
)

// Layers pass through the servers, so these limits protect them as well as the nodes. Whoever exceeds one uses the registry.
const (
	maxTransfers = 8
	maxPerPeer   = 3
	maxWaiting   = 256
	// slotPatience is how long a node waits for a free peer.
	slotPatience = time.Minute
	// maxFirsts is how many pulls from the registry a node waits for, one after the other.
	maxFirsts = 2
	// holderLasts ends a little before the node deletes the layer.
	holderLasts = msg.LayerKept - time.Minute
	waitNotice  = msg.LayerSilence / 4
)

type layerKey struct {
	origin msg.LayerOrigin
	blob   string
}

// tracker knows which nodes have just pulled which layers. It is in the leader's memory only: a new leader starts with nothing, which
// costs one more pull from the registry.
type tracker struct {
	mu sync.Mutex
	// holders has, for each layer and node, the timer that removes the entry.
	holders map[layerKey]map[string]*time.Timer
	// first has the node that is pulling a layer from the registry, for which others wait.
	first map[layerKey]string
	// sending counts the transfers in progress, by the node that sends.
	sending            map[string]int
	transfers, waiting int
	// released is closed and replaced when a download ends.
	released chan struct{}
}

func newTracker() *tracker {
	return &tracker{
		holders: map[layerKey]map[string]*time.Timer{}, first: map[layerKey]string{}, sending: map[string]int{}, released: make(chan struct{}),
	}
}

// await returns a source for a node, which the caller must release. While it waits, it calls notify every waitNotice.
func (t *tracker) await(ctx context.Context, key layerKey, node string, ready func(id string) bool, notify func()) msg.LayerSource {
	tick := time.NewTicker(waitNotice)
	defer tick.Stop()
	firsts := map[string]bool{}
	since := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	for ctx.Err() == nil {
		switch peer := t.leastBusy(key, node, ready); {
		case peer != "" && t.sending[peer] < maxPerPeer && t.transfers < maxTransfers:
			t.sending[peer]++
			t.transfers++
			return msg.LayerSource{Peer: peer}
		case peer == "" && t.first[key] == "":
			t.first[key] = node
			return msg.LayerSource{First: true}
		case peer == "":
			firsts[t.first[key]] = true
			since = time.Now()
		}
		if t.waiting >= maxWaiting || len(firsts) > maxFirsts || time.Since(since) >= slotPatience {
			break
		}
		t.waiting++
		released := t.released
		t.mu.Unlock()
		select {
		case <-released:
		case <-tick.C:
			notify()
		case <-ctx.Done():
		}
		t.mu.Lock()
		t.waiting--
	}
	return msg.LayerSource{}
}

// leastBusy returns another node that has the layer, or "". The caller holds t.mu.
func (t *tracker) leastBusy(key layerKey, node string, ready func(id string) bool) (peer string) {
	for id := range t.holders[key] {
		if id != node && (peer == "" || t.sending[id] < t.sending[peer]) && ready(id) {
			peer = id
		}
	}
	return peer
}

// release ends a download that await has allowed.
func (t *tracker) release(key layerKey, source msg.LayerSource) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case source.First:
		delete(t.first, key)
	case source.Peer != "":
		t.transfers--
		t.sending[source.Peer]--
		maps.DeleteFunc(t.sending, func(_ string, n int) bool { return n == 0 })
	default:
		return
	}
	close(t.released)
	t.released = make(chan struct{})
}

// add notes that a node has a layer.
func (t *tracker) add(key layerKey, node string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.remove(key, node)
	if t.holders[key] == nil {
		t.holders[key] = map[string]*time.Timer{}
	}
	t.holders[key][node] = time.AfterFunc(holderLasts, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.remove(key, node)
	})
}

// forget drops all layers of a node that has failed to deliver one, so that nobody waits for it again.
func (t *tracker) forget(node string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for key := range t.holders {
		t.remove(key, node)
	}
}

// remove drops one entry. The caller holds t.mu.
func (t *tracker) remove(key layerKey, node string) {
	if timer := t.holders[key][node]; timer != nil {
		timer.Stop()
		delete(t.holders[key], node)
	}
	if len(t.holders[key]) == 0 {
		delete(t.holders, key)
	}
}
