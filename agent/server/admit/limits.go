package admit

import (
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// checkCPULimits refuses a task whose CPU limit is below its reservation on every node. The one is in cores and the other in MHz, so a job
// cannot be judged by itself. The default reservation goes with any limit.
func checkCPULimits(snap *state.Snapshot, job *model.Job) error {
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			r := t.Resources
			if r == nil || r.CPULimit == 0 || r.CPU <= max(model.DefaultCPU, mhzOf(r.CPULimit, model.NominalCoreMHz)) {
				continue
			}
			if most := mhzOf(r.CPULimit, fastestCore(snap)); most > 0 && r.CPU > most {
				return model.Errorf(model.CodeInvalid, "task %q reserves %d MHz, but its CPU limit of %g cores is only %d MHz on the fastest node: "+
					"raise the limit, or reserve less", t.Name, r.CPU, r.CPULimit, most)
			}
		}
	}
	return nil
}

func mhzOf(cores float64, coreMHz int64) int { return int(cores*float64(coreMHz) + 0.5) }

// fastestCore returns the speed of the cluster's fastest cores in MHz, or 0 if it has no nodes.
func fastestCore(snap *state.Snapshot) (mhz int64) {
	for n := range snap.Nodes(state.Range{}) {
		if r := n.NodeResources; r != nil {
			mhz = max(mhz, r.Cpu.CpuShares/int64(max(1, r.Cpu.TotalCpuCores)))
		}
	}
	return mhz
}
