package advice

import (
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/sched/explain"
	"github.com/steppe-project/steppe/sched/place"
)

// rule is a constraint together with the step that would remove it from the job.
type rule struct {
	step *insight.Step
	c    *model.Constraint
}

// rules returns all constraints that apply to a group: those of the job, the group and its tasks.
func rules(job *model.Job, g *model.TaskGroup) []rule {
	var out []rule
	list := func(where, task string, list []*model.Constraint) {
		for i, c := range list {
			out = append(out, rule{&insight.Step{
				Do: insight.DoDrop, Group: g.Name, Task: task, Where: where, Position: i + 1, What: place.ConstraintText(c),
			}, c})
		}
	}
	list(insight.InJob, "", job.Constraints)
	list(insight.InGroup, "", g.Constraints)
	for _, t := range g.Tasks {
		list(insight.InTask, t.Name, t.Constraints)
	}
	return out
}

// constraints checks whether the group would fit after dropping any single constraint, or raising the limit of a distinct_property.
func (s *search) constraints() {
	for _, r := range rules(s.job, s.group) {
		if !s.try(r.step) {
			continue
		}
		s.add(explain.CostConstraint, r.step)
		if r.c.Operand != model.OperatorDistinctProperty {
			continue
		}
		from := limitOf(r.c)
		raise := func(by int) *insight.Step {
			step := *r.step
			step.Do = insight.DoLimit
			step.From = int64(from)
			step.To = int64(from + by)
			return &step
		}
		if by := least(s.group.Count, func(n int) bool { return s.try(raise(n)) }); by > 0 {
			s.add(explain.CostLimit, raise(by))
		}
	}
}

func limitOf(c *model.Constraint) int {
	limit, err := strconv.Atoi(strings.TrimSpace(c.RTarget))
	if err != nil || limit < 1 {
		return 1
	}
	return limit
}

// combinations searches for several changes that together let the group fit, when no single change does. It first tries pairs,
// with each change at its maximum extent. Then it applies all changes together, and drops those that are not needed.
func (s *search) combinations() {
	coarse := s.coarse()
	for i := range coarse {
		for k := range i {
			// Drop the later constraint of a list first, so that the position of the earlier one stays valid.
			if pair := [][]*insight.Step{coarse[i], coarse[k]}; s.try(flat(pair)...) {
				s.add(explain.CostNewNode-0.5, s.refine(pair)...)
				return
			}
		}
	}
	slices.Reverse(coarse)
	if !s.try(flat(coarse)...) {
		return
	}
	for i := 0; i < len(coarse); {
		rest := slices.Delete(slices.Clone(coarse), i, i+1)
		if s.try(flat(rest)...) {
			coarse = rest
		} else {
			i++
		}
	}
	s.add(explain.CostNewNode-0.3, s.refine(coarse)...)
}

func flat(list [][]*insight.Step) []*insight.Step { return slices.Concat(list...) }

// coarse returns every change that might let the group fit, each at its maximum extent, such as a resource request lowered to its minimum.
func (s *search) coarse() [][]*insight.Step {
	out := seq.Map(s.dimensions(), func(d *dimension) []*insight.Step { return s.lower(d, d.slack()) })
	for _, p := range s.ask.Ports {
		if p.Value != 0 {
			out = append(out, []*insight.Step{{Do: insight.DoPort, Group: s.group.Name, What: p.Label, From: int64(p.Value)}})
		}
	}
	for _, r := range rules(s.job, s.group) {
		out = append(out, []*insight.Step{r.step})
	}
	dcs, pools := make(map[string]bool), make(map[string]bool)
	for _, n := range s.state.AllNodes() {
		dcs[n.Datacenter], pools[n.NodePool] = true, true
	}
	for _, dc := range sorted(dcs) {
		out = append(out, []*insight.Step{{Do: insight.DoDatacenter, Group: s.group.Name, What: dc}})
	}
	for _, pool := range sorted(pools) {
		if pool != s.ask.Pool {
			out = append(out, []*insight.Step{{Do: insight.DoPool, Group: s.group.Name, What: pool}})
		}
	}
	return out
}

// refine shrinks the resource reductions in a list of changes to the minimum that still works.
func (s *search) refine(list [][]*insight.Step) []*insight.Step {
	for i := range list {
		for _, d := range s.dimensions() {
			if list[i][0].Do != insight.DoLower || list[i][0].What != d.name {
				continue
			}
			rest := slices.Delete(slices.Clone(list), i, i+1)
			if by := s.minReduction(d, flat(rest)); by > 0 {
				list[i] = s.lower(d, by)
			}
		}
	}
	return flat(list)
}
