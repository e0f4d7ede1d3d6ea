package model

import (
	"slices"
	"strings"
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
func (j *Job) SettleOrder() {
	for _, g := range j.TaskGroups {
		if g.Order() != OrderAuto {
			continue
		}
		g.Update.Canary = 0
		g.Update.AutoPromote = j.Type == JobTypeService && g.Update.MaxParallel > 0 && j.canStartFirst(g)
		if g.Update.AutoPromote {
			g.Update.Canary = 1
		}
	}
}

// canStartFirst reports whether the group serves a route, and has no port or data that only one instance may use. A worker
// does not start first, because two versions would take from one queue.
func (j *Job) canStartFirst(g *TaskGroup) bool {
	fixedPort := func(n *NetworkResource) bool { return n != nil && len(n.ReservedPorts) > 0 }
	usesNode := func(t *Task) bool { return t == nil || t.Config["network_mode"] == "host" || writesOutside(t) }
	keepsDisk := g.EphemeralDisk != nil && (g.EphemeralDisk.Sticky || g.EphemeralDisk.Migrate)
	if g.Stateful != nil || g.Gang != nil || keepsDisk || slices.ContainsFunc(g.Networks, fixedPort) || slices.ContainsFunc(g.Tasks, usesNode) {
		return false
	}
	return g.HasRoutes() && !slices.ContainsFunc(g.VolumeRequests(), func(r *VolumeRequest) bool { return !j.sharesVolume(g, r) })
}

// writesOutside reports whether a container mounts a path of its machine for writing.
func writesOutside(t *Task) bool {
	mounts, _ := t.Config["volumes"].([]any)
	return slices.ContainsFunc(mounts, func(mount any) bool {
		text, _ := mount.(string)
		parts := strings.Split(text, ":")
		readOnly := len(parts) > 2 && slices.Contains(strings.Split(parts[2], ","), "ro")
		return strings.HasPrefix(text, "/") && len(parts) > 1 && !readOnly
	})
}
