package rules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
)

// networkPolicy checks a group's network_policy block.
func (c *checker) networkPolicy(p model.Path, g *model.TaskGroup) {
	block := g.NetworkPolicy
	if block == nil {
		return
	}
	if block.Inbound == nil && block.Outbound == nil {
		c.add(p, "network_policy restricts nothing", "add inbound {} or outbound {}, which allow only what their allow blocks name")
		return
	}
	c.unguarded(p, g)
	before := len(c.problems)
	whole := policy.OfGroup(c.job.Namespace, c.job.ID, g)
	for place, r := range whole.EachRule {
		c.networkRule(p.Attr(place.Direction.String()).Index("allow", place.Number-1), r)
	}
	if len(c.problems) > before {
		return
	}
	if err := whole.Validate(); err != nil { // the limits
		c.add(p, err.Error(), "")
	}
}

func (c *checker) networkRule(p model.Path, r *model.NetworkRule) {
	if r == nil {
		return
	}
	for _, a := range []struct {
		name  string
		texts []string
	}{
		{"namespace", []string{r.Namespace}}, {"namespace_labels", []string{r.NamespaceLabels}}, {"job", []string{r.Job}}, {"group", []string{r.Group}},
		{"service", []string{r.Service}}, {"labels", []string{r.Labels}}, {"cidr", []string{r.CIDR}}, {"except", r.Except}, {"ports", r.Ports},
	} {
		switch {
		case slices.ContainsFunc(a.texts, func(text string) bool { return strings.Contains(text, "${") }):
			c.add(p.Attr(a.name), "a rule is the same on all nodes, so it cannot use ${...} of a node or a task", "write the value, or use var.NAME")
			return
		case len(a.texts) > policy.MaxPorts:
			c.add(p.Attr(a.name), fmt.Sprintf("%d are too many", len(a.texts)), fmt.Sprintf("at most %d: use larger ranges, or a second allow block", policy.MaxPorts))
			return
		}
	}
	if _, attribute, err := policy.ParseRule(c.job.Namespace, r); err != nil {
		c.add(p.Attr(attribute), err.Error(), "")
	}
}

// unguarded rejects a policy for a group that has a task on the machine's network.
func (c *checker) unguarded(p model.Path, g *model.TaskGroup) {
	if len(g.Networks) > 0 && g.Networks[0] != nil && g.Networks[0].Isolated() {
		return
	}
	for _, t := range g.Tasks {
		if t == nil || t.Config["network_mode"] == model.NetworkNone {
			continue
		}
		if alone := (model.TaskGroup{Tasks: []*model.Task{t}}); !alone.UsesBridge() {
			c.add(p, fmt.Sprintf("network_policy cannot guard task %q, which uses the machine's network", t.Name), `give the group network { mode = "bridge" }`)
			return
		}
	}
}
