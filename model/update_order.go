package model

import (
	"slices"

	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// Values of UpdateStrategy.Order. With either, an updated instance is healthy only once the ports of its routes are open.
const (
	// OrderAuto starts a new instance before it stops an old one, where two can run side by side.
	OrderAuto      = "auto"
	OrderStopFirst = "stop-first"
)

// Order returns the order of the group's update block, or "". g may be nil.
func (g *TaskGroup) Order() string {
	if g == nil || g.Update == nil {
		return ""
	}
	return g.Update.Order
}

// SettleOrder gives each group with OrderAuto one canary that promotes itself, or none.
func (j *Job) SettleOrder() { j.SettleOrderBy(footprint.SharesNothing) }

// SettleOrderBy is SettleOrder with the rule for tasks as an argument, so that old logs replay under the rule of their time.
func (j *Job) SettleOrderBy(sharesNothing func(footprint.Task) bool) {
	for _, g := range j.TaskGroups {
		if g.Order() != OrderAuto {
			continue
		}
		g.Update.Canary = 0
		// A worker does not start first, because two versions would take from one queue.
		g.Update.AutoPromote = g.HasRoutes() && j.allowsTwo(g, sharesNothing)
		if g.Update.AutoPromote {
			g.Update.Canary = 1
		}
	}
}

// MovesStartFirst reports whether an instance that moves to another node may run on until its successor serves. That follows the rule of
// OrderAuto, and also holds for a group that has canaries. A pod needs those, because its workload may forbid a second one.
func (a *Allocation) MovesStartFirst(j *Job) bool {
	g := j.Group(a.TaskGroup)
	if g == nil || g.Order() == OrderStopFirst || a.HasAnonymousVolumes() || !j.allowsTwo(g, footprint.SharesNothing) {
		return false
	}
	return g.Update.Canary > 0 || a.Pod == nil && g.HasRoutes()
}

// allowsTwo reports whether the group is a service with rolling updates, and holds nothing that only one instance may use.
func (j *Job) allowsTwo(g *TaskGroup, sharesNothing func(footprint.Task) bool) bool {
	if j.Type != JobTypeService || g.Update == nil || g.Update.MaxParallel <= 0 {
		return false
	}
	fixedPort := func(n *NetworkResource) bool { return n != nil && len(n.ReservedPorts) > 0 }
	usesNode := func(t *Task) bool { return t == nil || !sharesNothing(g.FootprintOf(t)) }
	keepsDisk := g.EphemeralDisk != nil && (g.EphemeralDisk.Sticky || g.EphemeralDisk.Migrate)
	if g.Stateful != nil || g.Gang != nil || keepsDisk || slices.ContainsFunc(g.Networks, fixedPort) || slices.ContainsFunc(g.Tasks, usesNode) {
		return false
	}
	return !slices.ContainsFunc(g.VolumeRequests(), func(r *VolumeRequest) bool { return !j.sharesVolume(g, r) })
}

// FootprintOf describes one of the group's tasks to package footprint.
func (g *TaskGroup) FootprintOf(t *Task) footprint.Task {
	task := footprint.Task{Driver: t.Driver, Config: t.Config, User: t.User}
	if len(g.Networks) > 0 && g.Networks[0] != nil {
		task.Network = g.Networks[0].Mode
	}
	return task
}
