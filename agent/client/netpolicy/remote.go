package netpolicy

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/plugins"
)

// remoteGuards returns the guards of the instances on other nodes that admit this node by its address. A client of one of this
// node's node ports reaches them with that address, so only this node can tell whether their rules admit the client too.
func (c *compiler) remoteGuards() (guards []plugins.Guard) {
	self := c.Peers[c.self]
	if self == nil {
		return nil
	}
	advertised, _ := netip.ParseAddr(self.Address)
	tunnel := self.NodeAddress()
	admitsNode := func(r *policy.Rule) bool { return inRange(r, advertised) || inRange(r, tunnel) }
	concerned := c.Policies.NamespacesWith(policy.Inbound, admitsNode)
	byRules := map[string]*plugins.Guard{}
	for _, i := range c.Instances {
		if i.NodeID == c.self || !concerned[i.Namespace] {
			continue
		}
		_, rules := c.Policies.For(i, policy.Inbound)
		addresses := c.addresses(i)
		if len(addresses) == 0 || !slices.ContainsFunc(rules, admitsNode) {
			continue
		}
		f := &plugins.Filter{}
		for _, r := range rules {
			if r.Selector == nil {
				f.Rules = append(f.Rules, rangeRules(r)...)
			}
		}
		key := fmt.Sprint(f.Rules)
		if byRules[key] == nil {
			byRules[key] = &plugins.Guard{Inbound: f}
		}
		byRules[key].Remote = append(byRules[key].Remote, addresses...)
	}
	taken := map[netip.Addr]bool{} // an instance that has ended may still be listed with the address of a new one
	for n, key := range seq.SortedKeys(byRules) {
		g := byRules[key]
		g.ID = fmt.Sprint("remote-", n)
		slices.SortFunc(g.Remote, netip.Addr.Compare)
		g.Remote = slices.DeleteFunc(slices.Compact(g.Remote), func(addr netip.Addr) bool { return taken[addr] })
		for _, addr := range g.Remote {
			taken[addr] = true
		}
		if len(g.Remote) > 0 {
			guards = append(guards, *g)
		}
	}
	return guards
}
