package advice

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/sched/explain"
	"github.com/steppe-project/steppe/sched/place"
)

// minMemoryMB is the smallest memory request that a task may have.
const minMemoryMB = 10

// dimension is a resource that the group requests, with its total amount.
type dimension struct {
	name  string
	have  int64
	parts []part // largest first
}

// part is the share of a dimension that one task, or the group itself, requests.
type part struct {
	task      string
	have, min int64
}

// dimensions returns the group's resource requests that can be lowered.
func (s *search) dimensions() []*dimension {
	var out []*dimension
	for _, d := range []struct {
		name string
		of   func(r *model.Resources) (have, min int64)
	}{
		{place.DimMemory, func(r *model.Resources) (int64, int64) { return int64(r.MemoryMB), minMemoryMB }},
		{place.DimCPU, func(r *model.Resources) (int64, int64) {
			if r.Cores > 0 {
				return 0, 0
			}
			return int64(r.CPU), 1
		}},
		{place.DimCores, func(r *model.Resources) (int64, int64) { return int64(r.Cores), min(1, int64(r.Cores)) }},
	} {
		dim := &dimension{name: d.name}
		for _, t := range s.group.Tasks {
			if t.Resources == nil {
				continue
			}
			isMeasured := d.name == place.DimMemory && t.Unsized() // a lower reservation would not make it use less
			if have, least := d.of(t.Resources); have > 0 && !isMeasured {
				dim.have += have
				dim.parts = append(dim.parts, part{t.Name, have, min(have, least)})
			}
		}
		out = append(out, dim)
	}
	disk := &dimension{name: place.DimDisk, have: s.ask.Disk}
	if disk.have > 0 {
		disk.parts = []part{{"", disk.have, min(disk.have, leastDisk(s.group))}}
	}
	out = append(out, disk)
	for _, d := range out {
		slices.SortStableFunc(d.parts, func(a, b part) int { return cmp.Compare(b.have, a.have) })
	}
	return slices.DeleteFunc(out, func(d *dimension) bool { return d.slack() <= 0 })
}

// leastDisk returns the minimum disk size in MB: the largest space that a task's log files can take.
func leastDisk(g *model.TaskGroup) int64 {
	least := int64(1)
	for _, t := range g.Tasks {
		if l := t.LogConfig; l != nil && !l.Disabled {
			least = max(least, int64(l.MaxFiles)*int64(l.MaxFileSizeMB))
		}
	}
	return least
}

// slack returns by how much a dimension can be lowered.
func (d *dimension) slack() int64 {
	total := int64(0)
	for _, p := range d.parts {
		total += p.have - p.min
	}
	return total
}

// lower returns the steps that lower a dimension by the given amount, starting with the largest task.
func (s *search) lower(d *dimension, by int64) []*insight.Step {
	var steps []*insight.Step
	for _, p := range d.parts {
		cut := min(by, p.have-p.min)
		if cut > 0 {
			steps = append(steps, &insight.Step{Do: insight.DoLower, Group: s.group.Name, Task: p.task, What: d.name, From: p.have, To: p.have - cut})
		}
		by -= cut
	}
	return steps
}

// amounts finds the smallest reduction of a single resource that lets the group fit. If there is none, it tries
// reducing several together.
func (s *search) amounts() {
	dims := s.dimensions()
	alone := false
	for _, d := range dims {
		if by := s.minReduction(d, nil); by > 0 {
			alone = true
			s.add(float64(by)/float64(d.have), s.lower(d, by)...)
		}
	}
	if !alone && len(dims) > 1 {
		s.lowerTogether(dims)
	}
}

// minReduction returns the smallest reduction of a resource request that lets the group fit when the other changes (beside) are
// also applied. It returns 0 if no reduction is enough.
func (s *search) minReduction(d *dimension, beside []*insight.Step) int64 {
	return int64(least(int(d.slack()), func(n int) bool { return s.try(append(slices.Clone(beside), s.lower(d, int64(n))...)...) }))
}

// lowerTogether searches for a reduction of several resource requests at once. It first tries them all at their minimum, and
// then raises each again as far as the group still fits.
func (s *search) lowerTogether(dims []*dimension) {
	by := make(map[*dimension]int64)
	for _, d := range dims {
		by[d] = d.slack()
	}
	steps := func(but *dimension) []*insight.Step {
		var out []*insight.Step
		for _, d := range dims {
			if d != but {
				out = append(out, s.lower(d, by[d])...)
			}
		}
		return out
	}
	if !s.try(steps(nil)...) {
		return
	}
	cost := 0.0
	for _, d := range dims {
		if rest := steps(d); s.try(rest...) {
			by[d] = 0
		} else if n := s.minReduction(d, rest); n > 0 {
			by[d] = n
		}
		cost += float64(by[d]) / float64(d.have)
	}
	if cost < explain.CostNewNode {
		s.add(cost, steps(nil)...)
	}
}
