package rules

import (
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// numa checks the numa blocks of a group's tasks.
func (c *checker) numa(p model.Path, g *model.TaskGroup) {
	for _, t := range g.Tasks {
		if t == nil || t.Resources == nil || t.Resources.NUMA == nil {
			continue
		}
		at, affinity := p.Label("task", t.Name).Attr("resources").Attr("numa"), t.Resources.NUMA.Affinity
		switch {
		case !slices.Contains(model.NUMAAffinities(), affinity):
			c.oneOf(at.Attr("affinity"), affinity, model.NUMAAffinities()...)
		case affinity != model.NUMANone && t.Resources.Cores <= 0:
			c.add(at, "the task reserves no cores that could be of one memory node",
				"cores = 4 in place of cpu; affinity is one of: "+strings.Join(model.NUMAAffinities(), ", "))
		}
	}
}
