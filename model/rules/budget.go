package rules

import "github.com/steppe-project/steppe/model"

// budgets checks disruption_budget blocks. A block inherited from the job is reported only once, at the job.
func (c *checker) budgets() {
	told := map[model.Path]bool{}
	for _, g := range c.job.TaskGroups {
		if g == nil || g.DisruptionBudget == nil {
			continue
		}
		b, p := g.DisruptionBudget, model.JobPath.Label("group", g.Name).Attr("disruption_budget")
		if g.Gang != nil {
			c.add(p, "a gang leaves as a whole, and can keep no part of its instances available",
				"delete the block, or the gang block; a budget of the job holds for all of its groups: write it into the others")
		}
		if own := c.job.DisruptionBudget; own != nil && *own == *b {
			p = model.JobPath.Attr("disruption_budget")
		}
		if told[p] {
			continue
		}
		told[p] = true
		if c.job.Type != model.JobTypeService {
			c.add(p, "a "+c.job.Type+" job has no disruption budget: only of services it is missed that instances run", `delete the block, or type = "service"`)
			continue
		}
		for _, wrong := range b.Problems() {
			at := p
			if wrong.Attr != "" {
				at = p.Attr(wrong.Attr)
			}
			c.add(at, wrong.Message, wrong.Hint)
		}
	}
}
