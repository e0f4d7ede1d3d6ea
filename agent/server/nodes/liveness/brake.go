package liveness

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// The brake limits rescheduling after a mass loss. When a large share of the nodes vanishes together, a network
// partition is more likely than that many failed machines, and replacing all their work at once would overload
// the remaining nodes.
//
//	          vanished >= threshold          none is held any more, or released
//	   off ───────────────────────────► on ───────────────────────────────────► off
//	lost nodes are down at once          lost nodes are disconnected: nothing new is
//	                                     placed on them, nothing on them is replaced;
//	                                     Rate of them a minute are given up (down)
//
// The brake needs no stored state of its own: the nodes that it keeps from being marked down are those with the status
// disconnected. So a new leader continues where the last one stopped, and every server can see that the brake is on. A node
// that returns registers and is ready again. The others stay disconnected meanwhile, because they are probably about to return
// too.

const (
	// lossWindow is the period within which lost nodes count as one mass loss.
	lossWindow = 5 * time.Minute
	// A node is suspect when no more than 1/suspectShare of its lease remains. A healthy node never gets there: it
	// renews three times per lease, and renewals are batched for at most an eighth of a lease.
	suspectShare = 2
)

// brake slows rescheduling when many nodes are lost at once. It decides whether each lost node is marked down, or only marked
// disconnected for now. All its times are on the cluster's clock.
type brake struct {
	held  map[string]time.Time // when each disconnected node got that status
	lost  map[string]time.Time // when each down node got that status
	on    bool
	since time.Time // when the current mass loss of nodes was detected
	next  time.Time // when the next disconnected node is marked down; zero if not scheduled
}

func newBrake() brake {
	return brake{held: make(map[string]time.Time), lost: make(map[string]time.Time)}
}

// note records a node's current status.
func (b *brake) note(n *model.Node) {
	b.forget(n.ID)
	since := time.Unix(n.StatusUpdatedAt, 0)
	switch n.Status {
	case model.NodeStatusDisconnected:
		b.held[n.ID] = since
		b.on = true
		if b.since.IsZero() || since.Before(b.since) {
			b.since = since
		}
	case model.NodeStatusDown:
		b.lost[n.ID] = since
	}
}

func (b *brake) forget(id string) {
	delete(b.held, id)
	delete(b.lost, id)
}

// census counts the nodes that are not down.
type census struct {
	all     int
	over    int      // nodes whose lease has expired
	suspect int      // nodes whose lease has expired or whose renewal is late
	gone    []string // IDs of the nodes that are confirmed lost, sorted
}

// count adds a node to the counts. The argument lasts is the time left on its lease.
func (c *census) count(lasts, ttl time.Duration) {
	c.all++
	if lasts <= 0 {
		c.over++
	}
	if lasts <= ttl/suspectShare {
		c.suspect++
	}
}

// verdict says which lost nodes to mark down, and which to mark only as disconnected.
type verdict struct {
	down []string // nodes to mark down
	hold []string // nodes to mark disconnected
	why  string   // the status description for the nodes that are marked disconnected
	look time.Time
}

// judge decides which of the lost nodes are marked down now, and which are only marked disconnected because too many were lost at once.
func (b *brake) judge(now time.Time, c *census, cfg *model.SchedulerConfiguration) verdict {
	var set model.MassLossConfig
	if cfg != nil {
		set = cfg.MassLoss
	}
	set = model.BrakeSettings(set)
	lately := b.lately(now)
	all := c.all + lately
	if len(c.gone) == 0 && len(b.held) == 0 {
		b.on = false
		b.since = time.Time{}
		b.next = time.Time{}
		return verdict{}
	}
	released := now.Before(model.BrakeReleasedUntil(set))
	many := model.IsMassLoss(set, c.over+lately, all) && !released
	switch {
	case b.on && (released || !many && len(b.held) == 0):
		b.on = false
		b.since = time.Time{}
		b.next = time.Time{}
	case !b.on && many:
		b.on, b.since = true, now
	case !b.on && !released && model.IsMassLoss(set, c.suspect+lately, all):
		// Within half a lease the late nodes will either renew or expire. Mark no node down until it is known
		// whether this is a mass loss.
		return verdict{look: now.Add(grain)}
	}
	if !b.on {
		return verdict{down: c.gone}
	}
	return b.restrain(now, c, set, fmt.Sprintf("held: %d of %d nodes vanished together", c.over+lately, all))
}

// lately returns how many nodes were marked down within lossWindow. If the current mass loss began before that, it counts from its beginning.
func (b *brake) lately(now time.Time) int {
	from := now.Add(-lossWindow)
	if b.on && b.since.Before(from) {
		from = b.since
	}
	return seq.Count(maps.Values(b.lost), func(at time.Time) bool { return at.After(from) })
}

// restrain handles a mass loss. It marks the lost nodes as disconnected, and then marks them down one by one at the configured rate.
func (b *brake) restrain(now time.Time, c *census, set model.MassLossConfig, why string) verdict {
	v := verdict{why: why}
	var waiting []string
	for _, id := range c.gone {
		if _, held := b.held[id]; held {
			waiting = append(waiting, id)
		} else {
			v.hold = append(v.hold, id)
		}
	}
	if set.Rate < 0 {
		return v
	}
	pause := time.Minute / time.Duration(set.Rate)
	if b.next.IsZero() {
		b.next = now.Add(pause)
	}
	slices.SortStableFunc(waiting, func(x, y string) int { return cmp.Or(b.held[x].Compare(b.held[y]), cmp.Compare(x, y)) })
	for ; len(waiting) > 0 && !now.Before(b.next); waiting = waiting[1:] {
		v.down = append(v.down, waiting[0])
		b.next = b.next.Add(pause)
	}
	// Do not make up for missed time, which would mark many nodes down in a burst.
	if b.next.Before(now) {
		b.next = now.Add(pause)
	}
	v.look = b.next
	return v
}
