package effects

// This file lists for a plan what a change opens, and what it leaves behind. It refuses nothing.

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Opened describes the hosts and ports at which a job can be reached after a change, and could not before, or only with a login.
func Opened(before, after *state.Snapshot, id model.NamespacedID) (list []string) {
	guarded := map[string]bool{}
	for e := range before.RoutesOfJob(id.Namespace, id.ID) {
		guarded[e.Host+e.Route.Path] = e.Route.Guarded()
	}
	for e := range after.RoutesOfJob(id.Namespace, id.ID) {
		switch wasGuarded, existed := guarded[e.Host+e.Route.Path]; {
		case e.Host == "":
		case !e.Route.Guarded() && (wasGuarded || !existed):
			seq.AddOnce(&list, e.Host+e.Route.Path)
		case !existed:
			seq.AddOnce(&list, e.Host+e.Route.Path+", with its access rules")
		}
	}
	had := portsOf(before.Job(id.Namespace, id.ID))
	return append(list, seq.Select(portsOf(after.Job(id.Namespace, id.ID)), func(port string) bool { return !slices.Contains(had, port) })...)
}

// portsOf describes the fixed ports of a job, which may be nil.
func portsOf(job *model.Job) (ports []string) {
	if job == nil || job.Stop {
		return nil
	}
	for _, port := range fsm.StaticPorts(job) {
		seq.AddOnce(&ports, fmt.Sprintf("port %d of its nodes", port))
	}
	for _, port := range state.NodePortsOf(job) {
		seq.AddOnce(&ports, fmt.Sprintf("port %d of all nodes", port))
	}
	return ports
}

// LeftBehind names the volumes that a job has mounted before a change, and that no job mounts after it.
func LeftBehind(before, after *state.Snapshot, id model.NamespacedID) (names []string) {
	for _, g := range cmp.Or(before.Job(id.Namespace, id.ID), &model.Job{}).TaskGroups {
		for _, r := range g.VolumeRequests() {
			for i := 0; i == 0 || r.PerAlloc && i < g.Count; i++ {
				name := r.SourceFor(i)
				isMounted := seq.Any(after.JobsMounting(id.Namespace, name), func(*model.Job) bool { return true })
				if !isMounted && len(after.VolumesNamed(id.Namespace, name)) > 0 {
					seq.AddOnce(&names, name)
				}
			}
		}
	}
	return names
}
