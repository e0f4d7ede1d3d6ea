package pairs

import (
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/replica/failover"
)

// leader is one term of leadership.
type leader struct {
	loop failover.Loop
	// from is when it begins to act.
	from    time.Time
	members map[*volume]*link
	joined  uint64
}

// link is what a leader has of a member.
type link struct {
	report   failover.Report
	reported time.Time
	order    failover.Order
	ordered  time.Time
}

// delivery is a message under way: a report or the success of an order to join, an order, or a proposal.
type delivery struct {
	due    time.Time
	leader *leader
	volume *volume

	report *failover.Report
	order  failover.Order
	joined bool
	next   *replica.Pair
}

func (w *world) elect() {
	w.leader = &leader{from: w.now.Add(w.within(3 * time.Second)), members: map[*volume]*link{}}
}

func (l *leader) link(v *volume) *link {
	if l.members[v] == nil {
		l.members[v] = &link{}
	}
	return l.members[v]
}

// forgets reports whether the leader has no report that says that a volume is a standby.
func (l *leader) forgets(v *volume) bool { return l.link(v).report.State != failover.Standby }

func (w *world) send(d *delivery, usual time.Duration) {
	d.due = w.now.Add(w.within(usual))
	w.mail = append(w.mail, d)
}

func (w *world) answer(order *delivery) {
	w.send(&delivery{leader: order.leader, volume: order.volume, order: order.order, joined: true}, tick)
}

// deliver hands over what is due. A message for a frozen agent or over a broken link waits, so orders of former leaders arrive too.
func (w *world) deliver() {
	mail := w.mail
	w.mail = nil
	for _, d := range mail {
		switch {
		case w.now.Before(d.due) || d.volume != nil && d.next == nil && !w.talks(d.volume.machine):
			if d.report == nil || d.volume.server != nil && w.now.Sub(d.due) < 5*time.Second {
				w.mail = append(w.mail, d)
			}
		case d.next != nil:
			w.apply(d)
		case d.report != nil:
			*d.leader.link(d.volume) = link{*d.report, w.now, d.leader.link(d.volume).order, d.leader.link(d.volume).ordered}
		case d.joined:
			d.leader.joined = d.order.Version
		default:
			if d.order.Version != w.pair.ModifyIndex {
				w.LateOrders++
			}
			w.obey(d.volume, d)
		}
	}
}

// apply is Raft. A proposal may be committed after its leader has gone.
func (w *world) apply(d *delivery) {
	now, next := w.pair, *d.next
	if next.ModifyIndex != now.ModifyIndex {
		return
	}
	next.ModifyIndex++
	w.pair = &next
	if d.volume != nil {
		w.volumes = append(w.volumes, d.volume)
	}
	switch promoted := next.Primary.VolumeID != now.Primary.VolumeID; {
	case promoted && now.CanTakeBack():
		w.TakenBack++
	case promoted && strings.Contains(next.Takeover.Cause, "could not write"):
		w.HungDisks++
	case promoted && next.Takeover.Cause == "":
		w.Switches++
	case promoted:
		w.Failovers++
	case next.Mode == replica.InSync && now.Mode != replica.InSync:
		w.Rejoins++
		w.supersede(w.volume(next.Primary.VolumeID), w.volume(next.Replica.VolumeID))
	case next.Mode == replica.Alone && now.Mode == replica.InSync:
		w.Alone++
	}
	if next.Primary != now.Primary {
		w.check(w.ledger)
	}
}

func (w *world) side(id string) (s failover.Side) {
	v := w.volume(id)
	if v == nil {
		return s
	}
	if v.server != nil && !w.now.Before(w.machines[v.machine].off) && w.chance(0.4) {
		w.send(&delivery{leader: w.leader, volume: v, report: new(w.reportOf(v))}, 1)
	}
	if l := w.leader.link(v); w.now.Sub(l.reported) < 1500*time.Millisecond {
		s.Report = l.report
	}
	m := &w.machines[v.machine]
	s.Lost, s.Draining = w.now.Sub(m.seen) > 15*time.Second, w.now.Before(m.draining)
	s.Removed = v.machine == w.removed
	return s
}

func (w *world) decide() {
	l, p := w.leader, w.pair
	if w.now.Before(l.from) {
		return
	}
	facts := failover.Facts{
		Primary: w.side(p.Primary.VolumeID), Replica: w.side(p.Replica.VolumeID), Wanted: true, Restoring: !w.restoring.IsZero(), Rebooting: w.chance(0.99),
		Joined: l.joined,
	}
	d := l.loop.Step(w.now, p, &facts)
	if d.Next != nil {
		w.send(&delivery{next: d.Next}, 3*tick)
	}
	w.give(p.Primary.VolumeID, d.Primary)
	w.give(p.Replica.VolumeID, d.Replica)
	m := w.dice.IntN(machines)
	taken := slices.ContainsFunc(w.volumes, func(v *volume) bool {
		return v.machine == m && (v.id == p.Primary.VolumeID || v.id == p.Replica.VolumeID)
	})
	if d.Place && !taken && w.talks(m) {
		v := &volume{id: w.newID(), machine: m}
		w.send(&delivery{next: p.WithReplica(v.id), volume: v}, 3*tick)
	}
}

// give sends an order, of which a few take very long.
func (w *world) give(id string, o failover.Order) {
	if o.Action == "" {
		return
	}
	v := w.volume(id)
	l := w.leader.link(v)
	if l.order == o && w.now.Sub(l.ordered) < 2*time.Second {
		return
	}
	l.order, l.ordered = o, w.now
	usual := 3 * tick
	if w.chance(0.1) {
		usual = 20 * time.Second
	}
	w.send(&delivery{leader: w.leader, volume: v, order: o}, usual)
}
