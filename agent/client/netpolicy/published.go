package netpolicy

import (
	"crypto/sha256"
	"fmt"
	"iter"
	"net/netip"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/plugins"
)

// guardPublished deals with the ports at which other nodes lead to guarded instances. A container's connection would leave with the
// address of its machine, which a closed namespace admits and other rules refuse. So it takes a shortcut through the tunnel. Where
// there is none, as for IPv6, this node refuses the containers of other namespaces itself.
func (c *compiler) guardPublished() {
	rules := reach.Rules{Policies: c.Policies, Boundaries: c.Boundaries}
	present := map[string]bool{}
	for _, own := range c.locals {
		present[own.Namespace] = true
	}
	taken := map[netip.AddrPort]bool{} // an instance that has ended may still be listed with the port of a new one
	byNamespace := map[string][]netip.AddrPort{}
	machines := c.machineAddresses()
	for _, i := range c.Instances {
		if i.NodeID == c.self || len(i.Private) == 0 {
			continue
		}
		namespace := i.Namespace
		if !present[namespace] { // all that have no caller here share one guard
			namespace = ""
		}
		addresses := c.addresses(i)
		isDirect := len(addresses) == 1 && c.rules.TakesShortcut(i)
		for at, inside := range publishedAt(i, machines[i.NodeID]) {
			switch {
			case taken[at]:
			case isDirect && at.Addr().Is4():
				taken[at] = true
				c.update.Shortcuts = append(c.update.Shortcuts, plugins.Shortcut{From: at, To: netip.AddrPortFrom(addresses[0], inside)})
			case rules.AdmitsMachines(i):
				taken[at] = true
				byNamespace[namespace] = append(byNamespace[namespace], at)
			}
		}
	}
	slices.SortFunc(c.update.Shortcuts, func(a, b plugins.Shortcut) int { return a.From.Compare(b.From) })
	for _, namespace := range seq.SortedKeys(byNamespace) {
		slices.SortFunc(byNamespace[namespace], netip.AddrPort.Compare)
		id := fmt.Sprintf("ports-%.8x", sha256.Sum256([]byte(namespace)))
		c.update.Guards = append(c.update.Guards, plugins.Guard{ID: id, Published: byNamespace[namespace], Inbound: c.callersOf(namespace)})
	}
}

// machineAddresses returns the addresses at which this node reaches each other one.
func (c *compiler) machineAddresses() map[string][]netip.Addr {
	all := map[string][]netip.Addr{}
	for id, texts := range c.Members {
		for _, text := range texts {
			address, _ := netip.ParseAddr(text)
			if address.IsGlobalUnicast() && !slices.Contains(c.Members[c.self], text) { // machines behind two routers may share an address
				all[id] = append(all[id], address)
			}
		}
	}
	return all
}

// publishedAt yields an instance's private ports at the addresses of its node, each with the port inside.
func publishedAt(i *policy.Instance, addresses []netip.Addr) iter.Seq2[netip.AddrPort, uint16] {
	return func(yield func(netip.AddrPort, uint16) bool) {
		for _, address := range addresses {
			for _, port := range i.Private {
				if !yield(netip.AddrPortFrom(address, port.Host), port.Inside) {
					return
				}
			}
		}
	}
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
