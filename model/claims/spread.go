package claims

import (
	"iter"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/model"
)

// Census is a State that also lets a Ledger spread new volumes.
type Census interface {
	VolumesPerNode() map[string]int
	JobsWithVolumes(namespace string) iter.Seq[*model.Job]
}

// Crowding returns the number of volumes on each node, by its ID, if an instance makes a new volume. It returns nil if another group
// needs that volume too, because that group may need others on the same node.
func (l *Ledger) Crowding(in *Instance) map[string]int {
	census, counts := l.state.(Census)
	isNew := func(r *model.VolumeRequest) bool {
		return r.Create && !r.IsCSI() && len(l.named(in.Job.Namespace, r.SourceFor(in.Index)).byNode) == 0
	}
	if !counts || in.Job.OnEveryNode() || !slices.ContainsFunc(in.Requests, isNew) {
		return nil
	}
	if l.perNode == nil {
		l.perNode, l.shared = census.VolumesPerNode(), sharedVolumes(census, in.Job)
	}
	if slices.ContainsFunc(in.Requests, func(r *model.VolumeRequest) bool { return l.shared[r.Source] }) {
		return nil
	}
	crowding := maps.Clone(l.perNode)
	for node, holders := range l.booked {
		crowding[node] += len(holders)
	}
	return crowding
}

// sharedVolumes returns the sources that one group of a job's namespace needs together with others, and that another group needs too.
func sharedVolumes(census Census, of *model.Job) map[string]bool {
	users, combined := map[string]int{}, map[string]bool{}
	for job := range census.JobsWithVolumes(of.Namespace) {
		for _, g := range job.TaskGroups {
			requests := g.VolumeRequests()
			for _, r := range requests {
				users[r.Source]++
				combined[r.Source] = combined[r.Source] || len(requests) > 1
			}
		}
	}
	maps.DeleteFunc(combined, func(source string, _ bool) bool { return users[source] < 2 })
	return combined
}
