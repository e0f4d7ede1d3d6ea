package verify

import (
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/place"
)

// resize books the new sizes of the instances that the plan updates in place, and records those for which there is no room any more.
func (c *check) resize(board *place.Board) {
	c.cramped = nil
	for _, g := range c.plan.Groups {
		for _, u := range g.InPlace {
			a := c.state.Alloc(u.ID)
			if a == nil || a.Terminal() || u.Resources == nil {
				continue
			}
			lack := board.Lacks(a, u.Resources)
			if lack == "" {
				board.Resize(a, u.Resources)
				continue
			}
			seq.Put(&c.cramped, a.ID, "not enough "+lack)
		}
	}
}

// ranThere reports whether a placement is on the node of its instance's last allocation, where only reservations count.
func (c *check) ranThere(g *model.PlanGroup, p *model.Placement) bool {
	if c.newest[g.TaskGroup] == nil {
		seq.Put(&c.newest, g.TaskGroup, place.NewestByIndex(c.state.AllocsByJob(c.plan.Namespace, c.plan.JobID), g.TaskGroup))
	}
	last := c.newest[g.TaskGroup][p.Index]
	return last != nil && last.NodeID == p.NodeID
}
