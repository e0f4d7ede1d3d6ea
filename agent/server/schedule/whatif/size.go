package whatif

import (
	"cmp"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/place"
)

// placementLimit is how many instances a forecast may place.
func (s *simulation) placementLimit() int {
	return maxNewInstances + 2*s.before.Snapshot.Count(state.TableAllocs)
}

func tooManyPlacements(limit int) error {
	return model.Errorf(model.CodeInvalid, "more than %d instances would be placed, which is too many for a forecast: add fewer nodes or instances", limit)
}

// checkSize refuses a what-if request in advance if it would place too many instances, as estimated from the available CPU and
// memory. The argument holds the nodes that serve as templates for added nodes. If the estimate is too low, countPlacements
// enforces the limit during the simulation.
func (s *simulation) checkSize(like []*model.Node) error {
	copies := map[string]int64{}
	for i, n := range like {
		copies[n.ID] += int64(s.question.Add[i].Count)
	}
	var room place.Amounts
	var nodes int64
	s.before.Fleet().VisitCapacities(func(r place.Capacity) {
		added := copies[r.Node.ID]
		nodes += added
		room.CPU += added * r.Total.CPU
		room.Memory += added * r.Total.Memory
		if r.Node.Status == model.NodeStatusReady {
			nodes++
			room.CPU += max(0, r.Free.CPU)
			room.Memory += max(0, r.Free.Memory)
		}
	})
	var placed int64
	take := func(g *model.TaskGroup, count int64) {
		each := instanceSize(g)
		count = max(0, min(count, room.CPU/each.CPU, room.Memory/each.Memory))
		room.CPU -= count * each.CPU
		room.Memory -= count * each.Memory
		placed += count
	}
	s.eachGrowth(nodes, take)
	if limit := s.placementLimit(); placed > int64(limit) {
		return tooManyPlacements(limit)
	}
	return nil
}

// eachGrowth visits the groups that the question runs or scales, with the number of instances that each gains. It skips changes
// that admission will refuse.
func (s *simulation) eachGrowth(nodes int64, visit func(g *model.TaskGroup, count int64)) {
	for _, job := range s.question.Jobs {
		if job == nil || job.IsTemplate() {
			continue
		}
		var counts map[string]int
		if now := s.before.Job(cmp.Or(job.Namespace, model.DefaultNamespace), cmp.Or(job.ID, job.Name)); now != nil && !now.Stop {
			counts = now.Counts()
		}
		for _, g := range job.TaskGroups {
			switch {
			case g == nil || g.Count > model.MaxCount:
			case job.Type != model.JobTypeSystem && job.Type != model.JobTypeSysbatch:
				visit(g, int64(g.Count-counts[g.Name]))
			case len(job.Constraints)+len(g.Constraints) == 0:
				visit(g, nodes)
			}
		}
	}
	for _, sc := range s.question.Scale {
		if sc == nil || sc.Count > model.MaxCount {
			continue
		}
		job := s.before.Job(cmp.Or(sc.Namespace, s.Namespace), sc.JobID)
		if job == nil {
			continue
		}
		for _, g := range job.TaskGroups {
			switch {
			case g.Name != sc.Group && (sc.Group != "" || len(job.TaskGroups) > 1):
			case sc.Relative:
				visit(g, int64(sc.Count))
			default:
				visit(g, int64(sc.Count-g.Count))
			}
		}
	}
}

// instanceSize estimates the CPU and memory that one instance reserves. Both are at least 1.
func instanceSize(g *model.TaskGroup) place.Amounts {
	var size place.Amounts
	for _, t := range g.Tasks {
		var r model.Resources
		if t != nil && t.Resources != nil {
			r = *t.Resources
		}
		size.CPU += int64(cmp.Or(r.CPU, model.DefaultCPU))
		size.Memory += int64(cmp.Or(r.MemoryMB, model.DefaultMemoryMB))
	}
	return place.Amounts{CPU: max(1, size.CPU), Memory: max(1, size.Memory)}
}
