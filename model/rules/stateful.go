package rules

import (
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/model"
)

// stateful checks stateful blocks against the job's type and the group's update block.
func (c *checker) stateful() {
	for _, g := range c.job.TaskGroups {
		if g == nil || g.Stateful == nil {
			continue
		}
		s, p := g.Stateful, model.JobPath.Label("group", g.Name)
		if c.job.Type != model.JobTypeService {
			c.add(p.Attr("stateful"), "a "+c.job.Type+" job has no stateful groups", `type = "service"`)
			continue
		}
		if s.Partition < 0 {
			c.add(p.Attr("stateful").Attr("partition"), "must not be negative, but is "+strconv.Itoa(s.Partition),
				"0 updates all instances, count none")
		}
		if s.SelfReplicating {
			c.members(p, g)
		}
		u := g.Update
		if u == nil {
			continue
		}
		up := p.Attr("update")
		switch {
		case u.Canary > 0:
			c.add(up.Attr("canary"), "a stateful group has no canaries: a second instance of an ordinal never runs beside it",
				"use stateful.partition: with count - 1 the highest ordinal alone takes the new version, and lowering it updates the others")
		case u.MaxParallel == 0:
			c.add(up.Attr("max_parallel"), "max_parallel = 0 would replace all instances of a stateful group at once", "max_parallel = 1")
		case s.Ordered && u.MaxParallel > 1:
			c.add(up.Attr("max_parallel"),
				"max_parallel = "+strconv.Itoa(u.MaxParallel)+" cannot be had of an ordered stateful group: its instances are updated one at a time",
				"max_parallel = 1, or ordered = false in the stateful block")
		}
	}
}

// members checks a group that replicates itself.
func (c *checker) members(p model.Path, g *model.TaskGroup) {
	volumes := g.VolumeRequests()
	isShared := func(v *model.VolumeRequest) bool { return !v.PerAlloc || !v.Create }
	if len(volumes) == 0 || slices.ContainsFunc(volumes, isShared) {
		c.add(p.Attr("stateful").Attr("self_replicating"), "a member needs a volume, and has only volumes of its own that Steppe can make anew",
			"per_alloc = true and create = true in each volume block")
	}
	for _, v := range volumes {
		if v.Standby || v.AutoPromote {
			c.add(p.Label("volume", v.Name), "a standby would put old data under a member, which gets its data from the others",
				"delete standby and auto_promote")
		}
	}
	if !g.BudgetKeepsMajority(g.Count) {
		c.add(p.Attr("disruption_budget"), "it would let a majority of the members stop", `max_unavailable = 1, or min_available = "51%"`)
	}
	if g.Autoscaled() {
		c.add(p.Attr("scaling"), "the members of a group that replicates itself cannot follow its load", "delete the block")
	}
}
