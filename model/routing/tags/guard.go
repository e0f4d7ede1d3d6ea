package tags

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// closedReason is deliberately short and generic, because more users can see a route than the details of its refusal.
const closedReason = "its labels or tags are refused"

// Closed returns a blocking route for each host and path that can be parsed from the tags of a refused service. An unsupported
// part of a rule is treated as matching everything, so that none of the rule's requests falls through to a broader route.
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

// requested returns the matches of a tag that is a routing rule, and also its priority if the rule may have access checks.
func requested(tag string, all settings) (matches []match, priority int) {
	if isFabio(tag) {
		m, port := fabioMatch(strings.Fields(tag)[0][len(fabioPrefix):])
		if m.host == model.AnyHost && m.path == "/" && port != "" { // only a port, as in a TCP route, so no HTTP request matches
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

// Bypass refuses a service if one of its unguarded routes would get requests that Traefik sent to a guarded route in the list
// all. That can happen because Traefik prefers the higher priority or the longer rule, while the ingress prefers the more
// specific host and the longer path.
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

// takesFrom reports whether the ingress sends route a some requests that route b also matches.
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

// Misspelt reports whether a tag or label key looks meant for Traefik, but lacks the exact prefix.
func Misspelt(tag string) bool {
	key, _, _ := strings.Cut(strings.ToLower(tag), "=")
	inside := func(part string) bool { return strings.Contains(key, part) }
	return !IsTraefik(key) && (IsTraefik(strings.TrimLeft(key, "\"'`- ")) ||
		slices.ContainsFunc([]string{"http.routers.", middlewarePrefix, ".frontend.auth.", ".frontend.whitelist"}, inside))
}
