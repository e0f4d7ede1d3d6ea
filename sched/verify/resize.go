package verify

import (
	"github.com/steppe-project/steppe/internal/seq"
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
