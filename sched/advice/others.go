package advice

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/sched/explain"
	"github.com/steppe-project/steppe/sched/place"
)

// neighbour is another job that uses resources which the group lacks.
type neighbour struct {
	job       *model.Job
	instances int // number of its instances on the nodes that are too full for the group
}

// otherJobs checks whether the group would fit after waiting for, scaling down or stopping the jobs that use the resources it
// lacks. It only considers jobs of the same or lower priority, lowest first.
func (s *search) otherJobs() {
	for _, n := range s.neighbours() {
		step := insight.Step{Group: s.group.Name, Namespace: n.job.Namespace, JobID: n.job.ID, Priority: n.job.Priority}
		rank := 0.002 * float64(n.job.Priority)
		switch n.job.Type {
		case model.JobTypeBatch, model.JobTypeSysbatch:
			step.Do = insight.DoWait
			for _, a := range s.state.AllocsByJob(n.job.Namespace, n.job.ID) {
				if !a.Terminal() {
					step.From++
				}
			}
			if s.try(&step) {
				s.add(explain.CostWait+rank, &step)
			}
			continue
		case model.JobTypeService:
			if s.scale(n.job, step, rank) {
				continue
			}
		}
		step.Do = insight.DoStop
		if s.try(&step) {
			s.add(explain.CostStop+rank, &step)
		}
	}
}

// scale finds, for each group of another job, the smallest scale-down that makes room. It reports whether it found
// any.
func (s *search) scale(job *model.Job, step insight.Step, rank float64) bool {
	step.Do = insight.DoScale
	helps := false
	for _, g := range job.TaskGroups {
		less := func(by int) *insight.Step {
			next := step
			next.Task = g.Name
			next.From = int64(g.Count)
			next.To = int64(g.Count - by)
			return &next
		}
		if by := least(g.Count, func(n int) bool { return s.try(less(n)) }); by > 0 {
			helps = true
			s.add(explain.CostScale+rank+float64(by)/float64(g.Count), less(by))
		}
	}
	return helps
}

// neighbours returns the jobs that otherJobs considers, at most maxAlternatives of them.
func (s *search) neighbours() []neighbour {
	var full []string
	s.board().Survey(s.ask, func(o place.Outcome) {
		if o.Kind == place.Exhausted {
			full = append(full, o.Node.ID)
		}
	})
	byJob := make(map[model.NamespacedID]*neighbour)
	for _, id := range full {
		for _, a := range s.state.AllocsByNode(id) {
			if a.Terminal() || a.JobID == s.job.ID && a.Namespace == s.job.Namespace {
				continue
			}
			key := model.NamespacedID{Namespace: a.Namespace, ID: a.JobID}
			if byJob[key] == nil {
				byJob[key] = &neighbour{job: s.state.Job(a.Namespace, a.JobID)}
			}
			byJob[key].instances++
		}
	}
	var out []neighbour
	for _, n := range byJob {
		if n.job != nil && !n.job.Stop && n.job.Priority <= s.job.Priority {
			out = append(out, *n)
		}
	}
	slices.SortFunc(out, func(a, b neighbour) int {
		return cmp.Or(cmp.Compare(a.job.Priority, b.job.Priority), cmp.Compare(b.instances, a.instances),
			cmp.Compare(a.job.Namespace, b.job.Namespace), cmp.Compare(a.job.ID, b.job.ID))
	})
	return out[:min(len(out), maxAlternatives)]
}
