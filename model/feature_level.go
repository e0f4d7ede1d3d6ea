// This file says which feature level a job needs: who proposes one asks before, and
// apply refuses it on all servers alike. It is part of the model: pure rules.
//
// Invariant: a job that asks for nothing new needs feature.Base.
//
// Example:
//
//	if FeatureLevel(job) > snap.FeatureLevel() { /* not before all servers understand it */ }

package model

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/model/feature"
)

// FeatureLevel is the level that came with all that a job asks for: Base for most.
func (j *Job) FeatureLevel() feature.Level {
	switch {
	case j == nil:
		return feature.Base
	case slices.ContainsFunc(j.TaskGroups, asksNetwork):
		return feature.Networks
	case slices.ContainsFunc(j.TaskGroups, asksNUMA):
		return feature.NUMA
	case j.Type == JobTypeSystem && j.NeedsDeployment():
		return feature.SystemDeployments
	case j.DisruptionBudget != nil || slices.ContainsFunc(j.TaskGroups, func(g *TaskGroup) bool { return g != nil && g.DisruptionBudget != nil }):
		return feature.Budgets
	case j.UsesDisconnect():
		return feature.Unknown
	case slices.ContainsFunc(j.TaskGroups, asksDevices):
		return feature.Devices
	case slices.ContainsFunc(j.TaskGroups, func(g *TaskGroup) bool {
		return g != nil && (g.Gang != nil || g.MaxRunDuration > 0)
	}):
		return feature.Gangs
	case j.HasStatefulGroup():
		return feature.Stateful
	case j.HasDependencies():
		return feature.Dependencies
	case j.NeedsDeployment():
		return feature.Deployments
	case j.IsTemplate():
		return feature.Launches
	}
	return feature.Base
}

// asksNetwork tells whether a group, or a task of it, asks for more than ports of the
// machine's networks.
func asksNetwork(g *TaskGroup) bool {
	if g == nil {
		return false
	}
	return slices.ContainsFunc(g.Networks, func(n *NetworkResource) bool {
		return n != nil && (n.Isolated() || n.Hostname != "" || n.DNS != nil)
	}) || slices.ContainsFunc(g.Tasks, func(t *Task) bool { return t != nil && t.Resources != nil && len(t.Resources.Networks) > 0 })
}

// asksNUMA tells whether a task of a group asks on which memory node its cores are.
func asksNUMA(g *TaskGroup) bool {
	return g != nil && slices.ContainsFunc(g.Tasks, func(t *Task) bool {
		return t != nil && t.Resources != nil && t.Resources.NUMA != nil && cmp.Or(t.Resources.NUMA.Affinity, NUMANone) != NUMANone
	})
}

// asksDevices tells whether a task of a group asks for devices: older servers would place
// it without.
func asksDevices(g *TaskGroup) bool {
	return g != nil && slices.ContainsFunc(g.Tasks, func(t *Task) bool {
		return t != nil && t.Resources != nil && len(t.Resources.Devices) > 0
	})
}

// FeatureLevel is SystemDeployments for a plan that names an instance whose version others run, Unknown for a plan that makes something unknown, Gangs for a plan that places a gang, Preemption for one that has others give
// way, and Deployments for one that brings one, or old versions beside the new one.
func (p *Plan) FeatureLevel() feature.Level {
	switch {
	case p == nil:
		return feature.Base
	case slices.ContainsFunc(p.Groups, func(g *PlanGroup) bool { return g != nil && g.Like != "" }):
		return feature.SystemDeployments
	case p.MarksUnknown():
		return feature.Unknown
	case slices.ContainsFunc(p.Groups, func(g *PlanGroup) bool { return g != nil && g.Together }):
		return feature.Gangs
	case slices.ContainsFunc(p.Stops, func(s *PlanStop) bool { return s != nil && s.PreemptedBy != "" }):
		return feature.Preemption
	case p.UsesDeployment():
		return feature.Deployments
	}
	return feature.Base
}

// FeatureLevel is Seats with what older leaders would not act on.
func (c *AutopilotConfiguration) FeatureLevel() feature.Level {
	if c != nil && (c.EnableRedundancyZones || c.EnableCustomUpgrades) {
		return feature.Seats
	}
	return feature.Base
}

// FeatureLevel is Rebalancing once that was set.
func (c *SchedulerConfiguration) FeatureLevel() feature.Level {
	if c != nil && c.NodeLimitForFeasibilityChecks != 0 {
		return feature.Counts
	}
	if c != nil && c.Rebalance != nil {
		return feature.Rebalancing
	}
	return feature.Base
}

// FeatureLevel is Rebalancing for one that says whether an allocation has to move.
func (t *DesiredTransition) FeatureLevel() feature.Level {
	if t.Rebalance != nil {
		return feature.Rebalancing
	}
	return feature.Base
}
