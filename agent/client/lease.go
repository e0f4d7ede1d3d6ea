package client

import (
	"cmp"
	"context"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/client/session"
	"github.com/steppe-project/steppe/internal/durable"
)

// keepTimeout limits the write of the lease in case the disk hangs. The next renewal writes it again.
const keepTimeout = time.Second

// sinceBoot is the clock for the node's lease. It cannot be set, and it keeps running while the machine is
// suspended, as the servers' clocks do.
func sinceBoot() time.Time {
	var ts unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts) != nil {
		return time.Now()
	}
	return time.Unix(ts.Unix())
}

// bootID identifies the current boot of the machine. It is "" if the kernel does not say.
func (c *Config) bootID() string { return cmp.Or(c.BootID, durable.BootID()) }

// openLease restores the lease that an earlier run of the agent has saved.
func (c *Client) openLease() *session.Lease {
	boot := c.cfg.bootID()
	kept := c.store.Contents().Lease
	from := lastConfirmed(kept, boot, sinceBoot(), time.Now())
	ttl := time.Duration(0)
	if kept != nil {
		ttl = kept.TTL
	}
	if now := sinceBoot(); from.After(now) {
		c.spent = leaseRecord(boot, now, ttl)
	}
	return session.NewLease(from, ttl, sinceBoot, func(from time.Time, ttl time.Duration) {
		if !c.allocs.Fenced() {
			return // no need to save the lease: no allocation has stop_on_client_after
		}
		ctx, cancel := context.WithTimeout(context.Background(), keepTimeout)
		defer cancel()
		if err := c.store.WriteLater(ctx, db.PutLease(leaseRecord(boot, from, ttl))); err != nil {
			c.log.Warn("cannot save the time of the last lease confirmation", "error", err)
		}
	})
}

// lastConfirmed converts the saved time of the last lease renewal to the sinceBoot clock. After a reboot it has to rely on the
// wall clock. If nothing was saved, the lease counts from now, which is safe because the lease is saved whenever an allocation
// depends on it.
func lastConfirmed(r *db.LeaseRecord, boot string, now, calendar time.Time) time.Time {
	switch {
	case r == nil:
		return now
	case r.Boot == boot && boot != "":
		return time.Unix(0, 0).Add(r.After)
	}
	return now.Add(-max(calendar.Sub(r.At), 0))
}

// awayPatience limits how long a stopping agent waits for the servers to confirm its announced restart. A server that has
// received the announcement still forwards it after this timeout.
const awayPatience = 150 * time.Millisecond

// announceRestart tells the servers not to replace this node's allocations while the agent restarts.
func (c *Client) announceRestart(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, awayPatience)
	defer cancel()
	if err := c.session.Away(ctx, c.cfg.RestartGrace); err != nil {
		c.log.Warn("no server confirmed the planned stop in time: tasks go on, but may be replaced when the node's lease ends", "error", err)
		return
	}
	c.log.Info("the node is away: tasks go on, and the servers leave them alone", "restart_grace", c.cfg.RestartGrace)
}

// spendGrace removes the remaining restart grace period from the saved lease. That period is the time for which the
// servers keep a node's allocations after a planned stop. Registering ends it on the servers, so the agent must not
// rely on it after a later crash.
func (c *Client) spendGrace(ctx context.Context) error {
	if c.spent == nil {
		return nil
	}
	return c.store.Write(ctx, db.PutLease(c.spent))
}

// leaseRecord returns the record of a lease that was renewed at from, on the sinceBoot clock.
func leaseRecord(boot string, from time.Time, ttl time.Duration) *db.LeaseRecord {
	return &db.LeaseRecord{Boot: boot, After: from.Sub(time.Unix(0, 0)), At: time.Now().Add(from.Sub(sinceBoot())), TTL: ttl}
}

// hasLeader reports whether a leader is renewing the node's lease, in which case its service catalogue is up to date.
func (c *Client) hasLeader() bool {
	silent, lasts := c.lease.State()
	return silent <= lasts
}

// peer returns what gossip knows about another node. Without gossip, all nodes count as alive.
func (c *Config) peer(nodeID string) (alive bool, unserved uint64) {
	if c.Peer == nil {
		return true, 0
	}
	return c.Peer(nodeID)
}

// Unserved returns a bit mask of this node's service instances that the catalogue wrongly lists as ready. That can happen while
// there is no leader to update the catalogue. changed receives a value when the mask changes.
func (c *Client) Unserved() (mask uint64, changed <-chan struct{}) { return c.catalog.Unserved() }
