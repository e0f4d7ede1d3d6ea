// Package tags reads the labels and service tags of Traefik and Fabio as routes. Like the rest of the model, it has no
// side effects.
//
// Invariants: every route that it returns is valid. A service gets all of its routes or none, because a request for a
// route that was left out would fall to a broader one, which may lack its authentication. No message quotes a password
// hash.
package tags

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// Service is a service with its tags, and the context needed to interpret them.
type Service struct {
	// Names are the names by which a Traefik router can refer to the service, in addition to those that its tags define.
	Names []string
	// Tags are KEY=VALUE for Traefik, and urlprefix-HOST/PATH with options for Fabio.
	Tags []string
	// Middlewares are searched in order for a name that Tags do not define.
	Middlewares []*Definitions
	// EntryPoints holds the entry points of Traefik's static configuration by lower-case name, if that configuration is known.
	EntryPoints map[string]EntryPoint
	// ExposedByDefault is set if Traefik is known to have served services without traefik.enable=true.
	ExposedByDefault bool
	// NeedsRule leaves out the routers without a rule, which otherwise get a name below the cluster's domain.
	NeedsRule bool
	// Timeout is the timeout for routes that forward to an instance.
	Timeout time.Duration

	// steps counts the work for all services of a job; see maxSteps.
	steps *int
}

// EntryPoint is an address at which Traefik listened.
type EntryPoint struct {
	// Port is 80 or 443 if the ingress replaces this entry point, or 0 if the port must be guessed from its name.
	Port int
	// Private says why the entry point may not have been publicly reachable, such as "it is not published".
	Private string
	// Default marks a default entry point. If any is marked, routers that name no entry point used only the marked ones.
	Default bool
	// Redirects is set if the entry point redirected all requests to HTTPS.
	Redirects bool
	// Middlewares were applied to all routers of the entry point.
	Middlewares []string
}

// Route is a route that was read from tags.
type Route struct {
	*model.Route
	// Origin names the tags that the route came from, such as `Traefik router "web"`.
	Origin string
	// Port is the instance's port as the tags give it, or "" if they leave it to the service.
	Port string
	// UsersFrom names the middleware that BasicAuth comes from.
	UsersFrom string

	// priority is the priority that Traefik would give the route's router, or 0 if there is none.
	priority int
}

// Refusal says why a service gets no route, and what to do.
type Refusal struct {
	Origin  string
	Problem string
}

// Read returns the routes that a service's tags declare, and notes on how they behave differently from Traefik or Fabio.
func Read(s Service) (routes []Route, notes []string, refusal *Refusal) {
	s.steps = cmp.Or(s.steps, new(int))
	r := &reader{Service: s}
	err := r.traefik()
	if err == nil {
		err = r.fabio()
	}
	if err == nil {
		routes, err = r.merge()
	}
	if err != nil {
		return nil, nil, &Refusal{Origin: r.origin, Problem: err.Error()}
	}
	return routes, r.notes, nil
}

// reader holds the state of parsing one service's tags into routes.
type reader struct {
	Service
	own        *Definitions
	candidates []*candidate
	notes      []string
	// origin names the tags being parsed, for use in warnings and errors.
	origin string
}

// maxNotes keeps the warnings of a service with thousands of tags short.
const maxNotes = 50

func (r *reader) note(format string, args ...any) {
	text := r.origin + ": " + fmt.Sprintf(format, args...)
	if len(r.notes) < maxNotes && !slices.Contains(r.notes, text) {
		r.notes = append(r.notes, text)
	}
}

// candidate is a route for at most one host, before the HTTP and HTTPS variants of a route are merged.
type candidate struct {
	Route
	// plain and secure say whether the route serves HTTP and HTTPS, respectively. Neither is set if the tags do not say.
	plain, secure bool
	// upgrades is set if it redirects HTTP to HTTPS.
	upgrades bool
	// given is the priority in the tags.
	given int
}

func (r *reader) add(c *candidate) error {
	if len(r.candidates) >= 2*model.MaxJobRoutes {
		return fmt.Errorf("the tags ask for more than %d routes: use a wildcard, or several jobs", model.MaxJobRoutes)
	}
	r.candidates = append(r.candidates, c)
	return nil
}

// matchKey is equal for routes that match the same requests.
func matchKey(r *model.Route) string {
	return fmt.Sprintf("%q %q %t %q", r.Hosts, r.Path, r.Exact, r.MatchHeaders)
}

// merge combines candidates that match the same requests into one route, and then combines routes that differ only in their host.
func (r *reader) merge() ([]Route, error) {
	alike := map[string][]*candidate{}
	var order []string
	for _, c := range r.candidates {
		key := matchKey(c.Route.Route)
		if alike[key] == nil {
			order = append(order, key)
		}
		alike[key] = append(alike[key], c)
	}
	var routes []Route
	for _, key := range order {
		c, err := r.choose(alike[key])
		if err != nil {
			return nil, err
		}
		if c == nil {
			continue
		}
		r.origin = c.Origin
		if c.Redirect == nil {
			c.Timeout = r.Timeout
		}
		if problems := model.ValidateRoute("route", c.Route.Route); len(problems) > 0 {
			return nil, errors.New(strings.TrimPrefix(problems[0].String(), "route."))
		}
		routes = join(routes, c.Route)
	}
	r.notePrefixes(routes)
	return routes, nil
}

func join(routes []Route, next Route) []Route {
	for _, other := range slices.Backward(routes) {
		if other.Origin != next.Origin {
			break
		}
		if len(other.Hosts) > 0 && len(next.Hosts) > 0 && same(other, next) && other.HTTPS == next.HTTPS {
			other.Hosts = append(other.Hosts, next.Hosts...)
			return routes
		}
	}
	return append(routes, next)
}

// same reports whether two routes differ at most in their hosts and schemes.
func same(a, b Route) bool {
	if a.Path != b.Path || a.Port != b.Port {
		return false
	}
	x, y := *a.Route, *b.Route
	x.Hosts, x.HTTPS = y.Hosts, y.HTTPS
	return reflect.DeepEqual(x, y)
}

// choose picks one of several candidates that match the same requests, and sets its HTTPS mode. It returns nil if they only
// redirect to HTTPS, since such requests never reached the service.
func (r *reader) choose(list []*candidate) (*candidate, error) {
	slices.SortStableFunc(list, func(a, b *candidate) int { return cmp.Compare(b.priority, a.priority) })
	var secure, plain *candidate
	for _, c := range list {
		r.origin = c.Origin
		best := &secure
		if c.plain && !c.secure {
			best = &plain
		}
		if *best == nil {
			*best = c
		} else if ((*best).given == c.given || (*best).priority == c.priority) && !same((*best).Route, c.Route) && !(c.upgrades && best == &plain) {
			return nil, fmt.Errorf("it matches the same requests as %s, with other settings: delete one of them", (*best).Origin)
		}
	}
	switch {
	case secure == nil && plain.upgrades:
		r.note("it only redirects to HTTPS, which every route with TLS does by itself")
		return nil, nil
	case secure == nil:
		plain.HTTPS = model.HTTPSOptional
		return plain, nil
	case secure.upgrades, plain != nil && plain.upgrades:
		secure.HTTPS = model.HTTPSRequired
	case plain != nil && !same(plain.Route, secure.Route):
		r.origin = plain.Origin
		r.note("HTTP cannot have other settings than HTTPS, so it redirects to %s", secure.Origin)
		secure.HTTPS = model.HTTPSRequired
	case plain != nil, secure.plain:
		secure.HTTPS = model.HTTPSOptional
	case secure.secure:
		secure.HTTPS = model.HTTPSRequired
	}
	return secure, nil
}

// notePrefixes warns about prefixes that matched more paths in the original proxy than in the ingress.
func (r *reader) notePrefixes(routes []Route) {
	for _, route := range routes {
		r.origin = route.Origin
		if routing.SplitsSegment(route.Route) {
			r.note(routing.SplitSegmentNote, route.Path)
		}
		if route.Guarded() && !route.Exact && route.Path != "/" {
			r.note("a prefix matches whole segments here, so it guards %[1]s and %[1]s/x, but not %[1]s.php", route.Path)
		}
	}
}

// prefixPath returns a prefix without its final slash.
func prefixPath(path string) string { return cmp.Or(strings.TrimSuffix(path, "/"), "/") }

// below returns the rest of path after prefix, if prefix matches whole leading segments.
func below(path, prefix string) (rest string, found bool) {
	rest, found = strings.CutPrefix(path, strings.TrimSuffix(prefix, "/"))
	return rest, found && (rest == "" || rest[0] == '/')
}

// setTarget makes a route replace its path with another.
func setTarget(r *model.Route, path string) {
	switch {
	case cmp.Or(path, "/") == r.Path || r.Redirect != nil:
	case path == "" || path == "/":
		r.StripPrefix = true
	default:
		r.Rewrite = path
	}
}

// list splits a value at its commas.
func list(value string) []string {
	var items []string
	for item := range strings.SplitSeq(value, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}
