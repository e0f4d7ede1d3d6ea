package rules

import (
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/model"
)

// groups runs the checks that apply to each group.
func (c *checker) groups() {
	for _, g := range c.job.TaskGroups {
		if g == nil {
			continue
		}
		p := model.JobPath.Label("group", g.Name)
		if message, hint := c.job.MaxRunProblem(g); message != "" {
			c.add(p.Attr("max_run_duration"), message, hint)
		}
		for _, wrong := range c.job.GangProblems(g) {
			at := p.Attr("gang")
			if wrong.Attr != "" {
				at = at.Attr(wrong.Attr)
			}
			c.add(at, wrong.Message, wrong.Hint)
		}
		c.scaling(p.Attr("scaling"), g)
		c.autoscaling(p.Attr("scaling"), g)
		c.taskAutoscaling(p, g)
		c.reschedule(p.Attr("reschedule"), g.ReschedulePolicy)
		c.exclusiveModes(p, g)
		c.mainTask(p, g)
		c.devices(p, g)
		c.volumes(p, g)
		c.numa(p, g)
		c.actions(p, g)
		c.idle(p, g)
		c.networkPolicy(p.Attr("network_policy"), g)
	}
}

// reschedule rejects attempts combined with unlimited = true, where it would have no effect. The default number of
// attempts is accepted, since the user did not set it.
func (c *checker) reschedule(p model.Path, r *model.ReschedulePolicy) {
	if r != nil && r.Unlimited && r.Attempts > model.NewReschedulePolicy(c.job.Type).Attempts {
		c.add(p, fmt.Sprintf("attempts = %d and unlimited = true exclude each other", r.Attempts),
			"unlimited = false, which is not the default of services, or no attempts")
	}
}

// exclusiveModes rejects a group that combines two of stateful, gang and depends_on. Each controls when instances
// start, and no precedence between them is defined.
func (c *checker) exclusiveModes(p model.Path, g *model.TaskGroup) {
	waits := len(g.DependsOn)+len(c.job.DependsOn) > 0
	switch {
	case g.Stateful != nil && g.Gang != nil:
		c.add(p.Attr("gang"), "a stateful group starts one after the other, a gang all at once: a group cannot be both", "delete one of the blocks")
	case g.Stateful != nil && waits:
		c.add(p.Attr("stateful"), "a group that depends on others cannot be stateful yet",
			"delete its depends_on, or the stateful block; others may depend on a stateful group")
	case g.Gang != nil && waits:
		c.add(p.Attr("gang"), "a group that depends on others cannot be a gang yet", "delete its depends_on, or the gang block; others may depend on a gang")
	}
}

// scaling checks the bounds of a group's count.
func (c *checker) scaling(p model.Path, g *model.TaskGroup) {
	s, n := g.Scaling, int64(g.Count)
	if s == nil {
		return
	}
	c.oneOf(p.Attr("type"), s.Type, "horizontal")
	switch {
	case c.job.Type == model.JobTypeSystem || c.job.Type == model.JobTypeSysbatch:
		c.add(p, "a "+c.job.Type+" job runs once on every node: there is no count to scale", "delete the block")
	case s.Max == 0 && max(s.Min, n) > 0:
		c.add(p.Attr("max"), "must be set: how many instances there may be at most", "")
	case s.Min < 0 || s.Max < s.Min || s.Max > model.MaxCount:
		c.add(p, fmt.Sprintf("scaling needs 0 <= min <= max <= %d, not min %d and max %d",
			model.MaxCount, s.Min, s.Max), "a min that is left out is the group's count")
	case n < s.Min || n > s.Max:
		c.add(p, fmt.Sprintf("count %d is not between scaling's min %d and max %d", n, s.Min, s.Max), "")
	}
}

// mainTask rejects a group in which every task has a lifecycle block, so that it has no main task.
func (c *checker) mainTask(p model.Path, g *model.TaskGroup) {
	if len(g.Tasks) > 0 && !slices.ContainsFunc(g.Tasks, func(t *model.Task) bool { return t.Lifecycle == nil }) {
		c.add(p, fmt.Sprintf("group %q must have at least one main task: all of its tasks have a lifecycle block", g.Name), "add a task without one")
	}
}
