package usage

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/usage"
)

// seriesAtOnce bounds the series per message when history is copied between servers, to keep a message below 8 MB.
const seriesAtOnce = 128

// share passes the reports that arrived here to the other servers. It does not try again, because the next batch
// replaces this one.
func (k *Keeper) share(ctx context.Context) {
	now := k.now()
	batch := &msg.UsageShareRequest{}
	k.reportsMu.Lock()
	for id, r := range k.unshared {
		batch.Reports = append(batch.Reports, msg.SharedUsage{NodeID: id, Age: now.Sub(r.at), Report: r.Report})
	}
	clear(k.unshared)
	k.reportsMu.Unlock()
	if len(batch.Reports) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, peerPatience)
	defer cancel()
	var wg sync.WaitGroup
	for _, peer := range k.cfg.Peers() {
		wg.Go(func() { _, _ = msg.UsageShare.Call(ctx, peer, batch) })
	}
	wg.Wait()
}

// copyIn copies the usage history from the first other server that has one, and reports whether the copy is complete.
func (k *Keeper) copyIn(ctx context.Context) bool {
	return slices.ContainsFunc(k.cfg.Peers(), func(peer rpc.Caller) bool { return k.copyFrom(ctx, peer) })
}

func (k *Keeper) copyFrom(ctx context.Context, peer rpc.Caller) bool {
	var after msg.UsageKey
	for {
		soon, cancel := context.WithTimeout(ctx, peerPatience)
		page, err := msg.UsageCopy.Call(soon, peer, &msg.UsageCopyRequest{After: after, Routes: true})
		cancel()
		if err != nil {
			return false
		}
		if len(page.Series) == 0 {
			return after != msg.UsageKey{}
		}
		k.load(page.Series)
		after = page.Series[len(page.Series)-1].Key
	}
}

// load adds the series that this server lacks, or of which it has only what it stored before it stopped.
func (k *Keeper) load(list []msg.UsageSeries) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, in := range list {
		s := k.series[in.Key]
		if s != nil && !in.Contents.Newest().After(s.history.Newest()) {
			continue
		}
		if s == nil {
			// A series that has only a short history on the other server must not use up one of the limited slots for full-day series.
			s = k.create(in.Key, len(in.Contents.Minutes.Values) > 0)
		}
		if s == nil {
			return
		}
		s.history.Load(in.Contents)
		for task, d := range in.Demands {
			if own := k.demandOf(s, task); own != nil && d != nil {
				*own = *d
			}
		}
	}
}

func (k *Keeper) copyOut(_ context.Context, r *msg.UsageCopyRequest) (*msg.UsageCopyResponse, error) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	var keys []msg.UsageKey
	for key := range k.series {
		if compareKeys(key, r.After) > 0 && (r.Routes || key.Route == "") {
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, compareKeys)
	out := &msg.UsageCopyResponse{}
	for _, key := range keys[:min(len(keys), seriesAtOnce)] {
		s := k.series[key]
		demands := map[string]*usage.Demand{}
		for _, d := range s.demands {
			demands[d.task] = &usage.Demand{CPU: d.CPU, MemoryMB: d.MemoryMB, Hours: slices.Clone(d.Hours)}
		}
		out.Series = append(out.Series, msg.UsageSeries{Key: key, Contents: s.history.Contents(), Demands: demands})
	}
	return out, nil
}

func compareKeys(a, b msg.UsageKey) int {
	return cmp.Or(strings.Compare(a.NodeID, b.NodeID), strings.Compare(a.Namespace, b.Namespace),
		strings.Compare(a.JobID, b.JobID), strings.Compare(a.Group, b.Group), cmp.Compare(a.Created, b.Created), strings.Compare(a.Route, b.Route))
}
