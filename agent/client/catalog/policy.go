package catalog

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/agent/client/netpolicy"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/plugins"
)

// policyView is the part of the node's service catalogue that network policies need.
type policyView struct {
	index      uint64
	boundaries *reach.Boundaries
	policies   map[string]*policy.Policy
	instances  map[string]*policy.Instance

	parsed  *policy.Set // nil after a change to policies
	changed bool        // there are changes that netpolicy.Guard has not received
	// routed has the ports on this node that are targets of routes, including those of instances that are not ready.
	routed map[plugins.ServiceName][]netpolicy.Routed
}

func newPolicyView() policyView {
	return policyView{
		policies: map[string]*policy.Policy{}, instances: map[string]*policy.Instance{}, changed: true,
		routed: map[plugins.ServiceName][]netpolicy.Routed{},
	}
}

func (p *policyView) apply(u *msg.CatalogUpdate) {
	p.index, p.boundaries = max(p.index, u.PolicyIndex), cmp.Or(u.Boundaries, p.boundaries)
	for _, row := range u.Policies {
		p.parsed = nil
		p.policies[row.Key] = row.Policy
		if row.Policy == nil {
			delete(p.policies, row.Key)
		}
	}
	for _, i := range u.Instances {
		p.instances[i.AllocID] = i
		if len(i.Addresses) == 0 {
			delete(p.instances, i.AllocID)
		}
	}
	p.changed = p.changed || u.PolicyIndex != 0 || len(u.Policies)+len(u.Instances) > 0 || p.filters() && len(u.Peers)+len(u.Nodes) > 0
}

// filters reports whether any instance may have rules.
func (p *policyView) filters() bool { return len(p.policies) > 0 || p.boundaries.Closes() }

func (p *policyView) addTo(u *msg.CatalogUpdate) {
	u.PolicyIndex, u.Boundaries = p.index, p.boundaries
	u.Instances = slices.Collect(maps.Values(p.instances))
	for key, row := range p.policies {
		u.Policies = append(u.Policies, &msg.CatalogPolicy{Key: key, Policy: row})
	}
}

// guarded returns a new catalogue for the node's netpolicy.Guard, or nil if nothing has changed.
func (v *view) guarded() *netpolicy.Catalog {
	p := &v.policy
	if !p.changed {
		return nil
	}
	p.changed = false
	if !p.filters() {
		return &netpolicy.Catalog{Index: p.index, Boundaries: p.boundaries}
	}
	if p.parsed == nil {
		all := seq.Map(seq.SortedKeys(p.policies), func(key string) *policy.Policy { return p.policies[key] })
		p.parsed = policy.NewSet(slices.Values(all))
	}
	return &netpolicy.Catalog{Index: p.index, Boundaries: p.boundaries, Policies: p.parsed, Instances: slices.Collect(maps.Values(p.instances)),
		Peers: maps.Clone(v.mesh.peers), Members: maps.Clone(v.members),
		Routed: slices.Concat(slices.Collect(maps.Values(p.routed))...)}
}

// followRoutedPorts updates the ports of a service in policyView.routed.
func (v *view) followRoutedPorts(name plugins.ServiceName) {
	var routed []netpolicy.Routed
	endpoints := cmp.Or(v.services[name], &service{}).endpoints
	for _, id := range seq.SortedKeys(endpoints) {
		e := endpoints[id]
		local, _ := netip.ParseAddrPort(e.Route.Local)
		isTarget := func(entry *routing.Entry) bool { return leadsTo(entry, e) }
		if e.NodeID == v.self && local.Port() != 0 && slices.ContainsFunc(v.ingress.leadingTo[name], isTarget) {
			routed = append(routed, netpolicy.Routed{EndpointID: e.ID, Port: local.Port()})
		}
	}
	p := &v.policy
	p.changed = p.changed || p.filters() && !slices.Equal(routed, p.routed[name])
	p.routed[name] = routed
	if len(routed) == 0 {
		delete(p.routed, name)
	}
}

// leadsTo reports whether a route sends requests or forward authentication to an endpoint of its own namespace.
func leadsTo(entry *routing.Entry, e *msg.CatalogEndpoint) bool {
	if entry.Namespace != e.Namespace {
		return false
	}
	if auth := entry.Route.ForwardAuth; auth != nil {
		if name, port := auth.Service(); name == e.Name && (port == "" || port == strconv.Itoa(e.Route.VirtualPort)) {
			return true
		}
	}
	return slices.Contains(entry.Services(), e.Name) && entry.Selects(e.ID, e.JobID)
}
