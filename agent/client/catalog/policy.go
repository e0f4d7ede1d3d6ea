package catalog

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/client/netpolicy"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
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
	// routed lists the ports that were last passed to netpolicy.Guard. registered is set if an endpoint has changed since then.
	routed     []netpolicy.Routed
	registered bool
}

func newPolicyView() policyView {
	return policyView{policies: map[string]*policy.Policy{}, instances: map[string]*policy.Instance{}, changed: true}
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
	p.registered = p.registered || len(u.Endpoints) > 0
	p.changed = p.changed || u.PolicyIndex != 0 || len(u.Policies)+len(u.Instances) > 0 || p.filters() && len(u.Peers)+len(u.Routes)+len(u.Nodes) > 0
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
	if !p.changed && !p.registered {
		return nil
	}
	var routed []netpolicy.Routed
	if p.filters() {
		routed = v.routedPorts()
	}
	same := !p.changed && slices.Equal(routed, p.routed)
	p.changed, p.registered = false, false
	p.routed = routed
	if same {
		return nil
	}
	if !p.filters() {
		return &netpolicy.Catalog{Index: p.index, Boundaries: p.boundaries}
	}
	if p.parsed == nil {
		all := seq.Map(seq.SortedKeys(p.policies), func(key string) *policy.Policy { return p.policies[key] })
		p.parsed = policy.NewSet(slices.Values(all))
	}
	return &netpolicy.Catalog{Index: p.index, Boundaries: p.boundaries, Policies: p.parsed, Instances: slices.Collect(maps.Values(p.instances)),
		Peers: maps.Clone(v.mesh.peers), Members: maps.Clone(v.members), Routed: routed}
}

// routedPorts lists the ports on this node that are targets of routes, including those of instances that are not ready.
func (v *view) routedPorts() (routed []netpolicy.Routed) {
	add := func(namespace, name string, serves func(*msg.CatalogEndpoint) bool) {
		s := v.services[plugins.ServiceName{Namespace: namespace, Name: name}]
		if s == nil {
			return
		}
		for _, e := range s.endpoints {
			if e.NodeID != v.self || !serves(e) {
				continue
			}
			if local, _ := netip.ParseAddrPort(e.Route.Local); local.Port() != 0 {
				routed = append(routed, netpolicy.Routed{EndpointID: e.ID, Port: local.Port()})
			}
		}
	}
	for _, entry := range v.ingress.entries {
		for _, name := range entry.Services() {
			add(entry.Namespace, name, func(e *msg.CatalogEndpoint) bool { return entry.Selects(e.ID, e.JobID) })
		}
		if auth := entry.Route.ForwardAuth; auth != nil {
			name, port := auth.Service()
			add(entry.Namespace, name, func(e *msg.CatalogEndpoint) bool { return port == "" || port == strconv.Itoa(e.Route.VirtualPort) })
		}
	}
	slices.SortFunc(routed, func(a, b netpolicy.Routed) int { return strings.Compare(a.EndpointID, b.EndpointID) })
	return slices.Compact(routed)
}
