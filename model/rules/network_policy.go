package rules

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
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
	if err := whole.Validate(); err != nil { // checks the policy's size limits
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
			c.add(p.Attr(a.name), fmt.Sprintf("%d are too many", len(a.texts)),
				fmt.Sprintf("at most %d: use larger ranges, or a second allow block", policy.MaxPorts))
			return
		}
	}
	if _, attribute, err := policy.ParseRule(c.job.Namespace, r); err != nil {
		c.add(p.Attr(attribute), err.Error(), "")
	}
}

// unguarded rejects a network policy for a group with a task on the host network, where the policy cannot be enforced.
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

// doubtfulRules warns about allow blocks that allow everything, or that name a port by its number on the node.
func (c *checker) doubtfulRules(p model.Path, g *model.TaskGroup) {
	whole := policy.OfGroup(c.job.Namespace, c.job.ID, g)
	if whole == nil {
		return
	}
	published := publishedNumbers(g)
	for place, source := range whole.EachRule {
		if source == nil {
			continue
		}
		r, _, err := policy.ParseRule(c.job.Namespace, source)
		if err != nil {
			continue // networkRule reports it
		}
		at := p.Attr(place.Direction.String()).Index("allow", place.Number-1)
		if r.Selector == nil && !r.Range.IsValid() && len(r.Ports) == 0 {
			c.warn(at, "network_policy of group %q: %s is empty, and so allows everybody at every port", g.Name, place)
		}
		for _, ports := range slices.CompactFunc(r.Ports, func(a, b policy.Ports) bool { return a.First == b.First && a.Last == b.Last }) {
			if label := published[int(ports.First)]; label != "" && ports.First == ports.Last && place.Direction == policy.Inbound {
				c.warn(at.Attr("ports"),
					"network_policy of group %q: %s names %d, the number of port %q on the node: write the one at which the instance listens",
					g.Name, place, ports.First, label)
			}
		}
	}
}

// publishedNumbers maps a group's static ports and node ports to their labels. It omits the port numbers on which the group
// itself also listens.
func publishedNumbers(g *model.TaskGroup) map[int]string {
	labels := map[int]string{}
	var inside []int
	for _, s := range g.EachService {
		labels[s.NodePort] = s.PortLabel
		number, _ := strconv.Atoi(s.PortLabel) // 0 for a label
		inside = append(inside, number)
	}
	for _, n := range g.Networks {
		if n == nil {
			continue
		}
		for _, port := range slices.Concat(n.ReservedPorts, n.DynamicPorts) {
			labels[port.Value] = port.Label
			inside = append(inside, cmp.Or(max(port.To, 0), port.Value))
		}
	}
	for _, number := range inside {
		delete(labels, number)
	}
	return labels
}
