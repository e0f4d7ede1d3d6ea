package rules

import (
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// maxRegions limits the regions of a job, and of a service's failover.
const maxRegions = 64

func (c *checker) multiregion(p model.Path, m *model.Multiregion) {
	if len(m.Regions) == 0 || slices.Contains(m.Regions, nil) {
		c.add(p, "a multiregion block needs regions", `region "eu" {}`)
		return
	}
	c.regionNames(p, m.Names())
	for _, r := range m.Regions {
		if r.Count < 0 {
			c.add(p.Label("region", r.Name).Attr("count"), "a count cannot be negative", "0 or more")
		}
	}
	s := m.Strategy
	if s != nil && s.MaxParallel < 0 {
		c.add(p.Attr("strategy").Attr("max_parallel"), "max_parallel cannot be negative", "0 for all regions at once, or more")
	}
	if s != nil && s.OnFailure != "" {
		c.oneOf(p.Attr("strategy").Attr("on_failure"), s.OnFailure, model.FailAll, model.FailLocal)
	}
}

func (c *checker) regionNames(p model.Path, names []string) {
	if len(names) > maxRegions {
		c.add(p, fmt.Sprintf("%d regions are too many", len(names)), fmt.Sprint("at most ", maxRegions))
		return
	}
	for i, name := range names {
		if name == "" || slices.Contains(names[:i], name) {
			c.add(p, fmt.Sprintf("the region %.64q is empty, or named twice", name), "each region once, as steppe region list shows it")
		}
	}
}

// failovers checks the services that fail over. Other regions reach only published ports.
func (c *checker) failovers(p model.Path, g *model.TaskGroup) {
	for t, s := range g.EachService {
		if len(s.Failover) == 0 {
			continue
		}
		at := p
		if t != nil {
			at = p.Label("task", t.Name)
		}
		at = at.Label("service", s.Name).Attr("failover")
		c.regionNames(at, s.Failover)
		_, final := c.job.ServiceName(g, t, s)
		switch {
		case !final || s.Headless || c.job.IsTemplate():
			c.add(at, "only a service with a fixed name and one virtual address can fail over", "not headless, and not in a periodic or parameterized job")
		case s.Address != "" || !slices.ContainsFunc(g.Ports(), func(port model.GroupPort) bool { return port.Label == s.PortLabel }):
			c.add(at, "other regions reach only published ports", "give the service the label of a port of the network block, and no address")
		case staysInContainers(g, s.PortLabel):
			c.add(at, "other regions reach only published ports", fmt.Sprintf("add ports = [%q] to the task's config", s.PortLabel))
		}
	}
}

// staysInContainers reports whether each of a group's tasks has a network of its own, to which the port is not forwarded.
func staysInContainers(g *model.TaskGroup, label string) bool {
	if len(g.Networks) > 0 && g.Networks[0] != nil && g.Networks[0].Mode != "" && g.Networks[0].Mode != footprint.HostNetwork {
		return false
	}
	return !slices.ContainsFunc(g.Tasks, func(t *model.Task) bool {
		elsewhere := footprint.Driver(t.Driver) != footprint.Container || t.InPod() || t.Config["network_mode"] != nil
		return elsewhere || t.Config["port_map"] != nil || slices.Contains(footprint.Texts(t.Config["ports"]), label)
	})
}
