package workload

import (
	"math/rand/v2"

	"github.com/steppe-project/steppe/model"
)

// volumeLabel is the label of a group's only volume block.
const volumeLabel = "data"

// WithVolumesAndServices reports whether the jobs of a seed have volumes and services. Only a third of the seeds
// do, because a volume ties its job to one node, which leaves the scheduler fewer decisions to get wrong.
func WithVolumesAndServices(seed uint64) bool { return seed%3 == 1 }

// AddVolumes gives most groups of a job a volume that is created on first use. There are few names, so that groups,
// versions and jobs compete for the same volumes.
func AddVolumes(dice *rand.Rand, j *model.Job) {
	for _, g := range j.TaskGroups {
		if !chance(dice, 0.7) {
			continue
		}
		v := &model.VolumeRequest{Name: volumeLabel, Type: "host", Create: true, AccessMode: model.AccessSingleWriter}
		switch {
		case j.OnEveryNode():
			v.Source = "local"
		case g.Stateful != nil || chance(dice, 0.4):
			v.Source = []string{"shard", j.ID + "-shard"}[dice.IntN(2)]
			v.PerAlloc = true
		default:
			v.Source = []string{"db", "files"}[dice.IntN(2)]
		}
		if chance(dice, 0.25) {
			v.AccessMode = []string{model.AccessWriter, model.AccessReader}[dice.IntN(2)]
		}
		g.Volumes = map[string]*model.VolumeRequest{volumeLabel: v}
		if g.Update != nil { // canaries are refused, since they would share an instance's volume
			g.Update.Canary = 0
			g.Update.AutoPromote = false
		}
	}
}

// AllowVolumes gives a node the attribute that jobs with volumes require.
func AllowVolumes(n *model.Node) {
	n.Attributes[model.AttrVolumesDir] = "/volumes"
}
