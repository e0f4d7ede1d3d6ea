package broker

import (
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	placing "github.com/steppe-project/steppe/sched/place"
)

// amounts are MHz, MB of memory, and devices.
type amounts [3]int64

// usage sums the allocations of a namespace that have not ended.
type usage struct {
	amounts
	instances, batch int64
}

// shares knows which part of the cluster each namespace uses. It counts nothing until measure is first called.
type shares struct {
	used map[string]usage
	// countedAt is the index of the state that was counted. Later changes are followed.
	countedAt uint64
	// total is of the ready nodes, and zero if one has changed.
	total amounts
	// largest is the most that one of those nodes has.
	largest amounts
}

func (s *shares) measure(snap *state.Snapshot) {
	if s.used == nil {
		s.used, s.countedAt = map[string]usage{}, snap.Index()
		for a := range snap.Allocs(state.Range{}) {
			s.count(a, 1)
		}
	}
	if s.total != (amounts{}) {
		return
	}
	s.largest = amounts{}
	for n := range snap.Nodes(state.Range{}) {
		if n.Status != model.NodeStatusReady || n.NodeResources == nil {
			continue
		}
		s.total[0] += n.NodeResources.Cpu.CpuShares
		s.total[1] += n.NodeResources.Memory.MemoryMB
		s.largest[0] = max(s.largest[0], n.NodeResources.Cpu.CpuShares)
		s.largest[1] = max(s.largest[1], n.NodeResources.Memory.MemoryMB)
		for _, d := range n.NodeResources.Devices {
			s.total[2] += int64(len(d.Instances))
		}
	}
}

func (s *shares) observeAlloc(before, after *model.Allocation, index uint64) {
	if s.used != nil && index > s.countedAt {
		s.count(before, -1)
		s.count(after, 1)
	}
}

func (s *shares) count(a *model.Allocation, sign int64) {
	if a == nil || a.Terminal() || a.AllocatedResources == nil {
		return
	}
	u, demand := s.used[a.Namespace], placing.DemandOf(a.AllocatedResources)
	u.amounts[0] += sign * int64(demand.CPU)
	u.amounts[1] += sign * int64(demand.Memory)
	for _, t := range a.AllocatedResources.Tasks {
		for _, d := range t.Devices {
			u.amounts[2] += sign * int64(len(d.DeviceIDs))
		}
	}
	u.instances += sign
	if a.Job != nil && a.Job.Type == model.JobTypeBatch {
		u.batch += sign
	}
	s.used[a.Namespace] = u
	if u.instances == 0 {
		delete(s.used, a.Namespace)
	}
}

// dominant returns the largest part that a namespace has of any resource, if it had some more instances of its usual size.
func (s *shares) dominant(namespace string, more int) (share float64) {
	u := s.used[namespace]
	for i, total := range s.total {
		if total > 0 {
			share = max(share, float64(u.amounts[i])/float64(total))
		}
	}
	return share * (1 + float64(more)/float64(max(1, u.instances)))
}

// sizeOf returns the largest part of the cluster's CPU or memory that a group needs at once, of those that an evaluation waits for. It
// leaves out the groups that would not fit an empty cluster, and is 0 if there are no others.
func (s *shares) sizeOf(job *model.Job, eval *model.Evaluation) (size float64) {
	for name := range eval.FailedTGAllocs {
		g := job.Group(name)
		if g == nil {
			continue
		}
		var mhz, memoryMB int64
		for _, t := range g.Tasks {
			if t.Resources != nil {
				mhz, memoryMB = mhz+int64(t.Resources.CPU), memoryMB+int64(t.Resources.MemoryMB)
			}
		}
		atOnce := int64(1)
		if g.Gang != nil {
			atOnce = int64(g.Count)
		}
		part := float64(atOnce) * max(float64(mhz)/float64(max(1, s.total[0])), float64(memoryMB)/float64(max(1, s.total[1])))
		if fitsNode := mhz <= s.largest[0] && memoryMB <= s.largest[1]; fitsNode && part <= 1 {
			size = max(size, part)
		}
	}
	return size
}
