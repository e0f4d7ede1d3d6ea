package state

import (
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/reach"
)

// Boundaries returns what keeps namespaces and projects apart. It is nil until the upgrade has written which namespaces stay open.
func (s *Snapshot) Boundaries() *reach.Boundaries {
	if s.FeatureLevel() < feature.Newest {
		return nil
	}
	return reach.BoundariesOf(s.Namespaces(Range{}), s.MeshConfig().InUse())
}

// FiltersInstances reports whether a policy or a boundary is enforced, for which nodes must know all instances.
func (s *Snapshot) FiltersInstances() bool {
	return s.HasNetworkPolicies() || s.FeatureLevel() >= feature.Newest && s.MeshConfig().InUse()
}

// PolicyIndex returns the index at which the policies last changed, or the boundaries began.
func (s *Snapshot) PolicyIndex() uint64 {
	index := s.TableIndex(TableNetworkPolicies)
	if s.FeatureLevel() >= feature.Newest {
		index = max(index, s.Feature().ModifyIndex)
	}
	return index
}
