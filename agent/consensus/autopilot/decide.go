package autopilot

import (
	"cmp"
	"slices"

	"github.com/hashicorp/go-version"
)

// Settings are the autopilot settings that decide which servers vote.
type Settings struct {
	// Zones limits each redundancy zone to one voting server.
	Zones bool
	// Migrate delays the promotion of newer servers until there are enough to replace all older voters.
	Migrate bool
}

// Server is a member of the raft configuration, as Decide sees it.
type Server struct {
	ID string
	// Zone is its redundancy zone, "" for none.
	Zone string
	// Version is the version used for upgrade migrations. An invalid version is older than all others.
	Version string
	// NonVoter servers never vote.
	NonVoter bool
	Voter    bool
	Leader   bool
	// Healthy means that the server responds and keeps up with the log. Stable means that it has been healthy long
	// enough to be promoted. Failed means that it counts as gone: gossip says so, or it has been unhealthy for the
	// stabilization time. A server that is neither Healthy nor Failed keeps its role.
	Healthy, Stable, Failed bool
}

// Step is the next change to make: promotions, a leadership transfer or demotions, but never more than one of
// these.
type Step struct {
	Promote, Demote []string
	Leader          string // the server to transfer the leadership to
}

// Decide returns the next step towards the desired set of voters. It is a pure function, and applying its steps
// repeatedly always ends in an empty one.
//
// A new leader therefore needs no record of earlier steps. The Raft membership shows all that is needed: demoted old servers
// remain members, and so does one server of each zone whose servers have all failed.
func Decide(set Settings, servers []Server) Step { return newPlan(set, servers).step() }

// quorum returns the size of a majority of voters, and tolerance how many of them may fail.
func quorum(voters int) int    { return voters/2 + 1 }
func tolerance(voters int) int { return voters - quorum(max(voters, 1)) }

// plan holds the working state of one call of Decide.
type plan struct {
	set     Settings
	servers []*Server // all members, sorted by id
	free    []*Server // potential voters without a zone, or all of them if zones are off
	zones   map[string][]*Server
	names   []string // the zones' names, sorted

	target         *version.Version // the newest version present; nil if there is nothing to migrate
	ready          bool             // there are at least as many newer servers as old voters
	newestOldVoter *version.Version // the highest version among the voters that are not yet upgraded
	seats          map[string]bool  // the ids of the servers that should vote
}

func newPlan(set Settings, servers []Server) *plan {
	p := &plan{set: set, zones: map[string][]*Server{}, seats: map[string]bool{}}
	for i := range servers {
		p.servers = append(p.servers, &servers[i])
	}
	slices.SortFunc(p.servers, func(a, b *Server) int { return cmp.Compare(a.ID, b.ID) })
	for _, s := range p.servers {
		switch {
		case s.NonVoter:
		case set.Zones && s.Zone != "":
			if p.zones[s.Zone] == nil {
				p.names = append(p.names, s.Zone)
			}
			p.zones[s.Zone] = append(p.zones[s.Zone], s)
		default:
			p.free = append(p.free, s)
		}
	}
	slices.Sort(p.names)
	p.migration()
	p.seatFree()
	p.seatZones()
	return p
}

// step returns the next change towards the desired set of voters. Promotions come first, so that the cluster is never
// short of voters. Next, a leader that should not vote or runs an old version transfers the leadership. Surplus
// voters are demoted last.
func (p *plan) step() Step {
	var out Step
	var surplus []*Server
	leader := (*Server)(nil)
	for _, s := range p.servers {
		switch {
		case p.seats[s.ID] && !s.Voter && s.Stable:
			out.Promote = append(out.Promote, s.ID)
		case s.Voter && !p.seats[s.ID]:
			surplus = append(surplus, s)
		}
		if s.Leader {
			leader = s
		}
	}
	if len(out.Promote) > 0 {
		return out
	}
	if leader != nil && (!p.seats[leader.ID] || p.ready && p.old(leader)) {
		if out.Leader = p.successor(leader); out.Leader != "" {
			return out
		}
	}
	out.Demote = p.demotions(surplus)
	return out
}

// successor returns the server that should take over from leader, or "" if there is none. It prefers the newest
// version, and accepts an old one only while the migration is still waiting for servers.
func (p *plan) successor(leader *Server) string {
	second := ""
	for _, s := range p.servers {
		if s == leader || !s.Voter || !s.Stable || !p.seats[s.ID] {
			continue
		}
		if !p.old(s) {
			return s.ID
		}
		if second == "" && !p.ready {
			second = s.ID
		}
	}
	return second
}

// demotions returns the servers in surplus that can safely be demoted: after each demotion, the healthy voters are
// still a majority and include a server that should vote.
func (p *plan) demotions(surplus []*Server) []string {
	voters, healthy, seated := 0, 0, 0
	for _, s := range p.servers {
		if s.Voter {
			voters++
			if s.Healthy {
				healthy++
				if p.seats[s.ID] {
					seated++
				}
			}
		}
	}
	slices.SortStableFunc(surplus, func(a, b *Server) int { return bit(a.Healthy) - bit(b.Healthy) })
	var out []string
	for _, s := range surplus {
		if s.Leader || seated == 0 || healthy-bit(s.Healthy) < quorum(voters-1) {
			continue
		}
		voters = voters - 1
		healthy = healthy - bit(s.Healthy)
		out = append(out, s.ID)
	}
	return out
}

func bit(b bool) int {
	if b {
		return 1
	}
	return 0
}
