package state

import (
	"iter"

	"github.com/steppe-project/steppe/model/policy"
)

// TableNetworkPolicies holds the network policies, with those that are derived from groups and namespaces.
const TableNetworkPolicies Table = "network_policies"

var networkPolicySchema = declare(namespaced(TableNetworkPolicies, 72, func(p *policy.Policy) (string, string) {
	return p.Namespace, p.Name
}).called("network policy").counted())

// NetworkPolicy returns a network policy, or nil.
func (s *Snapshot) NetworkPolicy(namespace, name string) *policy.Policy {
	return networkPolicySchema.getIn(s, namespace, name)
}

// NetworkPolicies yields network policies by namespace and name.
func (s *Snapshot) NetworkPolicies(r Range) iter.Seq[*policy.Policy] {
	return scanNamespaced(networkPolicySchema.tree(s, byKey), func(p *policy.Policy) (string, string) { return p.Namespace, p.Name }, r)
}

// HasNetworkPolicies reports whether there is any network policy.
func (s *Snapshot) HasNetworkPolicies() bool { return networkPolicySchema.tree(s, byKey).Size() > 0 }
