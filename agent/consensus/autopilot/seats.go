package autopilot

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/go-version"

	"github.com/steppe-project/steppe/internal/seq"
)

// noVersion stands in for a version that cannot be parsed. It sorts before all others.
var noVersion = version.Must(version.NewVersion("0.0.0-0"))

// lastParsed caches the last parsed version, because servers nearly always have the same one.
var lastParsed atomic.Pointer[version.Version]

// number returns the server's parsed version.
func (s *Server) number() *version.Version {
	text := strings.TrimSpace(s.Version)
	if v := lastParsed.Load(); v != nil && v.Original() == text {
		return v
	}
	v, err := version.NewVersion(text)
	if err != nil {
		return noVersion
	}
	lastParsed.Store(v)
	return v
}

// migration determines the target version, and whether enough servers have it for the migration to begin. Failed
// servers do not count for the target version.
//
//	waiting ──as many newer servers as old voters──► ready ──► no old voter
//	        ◄──────a newer one fails meanwhile──────
func (p *plan) migration() {
	p.ready = true
	if !p.set.Migrate {
		return
	}
	for _, s := range p.servers {
		if v := s.number(); !s.NonVoter && !s.Failed && (p.target == nil || v.GreaterThan(p.target)) {
			p.target = v
		}
	}
	if p.target == nil {
		return
	}
	voters := 0
	for _, s := range p.servers {
		if s.Voter && !s.NonVoter && p.old(s) {
			voters++
			if v := s.number(); p.newestOldVoter == nil || v.GreaterThan(p.newestOldVoter) {
				p.newestOldVoter = v
			}
		}
	}
	p.ready = p.arrived() >= voters
}

// arrived returns how many voters the servers with the target version could provide.
func (p *plan) arrived() int {
	able := func(s *Server) bool { return !p.old(s) && (s.Stable || s.Voter && s.Healthy) }
	n := 0
	for _, s := range p.free {
		n += bit(able(s))
	}
	for _, zone := range p.zones {
		n += bit(slices.ContainsFunc(zone, able))
	}
	return n
}

// old reports whether a server's version differs from the target version.
func (p *plan) old(s *Server) bool { return p.target != nil && !s.number().Equal(p.target) }

// blockedByVersion reports whether a server's version keeps it from being promoted. Newer servers are blocked
// until there are enough of them, and old servers from then on.
func (p *plan) blockedByVersion(s *Server) bool {
	if p.ready {
		return p.old(s)
	}
	return p.newestOldVoter != nil && s.number().GreaterThan(p.newestOldVoter) || !p.old(s)
}

// seatFree decides which of the servers outside redundancy zones should vote.
func (p *plan) seatFree() {
	var newVoters, oldVoters, oldStandby, waiting int
	var next []*Server // newer servers that could be promoted
	for _, s := range p.free {
		switch {
		case s.Voter && p.old(s):
			oldVoters++
		case s.Voter:
			newVoters += bit(s.Healthy)
		case p.old(s):
			oldStandby++
		default:
			waiting++
			if s.Stable {
				next = append(next, s)
			}
		}
	}
	for _, s := range p.free {
		p.seats[s.ID] = s.Voter || !p.blockedByVersion(s)
	}
	if !p.ready || oldVoters == 0 {
		return
	}
	// Promote as many newer servers as there are old voters, and one more only if demoting the old ones would
	// otherwise lower the failure tolerance. The old voters are demoted if the numbers match, if non-voters show
	// that this is a migration, or if it is safe. Otherwise this is an in-place upgrade, binary by binary, and the
	// old voters keep their votes.
	safe := tolerance(newVoters) >= tolerance(newVoters+oldVoters)
	want := max(oldVoters-newVoters, 0)
	if newVoters > oldVoters && !safe {
		want = 1
	}
	want = min(want, len(next))
	for i, s := range next {
		p.seats[s.ID] = i < want
	}
	if want > 0 || newVoters < oldVoters {
		return
	}
	if newVoters == oldVoters || oldStandby+waiting > 0 || safe {
		for _, s := range p.free {
			p.seats[s.ID] = p.seats[s.ID] && !p.old(s)
		}
	}
}

// seatZones picks one voter for each redundancy zone. If a zone has lost all its servers, a non-voter from another zone is promoted instead.
func (p *plan) seatZones() {
	vacant, lost := 0, 0
	var beside, spare []*Server // voters (beside) and non-voters (spare) other than each zone's chosen voter
	var dead []*Server          // failed voters of zones that have no chosen voter
	for _, name := range p.names {
		zone := p.zones[name]
		holder := p.zoneVoter(zone)
		if holder != nil {
			p.seats[holder.ID] = true
		} else {
			gone := !slices.ContainsFunc(zone, func(s *Server) bool { return !s.Failed })
			if gone || slices.ContainsFunc(zone, func(s *Server) bool { return !s.Failed && !p.blockedByVersion(s) }) {
				vacant = vacant + 1
				lost = lost + bit(gone)
			}
		}
		for _, s := range zone {
			switch {
			case s == holder:
			case s.Voter && s.Failed && holder == nil:
				dead = append(dead, s)
			case s.Voter && !s.Failed:
				beside = append(beside, s)
			case !s.Voter && s.Stable && !p.blockedByVersion(s):
				spare = append(spare, s)
			}
		}
	}
	// Extra voters keep their votes until each zone has its own voter again.
	slices.SortStableFunc(beside, func(a, b *Server) int {
		return cmp.Or(bit(b.Healthy)-bit(a.Healthy), bit(p.old(a))-bit(p.old(b)))
	})
	kept := beside[:min(vacant, len(beside))]
	added := spare[:min(max(lost-len(kept), 0), len(spare))]
	for _, s := range append(kept, added...) {
		p.seats[s.ID] = true
	}
	// Failed voters stay voters unless another server has replaced them.
	taken := min(len(kept)+len(added), len(dead))
	for _, s := range dead[taken:] {
		p.seats[s.ID] = true
	}
}

// zoneVoter returns the server that should vote for a zone, or nil if none can.
func (p *plan) zoneVoter(zone []*Server) *Server {
	failed := slices.ContainsFunc(zone, func(s *Server) bool { return s.Voter && s.Failed })
	able := seq.Select(zone, func(s *Server) bool {
		if s.Voter {
			return !s.Failed
		}
		return s.Stable && (failed || !p.blockedByVersion(s))
	})
	if len(able) == 0 {
		return nil
	}
	replace := p.ready && slices.ContainsFunc(able, func(s *Server) bool { return s.Voter && p.old(s) })
	return slices.MinFunc(able, func(a, b *Server) int {
		fresh := func(s *Server) int { return bit(replace && (p.old(s) || !s.Healthy)) }
		voting := func(s *Server) int { return bit(!s.Voter) + bit(!(s.Voter && s.Healthy)) }
		held := func(s *Server) int {
			if s.Voter {
				return bit(p.old(s))
			}
			return bit(p.blockedByVersion(s))
		}
		return cmp.Or(
			fresh(a)-fresh(b), voting(a)-voting(b), held(a)-held(b), bit(b.Leader)-bit(a.Leader),
			bit(b.Stable)-bit(a.Stable), cmp.Compare(a.ID, b.ID))
	})
}
