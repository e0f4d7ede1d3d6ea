package tags

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// Uses reports cheaply whether a job has tags that ask Traefik or Fabio for a route, or define a middleware.
func Uses(j *model.Job) bool {
	for _, g := range j.TaskGroups {
		if g.AnyService(func(s *model.Service) bool { return slices.ContainsFunc(s.Tags, asks) }) {
			return true
		}
	}
	return false
}

func asks(tag string) bool {
	if !IsTraefik(tag) {
		return isFabio(tag)
	}
	key, value, _ := strings.Cut(tag, "=")
	return !strings.EqualFold(strings.TrimSpace(key), "traefik.enable") || !strings.EqualFold(strings.TrimSpace(value), "false")
}

// Middlewares collects the middleware definitions from the tags of one namespace's jobs. If a name has two different
// definitions, services that use it are refused, unless their own job defines it.
func Middlewares(jobs []*model.Job) *Definitions {
	d := &Definitions{}
	for _, j := range jobs {
		for _, g := range j.TaskGroups {
			for t, s := range g.EachService {
				d.Add(expand(j, g, t, s, s.Tags))
			}
		}
	}
	return d
}

// expand returns the tags for Traefik and Fabio, with the job's variables filled in.
func expand(j *model.Job, g *model.TaskGroup, t *model.Task, s *model.Service, tags []string) []string {
	var expanded []string
	for _, tag := range tags {
		if IsTraefik(tag) || isFabio(tag) || Misspelt(tag) {
			tag, _ = j.Expand(g, t, tag)
			expanded = append(expanded, withOwnName(j, g, t, s, tag))
		}
	}
	return expanded
}

// withOwnName replaces the instance's address in a URL with the service's name and virtual port. An authentication server uses
// its instance address to refer to itself in the middleware that it defines.
func withOwnName(j *model.Job, g *model.TaskGroup, t *model.Task, s *model.Service, tag string) string {
	if !strings.Contains(tag, "://${NOMAD_") {
		return tag
	}
	name, _ := j.ServiceName(g, t, s)
	port := portOf(g, t, s.PortLabel)
	own := fmt.Sprintf("://%s:%d", name, cmp.Or(s.VirtualPort, max(port.To, 0), port.Value, 80))
	for _, form := range []string{"${NOMAD_ADDR_L}", "${NOMAD_HOST_ADDR_L}", "${NOMAD_IP_L}:${NOMAD_PORT_L}", "${NOMAD_IP_L}:${NOMAD_HOST_PORT_L}"} {
		if !strings.Contains(name, ".") { // a name with a dot would be looked up outside the cluster
			tag = strings.ReplaceAll(tag, "://"+strings.ReplaceAll(form, "_L}", "_"+s.PortLabel+"}"), own)
		}
	}
	return tag
}

// Entries returns an entry for each host in the tags of a job's services, with Namespace, JobID and Number unset. Host is empty
// if a name is to be generated under the cluster's domain. The entries of a refused service have a Problem and block its paths;
// if no path can be parsed, it gets one entry without a host. Services with route blocks are skipped. The notes describe
// differences from Traefik or Fabio.
func Entries(j *model.Job, shared *Definitions) (entries []*routing.Entry, notes []string) {
	common := Service{Middlewares: []*Definitions{Middlewares([]*model.Job{j}), shared}, Timeout: routing.LongTimeout, steps: new(int)}
	var readings []*reading
	var all []Route
	room, closingSteps := model.MaxJobRoutes, new(int)
	for _, g := range j.TaskGroups {
		for t, s := range g.EachService {
			if len(s.Routes) > 0 || !slices.ContainsFunc(s.Tags, asks) {
				continue
			}
			r := &reading{port: s.PortLabel, service: Service{Tags: expand(j, g, t, s, s.Tags), steps: closingSteps}}
			r.name, _ = j.ServiceName(g, t, s)
			r.routes, r.notes, r.refusal = readService(j, g, t, s, common)
			if len(r.entries()) > room && r.refusal == nil {
				r.refusal = &Refusal{r.routes[0].Origin,
					fmt.Sprintf("the job's tags ask for more than %d routes: use a wildcard, or several jobs", model.MaxJobRoutes)}
			}
			r.refuse(r.refusal, room)
			room = max(0, room-len(r.entries()))
			readings, all = append(readings, r), append(all, r.routes...)
		}
	}
	for _, r := range readings {
		r.refuse(Bypass(r.routes, all), model.MaxJobRoutes)
		entries = append(entries, r.entries()...)
		for _, note := range r.notes {
			notes = append(notes, fmt.Sprintf("service %q: %s", r.name, note))
		}
	}
	return entries, notes
}

// reading holds the result of parsing the tags of one service of a job.
type reading struct {
	name, port string
	service    Service
	routes     []Route
	notes      []string
	refusal    *Refusal
}

// refuse replaces a rejected service's routes with at most limit routes that deny all requests. It does nothing if refusal is nil.
func (r *reading) refuse(refusal *Refusal, limit int) {
	if refusal != nil {
		closed := Closed(r.service)
		r.routes, r.notes, r.refusal = closed[:min(limit, len(closed))], nil, refusal
	}
}

func (r *reading) entries() []*routing.Entry {
	entries := entriesOf(r.name, r.port, r.routes)
	if r.refusal == nil {
		return entries
	}
	if len(entries) == 0 {
		entries = []*routing.Entry{{Service: r.name, Port: r.port, Route: &model.Route{}}}
	}
	for _, e := range entries {
		e.Origin, e.Problem = r.refusal.Origin, r.refusal.Problem
	}
	return entries
}

func entriesOf(service, port string, routes []Route) []*routing.Entry {
	var entries []*routing.Entry
	for _, r := range routes {
		hosts, route := r.Hosts, *r.Route
		route.Hosts = nil
		if len(hosts) == 0 {
			hosts = []string{""}
		}
		for _, host := range hosts {
			entries = append(entries, &routing.Entry{Service: service, Port: port, Host: host, Route: &route, Origin: r.Origin})
		}
	}
	return entries
}

// readService parses the tags of a job's service, and validates the routes in the same way as route blocks.
func readService(j *model.Job, g *model.TaskGroup, t *model.Task, s *model.Service, service Service) ([]Route, []string, *Refusal) {
	name, final := j.ServiceName(g, t, s)
	service.Names, service.Tags = []string{name}, expand(j, g, t, s, s.Tags)
	routes, notes, refusal := Read(service)
	for _, r := range routes {
		if !final {
			return nil, nil, &Refusal{r.Origin, "the name of a service with a route cannot depend on the node or the instance: write it out"}
		}
		if err := reachable(g, t, s, r); err != nil {
			return nil, nil, &Refusal{r.Origin, err.Error()}
		}
		if r.ForwardAuth != nil {
			r.ForwardAuth.URL = withoutConsul(r.ForwardAuth.URL)
		}
	}
	if len(s.CanaryTags) > 0 && refusal == nil {
		service.Tags = expand(j, g, t, s, s.CanaryTags)
		notes = append(notes, spareCanaries(routes, service)...)
	}
	return routes, notes, refusal
}

// spareCanaries excludes canaries from a route if their canary tags do not declare it.
func spareCanaries(routes []Route, canary Service) (notes []string) {
	theirs, _, _ := Read(canary) // invalid canary tags count as declaring no routes
	wanted := map[string]bool{}
	for _, r := range theirs {
		wanted[matchKey(r.Route)] = true
	}
	keys := seq.Map(routes, func(r Route) string { return matchKey(r.Route) })
	for i, r := range routes {
		if !wanted[keys[i]] {
			r.Canary = &model.RouteCanary{}
		}
	}
	for _, r := range theirs {
		if !slices.Contains(keys, matchKey(r.Route)) {
			return []string{r.Origin + ": a route that only canary_tags ask for is not served: use a route block with canary { header = ... }"}
		}
	}
	return nil
}

// reachable returns an error unless the ingress can send a route's requests to the service.
func reachable(g *model.TaskGroup, t *model.Task, s *model.Service, r Route) error {
	address, err := netip.ParseAddr(s.Address)
	switch {
	case r.Redirect != nil:
		return nil
	case err == nil && model.NodeLocal(address):
		return fmt.Errorf("a route cannot lead to %s, which is private to each node: delete the service's address", address)
	case s.PortLabel == "":
		return errors.New("the service has no port: set port to the label of the port that speaks HTTP")
	case strings.Contains(s.PortLabel, "${"):
		return errors.New("the port of a service with a route cannot be a variable: write the label out")
	case r.Port != "" && !slices.Contains(portNames(g, t, s.PortLabel), r.Port):
		return fmt.Errorf("server.port is %.40s, and a route leads to its service's port, %q: make them agree, or move the router to a service with that port",
			r.Port, s.PortLabel)
	}
	return nil
}

// portNames returns the ways in which a tag can refer to the port with a label.
func portNames(g *model.TaskGroup, t *model.Task, label string) []string {
	names := []string{label, "${NOMAD_PORT_" + label + "}", "${NOMAD_HOST_PORT_" + label + "}", "${NOMAD_ALLOC_PORT_" + label + "}"}
	port := portOf(g, t, label)
	for _, number := range []int{port.To, port.Value} {
		if number > 0 {
			names = append(names, strconv.Itoa(number))
		}
	}
	return names
}

// portOf returns the port with a label, or the zero value.
func portOf(g *model.TaskGroup, t *model.Task, label string) model.Port {
	networks := g.Networks
	if t != nil && t.Resources != nil {
		networks = slices.Concat(networks, t.Resources.Networks)
	}
	for _, n := range networks {
		for _, port := range slices.Concat(n.ReservedPorts, n.DynamicPorts) {
			if port.Label == label {
				return port
			}
		}
	}
	return model.Port{}
}

// withoutConsul turns the host NAME.service.consul of a URL into NAME, by which a route refers to a service.
func withoutConsul(url string) string {
	before, after, found := strings.Cut(url, ".service.consul")
	_, name, _ := strings.Cut(before, "://")
	if !found || strings.ContainsAny(name, "./?#:") || after != "" && !strings.ContainsAny(after[:1], ":/?") {
		return url
	}
	return before + after
}
