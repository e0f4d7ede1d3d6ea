package tags

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// closedReason is short and the same for all, because a route is shown to more people than a refusal is.
const closedReason = "its labels or tags are refused"

// Closed returns a closed route for each host and path that can be read from the tags of a refused service. A part of
// a rule that is not understood counts as true, so that none of the rule's requests reaches a broader route.
func Closed(s Service) (routes []Route) {
	s.steps = cmp.Or(s.steps, new(int))
	all, seen := parse(s.Tags), map[string]int{}
	for _, tag := range s.Tags {
		if len(routes) >= model.MaxJobRoutes || *s.steps > maxSteps {
			break
		}
		matches, priority := requested(tag, all)
		*s.steps += len(matches)
		for _, m := range matches {
			r := m.route()
			r.Closed = closedReason
			if i, found := seen[matchKey(r)]; found {
				routes[i].priority = max(routes[i].priority, priority)
			} else if len(routes) < model.MaxJobRoutes && len(model.ValidateRoute("route", r)) == 0 {
				seen[matchKey(r)] = len(routes)
				routes = append(routes, Route{Route: r, Origin: "a refused router", priority: priority})
			}
		}
	}
	return routes
}

// requested returns what a tag matches if it is a rule, and its priority if it may have a guard.
func requested(tag string, all settings) (matches []match, priority int) {
	if isFabio(tag) {
		m, port := fabioMatch(strings.Fields(tag)[0][len(fabioPrefix):])
		if m.host == model.AnyHost && m.path == "/" && port != "" { // only a port, as for TCP
			return nil, 0
		}
		return []match{m}, 0
	}
	key, rule, _ := strings.Cut(tag, "=")
	key, isRule := strings.CutSuffix(strings.ToLower(strings.TrimSpace(key)), ".rule")
	switch {
	case !isRule || strings.Contains(key, ".tcp.routers."):
		return nil, 0
	case !strings.Contains(key, ".routers."):
		rule, _ = rewriteRule(rule)
	}
	matches, _ = (&ruleParser{rest: rule, lenient: true}).parse() // a rule with bad syntax has no matches
	if key = strings.TrimPrefix(key, traefikPrefix); all[key+".middlewares"].value != "" {
		given, _ := settings{"priority": all[key+".priority"]}.takeInt("priority")
		priority = cmp.Or(given, len(rule))
	}
	return matches, priority
}

// Bypass refuses a service if one of its open routes would get requests that Traefik gave to a guarded one of all.
// Traefik prefers the higher priority or the longer rule, and the ingress the closer host and the longer path.
func Bypass(routes, all []Route) *Refusal {
	for _, open := range routes {
		if open.Guarded() || open.Redirect != nil || open.priority == 0 {
			continue
		}
		for _, guarded := range all {
			if guarded.Guarded() && guarded.priority != 0 && guarded.priority > open.priority && takesFrom(open.Route, guarded.Route) {
				return &Refusal{open.Origin,
					fmt.Sprintf("Traefik preferred %s for its priority or longer rule, and here this router would get those requests without that guard: "+
						"give it the same middlewares, or a priority above %d if it is meant to be open", guarded.Origin, guarded.priority)}
			}
		}
	}
	return nil
}

// takesFrom reports whether the ingress gives a some requests that b matches too.
func takesFrom(a, b *model.Route) bool {
	covers := func(outer, inner *model.Route) bool {
		_, found := below(inner.Path, outer.Path)
		return outer.Path == inner.Path || found && !outer.Exact
	}
	closer := a.Path != b.Path || a.Exact && !b.Exact || a.Exact == b.Exact && len(a.MatchHeaders) > len(b.MatchHeaders)
	return slices.ContainsFunc(a.Hosts, func(host string) bool {
		if slices.Contains(b.Hosts, host) {
			return covers(b, a) && closer
		}
		broader := slices.Contains(b.Hosts, routing.Wildcard(host)) || slices.Contains(b.Hosts, model.AnyHost)
		return broader && (covers(a, b) || covers(b, a))
	})
}

// Misspelt reports whether a tag or the key of a label looks like Traefik's, but does not begin as those do.
func Misspelt(tag string) bool {
	key, _, _ := strings.Cut(strings.ToLower(tag), "=")
	inside := func(part string) bool { return strings.Contains(key, part) }
	return !IsTraefik(key) && (IsTraefik(strings.TrimLeft(key, "\"'`- ")) ||
		slices.ContainsFunc([]string{"http.routers.", middlewarePrefix, ".frontend.auth.", ".frontend.whitelist"}, inside))
}
