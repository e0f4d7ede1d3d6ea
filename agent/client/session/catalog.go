package session

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
)

const (
	// withdrawPatience is how long to wait for all nodes to stop routing to an instance. While some agent is
	// restarting, or some ingress has requests in flight to the instance, the wait is extended, up to withdrawLimit.
	withdrawPatience = 2 * time.Second
	withdrawLimit    = 20 * time.Second
	// askMin and askMax bound the backoff between polls of the server.
	askMin = 10 * time.Millisecond
	askMax = 250 * time.Millisecond
	// settle is an extra wait after an instance has been deregistered, so that it can answer the connections that were routed
	// to it just before.
	settle = 100 * time.Millisecond
)

// Catalog is the node's copy of the service catalogue.
type Catalog interface {
	Apply(*msg.CatalogUpdate)
	// Synced returns the index of the last catalogue that the node applied, and the deregistered service instances to which its
	// ingress still has requests in flight. advanced is closed when either may have changed.
	Synced() (index uint64, draining []string, advanced <-chan struct{})
}

// confirmCatalog acknowledges each applied catalogue to the server. It sends nothing unless this server has sent a catalogue.
func (c *connection) confirmCatalog(ctx context.Context) error {
	for {
		index, draining, advanced := c.s.cfg.Catalog.Synced()
		if index > 0 && c.catalogued.Load() {
			if err := c.send(&msg.NodeUp{Synced: index, Draining: draining}); err != nil {
				return err
			}
		}
		select {
		case <-advanced:
		case <-ctx.Done():
			return nil
		}
	}
}

// Withdrawn waits until no node sends new connections to these service registrations. It gives up after a timeout, because a
// few failed connections are better than a task that never stops.
func (s *Session) Withdrawn(ctx context.Context, allocID string, ids []string) {
	ctx, cancel := context.WithTimeout(ctx, withdrawLimit)
	defer cancel()
	patience := time.AfterFunc(withdrawPatience, cancel)
	defer patience.Stop()
	index := uint64(0)
	delays := retry.Backoff{First: askMin, Max: askMax}
	for delays.Sleep(ctx) {
		addr := s.Server()
		if addr == "" {
			continue
		}
		resp, err := msg.CatalogWithdrawn.Call(ctx, s.cfg.Servers.At(addr), &msg.WithdrawnRequest{AllocID: allocID, IDs: ids, Index: index})
		if err != nil {
			continue
		}
		if resp.Done {
			wake.Sleep(ctx, settle)
			return
		}
		index = resp.Index
		if resp.Restarting || resp.Draining {
			patience.Reset(withdrawPatience)
		}
	}
	s.cfg.Logger.Debug("not all nodes confirmed the removal of a service instance", "alloc", allocID)
}
