package routing

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// UsualWeight is the weight of a converted route that does not split traffic. Jobs are updated one at a time, so a route that
// gains a canary or moves to another service is briefly in two jobs. Without weights, the two would conflict.
const UsualWeight = 100

// Publishes reports whether a job's routes are served. A child of a periodic or parameterized job uses its parent's routes.
func Publishes(j *model.Job) bool { return j != nil && !j.Stop && j.ParentID == "" }

// Blocks returns one entry for each host of each of a job's route blocks, with only what the job itself specifies (see AsWritten).
func Blocks(j *model.Job) []*Entry {
	var entries []*Entry
	for _, g := range j.TaskGroups {
		for t, s := range g.EachService {
			for _, block := range s.Routes {
				name, _ := j.ServiceName(g, t, s)
				route := *block
				route.Hosts = nil
				if route.Canary == nil && g.Order() == model.OrderAuto { // the old instance serves until the new one is healthy
					route.Canary = &model.RouteCanary{}
				}
				hosts := block.Hosts
				if len(hosts) == 0 {
					hosts = []string{""}
				}
				for _, host := range hosts {
					entries = append(entries, &Entry{Service: name, Port: s.PortLabel, Host: host, Route: &route, Problem: route.Closed})
				}
			}
		}
	}
	return entries
}

// AsWritten returns the entry as the job declared it, without the fields that the state machine fills in. Its Host is empty if
// the job names none.
func (e *Entry) AsWritten() *Entry {
	out := &Entry{Service: e.Service, Port: e.Port, Host: e.Host, Route: e.Route, Origin: e.Origin, Problem: e.Problem, Gateway: e.Gateway}
	if e.Generated {
		out.Host = ""
	}
	if e.Generated || e.Conflict {
		out.Problem = ""
	}
	return out
}

// GeneratedHost returns the name below the cluster's domain for a route without a host. It is one label, so that a
// wildcard record and a wildcard certificate cover it.
func GeneratedHost(domain, namespace, service string) string {
	label := service
	if namespace != model.DefaultNamespace {
		label += "-" + namespace
	}
	return strings.NewReplacer(".", "-", "_", "-").Replace(strings.ToLower(label)) + "." + domain
}

// Collides reports whether two routes of one host conflict: they match the same requests, and cannot split that traffic between them.
func (e *Entry) Collides(other *Entry) bool {
	a, b := e.Route, other.Route
	if e.Gateway != nil || other.Gateway != nil { // weights divide requests only within one rule
		return e.JobID != other.JobID && matchAlike(a, b)
	}
	if !matchAlike(a, b) || a.Weight > 0 && b.Weight > 0 {
		return false
	}
	return e.Service != other.Service || e.Port != other.Port || !SameRoute(a, b)
}

func matchAlike(a, b *model.Route) bool {
	return a.Exact == b.Exact && matchedPath(a) == matchedPath(b) && maps.Equal(lowerNames(a.MatchHeaders), lowerNames(b.MatchHeaders))
}

// maxEarlier bounds Entry.Earlier.
const maxEarlier = 8

// Inherit sets Earlier from the job's previous entries for the same host. Targets in current, which the job still has, are not
// inherited: a route must name those explicitly.
func (e *Entry) Inherit(before []*Entry, current map[Target]bool) {
	for _, old := range before {
		if !old.Served() || !matchAlike(old.Route, e.Route) {
			continue
		}
		for _, t := range old.targets() {
			if !current[t] && !slices.Contains(e.Earlier, t) && len(e.Earlier) < maxEarlier {
				e.Earlier = append(e.Earlier, t)
			}
		}
	}
}

// TargetsOf returns the services of a job with their ports.
func TargetsOf(j *model.Job) map[Target]bool {
	targets := map[Target]bool{}
	for _, g := range j.TaskGroups {
		for t, s := range g.EachService {
			name, _ := j.ServiceName(g, t, s)
			targets[Target{name, s.PortLabel}] = true
		}
	}
	return targets
}

// Provides reports whether a group of the job has a service of this name. The group may be nil.
func Provides(j *model.Job, g *model.TaskGroup, service string) bool {
	for t, s := range g.EachService {
		if name, _ := j.ServiceName(g, t, s); name == service {
			return true
		}
	}
	return false
}

// SameRoute reports whether two routes are equal. Empty and nil lists count as equal, since storage does not distinguish them.
func SameRoute(a, b *model.Route) bool {
	return a == b || reflect.DeepEqual(stored(a), stored(b))
}

func stored(r *model.Route) *model.Route {
	out := *r
	for _, headers := range []*map[string]string{&out.MatchHeaders, &out.RequestHeaders, &out.ResponseHeaders} {
		if len(*headers) == 0 {
			*headers = nil
		}
	}
	lists := []*[]string{&out.Hosts, &out.Allow}
	if r.BasicAuth != nil {
		out.BasicAuth = new(*r.BasicAuth)
		lists = append(lists, &out.BasicAuth.Users)
	}
	if r.ForwardAuth != nil {
		out.ForwardAuth = new(*r.ForwardAuth)
		lists = append(lists, &out.ForwardAuth.CopyHeaders)
	}
	if r.Login != nil {
		out.Login = new(*r.Login)
		lists = append(lists, &out.Login.Roles, &out.Login.Open)
	}
	if r.CORS != nil {
		out.CORS = new(*r.CORS)
		lists = append(lists, &out.CORS.Origins, &out.CORS.Methods, &out.CORS.Headers, &out.CORS.ExposeHeaders)
	}
	for _, list := range lists {
		if len(*list) == 0 {
			*list = nil
		}
	}
	return &out
}

// Equal reports whether two entries are the same in every field.
func (e *Entry) Equal(other *Entry) bool {
	a, b := *e, *other
	a.Route, b.Route = nil, nil
	return reflect.DeepEqual(a, b) && SameRoute(e.Route, other.Route)
}

func matchedPath(r *model.Route) string {
	if r.Exact {
		return r.Path
	}
	return strings.TrimSuffix(r.Path, "/")
}

func lowerNames(headers map[string]string) map[string]string {
	if len(headers) == 0 {
		return nil
	}
	out := make(map[string]string, len(headers))
	for name, value := range headers {
		out[strings.ToLower(name)] = value
	}
	return out
}
