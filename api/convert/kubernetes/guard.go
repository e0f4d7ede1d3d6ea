package kubernetes

import (
	"cmp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// controllerGuards are the keys in the ingress-nginx ConfigMap that restrict access to every Ingress.
const controllerGuards = `global-auth-url whitelist-source-range allowlist-source-range denylist-source-range block-cidrs
	server-snippet location-snippet enable-modsecurity`

// findGuards marks the objects that another object in the sources protects with access restrictions that routes cannot express.
func (c *converter) findGuards() {
	mark := func(guard *document, is func(*document) bool) {
		for _, d := range c.documents {
			if is(d) {
				d.guard = guard.place.Object
			}
		}
	}
	for _, policy := range c.unknown {
		mark(policy, policy.targets)
	}
	for _, d := range c.documents {
		for _, key := range strings.Fields(controllerGuards) {
			if d.Kind == "ConfigMap" && d.Data[key] != "" && d.Data[key] != "false" {
				d.note(origin{child(d.node, "data")}.line(key), refused,
					"%s: ingress-nginx applies it to every Ingress, and routes have no shared settings: annotate each Ingress, and delete it", key)
				mark(d, func(o *document) bool { return o.Kind == "Ingress" })
			}
		}
	}
}

// refuseStrayLogin refuses a login that is asked for in labels, or of a kind that has none.
func (d *document) refuseStrayLogin() {
	for _, field := range []string{"labels", "annotations"} {
		items := d.Metadata.Labels
		if field == "annotations" {
			items = d.Metadata.Annotations
		}
		for _, key := range keys(items) {
			isRead := field == "annotations" && d.Kind == "Ingress" && strings.HasPrefix(key, loginAnnotation)
			if strings.HasPrefix(strings.ToLower(key), loginAnnotation) && !isRead && items[key] != "false" {
				d.note(d.Metadata.line(field), refused, "%s: %s has no effect, so the host would be open: write %s in the annotations of an Ingress",
					field, key, loginAnnotation)
			}
		}
	}
}

// targets reports whether a policy applies to an HTTPRoute, to its Gateway or to one of its Services.
func (d *document) targets(route *document) bool {
	policy, spec := child(d.node, "spec"), child(route.node, "spec")
	named := func(refs *yaml.Node, name string) bool {
		return slices.ContainsFunc(refs.Content, func(ref *yaml.Node) bool { return child(ref, "name").Value == name })
	}
	refs := append(slices.Clone(child(policy, "targetRefs").Content), child(policy, "targetRef"))
	return route.Kind == "HTTPRoute" && (len(child(policy, "targetSelectors").Content) > 0 || slices.ContainsFunc(refs, func(ref *yaml.Node) bool {
		switch name := child(ref, "name").Value; child(ref, "kind").Value {
		case "HTTPRoute":
			return name == route.name
		case "Gateway":
			return named(child(spec, "parentRefs"), name)
		case "Service":
			return slices.ContainsFunc(child(spec, "rules").Content, func(rule *yaml.Node) bool { return named(child(rule, "backendRefs"), name) })
		}
		return false
	}))
}

// closeRoute records that a route's requests must be refused, so that they do not fall through to a broader route.
func (c *converter) closeRoute(r *route, why string) {
	closed := model.Route{Hosts: r.Hosts, Path: r.Path, Exact: r.Exact, MatchHeaders: r.MatchHeaders, Closed: why}
	if !r.fallback && len(model.ValidateRoute("route", &closed)) == 0 {
		c.closed = append(c.closed, &route{Route: closed, from: r.from, line: r.line})
	}
}

// placeClosed adds each closed route next to a served route of the same host. If the host has none, no broader route could get
// its requests, so the closed route is not needed.
func (c *converter) placeClosed(served []*route) {
	done := map[string]bool{}
	for _, r := range c.closed {
		i := slices.IndexFunc(served, func(o *route) bool {
			return o.from.namespace == r.from.namespace && slices.Contains([]string{r.host(), routing.Wildcard(r.host()), model.AnyHost}, o.host())
		})
		if i >= 0 && !done[r.key()] {
			done[r.key()] = true
			beside := served[i]
			beside.workload.routes[beside.endpoint] = append(beside.workload.routes[beside.endpoint], &r.Route)
			r.from.note(r.line, differs, "%s is closed and answers 503, because %s", convert.DescribeRoute(&r.Route), r.Closed)
		}
	}
}

// literalPrefix returns the leading path segments that all paths matching a regular expression have in common.
func literalPrefix(pattern string) string {
	if pattern = strings.TrimPrefix(pattern, "^"); strings.Contains(pattern, "|/") || !strings.HasPrefix(pattern, "/") {
		return "/"
	}
	literal := pattern[:strings.IndexAny(pattern+"*", patternSymbols+".")]
	return cmp.Or(literal[:max(0, strings.LastIndexByte(literal, '/'))], "/")
}
