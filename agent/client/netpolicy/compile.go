package netpolicy

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/plugins"
)

var protocols = map[string]uint8{policy.TCP: unix.IPPROTO_TCP, policy.UDP: unix.IPPROTO_UDP, policy.SCTP: unix.IPPROTO_SCTP}

// memo is what one compilation keeps for the next.
type memo struct {
	targets map[*msg.AssignedAlloc]*target
	// sets has the position of each address set, by its key. A set keeps its position, so that a change touches only its own rules.
	sets map[string]int
	// filtered has the result of rules.For by target and direction.
	rules    reach.Rules
	filtered map[side]restriction
}

// target is an allocation as the rules see it. Those that are outside of the bridge have no filters.
type target struct {
	*reach.Target
	isOutside bool
}

// side is one direction of a target.
type side struct {
	target    *reach.Target
	direction policy.Direction
}

type restriction struct {
	applies bool
	rules   []*policy.Rule
}

// compiler builds one policy update for the network plugin.
type compiler struct {
	*Catalog
	rules  reach.Rules
	self   string
	locals []*reach.Target
	update plugins.PolicyUpdate
	// byNamespace indexes Instances.
	byNamespace map[string][]*policy.Instance
	was, sets   map[string]int
	taken       map[int]bool
	// used has the labels of all uses blocks. Most services have no such user, and need no address set for one.
	used map[string]bool
	// wasFiltered and filtered are memo.filtered of the last compilation and of this one.
	wasFiltered, filtered map[side]restriction
}

// compile returns the filters of a node's allocations.
func compile(catalog *Catalog, self string, allocs []*msg.AssignedAlloc, routed routedPorts, m *memo) *plugins.PolicyUpdate {
	c := compiler{
		Catalog: catalog, rules: reach.Rules{Policies: catalog.Policies, Boundaries: catalog.Boundaries}, self: self,
		byNamespace: map[string][]*policy.Instance{}, was: m.sets, sets: map[string]int{}, taken: map[int]bool{},
	}
	slices.SortFunc(allocs, func(a, b *msg.AssignedAlloc) int { return strings.Compare(a.Alloc.ID, b.Alloc.ID) })
	last, known := *m, m.targets
	c.filtered = make(map[side]restriction, len(last.filtered))
	*m = memo{targets: make(map[*msg.AssignedAlloc]*target, len(allocs)), sets: c.sets, filtered: c.filtered}
	for _, a := range allocs {
		t := known[a]
		if t == nil {
			_, isOutside := reach.Outside(a.Job.Group(a.Alloc.TaskGroup))
			t = &target{reach.TargetOf(a.Alloc, a.Job), isOutside}
		}
		m.targets[a] = t
		if !t.isOutside {
			c.locals = append(c.locals, t.Target)
		}
	}
	if c.Policies == nil {
		return &c.update
	}
	if c.Peers[self] == nil { // outside of the cluster's network, it cannot tell its callers apart
		c.rules.Boundaries = nil
	}
	m.rules = c.rules
	if last.rules == c.rules {
		c.wasFiltered = last.filtered
	}
	for _, i := range c.Instances {
		c.byNamespace[i.Namespace] = append(c.byNamespace[i.Namespace], i)
		c.noteUses(i)
	}
	for _, own := range c.locals {
		c.noteUses(own.Instance)
	}
	for _, position := range c.was {
		c.taken[position] = true
	}
	routedOf := routed.finder()
	for _, own := range c.locals {
		g := plugins.Guard{ID: own.AllocID, Inbound: c.filter(own, policy.Inbound), Outbound: c.filter(own, policy.Outbound)}
		if g.Inbound != nil {
			g.Routed = routedOf(g.ID)
		}
		if g.Inbound != nil || g.Outbound != nil {
			c.update.Guards = append(c.update.Guards, g)
		}
	}
	c.update.Guards = append(c.update.Guards, c.remoteGuards()...)
	c.guardPublished()
	return &c.update
}

func (c *compiler) noteUses(i *policy.Instance) {
	for label := range i.Labels {
		if reach.IsUsesLabel(label) {
			seq.Put(&c.used, label, true)
		}
	}
}

func (c *compiler) filter(own *reach.Target, d policy.Direction) *plugins.Filter {
	found, known := c.wasFiltered[side{own, d}]
	if !known {
		policies, rules := c.rules.For(own, d)
		found = restriction{len(policies) > 0, rules}
	}
	c.filtered[side{own, d}] = found
	if !found.applies {
		return nil
	}
	f := &plugins.Filter{}
	for _, r := range found.rules {
		ports := portsOf(r)
		switch {
		case reach.IsOfLink(r) && reach.IsUsesLabel(r.Source.Labels) && !c.used[r.Source.Labels]:
		case r.Machines:
			f.Rules = append(f.Rules, plugins.FilterRule{Machines: true, Ports: ports})
		case r.Selector != nil:
			f.Rules = append(f.Rules, plugins.FilterRule{Set: c.set(r.Selector), Ports: ports})
		default:
			f.Rules = append(f.Rules, rangeRules(r)...)
		}
		if d == policy.Inbound && r.Range.IsValid() {
			if nodes := c.nodes(r); nodes != 0 {
				f.Rules = append(f.Rules, plugins.FilterRule{Set: nodes, Ports: ports})
			}
		}
	}
	return f
}

// addSet adds an address set, and returns its position.
func (c *compiler) addSet(key string, members []netip.Addr, locals []string) int {
	position := c.was[key]
	if position == 0 {
		for position = 1; c.taken[position]; {
			position++
		}
	}
	for len(c.update.Sets) < position {
		c.update.Sets, c.update.Locals = append(c.update.Sets, nil), append(c.update.Locals, nil)
	}
	slices.SortFunc(members, netip.Addr.Compare)
	c.update.Sets[position-1], c.update.Locals[position-1] = slices.Compact(members), locals
	c.sets[key], c.taken[position] = position, true
	return position
}

func portsOf(r *policy.Rule) []plugins.PortRange {
	return seq.Map(r.Ports, func(p policy.Ports) plugins.PortRange {
		return plugins.PortRange{Protocol: protocols[p.Protocol], First: p.First, Last: p.Last}
	})
}

// rangeRules converts a rule that has no selector.
func rangeRules(r *policy.Rule) []plugins.FilterRule {
	if r.Range.IsValid() {
		return []plugins.FilterRule{{Range: r.Range, Except: r.Except, Ports: portsOf(r)}}
	}
	return []plugins.FilterRule{
		{Range: netip.PrefixFrom(netip.IPv6Unspecified(), 0), Ports: portsOf(r)},
		{Range: netip.PrefixFrom(netip.IPv4Unspecified(), 0), Ports: portsOf(r)},
	}
}

// inRange reports whether a rule has a range with an address, on whichever ports.
func inRange(r *policy.Rule, addr netip.Addr) bool {
	byAddress := policy.Rule{Range: r.Range, Except: r.Except}
	return r.Range.IsValid() && byAddress.Allows(policy.End{Address: addr}, "", 0)
}

// set returns the position of the address set that holds the instances matching a selector.
func (c *compiler) set(s *policy.Selector) int {
	if n := c.sets[s.Key]; n != 0 {
		return n
	}
	candidates := c.Instances
	if s.Namespace() != policy.Any {
		candidates = c.byNamespace[s.Namespace()]
	}
	var members []netip.Addr
	for _, i := range candidates {
		if s.Matches(i) {
			members = append(members, c.addresses(i)...)
		}
	}
	var locals []string
	for _, own := range c.locals {
		if !s.ReadsNamespaceLabels() && s.Matches(own.Instance) { // only the catalogue's instances have those labels
			locals = append(locals, own.AllocID)
		}
	}
	return c.addSet(s.Key, members, locals)
}

// nodes returns the position of an address set for the other nodes whose addresses are in the rule's range, or 0 if there are
// none. The set holds their tunnel addresses, because connections from their host programs and node ports have those as the
// source.
func (c *compiler) nodes(r *policy.Rule) int {
	key := fmt.Sprint("nodes ", r.Range, r.Except)
	if n, known := c.sets[key]; known {
		return n
	}
	var members []netip.Addr
	for id, p := range c.Peers {
		own, _ := netip.ParseAddr(p.Address)
		if inside := p.NodeAddress(); id != c.self && inside.IsValid() && inRange(r, own) && !inRange(r, inside) {
			members = append(members, inside, inside.Prev()) // the second is the source of its errands
		}
	}
	if len(members) == 0 {
		c.sets[key] = 0
		return 0
	}
	return c.addSet(key, members, nil)
}

// addresses returns an instance's addresses as this node's rules see them. For an instance on another node's bridge only the
// alias is used, because on this node its bridge address belongs to a different instance.
func (c *compiler) addresses(i *policy.Instance) []netip.Addr {
	var out []netip.Addr
	for _, text := range i.Addresses {
		addr, _ := netip.ParseAddr(text)
		if i.NodeID != c.self {
			addr = c.Peers[i.NodeID].Reach(addr)
		}
		if addr.Is4() {
			out = append(out, addr)
		}
	}
	return out
}
