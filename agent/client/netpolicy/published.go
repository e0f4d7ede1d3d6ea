package netpolicy

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/plugins"
)

// publishedGuards returns the guards of the ports at which other nodes lead to the instances of closed namespaces. Those admit
// the cluster's machines. A container's connection leaves with the address of its machine, so only this node can refuse it.
func (c *compiler) publishedGuards() (guards []plugins.Guard) {
	rules := reach.Rules{Policies: c.Policies, Boundaries: c.Boundaries}
	present := map[string]bool{}
	for _, own := range c.locals {
		present[own.Namespace] = true
	}
	taken := map[netip.AddrPort]bool{} // an instance that has ended may still be listed with the port of a new one
	byNamespace := map[string][]netip.AddrPort{}
	for _, namespace := range seq.SortedKeys(c.byNamespace) {
		key := namespace
		if !present[namespace] { // all that have no caller here share one guard
			key = ""
		}
		for _, i := range c.byNamespace[namespace] {
			if i.NodeID == c.self || len(i.Private) == 0 || !rules.AdmitsMachines(i) {
				continue
			}
			for _, at := range c.publishedAt(i) {
				if !taken[at] {
					byNamespace[key], taken[at] = append(byNamespace[key], at), true
				}
			}
		}
	}
	for _, namespace := range seq.SortedKeys(byNamespace) {
		slices.SortFunc(byNamespace[namespace], netip.AddrPort.Compare)
		id := fmt.Sprintf("ports-%.8x", sha256.Sum256([]byte(namespace)))
		guards = append(guards, plugins.Guard{ID: id, Published: byNamespace[namespace], Inbound: c.callersOf(namespace)})
	}
	return guards
}

// publishedAt returns an instance's private ports at all addresses of its node.
func (c *compiler) publishedAt(i *policy.Instance) (all []netip.AddrPort) {
	for _, text := range c.Members[i.NodeID] {
		address, _ := netip.ParseAddr(text)
		if !address.IsGlobalUnicast() {
			continue
		}
		for _, port := range i.Private {
			all = append(all, netip.AddrPortFrom(address, port))
		}
	}
	return all
}

// callersOf returns a filter that admits this node's instances of a namespace, and those that reach all namespaces.
func (c *compiler) callersOf(namespace string) *plugins.Filter {
	var callers []string
	for _, own := range c.locals {
		if own.Namespace == namespace || slices.Contains(c.Boundaries.ReachAll, own.Namespace) {
			callers = append(callers, own.AllocID)
		}
	}
	return &plugins.Filter{Rules: []plugins.FilterRule{{Set: c.addSet("callers of "+namespace, nil, callers)}}}
}
