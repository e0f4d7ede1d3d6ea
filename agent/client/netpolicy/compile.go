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
	"github.com/steppe-project/steppe/plugins"
)

var protocols = map[string]uint8{policy.TCP: unix.IPPROTO_TCP, policy.UDP: unix.IPPROTO_UDP, policy.SCTP: unix.IPPROTO_SCTP}

// compiler builds one policy update for the network plugin.
type compiler struct {
	*Catalog
	self   string
	update plugins.PolicyUpdate
	sets   map[string]int // positions of the address sets, by selector key
}

// compile returns the filters of a node's allocations.
func compile(catalog *Catalog, self string, allocs []*msg.AssignedAlloc, routed routedPorts) *plugins.PolicyUpdate {
	c := compiler{Catalog: catalog, self: self, sets: map[string]int{}}
	if c.Policies == nil {
		return &c.update
	}
	slices.SortFunc(allocs, func(a, b *msg.AssignedAlloc) int { return strings.Compare(a.Alloc.ID, b.Alloc.ID) })
	for _, a := range allocs {
		own := policy.InstanceOf(a.Alloc, a.Job, func(string) bool { return true })
		g := plugins.Guard{ID: a.Alloc.ID, Inbound: c.filter(own, policy.Inbound), Outbound: c.filter(own, policy.Outbound)}
		if g.Inbound != nil {
			g.Routed = routed.of(g.ID)
		}
		if g.Inbound != nil || g.Outbound != nil {
			c.update.Guards = append(c.update.Guards, g)
		}
	}
	c.update.Guards = append(c.update.Guards, c.remoteGuards()...)
	return &c.update
}

func (c *compiler) filter(own *policy.Instance, d policy.Direction) *plugins.Filter {
	policies, rules := c.Policies.For(own, d)
	if len(policies) == 0 {
		return nil
	}
	f := &plugins.Filter{}
	for _, r := range rules {
		ports := portsOf(r)
		if r.Selector != nil {
			f.Rules = append(f.Rules, plugins.FilterRule{Set: c.set(r.Selector), Ports: ports})
			continue
		}
		f.Rules = append(f.Rules, rangeRules(r)...)
		if d == policy.Inbound && r.Range.IsValid() {
			if nodes := c.nodes(r); nodes != 0 {
				f.Rules = append(f.Rules, plugins.FilterRule{Set: nodes, Ports: ports})
			}
		}
	}
	return f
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
	var members []netip.Addr
	for _, i := range c.Instances {
		if s.Matches(i) {
			members = append(members, c.addresses(i)...)
		}
	}
	slices.SortFunc(members, netip.Addr.Compare)
	c.update.Sets = append(c.update.Sets, slices.Compact(members))
	c.sets[s.Key] = len(c.update.Sets)
	return len(c.update.Sets)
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
			members = append(members, inside)
		}
	}
	c.sets[key] = 0
	if len(members) > 0 {
		slices.SortFunc(members, netip.Addr.Compare)
		c.update.Sets = append(c.update.Sets, members)
		c.sets[key] = len(c.update.Sets)
	}
	return c.sets[key]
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
