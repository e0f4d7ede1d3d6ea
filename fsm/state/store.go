package state

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/tenancy"
)

// SeedIndex is the index of the rows that exist from the start. It is not 0, because a blocking query with index 0 does not wait.
const SeedIndex = 1

// Store holds the current state. One goroutine at a time may write (Begin);
// readers take snapshots, watches and subscriptions at any time.
type Store struct {
	// Limits may be set before the store is used.
	Limits Limits

	writer  sync.Mutex // held from Begin to Publish
	current atomic.Pointer[Snapshot]
	epoch   uint64 // epoch of the latest transaction; guarded by writer
	tallies map[jobRef]*tally
	demand  quotaSums
	feed    feed
	watches watches
	indexes indexWaiters

	understands feature.Level // highest feature level that Restore accepts

	origin *Snapshot // for a private copy (see Fork), the snapshot it started from
}

// New returns a store with the rows that always exist: the namespace default,
// the node pools default and all, and the default configurations.
func New() *Store {
	s := &Store{tallies: make(map[jobRef]*tally), understands: feature.Newest}
	s.feed.subs = make(map[*Subscription]struct{})
	s.watches.init()
	x := s.begin(&Snapshot{index: SeedIndex, tables: emptyTables})
	for _, row := range seedRows() {
		x.Put(row)
	}
	first := x.Snapshot
	first.index = 0 // no entry has been applied
	s.current.Store(&first)
	s.writer.Unlock()
	return s
}

// seedRows are the rows of an empty cluster.
func seedRows() []any {
	return []any{
		&tenancy.Namespace{Name: model.DefaultNamespace, Description: DefaultDescription, CreateIndex: SeedIndex, ModifyIndex: SeedIndex},
		&model.NodePool{Name: model.DefaultNodePool, Description: "Default node pool.", CreateIndex: SeedIndex, ModifyIndex: SeedIndex},
		&model.NodePool{Name: model.AllNodePool, Description: "Node pool with all nodes in the cluster.", CreateIndex: SeedIndex, ModifyIndex: SeedIndex},
		&model.SchedulerConfiguration{
			SchedulerAlgorithm: model.AlgorithmBinpack,
			PreemptionConfig:   model.PreemptionConfig{SystemSchedulerEnabled: true},
			CreateIndex:        SeedIndex, ModifyIndex: SeedIndex,
		},
		&model.AutopilotConfiguration{
			CleanupDeadServers: true, LastContactThreshold: 200 * time.Millisecond, MaxTrailingLogs: 250,
			ServerStabilizationTime: 10 * time.Second, CreateIndex: SeedIndex, ModifyIndex: SeedIndex,
		},
	}
}

// SetMaxLevel sets the highest feature level that the store can load. Call it before using the store.
func (s *Store) SetMaxLevel(level feature.Level) { s.understands = level }

// Snapshot returns the current state.
func (s *Store) Snapshot() *Snapshot { return s.current.Load() }

// SnapshotAt waits until the state has reached index, and returns it. It fails only with ctx's error.
func (s *Store) SnapshotAt(ctx context.Context, index uint64) (*Snapshot, error) {
	for {
		if snap := s.Snapshot(); snap.index >= index {
			return snap, nil
		}
		reached := s.indexes.wait(index, s)
		select {
		case <-reached:
		case <-ctx.Done():
			s.indexes.cancel(reached)
			return nil, ctx.Err()
		}
	}
}

// Begin starts the transaction of the entry at index, and waits for an earlier
// one to be published.
func (s *Store) Begin(index uint64) *Txn {
	s.writer.Lock()
	next := *s.current.Load()
	next.index = index
	return s.txn(&next)
}

// begin is like Begin, but starts from the given content.
func (s *Store) begin(content *Snapshot) *Txn {
	s.writer.Lock()
	return s.txn(content)
}

func (s *Store) txn(content *Snapshot) *Txn {
	s.epoch++
	return &Txn{Snapshot: *content, store: s, epoch: s.epoch, staleSet: make(map[jobRef]bool)}
}

// Publish makes the transaction's state current, hands its changes to the
// subscribers and wakes the watches concerned. The transaction is over.
func (x *Txn) Publish() {
	s := x.store
	next := x.Snapshot
	s.feed.append(next.index, x.changes, func() { s.current.Store(&next) })
	s.writer.Unlock()
	s.watches.wake(x.changes)
	s.indexes.reached(next.index)
}

// indexWaiters are the callers of SnapshotAt that wait for an index.
type indexWaiters struct {
	mu      sync.Mutex
	waiting map[chan struct{}]uint64
}

// wait returns a channel that is closed when the store has reached index. It checks the store again under the
// lock, so that no wakeup is missed.
func (w *indexWaiters) wait(index uint64, s *Store) chan struct{} {
	ch := make(chan struct{})
	w.mu.Lock()
	defer w.mu.Unlock()
	if s.Snapshot().index >= index {
		close(ch)
		return ch
	}
	seq.Put(&w.waiting, ch, index)
	return ch
}

func (w *indexWaiters) cancel(ch chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.waiting, ch)
}

func (w *indexWaiters) reached(index uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for ch, want := range w.waiting {
		if want <= index {
			close(ch)
			delete(w.waiting, ch)
		}
	}
}

// DefaultDescription is that of the default namespace in a new cluster.
const DefaultDescription = "Default shared namespace"
