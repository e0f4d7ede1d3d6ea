package apps

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// AutoHost stands for the name below the cluster's domain, which a route without a host gets.
const AutoHost = "auto"

// metaAdded marks a service block that exists only for the domains that were added.
const metaAdded = "steppe.setting"

func hostsOf(r *model.Route) []string {
	if len(r.Hosts) == 0 {
		return []string{AutoHost}
	}
	return r.Hosts
}

// Hosts returns the sorted host names of the routes of the unit's group.
func (u Unit) Hosts() (hosts []string) {
	for _, s := range u.Group.EachService {
		for _, r := range s.Routes {
			hosts = append(hosts, hostsOf(r)...)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// ServesRoot reports whether the unit has the route for the path / of a host.
func (u Unit) ServesRoot(host string) bool {
	return u.Group.AnyService(func(s *model.Service) bool {
		return slices.ContainsFunc(routesOf(s, host), func(r *model.Route) bool { return cmp.Or(r.Path, "/") == "/" })
	})
}

// ListensAt returns the number at which a group's task listens for a port's label, or the label if the node chooses the number.
func ListensAt(g *model.TaskGroup, label string) string {
	for _, p := range g.Ports() {
		if number := cmp.Or(max(0, p.To), p.Value); p.Label == label && number > 0 {
			return strconv.Itoa(number)
		}
	}
	return label
}

// pattern returns the host whose routes a new domain copies, and the port that they lead to. It prefers a guarded host, so that a
// new name is no way around a password. With a port, it only considers the routes to that one.
func (u Unit) pattern(only string) (host, port string) {
	for _, s := range u.Group.EachService {
		number := ListensAt(u.Group, s.PortLabel)
		for _, r := range s.Routes {
			switch {
			case r.Redirect != nil || cmp.Or(only, number) != number:
			case r.Guarded() && (only != "" || cmp.Or(u.Setting(KindLogin, hostsOf(r)[0]), u.Setting(KindTeam, hostsOf(r)[0])) == nil):
				// a password does not choose the port
				return hostsOf(r)[0], number
			case host == "":
				host, port = hostsOf(r)[0], number
			}
		}
	}
	return host, port
}

// HTTPPorts returns the ports at which the unit may serve HTTP. There is exactly one if the job tells.
func (u Unit) HTTPPorts() (ports []string) {
	if _, port := u.pattern(""); port != "" {
		return []string{port}
	}
	for _, s := range u.Group.EachService {
		if s.PortLabel != "" {
			ports = append(ports, ListensAt(u.Group, s.PortLabel))
		}
	}
	for _, p := range u.Group.Ports() {
		ports = append(ports, ListensAt(u.Group, p.Label))
	}
	if usual := strconv.Itoa(routing.DefaultHTTPPort); slices.Contains(ports, usual) {
		return []string{usual}
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// AddDomain serves the unit under a further host name. port is 0 to take it from the job.
func (u Unit) AddDomain(host string, port int) error {
	ports := u.HTTPPorts()
	switch {
	case port != 0:
		ports = []string{strconv.Itoa(port)}
	case len(ports) == 0:
		return model.Errorf(model.CodeInvalid, "%s declares no port: say where it serves HTTP, as in -port 8080", u.Name())
	case len(ports) > 1:
		return model.Errorf(model.CodeInvalid, "%s has the ports %s: say which serves HTTP, with -port", u.Name(), choices(ports))
	}
	if slices.Contains(u.Hosts(), host) {
		return u.checkServed(host, port)
	}
	pattern, _ := u.pattern(ports[0])
	s := u.Mark(KindDomain, host)
	s.Port, s.PortGiven = ports[0], port != 0
	u.put(s, present)
	if s.File == present { // it was the file's, and had been removed
		u.Unset(s)
	}
	for _, rule := range u.rulesOf(pattern) { // as settings of its own, so that it keeps them if the pattern loses them
		u.put(u.Mark(rule.Kind, host), u.get(rule))
	}
	return nil
}

// checkServed refuses to move a host that the unit has to another port.
func (u Unit) checkServed(host string, port int) error {
	for _, s := range u.Group.EachService {
		if len(routesOf(s, host)) > 0 && (port == 0 || ListensAt(u.Group, s.PortLabel) == strconv.Itoa(port)) {
			return nil
		}
	}
	return model.Errorf(model.CodeConflict, "%s serves %s at another port: remove the domain first", u.Name(), host)
}

func routesOf(s *model.Service, host string) []*model.Route {
	return seq.Select(s.Routes, func(r *model.Route) bool { return slices.Contains(hostsOf(r), host) })
}

// RemoveDomain stops serving a host name. It refuses one of the file's whose rules AddDomain could not bring back.
func (u Unit) RemoveDomain(host string) error {
	if !slices.Contains(u.Hosts(), host) {
		return model.Errorf(model.CodeNotFound, "%s has no domain %s; it has: %s", u.Name(), host, cmp.Or(choices(u.Hosts()), "none"))
	}
	for _, rule := range u.rulesOf(host) {
		u.Unset(rule)
	}
	if s := u.Setting(KindDomain, host); s != nil && s.File == "" {
		u.Unset(s)
		return nil
	}
	for _, s := range u.Group.EachService {
		for _, r := range routesOf(s, host) {
			if len(r.Hosts) < 2 && !routing.SameRoute(r, &model.Route{Hosts: r.Hosts, Path: "/", Weight: r.Weight}) {
				return model.Errorf(model.CodeConflict, "the file of %s has rules for %s, such as a path or a password: remove the route there", u.Name(), host)
			}
		}
	}
	u.put(u.Mark(KindDomain, host), "")
	return nil
}

func (u Unit) addHost(setting *model.Setting) {
	routes := 0
	for _, s := range u.Group.EachService {
		routes += len(s.Routes)
	}
	if routes > model.MaxJobRoutes { // validation refuses the job, and each further host would copy them
		return
	}
	port := setting.Port
	if told := u.HTTPPorts(); !setting.PortGiven && len(told) == 1 {
		port = told[0]
	}
	pattern, _ := u.pattern(port)
	add := func(s *model.Service, r model.Route) {
		for _, rule := range u.rulesOf(pattern) {
			applyRule(&r, rule.Kind, "")
		}
		r.Hosts, r.Certificate = nil, ""
		r.Weight = 0 // with a weight, it would share its requests with another app's route instead of conflicting
		if setting.Name != AutoHost {
			r.Hosts = []string{setting.Name}
		}
		s.Routes = append(s.Routes, &r)
	}
	if pattern == "" {
		add(u.serviceAt(port), model.Route{Path: "/"})
		return
	}
	for _, s := range u.Group.EachService {
		for _, r := range routesOf(s, pattern) {
			if !setting.PortGiven || ListensAt(u.Group, s.PortLabel) == port {
				add(s, *r)
			}
		}
	}
}

// serviceAt returns the service block of a port, which it adds if there is none.
func (u Unit) serviceAt(port string) *model.Service {
	name := u.Job.ID
	if len(u.Job.TaskGroups) > 1 {
		name += "-" + u.Group.Name
	}
	for _, s := range u.Group.EachService {
		if ListensAt(u.Group, s.PortLabel) == port {
			return s
		}
	}
	s := &model.Service{Name: strings.ToLower(name), PortLabel: port, Meta: map[string]string{metaAdded: KindDomain}}
	for _, p := range u.Group.Ports() {
		if ListensAt(u.Group, p.Label) == port {
			s.PortLabel = p.Label
		}
	}
	s.VirtualPort, _ = strconv.Atoi(port) // 0 for a label
	u.Task.Services = append(u.Task.Services, s)
	return s
}

func (u Unit) removeHost(host string) {
	for _, s := range u.Group.EachService {
		var kept []*model.Route
		for _, r := range s.Routes {
			if !slices.Equal(hostsOf(r), []string{host}) {
				r.Hosts = slices.DeleteFunc(r.Hosts, func(other string) bool { return other == host })
				kept = append(kept, r)
			}
		}
		s.Routes = kept
	}
	u.Task.Services = slices.DeleteFunc(u.Task.Services, func(s *model.Service) bool { return s.Meta[metaAdded] != "" && len(s.Routes)+len(s.Checks) == 0 })
}
