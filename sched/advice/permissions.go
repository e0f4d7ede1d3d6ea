package advice

import (
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/sched/explain"
	"github.com/steppe-project/steppe/sched/place"
)

// permissions checks whether the group would fit if the nodes' agents granted the permissions that its tasks lack.
func (s *search) permissions() {
	if len(s.ask.Permissions(nil)) == 0 {
		return
	}
	nodes := s.candidates(place.Constrained, func(n *model.Node) { allow(n, s.job) }, func(n *model.Node) int { return len(s.ask.Permissions(n)) })
	s.shortestPrefix(nodes, explain.CostDriver, func(nodes []*model.Node) *insight.Step {
		step := &insight.Step{Do: insight.DoAllow, Group: s.group.Name}
		var settings []string
		for _, n := range nodes {
			step.Nodes = append(step.Nodes, n.ID)
			step.Names = append(step.Names, n.Name)
			settings = append(settings, s.ask.Permissions(n)...)
		}
		slices.Sort(settings)
		step.What = strings.Join(slices.Compact(settings), " and ")
		return step
	})
}

// allow makes a node accept all tasks of a job by removing its list of permissions, since a node without a list
// accepts everything.
func allow(n *model.Node, job *model.Job) {
	n.Attributes = maps.Clone(n.Attributes)
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			delete(n.Attributes, footprint.Attribute(t.Driver))
		}
	}
}
