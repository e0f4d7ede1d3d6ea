// Package catalog brings the service catalogue from a server's state to its nodes.
//
// Contract and invariants:
//
//   - A Follower gets the whole catalogue, then its changes in order. One that is too slow
//     gets the whole again.
//   - All followers share the same updates, and have no goroutine.
//   - A cluster without services, dynamic ports and a network sends one update, which has only the boundaries.
//
// Example:
//
//	feed := catalog.NewFeed(store)
//	go feed.Run(ctx)
//	f := feed.Follow(wake)
//	defer f.Close()
//	updates := f.Take() // at first, and after each wake
package catalog

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/mesh"
)

const (
	// keptRows limits how many changes are buffered for nodes that are slow to read the feed.
	keptRows = 1 << 14
	// Changes are batched for minPause plus pausePerFollower for each follower, which is a fifth of a second with
	// 10,000 nodes.
	minPause         = 5 * time.Millisecond
	pausePerFollower = 20 * time.Microsecond
)

// contents are the tables whose rows make up the catalogue, besides the nodes and the network.
var contents = []state.Table{
	state.TableRegistrations, state.TableServiceAddresses, state.TableRoutes, state.TableCertificates, state.TableIngressSettings,
	state.TableNetworkPolicies, state.TableFailovers,
}

// meshTables are part of the service catalogue only while the cluster's WireGuard network is active.
var meshTables = []state.Table{state.TableMeshConfig, state.TableMeshPeers}

// lastChange returns the index at which one of the tables last changed, or 0.
func lastChange(snap *state.Snapshot, tables []state.Table) uint64 {
	return slices.Max(seq.Map(tables, snap.TableIndex))
}

// Feed streams the service catalogue in this server's state to its followers, one for each connected node.
type Feed struct {
	store *state.Store

	mu        sync.Mutex
	epoch     int                  // rises when every follower needs the whole catalogue
	floor     uint64               // recent has all changes after this index
	recent    []*msg.CatalogUpdate // oldest first
	rows      int                  // total number of rows in recent
	whole     []*msg.CatalogUpdate // the full catalogue, cached
	followers map[*Follower]bool
	reached   map[uint64]int // number of followers at each confirmed index
	draining  map[string]int // by registration, the followers that still have requests in flight to it
	census    census
}

// NewFeed makes a feed; Run keeps it up to date.
func NewFeed(store *state.Store) *Feed {
	return &Feed{store: store, epoch: 1, followers: map[*Follower]bool{}, reached: map[uint64]int{}, draining: map[string]int{}}
}

// Run hands changes to the followers until ctx ends.
func (f *Feed) Run(ctx context.Context) error {
	for {
		if err := f.follow(ctx); err != nil && !errors.Is(err, state.ErrLagged) {
			return err
		}
	}
}

// setup holds the settings that incremental updates cannot express. When it changes, all followers get the full
// catalogue again.
type setup struct {
	used bool
	// logins is set while a route has a login.
	logins    bool
	level     feature.Level
	addresses string
	// network points to the row in the state, so every write of that row counts as a change, even one that restores old values.
	// That is needed because a node may have received the full catalogue while the network was briefly on.
	network *mesh.Config
}

func setupOf(snap *state.Snapshot) setup {
	s := setup{
		used:    lastChange(snap, contents) > 0 || snap.MeshConfig().Active(),
		network: snap.MeshConfig(),
		logins:  snap.HasLogins(),
		level:   snap.FeatureLevel(),
	}
	if n := snap.ServiceNetwork(); n != nil {
		s.addresses = n.Range
	}
	return s
}

// follow has the full catalogue sent to every node again, and then distributes changes until the settings in setup change or
// the subscription fails.
func (f *Feed) follow(ctx context.Context) error {
	tables := slices.Concat(contents, meshTables, []state.Table{state.TableServiceNetwork, state.TableNodes, state.TableConfig}, boundaryTables)
	guarded, logins := f.store.Snapshot().FiltersInstances(), f.store.Snapshot().HasLogins()
	if guarded {
		tables = append(tables, state.TableAllocs)
	}
	if logins {
		tables = slices.Compact(slices.Sorted(slices.Values(append(tables, loginTables...))))
	}
	snap, sub := f.store.Subscribe(tables...)
	defer sub.Close()
	if snap.FiltersInstances() != guarded || snap.HasLogins() != logins {
		return nil
	}
	now := setupOf(snap)
	demand, used := demandOf(snap), now.used || hasDynamicPorts(snap)
	f.begin(snap)
	for news := true; ; {
		pause := minPause
		if news {
			pause += time.Duration(f.wake()) * pausePerFollower
		}
		if !wake.Sleep(ctx, pause) {
			return ctx.Err()
		}
		changes, err := sub.Next(ctx)
		if err != nil || setupOf(f.store.Snapshot()) != now || !demand.follow(changes) || !used && addsDynamicPorts(changes) {
			return err
		}
		news = used && f.add(changes, updateOf(changes, now, f.store.Snapshot(), demand))
	}
}

func (f *Feed) begin(snap *state.Snapshot) {
	nodes := census{away: map[string]time.Time{}}
	for n := range snap.Nodes(state.Range{}) {
		nodes.change(nil, n)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.epoch++
	f.floor = snap.Index()
	f.recent = nil
	f.rows = 0
	f.whole = nil
	f.census = nodes
}

// add buffers the updates for some state changes. It reports whether there were any.
func (f *Feed) add(changes []state.Change, parts []*msg.CatalogUpdate) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range changes {
		if c.Table == state.TableNodes {
			f.census.change(state.Rows[model.Node](&c))
		}
	}
	for _, u := range parts {
		f.recent, f.rows = append(f.recent, u), f.rows+rowsOf(u)
		if len(u.Instances)+len(u.Jobs) > 0 || u.Logins != nil {
			f.whole = nil // invalidate explicitly: the indexes of their tables also change for other reasons
		}
	}
	for f.rows > keptRows {
		f.floor, f.rows = f.recent[0].Index, f.rows-rowsOf(f.recent[0])
		f.recent[0] = nil
		f.recent = f.recent[1:]
	}
	return len(parts) > 0
}

// wake wakes all followers, and counts them.
func (f *Feed) wake() int {
	f.mu.Lock()
	all := slices.Collect(maps.Keys(f.followers))
	f.mu.Unlock()
	for _, w := range all {
		w.wake()
	}
	return len(all)
}

// Reached counts the followers that have confirmed the catalogue at index or later.
func (f *Feed) Reached(index uint64) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	sum := 0
	for at, n := range f.reached {
		if at >= index {
			sum += n
		}
	}
	return sum
}

// progress reports how far the nodes connected to this server have applied the catalogue.
func (f *Feed) progress(r *msg.ReachedRequest) *msg.ReachedResponse {
	count := f.Reached(r.Index) // read before f.draining, which a node updates when it confirms an index
	f.mu.Lock()
	defer f.mu.Unlock()
	return &msg.ReachedResponse{Count: count, Draining: slices.ContainsFunc(r.IDs, func(id string) bool { return f.draining[id] > 0 })}
}

// Follower is one node's place in the feed.
type Follower struct {
	feed *Feed
	wake func()
	// The feed's lock guards these.
	epoch           int
	sent, confirmed uint64
	draining        []string
}

// Follow adds a follower. wake is called when Take has more; it must not block.
func (f *Feed) Follow(wake func()) *Follower {
	w := &Follower{feed: f, wake: wake}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.followers[w] = true
	f.reached[0]++
	return w
}

// Take returns the updates that the follower lacks. They must not be changed.
func (w *Follower) Take() []*msg.CatalogUpdate {
	f := w.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []*msg.CatalogUpdate
	if w.epoch != f.epoch || w.sent < f.floor {
		// A node that comes from another server must not go back to older endpoints.
		snap := f.store.Snapshot()
		if f.whole == nil || f.whole[0].Index < max(f.floor, lastChange(snap, contents), lastChange(snap, meshTables)) {
			f.whole = wholeOf(snap)
		}
		out = slices.Clone(f.whole)
		w.epoch = f.epoch
		w.sent = f.whole[0].Index
	}
	from := len(f.recent)
	for from > 0 && f.recent[from-1].Index > w.sent {
		from--
	}
	if out = append(out, f.recent[from:]...); len(out) > 0 {
		w.sent = out[len(out)-1].Index
	}
	return out
}

// Confirm records that the node has applied the catalogue up to index. It also records the deregistered service instances to
// which the node's ingress proxy still has requests in flight.
func (w *Follower) Confirm(index uint64, draining ...string) {
	f := w.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.followers[w] {
		w.uncount()
		w.confirmed = min(index, w.sent)
		f.reached[w.confirmed]++
		w.draining = draining
		for _, id := range draining {
			f.draining[id]++
		}
	}
}

// Close removes the follower.
func (w *Follower) Close() {
	w.feed.mu.Lock()
	defer w.feed.mu.Unlock()
	delete(w.feed.followers, w)
	w.uncount()
}

func (w *Follower) uncount() {
	w.feed.reached[w.confirmed]--
	if w.feed.reached[w.confirmed] == 0 {
		delete(w.feed.reached, w.confirmed)
	}
	for _, id := range w.draining {
		w.feed.draining[id]--
		if w.feed.draining[id] == 0 {
			delete(w.feed.draining, id)
		}
	}
	w.draining = nil
}
