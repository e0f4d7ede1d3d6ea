// Package level says which feature level a job needs: who proposes one asks before, and
// apply refuses it on all servers alike. It is part of the model: pure rules.
//
// Invariant: a job that asks for nothing new needs feature.Base.
//
// Example:
//
//	if level.Of(job) > snap.FeatureLevel() { /* not before all servers understand it */ }
package level

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/cores"
	"github.com/steppe-project/steppe/model/deploy"
	"github.com/steppe-project/steppe/model/disconnect"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/launch"
	"github.com/steppe-project/steppe/model/precedence"
	"github.com/steppe-project/steppe/model/stateful"
)

// Of is the level that came with all that a job asks for: Base for most.
func Of(j *model.Job) feature.Level {
	switch {
	case j == nil:
		return feature.Base
	case slices.ContainsFunc(j.TaskGroups, asksNetwork):
		return feature.Networks
	case slices.ContainsFunc(j.TaskGroups, asksNUMA):
		return feature.NUMA
	case j.Type == model.JobTypeSystem && deploy.Needed(j):
		return feature.SystemDeployments
	case j.DisruptionBudget != nil || slices.ContainsFunc(j.TaskGroups, func(g *model.TaskGroup) bool { return g != nil && g.DisruptionBudget != nil }):
		return feature.Budgets
	case disconnect.Asks(j):
		return feature.Unknown
	case slices.ContainsFunc(j.TaskGroups, asksDevices):
		return feature.Devices
	case slices.ContainsFunc(j.TaskGroups, func(g *model.TaskGroup) bool {
		return g != nil && (g.Gang != nil || g.MaxRunDuration > 0)
	}):
		return feature.Gangs
	case stateful.Any(j):
		return feature.Stateful
	case precedence.Uses(j):
		return feature.Dependencies
	case deploy.Needed(j):
		return feature.Deployments
	case launch.IsTemplate(j):
		return feature.Launches
	}
	return feature.Base
}

// asksNetwork tells whether a group, or a task of it, asks for more than ports of the
// machine's networks.
func asksNetwork(g *model.TaskGroup) bool {
	if g == nil {
		return false
	}
	return slices.ContainsFunc(g.Networks, func(n *model.NetworkResource) bool {
		return n != nil && (n.Isolated() || n.Hostname != "" || n.DNS != nil)
	}) || slices.ContainsFunc(g.Tasks, func(t *model.Task) bool { return t != nil && t.Resources != nil && len(t.Resources.Networks) > 0 })
}

// asksNUMA tells whether a task of a group asks on which memory node its cores are.
func asksNUMA(g *model.TaskGroup) bool {
	return g != nil && slices.ContainsFunc(g.Tasks, func(t *model.Task) bool {
		return t != nil && t.Resources != nil && t.Resources.NUMA != nil && cmp.Or(t.Resources.NUMA.Affinity, cores.None) != cores.None
	})
}

// asksDevices tells whether a task of a group asks for devices: older servers would place
// it without.
func asksDevices(g *model.TaskGroup) bool {
	return g != nil && slices.ContainsFunc(g.Tasks, func(t *model.Task) bool {
		return t != nil && t.Resources != nil && len(t.Resources.Devices) > 0
	})
}

// OfPlan is SystemDeployments for a plan that names an instance whose version others run, Unknown for a plan that makes something unknown, Gangs for a plan that places a gang, Preemption for one that has others give
// way, and Deployments for one that brings one, or old versions beside the new one.
func OfPlan(p *model.Plan) feature.Level {
	switch {
	case p == nil:
		return feature.Base
	case slices.ContainsFunc(p.Groups, func(g *model.PlanGroup) bool { return g != nil && g.Like != "" }):
		return feature.SystemDeployments
	case disconnect.InPlan(p):
		return feature.Unknown
	case slices.ContainsFunc(p.Groups, func(g *model.PlanGroup) bool { return g != nil && g.Together }):
		return feature.Gangs
	case slices.ContainsFunc(p.Stops, func(s *model.PlanStop) bool { return s != nil && s.PreemptedBy != "" }):
		return feature.Preemption
	case deploy.InPlan(p):
		return feature.Deployments
	}
	return feature.Base
}

// OfAutopilot is Seats with what older leaders would not act on.
func OfAutopilot(c *model.AutopilotConfiguration) feature.Level {
	if c != nil && (c.EnableRedundancyZones || c.EnableCustomUpgrades) {
		return feature.Seats
	}
	return feature.Base
}

// OfScheduler is Rebalancing once that was set.
func OfScheduler(c *model.SchedulerConfiguration) feature.Level {
	if c != nil && c.NodeLimitForFeasibilityChecks != 0 {
		return feature.Counts
	}
	if c != nil && c.Rebalance != nil {
		return feature.Rebalancing
	}
	return feature.Base
}

// OfTransition is Rebalancing for one that says whether an allocation has to move.
func OfTransition(t *model.DesiredTransition) feature.Level {
	if t.Rebalance != nil {
		return feature.Rebalancing
	}
	return feature.Base
}
