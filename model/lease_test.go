package model

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

// clock is a machine's clock, with an offset and a drift.
type clock struct {
	offset time.Duration
	pace   float64
}

func (c clock) at(real time.Duration) time.Time {
	return time.Unix(1_700_000_000, 0).Add(c.offset + time.Duration(c.pace*float64(real)))
}

func drawClock(t *rapid.T, name string) clock {
	return clock{
		time.Duration(rapid.Int64Range(-int64(time.Hour), int64(time.Hour)).Draw(t, name+" is off by")),
		1 + rapid.Float64Range(-MaxClockDrift, MaxClockDrift).Draw(t, name+" drifts by"),
	}
}

// TestFence: whenever a node's lease has expired for the leader, the node knows that it has expired too. This holds
// for any delay or loss of renewals and confirmations, and any allowed clock drift.
func TestFence(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		node, leader := drawClock(t, "node"), drawClock(t, "leader")
		ttl := time.Duration(rapid.Int64Range(int64(time.Second), int64(time.Minute)).Draw(t, "ttl"))
		delay := rapid.Int64Range(0, int64(2*ttl))
		type word struct {
			seq  uint64
			ttl  time.Duration // 0: as at the session's start
			back time.Duration
		}
		var held HeldLease
		held.Begin(ttl)
		var words []word
		var until time.Time // the leader's
		now, received := time.Duration(0), time.Duration(0)
		for seq := range uint64(rapid.IntRange(1, 12).Draw(t, "renewals")) {
			now += time.Duration(delay.Draw(t, "pause"))
			held.Sent(seq+1, node.at(now))
			if rapid.Float64().Draw(t, "lost") < 0.2 {
				continue
			}
			// Messages of a session stay in order.
			received = max(received, now+time.Duration(delay.Draw(t, "way there")))
			// Nodes come and go: how long leases last changes.
			said := LeaseDuration(ttl, rapid.SampledFrom([]int{1, 2 * manyNodes}).Draw(t, "nodes"))
			if end := LeaseUntil(leader.at(received), said); end.After(until) {
				until = end
			}
			if said == ttl && rapid.Bool().Draw(t, "says nothing") {
				said = 0
			}
			if rapid.Float64().Draw(t, "confirmation lost") < 0.8 {
				words = append(words, word{seq + 1, said, received + time.Duration(delay.Draw(t, "way back"))})
			}
		}
		for _, w := range words {
			held.Confirmed(w.seq, w.ttl)
		}
		if held.From().IsZero() {
			return
		}
		if rapid.Bool().Draw(t, "another session") {
			held.Begin(ttl * time.Duration(rapid.IntRange(1, 3).Draw(t, "of another server")))
		}
		// The earliest real time at which the leader's lease is over.
		over := received
		for leader.at(over).Before(until) {
			over += ttl / 64
		}
		if !held.Over(node.at(over)) {
			t.Fatalf("the leader may take the node down at %s, when the node counts %s of %s", over, held.Silent(node.at(over)), ttl)
		}
	})
}

// TestConfirmed: a confirmation counts from when its renewal was sent, covers earlier renewals, and never shortens
// the lease. Confirmations from another session are ignored.
func TestConfirmed(t *testing.T) {
	at := func(s int) time.Time { return time.Unix(int64(s), 0) }
	var h HeldLease
	if !h.Over(at(0)) || h.Silent(at(0)) != NeverConfirmed {
		t.Error("a lease that was never confirmed")
	}
	h.Begin(4 * time.Second)
	h.Sent(1, at(10))
	h.Sent(2, at(11))
	h.Sent(3, at(12))
	if !h.Confirmed(2, 0) || !h.From().Equal(at(11)) || h.Silent(at(20)) != 9*time.Second {
		t.Errorf("from %v", h.From())
	}
	if h.Over(at(14)) || !h.Over(at(15)) {
		t.Error("it lasts 3.5 s on the node")
	}
	if h.Confirmed(1, 0) || h.Confirmed(2, 0) {
		t.Error("an old confirmation extended the lease")
	}
	h.Begin(4 * time.Second)
	if h.Confirmed(3, 0) || !h.From().Equal(at(11)) {
		t.Error("a confirmation without its renewal extended the lease")
	}
	if h = RestoreLease(at(5), 0); h.Silent(at(3)) != 0 {
		t.Error("a clock that went back")
	}
	for seq := range uint64(1000) {
		h.Sent(seq, at(int(seq)))
	}
	if len(h.sent) > maxSentRenewals {
		t.Error("unconfirmed renewals pile up")
	}
}

// TestGroups: the servers wait longer than the node, by the time it takes to stop the tasks.
func TestGroups(t *testing.T) {
	g := &TaskGroup{Tasks: []*Task{
		{KillTimeout: 5 * time.Second, Leader: true}, {KillTimeout: 20 * time.Second},
		{KillTimeout: 2 * time.Second, Lifecycle: &TaskLifecycle{Sidecar: true}},
	}}
	if g.StopAfter() != 0 || g.GoneAfter() != 0 || (*TaskGroup)(nil).StopAfter() != 0 {
		t.Error("a group without a policy is stopped by its node")
	}
	g.StopAfterClientDisconnect = 64 * time.Second
	if s, gone := g.StopAfter(), g.GoneAfter(); s != 64*time.Second || gone != 64*time.Second+500*time.Millisecond+30*time.Second {
		t.Errorf("the old form: %v, %v", s, gone)
	}
	g.Disconnect = NewDisconnectStrategy()
	g.Disconnect.StopOnClientAfter = time.Second
	if s := g.StopAfter(); s != LeaseTTL-LeaseMargin(LeaseTTL) {
		t.Errorf("a time below the lease: %v", s)
	}
}

// TestLasts: large regions have longer leases, and a new leader still waits that long if up to half of the nodes
// have gone meanwhile.
func TestLasts(t *testing.T) {
	if LeaseDuration(LeaseTTL, manyNodes) != LeaseTTL || LeaseDuration(LeaseTTL, manyNodes+1) != 2*LeaseTTL ||
		LongestLease(LeaseTTL, manyNodes/2+1) != 2*LeaseTTL || LongestLease(LeaseTTL, 100) != LeaseTTL {
		t.Error("not what many nodes need")
	}
}

// TestInterval: however many sessions there are, two renewals fall within a lease.
func TestInterval(t *testing.T) {
	for _, c := range []struct {
		sessions int
		want     time.Duration
	}{{0, LeaseTTL / 3}, {1000, LeaseTTL / 3}, {5000, LeaseTTL / 2}} {
		if got := LeaseInterval(LeaseTTL, c.sessions); got != c.want {
			t.Errorf("%d sessions: every %v, want %v", c.sessions, got, c.want)
		}
	}
}

func TestAway(t *testing.T) {
	at := func(s int64) time.Time { return time.Unix(1000+s, 0) }
	away := RestoreLease(at(0), LeaseTTL)
	away.Away(at(1), at(1), time.Minute)
	if away.Silent(at(50)) != 0 || !away.Over(at(58)) {
		t.Errorf("the lease counts from %v: it has to last through most of the grace, and end before it", away.From().Sub(at(0)))
	}
	away.Back(at(10))
	if away.Over(at(11)) || !away.Over(at(13)) {
		t.Errorf("after a registration at 10s the lease counts from %v", away.From().Sub(at(0)))
	}
	late := RestoreLease(at(0), LeaseTTL)
	late.Away(at(3), at(3), time.Minute)
	if !late.Over(at(3)) {
		t.Error("a lease that was over lasts again")
	}
}
