package backups

import (
	"iter"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// writer is an instance of a job, with the volumes of one node that it can write to.
type writer struct {
	job     *model.Job
	volumes []*model.HostVolume
}

// writtenNames yields, for each instance that a job asks for, the names of the host volumes that it can write to.
func writtenNames(job *model.Job) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		for _, g := range job.TaskGroups {
			requests := seq.Select(g.VolumeRequests(), func(r *model.VolumeRequest) bool { return !r.IsCSI() && !r.ReadOnly })
			instances := 1
			if slices.ContainsFunc(requests, func(r *model.VolumeRequest) bool { return r.PerAlloc }) {
				instances = max(g.Count, 1)
			}
			for i := range instances {
				if !yield(seq.Map(requests, func(r *model.VolumeRequest) string { return r.SourceFor(i) })) {
					return
				}
			}
		}
	}
}

// writesTo reports whether an allocation can write to a volume on its node, either because it claims the volume or through one
// of the given host paths.
func writesTo(a *model.Allocation, paths []string, v *model.HostVolume) bool {
	reaches := func(path string) bool { return !v.Managed() && path != "" && overlap(path, v.HostPath) }
	return slices.ContainsFunc(paths, reaches) || slices.ContainsFunc(a.Volumes, func(c *model.VolumeClaim) bool {
		return !c.ReadOnly && (c.ID == v.ID || reaches(c.HostPath))
	})
}

// writersOf returns the job instances that can write to the given volumes. Jobs that are not running count too: they may start
// during a backup, and their volumes must then be consistent with each other.
func writersOf(snap *state.Snapshot, volumes []*model.HostVolume) (out []writer) {
	byNode := map[string][]*model.HostVolume{}
	byName := map[model.NamespacedID][]*model.HostVolume{}
	for _, v := range volumes {
		name := model.NamespacedID{Namespace: v.Namespace, ID: v.Name}
		byNode[v.NodeID] = append(byNode[v.NodeID], v)
		byName[name] = append(byName[name], v)
	}
	for job := range snap.JobsWithVolumes("") {
		for names := range writtenNames(job) {
			named := map[string][]*model.HostVolume{} // by node
			for _, name := range names {
				for _, v := range byName[model.NamespacedID{Namespace: job.Namespace, ID: name}] {
					named[v.NodeID] = append(named[v.NodeID], v)
				}
			}
			for _, some := range named {
				out = append(out, writer{job, some})
			}
		}
	}
	for a, g := range running(snap) {
		paths := dataPaths(g)
		if some := seq.Select(byNode[a.NodeID], func(v *model.HostVolume) bool { return writesTo(a, paths, v) }); len(some) > 0 {
			out = append(out, writer{a.Job, some})
		}
	}
	return out
}

// setsOf groups volumes into sets, so that volumes written by the same instance are in the same set. All volumes of a set are on one node.
func setsOf(snap *state.Snapshot, volumes []*model.HostVolume) (sets [][]*model.HostVolume) {
	neighbours := map[string][]*model.HostVolume{}
	for _, w := range writersOf(snap, volumes) {
		first := w.volumes[0]
		for _, v := range w.volumes[1:] {
			neighbours[first.ID] = append(neighbours[first.ID], v)
			neighbours[v.ID] = append(neighbours[v.ID], first)
		}
	}
	seen := map[string]bool{}
	for _, v := range volumes {
		var set []*model.HostVolume
		for queue := []*model.HostVolume{v}; len(queue) > 0; queue = queue[1:] {
			if next := queue[0]; !seen[next.ID] {
				seen[next.ID] = true
				set = append(set, next)
				queue = append(queue, neighbours[next.ID]...)
			}
		}
		if len(set) > 0 {
			sets = append(sets, set)
		}
	}
	return sets
}
