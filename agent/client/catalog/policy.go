package catalog

import (
	"maps"
	"slices"

	"github.com/steppe-project/steppe/agent/client/guard"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/policy"
)

// policyView is the part of a view that network policies need.
type policyView struct {
	index     uint64
	policies  map[string]*policy.Policy
	instances map[string]*policy.Instance

	parsed  *policy.Set // nil after a change to policies
	changed bool        // the guard has yet to be told of something
}

func newPolicyView() policyView {
	return policyView{policies: map[string]*policy.Policy{}, instances: map[string]*policy.Instance{}, changed: true}
}

func (p *policyView) apply(u *msg.CatalogUpdate) {
	if u.PolicyIndex != 0 {
		p.index = u.PolicyIndex
	}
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
	p.changed = p.changed || u.PolicyIndex != 0 || len(u.Policies)+len(u.Instances) > 0 || len(u.Peers) > 0 && len(p.policies) > 0
}

func (p *policyView) addTo(u *msg.CatalogUpdate) {
	u.PolicyIndex = p.index
	u.Instances = slices.Collect(maps.Values(p.instances))
	for key, row := range p.policies {
		u.Policies = append(u.Policies, &msg.CatalogPolicy{Key: key, Policy: row})
	}
}

// guarded returns a new catalogue for the node's guard, or nil if the last one still holds.
func (v *view) guarded() *guard.Catalog {
	p := &v.policy
	if !p.changed {
		return nil
	}
	p.changed = false
	if len(p.policies) == 0 {
		return &guard.Catalog{Index: p.index}
	}
	if p.parsed == nil {
		var all []*policy.Policy
		for _, key := range slices.Sorted(maps.Keys(p.policies)) {
			all = append(all, p.policies[key])
		}
		p.parsed = policy.NewSet(slices.Values(all))
	}
	return &guard.Catalog{Index: p.index, Policies: p.parsed, Instances: slices.Collect(maps.Values(p.instances)), Peers: maps.Clone(v.mesh.peers)}
}
