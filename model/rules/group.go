package rules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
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
		c.completion(p.Attr("completion"), g)
		c.tolerations(p, g)
		c.podAffinities(p, g)
		c.mainTask(p, g)
		c.devices(p, g)
		c.runtimes(p, g)
		c.failovers(p, g)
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
	case g.Stateful != nil && g.Stateful.ShrinkWhenHealthy && !g.Stateful.Ordered:
		c.add(p.Attr("stateful"), "shrink_when_healthy is for instances that stop one after the other", "delete it, or ordered = false")
	case g.Stateful != nil && waits:
		c.add(p.Attr("stateful"), "a group that depends on others cannot be stateful yet",
			"delete its depends_on, or the stateful block; others may depend on a stateful group")
	case g.Gang != nil && len(g.Uses) > 0:
		c.add(p.Attr("gang"), "a group that uses others cannot be a gang yet", "delete its uses blocks, or the gang block")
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

// maxRangesBytes bounds a list of ranges, which the scheduler reads for each instance.
const maxRangesBytes = 1024

func (c *checker) completion(p model.Path, g *model.TaskGroup) {
	malformed := func(r model.Ranges) bool { return r != "" && r.Len() == 0 || len(r) > maxRangesBytes }
	switch b := g.Completion; {
	case b == nil:
	case c.job.Type != model.JobTypeBatch || g.Gang != nil:
		c.add(p, "only the groups of a batch job that are no gangs work through their instances", "delete the block")
	case min(b.Parallelism, b.FailAfter, b.SucceedAfter) < 0:
		c.add(p, "parallelism, fail_after and succeed_after must not be negative", "")
	case malformed(b.SuccessIndexes) || malformed(b.FinalExitCodes):
		c.add(p, fmt.Sprintf("success_indexes and final_exit_codes list ascending numbers, in at most %d characters", maxRangesBytes), `such as "1,3-5"`)
	case b.SuccessIndexes != "" && (b.SucceedAfter == 0 || b.SucceedAfter > b.SuccessIndexes.Len()):
		c.add(p.Attr("succeed_after"), fmt.Sprintf("must say how many of the %d success_indexes have to complete", b.SuccessIndexes.Len()), "")
	}
}

func (c *checker) tolerations(group model.Path, g *model.TaskGroup) {
	for i, t := range g.Tolerations {
		switch p := group.Index("toleration", i); {
		case t == nil:
		case t.EvictAfter < 0 || t.EvictAfter > 0 && t.Effect != model.TaintNoExecute:
			c.add(p.Attr("evict_after"), `must be above 0, and needs effect = "NoExecute"`, "")
		case t.Effect != "":
			c.oneOf(p.Attr("effect"), t.Effect, model.TaintNoSchedule, model.TaintNoExecute)
		}
	}
}

func (c *checker) podAffinities(group model.Path, g *model.TaskGroup) {
	const maxBlocks, maxBytes = 32, 2048 // the scheduler compares each with every pod of the namespace
	for i, r := range g.PodAffinities {
		p := group.Index("pod_affinity", i)
		if r == nil || !strings.Contains(r.Attribute, "${") || r.Weight < 0 || r.Weight > 100 {
			c.add(p, "needs an attribute of nodes, and a weight of at most 100 or none", `such as attribute = "${node.unique.name}"`)
		} else if i >= maxBlocks || len(r.Labels)+len(r.Attribute) > maxBytes {
			c.add(p, fmt.Sprintf("a group has at most %d such blocks, of %d characters each", maxBlocks, maxBytes), "")
		} else if _, err := policy.ParseLabels(r.Labels); err != nil {
			c.add(p.Attr("labels"), err.Error(), "")
		}
	}
}
