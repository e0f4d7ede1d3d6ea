package kubernetes

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// route is what an Ingress or HTTPRoute asks for on one host. Routes are collected from all objects before they are
// given to workloads, because canaries, certificates and default backends reach across objects.
type route struct {
	model.Route
	from *document
	line int
	// service and port name the backend. A redirect may have none.
	service, port string
	// fallback marks an Ingress's default backend, which has lower priority than any rule.
	fallback bool
	canary   *canary
	// upgrades marks a rule that only redirects HTTP to HTTPS.
	upgrades bool
	// httpsIfTLS is the value that the route's HTTPS field gets if any object asks for a certificate for the host.
	httpsIfTLS string
	// workload and endpoint identify one of the backends that the route was assigned to, if any.
	workload *workload
	endpoint endpoint
}

func (r *route) host() string { return r.Hosts[0] }

// key returns a value that is equal for routes that match the same requests.
func (r *route) key() string {
	return fmt.Sprintf("%s %s %q %t %q", r.from.namespace, r.host(), r.Path, r.Exact, r.MatchHeaders)
}

// hostname is a host of a namespace's routes.
type hostname struct{ namespace, host string }

// routeSet holds the routes of all objects, and what else is known about their hosts.
type routeSet struct {
	routes []*route
	// closed lists the routes that are not served, and whose requests must not fall through to another route.
	closed []*route
	// certificates has the hosts that ask for TLS, each with the path of its variable, or "" for an automatic one.
	certificates map[hostname]string
	// upgraded holds the hosts for which an HTTPRoute redirects HTTP requests to HTTPS.
	upgraded map[hostname]bool
	// unguarded holds the objects whose access restrictions could not be converted, keyed by the host and Service that they were to protect.
	unguarded map[unguarded]*document
	gateways  map[identity]*gateway
}

type unguarded struct {
	hostname
	service string
}

func newRouteSet() routeSet {
	return routeSet{
		certificates: map[hostname]string{}, upgraded: map[hostname]bool{}, unguarded: map[unguarded]*document{}, gateways: map[identity]*gateway{},
	}
}

// refusedSince reports whether any note at or after the given index is a refusal.
func (c *converter) refusedSince(index int) bool {
	return slices.ContainsFunc(c.result.Notes[index:], func(n convert.Note) bool { return n.Verdict == refused })
}

// offer adds the routes of an object, unless the report's notes from index onwards refuse a part of it. In that case the
// Service gets no route on that host at all, because requests for an omitted route would fall through to a broader one.
func (d *document) offer(routes []*route, index int) {
	d.refuseStrayLogin()
	if d.guard != "" {
		d.note(0, refused, "%s guarded it, and is refused: apply it without that object if it may be public", d.guard)
	}
	if len(routes) > model.MaxJobRoutes {
		d.note(0, refused, "it has more than %d routes: use a wildcard host", model.MaxJobRoutes)
		return
	}
	for _, r := range routes {
		for _, p := range model.ValidateRoute("route", &r.Route) {
			d.note(r.line, refused, "%s", strings.TrimPrefix(p.String(), "route."))
		}
	}
	if !d.all.refusedSince(index) {
		d.all.routes = append(d.all.routes, routes...)
		return
	}
	for _, r := range routes {
		if r.canary == nil {
			d.all.unguarded[unguarded{hostname{d.namespace, r.host()}, r.service}] = d
			d.all.closeRoute(r, d.place.Object+" is refused")
		}
	}
}

// certificate returns the path of the variable for a TLS Secret, or "" if there is none. If the Secret was found in the cluster
// rather than in the input, that fact is stored with the object, so that a later conversion gives the same job.
func (d *document) certificate(line int, name string) string {
	d.checkName(line, "the name of the Secret", name)
	s := d.all.stores[d.sibling("Secret", name)]
	if s != nil && len(s.items) > 0 {
		return s.path()
	}
	s = &store{kind: "Secret", name: name}
	if !d.earlier && d.variable(s) != nil && !slices.Contains(d.secrets, name) {
		d.secrets = append(d.secrets, name)
	}
	if slices.Contains(d.secrets, name) {
		return s.path()
	}
	d.note(line, differs, "Secret %q is not in these files, so the cluster gets the certificate; to use your own, apply that Secret", name)
	return ""
}

// secure records that a host has TLS. If several objects name a certificate for it, the oldest object wins.
func (d *document) secure(host, certificate string) {
	key := hostname{d.namespace, host}
	d.all.certificates[key] = cmp.Or(d.all.certificates[key], certificate)
}

// placeRoutes gives each route to the workloads behind its Service.
func (c *converter) placeRoutes() {
	routes := c.withCanaries(c.distinctRoutes())
	for _, r := range routes {
		c.settleTLS(r)
		if r.service == "" && !r.borrowService(routes) {
			r.from.note(r.line, differs, "the redirect of %s has no effect, because a route is part of a service: add a rule with a backend",
				convert.DescribeRoute(&r.Route))
		} else if guard := c.unguarded[unguarded{hostname{r.from.namespace, r.host()}, r.service}]; guard != nil {
			r.from.note(r.line, differs, "%s is not served while %s is refused, because it would get that object's requests",
				convert.DescribeRoute(&r.Route), guard.place.Object)
		} else {
			r.place()
		}
	}
	served := seq.Select(routes, func(r *route) bool { return r.workload != nil })
	for _, r := range routes {
		if r.workload == nil && r.Guarded() && !slices.ContainsFunc(served, func(o *route) bool { return o.key() == r.key() }) {
			c.closeRoute(r, "its guarded rule reaches no backend")
		}
	}
	c.placeClosed(served)
}

// distinctRoutes drops routes that an older route shadows, and default backends that an explicit rule shadows.
func (c *converter) distinctRoutes() (routes []*route) {
	first := map[string]*route{}
	for _, fallback := range []bool{false, true} {
		for _, r := range c.routes {
			if r.fallback != fallback || r.canary != nil {
				continue
			}
			other := first[r.key()]
			switch {
			case other == nil:
				first[r.key()] = r
				routes = append(routes, r)
			case other.from == r.from && other.line == r.line && r.Weight > 0:
				routes = append(routes, r)
			case r.sameAs(other):
				if r.HTTPS != other.HTTPS && r.from.Kind == "HTTPRoute" {
					other.HTTPS = model.HTTPSOptional // the HTTP and HTTPS listeners have the same route, so serve both
				}
			case fallback && other.from != r.from:
				r.from.note(r.line, differs, "the default backend does not get %s, which %s has", convert.DescribeRoute(&r.Route), other.from.place.Object)
			case !fallback:
				r.from.note(r.line, refused, "%s has a rule for %s already: delete one of them", other.from.place.Object, convert.DescribeRoute(&r.Route))
				if r.Guarded() && !other.Guarded() {
					c.closeRoute(r, r.from.place.Object+" is refused")
				}
			}
		}
	}
	return routes
}

func (r *route) sameAs(other *route) bool {
	own := r.Route
	own.HTTPS = other.HTTPS
	return r.service == other.service && r.port == other.port && reflect.DeepEqual(own, other.Route)
}

func (c *converter) settleTLS(r *route) {
	namespace := r.from.namespace
	for _, host := range []string{r.host(), routing.Wildcard(r.host())} {
		if certificate, found := c.certificates[hostname{namespace, host}]; found {
			r.Certificate = certificate
			r.HTTPS = cmp.Or(r.httpsIfTLS, r.HTTPS)
			break
		}
	}
	if r.from.Kind == "HTTPRoute" && (c.upgraded[hostname{namespace, r.host()}] || c.upgraded[hostname{namespace, model.AnyHost}]) {
		r.HTTPS = model.HTTPSRequired
	}
	if r.HTTPS == model.HTTPSAuto {
		r.HTTPS = ""
	}
}

// borrowService attaches a redirect without a backend to the Service of another route with the same host, object or namespace.
func (r *route) borrowService(routes []*route) bool {
	for _, near := range []func(*route) bool{
		func(o *route) bool { return o.host() == r.host() },
		func(o *route) bool { return o.from == r.from },
		func(*route) bool { return true },
	} {
		if i := slices.IndexFunc(routes, func(o *route) bool { return o.service != "" && o.from.namespace == r.from.namespace && near(o) }); i >= 0 {
			r.service, r.port = routes[i].service, routes[i].port
			return true
		}
	}
	return false
}

func (r *route) place() {
	d, what := r.from, convert.DescribeRoute(&r.Route)
	s := d.all.services[d.sibling("", r.service)]
	if s == nil || len(s.workloads) == 0 {
		if s != nil && d.late() && (len(s.Selector) == 0 || s.Type == "ExternalName") {
			d.note(r.line, differs, "%s is not served, because a route leads only to a Service with a selector, and %q has none", what, r.service)
		} else if d.all.cluster == nil {
			d.note(r.line, differs, "%s leads nowhere, because these files have no Service %q with pods; if it should, name their files beside %s",
				what, r.service, d.place.File)
		} else {
			d.note(r.line, differs, "%s takes effect when the Service %q and its pods are applied", what, r.service)
		}
		return
	}
	i := slices.IndexFunc(s.Ports, func(p servicePort) bool { return p.Name == r.port || strconv.Itoa(p.Port) == r.port })
	if i < 0 {
		if !d.awaits(r.line, "a port %s in the Service %q", r.port, r.service) {
			d.note(r.line, refused, "the Service %q has no port %s: write the name or the number of one of its ports", r.service, r.port)
		}
		return
	}
	port := s.Ports[i]
	r.Weight = cmp.Or(r.Weight, routing.UsualWeight)
	if r.Protocol == "" && child(port.node, "appProtocol").Value == "kubernetes.io/h2c" {
		r.Protocol = model.RouteH2C
	}
	for _, w := range s.workloads {
		e := w.endpointFor(s, port)
		if e.target == 0 {
			continue
		}
		w.routes[e] = append(w.routes[e], &r.Route)
		r.workload, r.endpoint = w, e
		if r.Redirect != nil {
			d.note(r.line, mapped, "%s redirects to %s", what, r.Redirect.To)
		} else {
			d.note(r.line, mapped, "%s leads to port %d of service %q%s", what, port.Port, r.service, convert.DescribeGuards(&r.Route))
		}
	}
}

// writeRoutes adds an endpoint's routes to the first of its service blocks.
func (w *workload) writeRoutes(b *convert.Block, e endpoint) {
	for _, r := range w.routes[e] {
		b.AddRoute(r)
	}
	delete(w.routes, e)
}

// prefixPath returns a prefix without its final slash, which Kubernetes ignores.
func prefixPath(path string) string { return cmp.Or(strings.TrimSuffix(path, "/"), "/") }

// replacePrefix makes a route replace its path with another.
func replacePrefix(r *model.Route, with string) {
	if !r.Exact {
		with = prefixPath(with)
	}
	r.StripPrefix, r.Rewrite = with == "/" && r.Path != "/", ""
	if with != "/" && with != r.Path {
		r.Rewrite = with
	}
}

// withHeader returns a copy of headers with one more.
func withHeader(headers map[string]string, name, value string) map[string]string {
	all := map[string]string{strings.ToLower(name): value}
	for other, text := range headers {
		if !strings.EqualFold(other, name) {
			all[other] = text
		}
	}
	return all
}

// soundsPrivate reports whether the name of a class or gateway suggests that only some clients reach it.
func soundsPrivate(name string) bool {
	return slices.ContainsFunc([]string{"internal", "private", "intranet", "tailscale", "vpn", "vpc", "rilb"}, func(word string) bool {
		return strings.Contains(strings.ToLower(name), word)
	})
}
