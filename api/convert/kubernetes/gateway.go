package kubernetes

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

const gatewayGroup = "gateway.networking.k8s.io"

// gateway is a Gateway object. Steppe's ingress replaces it, so it only supplies the hosts and certificates of its routes.
type gateway struct {
	gatewaySpec
	// certificates has the path of a variable for each listener whose Secret exists.
	certificates map[string]string
	refused      bool
}

type gatewaySpec struct {
	origin
	GatewayClassName string
	Listeners        []listener
}

type listener struct {
	origin
	Name, Hostname, Protocol string
	Port                     int
	TLS                      listenerTLS `key:"tls"`
}

type listenerTLS struct {
	CertificateRefs []objectRef
}

// objectRef refers to a Gateway, Secret or Service.
type objectRef struct {
	origin
	Group, Kind, Namespace, Name, SectionName string
	Port                                      int
}

type httpRouteSpec struct {
	origin
	ParentRefs []objectRef
	Hostnames  []string
	Rules      []httpRule
}

type httpRule struct {
	origin
	Name        string
	Matches     []httpMatch
	Filters     []httpFilter
	BackendRefs []backendRef
	Timeouts    struct{ Request, BackendRequest string }
}

type httpMatch struct {
	origin
	Path    struct{ Type, Value string }
	Headers []struct{ Type, Name, Value string }
}

type backendRef struct {
	objectRef
	Weight  *int
	Filters []httpFilter
}

type httpFilter struct {
	origin
	Type                                          string
	RequestHeaderModifier, ResponseHeaderModifier headerModifier
	RequestRedirect                               *requestRedirect
	URLRewrite                                    struct {
		Hostname string
		Path     *pathModifier
	} `key:"urlRewrite"`
	CORS struct {
		AllowOrigins, AllowMethods, AllowHeaders, ExposeHeaders []string
		AllowCredentials                                        bool
		MaxAge                                                  int
	} `key:"cors"`
}

type headerModifier struct {
	Set, Add []struct{ Name, Value string }
	Remove   []string
}

type requestRedirect struct {
	Scheme, Hostname string
	Port, StatusCode int
	Path             *pathModifier
}

type pathModifier struct{ Type, ReplaceFullPath, ReplacePrefixMatch string }

const privateGateway = "%q may be private, and the ingress serves everybody: rename it if its routes may be public"

func (d *document) readGateway() {
	start := len(d.all.result.Notes)
	g := &gateway{certificates: map[string]string{}}
	d.read(d.Spec, "spec", &g.gatewaySpec)
	if soundsPrivate(g.GatewayClassName) {
		d.note(g.line("gatewayClassName"), refused, "the class "+privateGateway, g.GatewayClassName)
	}
	issued := slices.ContainsFunc(keys(d.Metadata.Annotations), func(key string) bool { return strings.HasPrefix(key, "cert-manager.io/") })
	for _, l := range g.Listeners {
		switch usual := map[string]int{"HTTP": 80, "HTTPS": 443}[l.Protocol]; {
		case usual == 0:
			d.note(l.line("protocol"), differs, "protocol: the ingress speaks only HTTP and HTTPS; for others, give the Service type: LoadBalancer")
		case l.Port != usual:
			d.note(l.line("port"), differs, "port: its routes are served at port %d", usual)
		}
		for _, ref := range l.TLS.CertificateRefs {
			if cmp.Or(ref.Namespace, d.namespace) != d.namespace {
				d.note(ref.line("namespace"), differs, "namespace: a route cannot use the Secret of another namespace, so the cluster gets the certificate")
			} else if !issued {
				g.certificates[l.Name] = cmp.Or(g.certificates[l.Name], d.certificate(ref.line("name"), ref.Name))
			}
		}
	}
	g.refused = d.all.refusedSince(start)
	d.all.gateways[d.sibling(d.Kind, d.name)] = g
	d.note(0, mapped, "the ingress of every node takes its place")
}

// parentListener is a listener that an HTTPRoute is attached to.
type parentListener struct {
	host, certificate string
	secure            bool
}

// listeners returns the listeners of an HTTPRoute's Gateways. It skips Gateways in other namespaces, whose records a later
// conversion might not read.
func (d *document) listeners(parents []objectRef) (found []parentListener) {
	for _, ref := range parents {
		g := d.all.gateways[d.sibling("Gateway", ref.Name)]
		switch {
		case cmp.Or(ref.Kind, "Gateway") != "Gateway":
			d.note(ref.line("kind"), refused,
				"parentRefs: only requests from outside are routed, not those between services: name a Gateway, or delete this object")
		case soundsPrivate(ref.Namespace + " " + ref.Name + " " + ref.SectionName):
			d.note(ref.line("name"), refused, "parentRefs: the Gateway "+privateGateway, strings.Trim(ref.Namespace+"/"+ref.Name+"/"+ref.SectionName, "/"))
		case g == nil || cmp.Or(ref.Namespace, d.namespace) != d.namespace:
			d.note(ref.line("name"), differs, "parentRefs: the Gateway %q is not among this namespace's objects, so its hosts and certificates do not count",
				ref.Name)
		case g.refused:
			d.note(ref.line("name"), refused, "parentRefs: the Gateway %q is refused: correct that first", ref.Name)
		default:
			for _, l := range g.Listeners {
				if cmp.Or(ref.SectionName, l.Name) == l.Name && cmp.Or(ref.Port, l.Port) == l.Port && strings.HasPrefix(l.Protocol, "HTTP") {
					found = append(found, parentListener{model.CanonicalHost(l.Hostname), g.certificates[l.Name], l.Protocol == "HTTPS"})
				}
			}
		}
	}
	return found
}

// covers reports whether a listener accepts a host.
func (l parentListener) covers(host string) bool {
	suffix, wildcard := strings.CutPrefix(l.host, "*")
	return l.host == "" || l.host == host || wildcard && strings.HasSuffix(host, suffix)
}

// routeHosts returns the hosts that both an HTTPRoute and its listeners accept.
func (d *document) routeHosts(spec httpRouteSpec, listeners []parentListener) (hosts []string) {
	if len(listeners) == 0 {
		listeners = []parentListener{{}}
	}
	if len(spec.Hostnames) == 0 {
		spec.Hostnames = []string{model.AnyHost}
	}
	for _, name := range spec.Hostnames {
		name = model.CanonicalHost(name)
		before := len(hosts)
		for _, l := range listeners {
			if l.covers(name) {
				hosts = append(hosts, name)
			} else if (parentListener{host: name}).covers(l.host) {
				hosts = append(hosts, l.host)
			}
		}
		if len(hosts) == before {
			d.note(spec.line("hostnames"), differs, "hostnames: no listener of its Gateway accepts %s, so it is not served", name)
		}
	}
	if slices.ContainsFunc(hosts, func(host string) bool { return strings.HasPrefix(host, "*.") }) {
		d.note(spec.line("hostnames"), differs, "hostnames: a wildcard stands for one label, not for several")
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

func (d *document) readHTTPRoute() {
	start := len(d.all.result.Notes)
	var spec httpRouteSpec
	d.read(d.Spec, "spec", &spec)
	listeners := d.listeners(spec.ParentRefs)
	var routes []*route
	for _, host := range d.routeHosts(spec, listeners) {
		plain, secure := false, false
		for _, l := range listeners {
			if l.covers(host) && l.secure {
				secure = true
				d.secure(host, l.certificate)
			} else if l.covers(host) {
				plain = true
			}
		}
		base := route{from: d}
		base.Hosts, base.HTTPS = []string{host}, model.HTTPSOptional
		if secure && !plain {
			base.HTTPS = model.HTTPSRequired
		}
		for _, rule := range spec.Rules {
			if len(routes) <= model.MaxJobRoutes {
				routes = append(routes, d.readRule(base, rule)...)
			}
		}
	}
	if len(spec.Rules) == 0 {
		d.note(0, dropped, "it has no rules")
	}
	d.offer(routes, start)
}

// readRule returns a route for each match and backend of a rule.
func (d *document) readRule(base route, rule httpRule) (routes []*route) {
	base.line = rule.line("")
	if text := cmp.Or(rule.Timeouts.BackendRequest, rule.Timeouts.Request); text != "" {
		var err error
		if base.Timeout, err = time.ParseDuration(text); err != nil {
			d.fail(rule.line("timeouts"), "timeouts: %q is not a duration such as 30s", text)
		}
		base.Timeout = cmp.Or(base.Timeout, routing.LongTimeout)
		d.note(rule.line("timeouts"), differs, "timeouts: the limit is for the beginning of the response, and 0s means a day")
	}
	if len(rule.Matches) == 0 {
		rule.Matches = []httpMatch{{}}
	}
	backends := slices.DeleteFunc(slices.Clone(rule.BackendRefs), func(b backendRef) bool { return valueOr(b.Weight, 1) == 0 })
	for _, m := range rule.Matches {
		r := base
		d.readMatch(&r, m)
		d.applyFilters(&r, rule.Filters)
		switch {
		case r.upgrades:
			d.all.upgraded[hostname{d.namespace, r.host()}] = true
			d.note(r.line, mapped, "the routes for %s redirect HTTP to HTTPS", r.host())
			continue
		case r.Redirect != nil:
			routes = append(routes, &r)
			continue
		case len(backends) == 0:
			d.note(r.line, refused, "the rule has no backend, and its requests would go to a broader rule: add one, or a redirect")
			routes = append(routes, &r) // kept so that its requests are refused, not sent to a broader rule
		}
		for _, b := range backends {
			if len(routes) <= model.MaxJobRoutes {
				routes = append(routes, d.backendRoute(r, b, len(backends) > 1))
			}
		}
	}
	return routes
}

func (d *document) backendRoute(r route, b backendRef, weighted bool) *route {
	if cmp.Or(b.Kind, "Service") != "Service" || cmp.Or(b.Namespace, d.namespace) != d.namespace {
		d.note(b.line("name"), refused, "backendRefs: a route leads to a Service of its own namespace: move the HTTPRoute there")
	} else if b.Name == "" || b.Port == 0 {
		d.giveUp(b.line("name"), "a backendRef needs a name and a port")
	}
	r.service, r.port = b.Name, strconv.Itoa(b.Port)
	if weighted {
		r.Weight = valueOr(b.Weight, 1)
	}
	d.applyFilters(&r, b.Filters)
	if r.upgrades {
		d.note(b.line("filters"), refused, "filters: only a whole rule can redirect to HTTPS: move the filter there")
	}
	return &r
}

func (d *document) readMatch(r *route, m httpMatch) {
	const noPatterns = "%s: routes match no regular expressions: write %s"
	r.Path = cmp.Or(m.Path.Value, "/")
	switch d.oneOf(m.origin, "path", m.Path.Type, "PathPrefix", "Exact", "RegularExpression") {
	case "PathPrefix":
		r.Path = prefixPath(r.Path)
	case "Exact":
		r.Exact = true
	default:
		r.Path = literalPrefix(r.Path)
		d.note(m.line("path"), refused, noPatterns, "path", "type: PathPrefix")
	}
	for _, h := range slices.Backward(m.Headers) { // backwards, so that the first header of each name wins
		if d.oneOf(m.origin, "headers", h.Type, "Exact", "RegularExpression") != "Exact" {
			d.note(m.line("headers"), refused, noPatterns, "headers", "one match for each value")
			continue
		}
		r.MatchHeaders = withHeader(r.MatchHeaders, h.Name, h.Value)
	}
}

func (d *document) applyFilters(r *route, filters []httpFilter) {
	for _, f := range filters {
		switch f.Type {
		case "RequestHeaderModifier":
			r.RequestHeaders = d.modifyHeaders(f, r.RequestHeaders, f.RequestHeaderModifier)
		case "ResponseHeaderModifier":
			r.ResponseHeaders = d.modifyHeaders(f, r.ResponseHeaders, f.ResponseHeaderModifier)
		case "RequestRedirect":
			d.redirect(r, f, valueOr(f.RequestRedirect, requestRedirect{}))
		case "URLRewrite":
			if f.URLRewrite.Hostname != "" {
				r.RequestHeaders = withHeader(r.RequestHeaders, "Host", f.URLRewrite.Hostname)
			}
			if p := f.URLRewrite.Path; p != nil && p.ReplaceFullPath != "" && !r.Exact {
				d.note(f.line("urlRewrite"), refused,
					"urlRewrite: a route replaces only the part of the path that it matches: write ReplacePrefixMatch, or match an Exact path")
			} else if p != nil {
				replacePrefix(&r.Route, cmp.Or(p.ReplaceFullPath, p.ReplacePrefixMatch, "/"))
			}
		case "CORS":
			d.corsFilter(r, f)
		case "RequestMirror":
			d.note(f.line("type"), differs, "RequestMirror: no copies of requests are sent")
		default:
			d.note(f.line("type"), refused,
				"the filter %q is not understood, and skipping it could drop a protection: delete it if the service is safe without it", f.Type)
		}
	}
}

func (d *document) corsFilter(r *route, f httpFilter) {
	c := f.CORS
	cors := &model.RouteCORS{
		Origins: c.AllowOrigins, Methods: c.AllowMethods, Headers: c.AllowHeaders, ExposeHeaders: c.ExposeHeaders,
		Credentials: c.AllowCredentials, MaxAge: time.Duration(c.MaxAge) * time.Second,
	}
	// In the Gateway API's CORS filter, an empty list allows only the methods that browsers may always send.
	if len(cors.Methods) == 0 {
		cors.Methods = []string{"GET", "HEAD", "POST"}
	}
	if len(cors.Headers) == 0 {
		cors.Headers = []string{"Accept"}
	}
	if strings.Contains(strings.Join(c.AllowOrigins, " "), "//*.") {
		d.note(f.line("cors"), differs, "cors: a wildcard stands for one label, not for several")
	}
	r.Route.CORS = cors
}

func (d *document) modifyHeaders(f httpFilter, headers map[string]string, m headerModifier) map[string]string {
	if len(m.Add) > 0 {
		d.note(f.line("type"), differs, "add: the header replaces one of the same name, as with set")
	}
	for _, h := range slices.Concat(m.Add, m.Set) {
		headers = withHeader(headers, h.Name, h.Value)
	}
	for _, name := range m.Remove {
		headers = withHeader(headers, name, "")
	}
	return headers
}

func (d *document) redirect(r *route, f httpFilter, to requestRedirect) {
	line := f.line("requestRedirect")
	host := cmp.Or(to.Hostname, r.host())
	if to.Scheme == "https" && host == r.host() && to.Path == nil && cmp.Or(to.Port, 443) == 443 {
		r.upgrades = true
		return
	}
	r.Redirect = &model.RouteRedirect{To: r.Path, Status: to.StatusCode}
	if to.Path != nil {
		r.Redirect.To = cmp.Or(to.Path.ReplaceFullPath, prefixPath(to.Path.ReplacePrefixMatch))
		r.Redirect.DropPath = to.Path.ReplaceFullPath != ""
	}
	switch {
	case to.Scheme == "" && to.Hostname == "" && to.Port == 0:
		if to.Path == nil {
			d.note(line, refused, "requestRedirect: it leads to the same address: set a scheme, hostname or path")
		}
		return
	case strings.HasPrefix(host, "*"):
		d.note(line, refused, "requestRedirect: the route has no single host to redirect to: set hostname")
		r.Redirect.To = "/"
		return
	case to.Scheme == "":
		d.note(line, differs, "requestRedirect: it leads to https, whatever the request's scheme is; set scheme to choose")
	}
	if to.Port != 0 {
		host += ":" + strconv.Itoa(to.Port)
	}
	if r.Redirect.To == "/" && !r.Redirect.DropPath && !r.Exact {
		r.Redirect.To = ""
	}
	r.Redirect.To = cmp.Or(to.Scheme, "https") + "://" + host + r.Redirect.To
}
