package model

import (
	"cmp"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// FeatureLevel returns the lowest feature level that supports the job: feature.Base for most. The
// leader checks it before proposing, and every server checks it again in apply.
func (j *Job) FeatureLevel() feature.Level {
	switch {
	case j == nil:
		return feature.Base
	case slices.ContainsFunc(j.TaskGroups, asksDockerBehaviour), slices.ContainsFunc(j.TaskGroups, (*TaskGroup).LimitsCPU),
		slices.ContainsFunc(j.TaskGroups, limitsThroughput), slices.ContainsFunc(j.TaskGroups, (*TaskGroup).IsEnvSource):
		return feature.Stacks
	case slices.ContainsFunc(j.TaskGroups, asksNewerPodFeatures), j.Update != nil && j.Update.OnDelete, j.hasAlternatives(), j.HasLogin():
		return feature.Postgres
	case slices.ContainsFunc(j.Settings, (*Setting).needsAppRecords):
		return feature.AppRecords
	case j.Multiregion != nil, slices.ContainsFunc(j.TaskGroups, (*TaskGroup).HasFailover):
		return feature.Regions
	case slices.ContainsFunc(j.TaskGroups, asksOtherRuntime):
		return feature.Runtimes
	case slices.ContainsFunc(j.TaskGroups, asksRoles), slices.ContainsFunc(j.TaskGroups, asksPodScheduling), slices.ContainsFunc(j.TaskGroups, asksPodFeatures):
		return feature.Operators
	case len(j.Settings) > 0, j.ActsFor != nil, j.Update != nil && j.Update.Order != "",
		slices.ContainsFunc(j.TaskGroups, func(g *TaskGroup) bool { return g.Order() != "" }):
		return feature.Apps
	case slices.ContainsFunc(j.TaskGroups, asksCompressionOrCORS):
		return feature.Sharing
	}
	return j.earlyFeatureLevel()
}

// earlyFeatureLevel is FeatureLevel for the levels up to Keeping.
func (j *Job) earlyFeatureLevel() feature.Level {
	switch {
	case slices.ContainsFunc(j.TaskGroups, asksPluginSettings):
		return feature.Keeping
	case slices.ContainsFunc(j.TaskGroups, asksServiceAccount):
		return feature.Objects
	case slices.ContainsFunc(j.TaskGroups, asksNetworkPolicy):
		return feature.Policies
	case slices.ContainsFunc(j.TaskGroups, asksCopies):
		return feature.Copies
	case slices.ContainsFunc(j.TaskGroups, asksAutoscaling):
		return feature.Autoscaling
	case slices.ContainsFunc(j.TaskGroups, asksCSI):
		return feature.CSI
	case slices.ContainsFunc(j.TaskGroups, asksNamedNetwork), slices.ContainsFunc(j.TaskGroups, asksTaskExtensions):
		return feature.Extensions
	case slices.ContainsFunc(j.TaskGroups, (*TaskGroup).HasRoutes):
		return feature.Ingress
	case slices.ContainsFunc(j.TaskGroups, asksVolumes):
		return feature.Volumes
	case slices.ContainsFunc(j.TaskGroups, asksFiles):
		return feature.Variables
	case slices.ContainsFunc(j.TaskGroups, asksIdentity):
		return feature.Access
	case slices.ContainsFunc(j.TaskGroups, asksCatalog):
		return feature.Services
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

// AttrLevel is the newest feature level that a node's agent understands. Agents of 0.1.0 have none.
const AttrLevel = "steppe.feature_level"

// NodeLevel returns the lowest AttrLevel that an agent needs to run the group correctly, or 0 if any agent can. A CPU limit
// does not count, because files that have long had one would lose their nodes.
func (g *TaskGroup) NodeLevel() feature.Level {
	switch {
	case limitsThroughput(g), g.IsEnvSource():
		return feature.Stacks
	case g.ReadinessGates() != nil:
		return feature.Postgres
	case g.BindsLate(), asksRoles(g), asksPodFeatures(g):
		return feature.Operators
	case asksServiceAccount(g):
		return feature.Objects
	case asksNetworkPolicy(g):
		return feature.Policies
	case asksCopies(g):
		return feature.Copies
	case asksScraping(g):
		return feature.Autoscaling
	case asksCSI(g):
		return feature.CSI
	case asksVolumes(g):
		return feature.Volumes
	case asksFiles(g):
		return feature.Variables
	case asksIdentity(g):
		return feature.Access
	}
	return 0
}

// FeatureLevel returns the lowest feature level that supports the route.
func (r *Route) FeatureLevel() feature.Level {
	if r != nil && (r.Compress || r.CORS != nil) {
		return feature.Sharing
	}
	return feature.Ingress
}

// HasLogin reports whether a route of the job serves only teammates.
func (j *Job) HasLogin() bool {
	for _, g := range j.TaskGroups {
		for _, s := range g.EachService {
			if slices.ContainsFunc(s.Routes, func(r *Route) bool { return r != nil && r.Login != nil }) {
				return true
			}
		}
	}
	return false
}

// asksCompressionOrCORS reports whether a route of the group uses compression or CORS.
func asksCompressionOrCORS(g *TaskGroup) bool {
	return g.AnyService(func(s *Service) bool {
		return slices.ContainsFunc(s.Routes, func(r *Route) bool { return r.FeatureLevel() == feature.Sharing })
	})
}

// asksTaskExtensions reports whether a task of the group has a scaling or an action block.
func asksTaskExtensions(g *TaskGroup) bool {
	return g != nil && slices.ContainsFunc(g.Tasks, func(t *Task) bool { return t != nil && len(t.ScalingPolicies)+len(t.Actions) > 0 })
}

// asksFiles reports whether a task of the group has artifacts, templates or a size for secrets/.
func asksFiles(g *TaskGroup) bool {
	return g != nil && slices.ContainsFunc(g.Tasks, func(t *Task) bool {
		return t != nil && (len(t.Artifacts)+len(t.Templates) > 0 || t.Resources != nil && t.Resources.SecretsMB > 0)
	})
}

// asksIdentity reports whether a task of the group gets a workload identity token.
func asksIdentity(g *TaskGroup) bool {
	return g != nil && slices.ContainsFunc(g.Tasks, func(t *Task) bool { return len(t.ExposedIdentities()) > 0 })
}

// asksServiceAccount reports whether a task of the group gets the files of a Kubernetes service account.
func asksServiceAccount(g *TaskGroup) bool {
	return g != nil && slices.ContainsFunc(g.Tasks, func(t *Task) bool { return t != nil && t.Identity != nil && t.Identity.Kubernetes })
}

// asksRoles reports whether a task of the group names a Kubernetes service account.
func asksRoles(g *TaskGroup) bool {
	names := func(w *WorkloadIdentity) bool { return w != nil && w.ServiceAccount != "" }
	return g != nil && slices.ContainsFunc(g.Tasks, func(t *Task) bool { return t != nil && (names(t.Identity) || slices.ContainsFunc(t.Identities, names)) })
}

// asksDockerBehaviour reports whether the group uses a setting of feature level Stacks. Nearly every Compose service does, so
// NodeLevel does not demand it: on an older agent, such a service runs as it did before.
func asksDockerBehaviour(g *TaskGroup) bool {
	isLimited := func(p GroupPort) bool { return p.Protocol != "" || p.Family != "" }
	return g != nil && (g.OnSuccess != "" || g.ChecksImages() || slices.ContainsFunc(g.Ports(), isLimited))
}

func asksNewerPodFeatures(g *TaskGroup) bool {
	return asksOnDelete(g) || asksGatesOrDeadline(g) || asksClone(g)
}

func asksOnDelete(g *TaskGroup) bool {
	return g != nil && (g.Stateful != nil && g.Stateful.OnDelete || g.Update != nil && g.Update.OnDelete)
}

// asksGatesOrDeadline reports whether the group is a pod with readiness gates, or one that has a time limit although it restarts.
func asksGatesOrDeadline(g *TaskGroup) bool {
	return g.ReadinessGates() != nil || g.BindsLate() && g.MaxRunDuration > 0 && g.Update != nil
}

func asksClone(g *TaskGroup) bool {
	return g != nil && seq.Any(maps.Values(g.Volumes), func(v *VolumeRequest) bool { return v != nil && v.CloneID != "" })
}

// asksPodScheduling reports whether the group has a completion block, tolerations, pod affinities or shrink_when_healthy.
func asksPodScheduling(g *TaskGroup) bool {
	return g != nil && (g.Completion != nil || len(g.Tolerations)+len(g.PodAffinities) > 0 || g.Stateful != nil && g.Stateful.ShrinkWhenHealthy)
}

// asksCatalog reports whether a service of the group uses a setting that older servers reject or drop.
func asksCatalog(g *TaskGroup) bool {
	for _, s := range g.EachService {
		if s.Provider == ServiceProviderSteppe || slices.ContainsFunc(s.Checks, func(c *ServiceCheck) bool { return c != nil && c.Expose }) {
			return true
		}
	}
	return g.NeedsCatalog()
}

// asksNetwork reports whether a group or one of its tasks needs more networking than ports on the host's networks.
func asksNetwork(g *TaskGroup) bool {
	if g == nil {
		return false
	}
	return slices.ContainsFunc(g.Networks, func(n *NetworkResource) bool {
		return n != nil && (n.Isolated() || n.Hostname != "" || n.DNS != nil)
	}) || slices.ContainsFunc(g.Tasks, func(t *Task) bool { return t != nil && t.Resources != nil && len(t.Resources.Networks) > 0 })
}

// asksNUMA reports whether a task of the group has a NUMA affinity.
func asksNUMA(g *TaskGroup) bool {
	return g != nil && slices.ContainsFunc(g.Tasks, func(t *Task) bool {
		return t != nil && t.Resources != nil && t.Resources.NUMA != nil && cmp.Or(t.Resources.NUMA.Affinity, NUMANone) != NUMANone
	})
}

// asksDevices reports whether a task of the group asks for devices.
func asksDevices(g *TaskGroup) bool {
	return g != nil && slices.ContainsFunc(g.Tasks, func(t *Task) bool {
		return t != nil && t.Resources != nil && len(t.Resources.Devices) > 0
	})
}

// FeatureLevel returns the lowest feature level at which the plan can be applied.
func (p *Plan) FeatureLevel() feature.Level {
	switch {
	case p == nil:
		return feature.Base
	case slices.ContainsFunc(p.Stops, func(s *PlanStop) bool { return s != nil && s.PullOn != "" }):
		return feature.Stacks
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

// FeatureLevel returns the lowest feature level that supports these settings.
func (c *AutopilotConfiguration) FeatureLevel() feature.Level {
	if c != nil && (c.EnableRedundancyZones || c.EnableCustomUpgrades) {
		return feature.Seats
	}
	return feature.Base
}

// FeatureLevel returns the lowest feature level that supports these settings.
func (c *SchedulerConfiguration) FeatureLevel() feature.Level {
	if c != nil && c.NodeLimitForFeasibilityChecks != 0 {
		return feature.Counts
	}
	if c != nil && c.Rebalance != nil {
		return feature.Rebalancing
	}
	return feature.Base
}

// FeatureLevel returns the lowest feature level that supports the transition.
func (t *DesiredTransition) FeatureLevel() feature.Level {
	switch {
	case t.Handover != nil || t.Pull != nil:
		return feature.Stacks
	case t.Rebalance != nil:
		return feature.Rebalancing
	}
	return feature.Base
}

// asksOtherRuntime reports whether a task runs in a pod of another runtime. Older servers would place it anywhere.
func asksOtherRuntime(g *TaskGroup) bool {
	return g != nil && slices.ContainsFunc(g.Tasks, (*Task).InPod)
}

// InPod reports whether the task runs in a pod of containerd or CRI-O.
func (t *Task) InPod() bool {
	if t == nil {
		return false
	}
	_, inPod := footprint.Handler(t.Driver, t.Config)
	return inPod
}
