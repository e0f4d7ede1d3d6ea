package rules

import (
	"fmt"

	"github.com/steppe-project/steppe/model"
)

// eachService calls visit for the services of a group and of its tasks, with their paths.
func eachService(p model.Path, g *model.TaskGroup, visit func(model.Path, *model.Service)) {
	each := func(p model.Path, services []*model.Service) {
		for i, s := range services {
			if s != nil {
				visit(p.Index("service", i), s)
			}
		}
	}
	each(p, g.Services)
	for _, t := range g.Tasks {
		if t != nil {
			each(p.Label("task", t.Name), t.Services)
		}
	}
}

// idle checks the idle times of a group's routes.
func (c *checker) idle(p model.Path, g *model.TaskGroup) {
	var lacking []model.Path
	asked := false
	eachService(p, g, func(p model.Path, s *model.Service) {
		for i, r := range s.Routes {
			switch {
			case r == nil:
			case r.Idle != 0:
				asked = asked || r.Redirect == nil
				c.idleRoute(p.Index("route", i).Attr("idle"), r)
			case r.Redirect == nil:
				lacking = append(lacking, p.Index("route", i))
			}
		}
	})
	if asked && g.Autoscaled() && g.Scaling.Min == 0 {
		c.add(p.Attr("scaling").Attr("min"), "no request starts a group that the autoscaler has scaled to 0",
			"min = 1: an idle group stops whatever its minimum is")
	}
	if asked && len(lacking) > 0 {
		c.add(lacking[0], fmt.Sprintf("this route has no idle time, but another route of group %q has one, and the group stops as a whole", g.Name),
			"give idle to all routes of the group, or to none")
	}
}

func (c *checker) idleRoute(p model.Path, r *model.Route) {
	switch {
	case r.Idle < model.MinIdle:
		c.add(p, fmt.Sprintf("idle must be at least %v, but is %v", model.MinIdle, r.Idle), `such as idle = "10m"`)
	case c.job.Type != model.JobTypeService:
		c.add(p, "a request can start only the groups of a service job, and this is a "+c.job.Type+" job", "delete idle")
	case r.Redirect != nil:
		c.add(p, "the ingress answers a redirect by itself, so its requests neither start a group nor keep it running", "delete idle from this route")
	case r.Weight > 0:
		c.add(p, "a route with a weight gets no requests while it has no instance, so nothing would start its group", "delete idle or weight")
	}
}

// idleLosses warns about what a group loses while it is scaled to zero for lack of requests.
func (c *checker) idleLosses(p model.Path, g *model.TaskGroup) {
	if g.IdleTime() == 0 {
		return
	}
	eachService(p, g, func(p model.Path, s *model.Service) {
		if len(s.Routes) == 0 || s.NodePort != 0 {
			c.warn(p, "service %q is unreachable while group %q is idle, unless the request comes through a route: "+
				"other traffic neither starts the group nor keeps it running", s.Name, g.Name)
		}
	})
}
