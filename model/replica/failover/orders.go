package failover

import "github.com/steppe-project/steppe/model/replica"

func (s *step) order(action Action, to *Side) Order {
	if to.Stopping && action != Lead { // a primary that is stopping may still have commits that wait
		return Order{}
	}
	return Order{Action: action, Token: to.Token, Version: s.pair.ModifyIndex, Slot: s.pair.Slot, Waits: s.pair.Waits()}
}

func (s *step) orderPrimary() Order {
	p, m := s.pair, &s.Primary
	waitsFor := ""
	if p.Waits() {
		waitsFor = p.Slot
	}
	reportedSinceSwitch := s.switching.held >= reportLag+m.Age
	switch {
	case m.State == Waiting && (p.Primary.Data != "" && m.Data != p.Primary.Data || m.Stopping || p.Switching):
		return Order{} // above all, an emptied volume must not get a new, empty database
	case m.State == Waiting, m.State == Standby:
		return s.order(Lead, m)
	case m.State != Primary:
		return Order{}
	case p.Mode == replica.Joining && s.Joined != p.ModifyIndex && !s.awaitsFormer(): // that finds the primary only once it is Ready
		return s.order(Join, m)
	case m.WaitsFor != waitsFor || m.Slot != p.Slot:
		return s.order(Lead, m)
	case !m.Ready:
		return s.order(Prepare, m)
	case p.Switching && reportedSinceSwitch && s.mirrored():
		return s.order(Stop, m)
	}
	return Order{}
}

// mirrored reports whether the replica has the primary's settings, which it would otherwise replace with older ones.
func (s *step) mirrored() bool {
	return s.Replica.Settings == s.Primary.Settings && s.Replica.Rules == s.Primary.Rules
}

func (s *step) orderReplica() Order {
	p, m := s.pair, &s.Replica
	expected := (p.Mode == replica.Alone || s.awaitsFormer()) && s.leads() && s.Primary.Slot == p.Slot
	switch {
	case m.State == Waiting && expected && m.Data == "" && s.Primary.Ready && (m.Failure == "" || s.waiting.held >= copyPause):
		return s.order(Copy, m)
	case m.State == Waiting && expected && m.Data != "" && s.canFollow():
		return s.order(Follow, m)
	case m.State == Standby && p.Mode == replica.InSync && m.Streams && !m.Ready:
		return s.order(Approve, m)
	case m.State == Standby && s.leads() && !s.mirrored():
		return s.order(Mirror, m)
	case m.State == Standby && s.leads() && m.Paused:
		return s.order(Stop, m)
	}
	return Order{}
}
