package catalog

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// restartTime is how long a task's stop waits for a node whose agent is restarting to confirm that it no longer
	// routes to the task. Meanwhile that node's kernel keeps balancing connections by the old catalogue.
	restartTime = 15 * time.Second
	// askTimeout bounds a call to another server.
	askTimeout = 300 * time.Millisecond
	// awaitPause is the time between two checks of Await.
	awaitPause = 50 * time.Millisecond
)

// census counts the nodes that should follow the catalogue.
type census struct {
	ready int
	away  map[string]time.Time // when each restarting node went away
}

func (c *census) change(before, after *model.Node) {
	if before != nil {
		delete(c.away, before.ID)
		if before.Status == model.NodeStatusReady {
			c.ready--
		}
	}
	if after != nil {
		switch after.Status {
		case model.NodeStatusReady:
			c.ready++
		case model.NodeStatusAway:
			c.away[after.ID] = time.Unix(after.StatusUpdatedAt, 0)
		}
	}
}

// expected counts the ready nodes, and reports whether another node is restarting and about to return.
func (f *Feed) expected(now time.Time) (ready int, restarting bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.census.ready, seq.Any(maps.Values(f.census.away), func(since time.Time) bool { return now.Sub(since) < restartTime })
}

// Register adds the handlers to srv. others reaches the other servers; now is the cluster's time.
func (f *Feed) Register(srv *rpc.Server, others func() []rpc.Caller, now func() time.Time) {
	rpc.Handle(srv, msg.CatalogReached, func(_ context.Context, r *msg.ReachedRequest) (*msg.ReachedResponse, error) {
		return f.progress(r), nil
	})
	rpc.Handle(srv, msg.CatalogWithdrawn, func(ctx context.Context, r *msg.WithdrawnRequest) (*msg.WithdrawnResponse, error) {
		resp := &msg.WithdrawnResponse{Index: r.Index}
		snap := f.store.Snapshot()
		if resp.Index == 0 {
			if announces(snap.Alloc(r.AllocID), r.IDs) {
				return resp, nil
			}
			resp.Index = snap.TableIndex(state.TableRegistrations)
		}
		ready, restarting := f.expected(now())
		resp.Restarting = restarting
		sum := f.clusterProgress(ctx, others(), &msg.ReachedRequest{Index: resp.Index, IDs: r.IDs}, ready)
		resp.Draining = sum.Draining
		resp.Done = resp.Index == 0 || !restarting && !sum.Draining && sum.Count >= ready
		return resp, nil
	})
}

func announces(a *model.Allocation, ids []string) bool {
	return a != nil && !a.Terminal() && slices.ContainsFunc(a.Services, func(s *model.AllocService) bool { return slices.Contains(ids, s.ID) })
}

// Await waits until all ready nodes have applied the catalogue up to index, or ctx ends. others reaches the other
// servers.
func (f *Feed) Await(ctx context.Context, index uint64, others []rpc.Caller) error {
	for {
		ready, _ := f.expected(time.Time{})
		if f.clusterProgress(ctx, others, &msg.ReachedRequest{Index: index}, ready).Count >= ready {
			return nil
		}
		if !wake.Sleep(ctx, awaitPause) {
			return ctx.Err()
		}
	}
}

// clusterProgress adds up how many nodes have applied the catalogue, over all servers. It stops asking servers once the given
// number of nodes is reached.
func (f *Feed) clusterProgress(ctx context.Context, others []rpc.Caller, r *msg.ReachedRequest, nodes int) *msg.ReachedResponse {
	sum := f.progress(r)
	if sum.Count >= nodes {
		return sum
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	answers := make(chan *msg.ReachedResponse)
	for _, server := range others {
		go func() {
			resp, err := msg.CatalogReached.Call(ctx, server, r)
			if err != nil {
				resp = &msg.ReachedResponse{} // its nodes are counted once they have moved to another server
			}
			answers <- resp
		}()
	}
	for range others {
		answer := <-answers
		sum.Count += answer.Count
		sum.Draining = sum.Draining || answer.Draining
		if sum.Count >= nodes {
			cancel()
		}
	}
	return sum
}
