package catalog

import (
	"cmp"
	"maps"
	"reflect"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/tenancy"
)

// demand tracks which information about instances the network policies need.
type demand struct {
	policies int
	// How many policies read each label of instances, and of namespaces.
	labels, namespaceLabels map[string]int
}

func demandOf(snap *state.Snapshot) *demand {
	d := &demand{labels: map[string]int{}, namespaceLabels: map[string]int{}}
	for p := range snap.NetworkPolicies(state.Range{}) {
		d.count(p, 1)
	}
	return d
}

// count adds a policy to the counters (by = 1) or removes it (by = -1). The policy may be nil. It reports whether the needed
// information has changed.
func (d *demand) count(p *policy.Policy, by int) (changed bool) {
	if p == nil {
		return false
	}
	changed = d.policies == 0 || d.policies+by == 0
	d.policies += by
	add := func(counts map[string]int, keys map[string]bool) {
		for key := range keys {
			changed = changed || counts[key] == 0 || counts[key]+by == 0
			counts[key] += by
		}
	}
	set := policy.NewSet(slices.Values([]*policy.Policy{p}))
	add(d.labels, set.LabelKeys)
	add(d.namespaceLabels, set.NamespaceLabelKeys)
	return changed
}

// follow applies state changes, and reports whether the instance data already sent is still valid. It checks each change
// separately, because a follower may have received the full catalogue between two changes that cancel out.
func (d *demand) follow(changes []state.Change) bool {
	for i := range changes {
		switch c := &changes[i]; c.Table {
		case state.TableNetworkPolicies:
			before, after := state.Rows[policy.Policy](c)
			if d.count(after, 1) || d.count(before, -1) {
				return false
			}
		case state.TableNamespaces:
			before, after := state.Rows[tenancy.Namespace](c)
			if !maps.Equal(d.labelsOf(before), d.labelsOf(after)) || boundaryOf(before) != boundaryOf(after) {
				return false
			}
		}
	}
	return true
}

func (d *demand) labelsOf(n *tenancy.Namespace) map[string]string {
	if n == nil {
		return nil
	}
	return policy.Keep(func(key string) bool { return d.namespaceLabels[key] > 0 }, n.Meta)
}

// policies adds all network policies, and the instances if nodes need them.
func (b *builder) policies() {
	index := b.snap.PolicyIndex()
	for p := range b.snap.NetworkPolicies(state.Range{}) {
		b.policy(index, nil, p)
	}
	if !b.snap.FiltersInstances() {
		return
	}
	for a := range b.snap.Allocs(state.Range{}) {
		b.instance(nil, a)
	}
}

func (b *builder) policy(index uint64, before, after *policy.Policy) {
	row := &msg.CatalogPolicy{Key: cmp.Or(after, before).Key(), Policy: after}
	u := b.part()
	u.PolicyIndex = index
	u.Policies = append(u.Policies, row)
	b.extra += row.Msgsize() / bytesPerRow
}

func (b *builder) instance(before, after *model.Allocation) {
	was, is := addressesOf(before), addressesOf(after)
	if slices.Equal(was, is) && (len(is) == 0 || before.Job == after.Job && before.Pod == after.Pod && sameRoutes(before, after)) {
		return
	}
	row := &policy.Instance{AllocID: cmp.Or(after, before).ID}
	if len(is) > 0 {
		row = b.describe(after)
	}
	if len(was) > 0 && reflect.DeepEqual(row, b.describe(before)) {
		return
	}
	u := b.part()
	u.Instances = append(u.Instances, row)
	b.extra += row.Msgsize() / bytesPerRow
}

func sameRoutes(a, b *model.Allocation) bool {
	return slices.EqualFunc(a.Services, b.Services, func(a, b *model.AllocService) bool { return a.Route == b.Route })
}

// addressesOf returns the addresses at which rules match an allocation, which may be nil.
func addressesOf(a *model.Allocation) []string {
	if a == nil || a.Job == nil || a.ClientTerminal() {
		return nil
	}
	return a.NetworkStatus.OwnAddresses()
}

func (b *builder) describe(a *model.Allocation) *policy.Instance {
	i := reach.Instance(a, a.Job, func(key string) bool { return b.demand.labels[key] > 0 })
	i.NamespaceLabels = b.demand.labelsOf(b.snap.Namespace(a.Namespace))
	for _, p := range reach.Ports(a, a.Job) {
		if p.Asks == reach.Cluster || p.Asks == reach.Network {
			i.Private = append(i.Private, policy.PortPair{Host: uint16(p.Host), Inside: uint16(p.Inside)})
		}
	}
	return i
}
