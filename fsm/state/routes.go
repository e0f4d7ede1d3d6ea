package state

import (
	"cmp"
	"iter"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/routing/tags"
)

// The tables of routes and of the ingress's settings.
const (
	TableRoutes          Table = "routes"
	TableIngressSettings Table = "ingress_settings"
)

// Positions of the secondary indexes.
const (
	routesByHost     = 1
	routesByVariable = 2
	routesInConflict = 3
	routesWithLogin  = 4
	routesGuarded    = 5
	routesWithIdling = 6
	routesUnserved   = 7
)

var routeSchema = declare(schema[routing.Entry]{
	name: TableRoutes, section: 51,
	key: (*routing.Entry).Key,
	indexes: []index[routing.Entry]{
		{order: compareRoutes},
		{
			order: func(a, b *routing.Entry) int { return cmp.Or(compareHosts(a.Host, b.Host), compareRoutes(a, b)) },
			has:   (*routing.Entry).Served,
		},
		{
			order: func(a, b *routing.Entry) int {
				return cmp.Or(comparePair(a.Namespace, a.UsersVariable(), b.Namespace, b.UsersVariable()), compareRoutes(a, b))
			},
			has: func(e *routing.Entry) bool { return e.UsersVariable() != "" },
		},
		{order: compareRoutes, has: func(e *routing.Entry) bool { return e.Conflict }},
		{order: compareRoutes, has: func(e *routing.Entry) bool { return e.Served() && e.Route.Login != nil }},
		{order: compareRoutes, has: func(e *routing.Entry) bool { return e.Route.Guarded() }},
		{order: compareRoutes, has: func(e *routing.Entry) bool { return e.Served() && e.IdleGroup != "" }},
		{order: compareRoutes, has: func(e *routing.Entry) bool { return !e.Served() }},
	},
})

var ingressSettingsSchema = declare(keyed(TableIngressSettings, 52, func(*routing.Settings) string { return "settings" }).called("ingress"))

func compareRoutes(a, b *routing.Entry) int {
	return cmp.Or(comparePair(a.Namespace, a.JobID, b.Namespace, b.JobID), cmp.Compare(a.Number, b.Number))
}

// compareHosts orders hosts so that a wildcard sorts next to the names that it covers.
func compareHosts(a, b string) int {
	return cmp.Or(strings.Compare(parentDomain(a), parentDomain(b)), strings.Compare(a, b))
}

func parentDomain(host string) string {
	_, parent, _ := strings.Cut(host, ".")
	return parent
}

// Routes yields all routes by namespace and job, served or not.
func (s *Snapshot) Routes() iter.Seq[*routing.Entry] { return routeSchema.all(s) }

// RoutesOfJob yields a job's routes in order, served or not.
func (s *Snapshot) RoutesOfJob(namespace, id string) iter.Seq[*routing.Entry] {
	return routeSchema.tree(s, byKey).Scan(func(e *routing.Entry) int { return comparePair(e.Namespace, e.JobID, namespace, id) }, nil, false)
}

// ServedRoutes yields the routes that nodes serve, grouped by host.
func (s *Snapshot) ServedRoutes() iter.Seq[*routing.Entry] {
	return routeSchema.tree(s, routesByHost).Scan(nil, nil, false)
}

// UnservedRoutes yields the routes that ServedRoutes leaves out.
func (s *Snapshot) UnservedRoutes() iter.Seq[*routing.Entry] {
	return routeSchema.tree(s, routesUnserved).All()
}

// ConflictingRoutes yields, by namespace and job, the routes that are not served because they conflict with another route.
func (s *Snapshot) ConflictingRoutes() iter.Seq[*routing.Entry] {
	return routeSchema.tree(s, routesInConflict).Scan(nil, nil, false)
}

// LoginRoutes yields the served routes of a namespace that have a login.
func (s *Snapshot) LoginRoutes(namespace string) iter.Seq[*routing.Entry] {
	return routeSchema.tree(s, routesWithLogin).Scan(func(e *routing.Entry) int { return strings.Compare(e.Namespace, namespace) }, nil, false)
}

// GuardedRoutes yields the routes that have a guard, served or not, by namespace and job. The namespace "" means all.
func (s *Snapshot) GuardedRoutes(namespace string) iter.Seq[*routing.Entry] {
	within := func(e *routing.Entry) int { return strings.Compare(e.Namespace, cmp.Or(namespace, e.Namespace)) }
	return routeSchema.tree(s, routesGuarded).Scan(within, nil, false)
}

// HasGuardedRoutes reports whether a namespace has a route with a guard.
func (s *Snapshot) HasGuardedRoutes(namespace string) bool {
	for range s.GuardedRoutes(namespace) {
		return true
	}
	return false
}

// IdlingRoutes yields the served routes whose groups may be stopped while there is no request.
func (s *Snapshot) IdlingRoutes() iter.Seq[*routing.Entry] {
	return routeSchema.tree(s, routesWithIdling).All()
}

// HasLogins reports whether a served route has a login.
func (s *Snapshot) HasLogins() bool { return routeSchema.tree(s, routesWithLogin).Size() > 0 }

// LoginPage returns the host name at which the login page is served, or "".
func (s *Snapshot) LoginPage() string {
	for e := range s.RoutesOfJob(model.DefaultNamespace, routing.LoginID) {
		if e.Served() {
			return e.Host
		}
	}
	return ""
}

// HasRoutes reports whether nodes serve any route.
func (s *Snapshot) HasRoutes() bool { return routeSchema.tree(s, routesByHost).Size() > 0 }

// RoutesOfHost yields the served routes with exactly this host. A wildcard is not expanded.
func (s *Snapshot) RoutesOfHost(host string) iter.Seq[*routing.Entry] {
	return routeSchema.tree(s, routesByHost).Scan(func(e *routing.Entry) int { return compareHosts(e.Host, host) }, nil, false)
}

// RoutesBelow yields the served routes whose hosts match a wildcard host, including the routes for the wildcard itself.
func (s *Snapshot) RoutesBelow(wildcard string) iter.Seq[*routing.Entry] {
	parent := parentDomain(wildcard)
	return routeSchema.tree(s, routesByHost).Scan(func(e *routing.Entry) int { return strings.Compare(parentDomain(e.Host), parent) }, nil, false)
}

// RoutesWithUsers yields the routes whose basic authentication reads a variable.
func (s *Snapshot) RoutesWithUsers(namespace, path string) iter.Seq[*routing.Entry] {
	return routeSchema.tree(s, routesByVariable).Scan(func(e *routing.Entry) int {
		return comparePair(e.Namespace, e.UsersVariable(), namespace, path)
	}, nil, false)
}

// RoutesIn yields the routes of a namespace, served or not.
func (s *Snapshot) RoutesIn(namespace string) iter.Seq[*routing.Entry] {
	return routeSchema.tree(s, byKey).Scan(func(e *routing.Entry) int { return strings.Compare(e.Namespace, namespace) }, nil, false)
}

// IngressSettings returns the ingress's settings, which are never nil.
func (s *Snapshot) IngressSettings() *routing.Settings {
	if stored := ingressSettingsSchema.get(s, "settings"); stored != nil {
		return stored
	}
	return &routing.Settings{}
}

// Middlewares returns the Traefik middlewares that the running jobs of a namespace define.
func (s *Snapshot) Middlewares(namespace string) *tags.Definitions {
	var jobs []*model.Job
	for job := range s.JobsWith(Tagged, namespace) {
		if routing.Publishes(job) {
			jobs = append(jobs, job)
		}
	}
	return tags.Middlewares(jobs)
}
