package kubernetes

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/routing"
)

type ingressSpec struct {
	origin
	IngressClassName        string
	DefaultBackend, Backend *ingressBackend
	TLS                     []ingressTLS `key:"tls"`
	Rules                   []ingressRule
}

type ingressTLS struct {
	origin
	Hosts      []string
	SecretName string
}

type ingressRule struct {
	origin
	Host string
	HTTP struct{ Paths []ingressPath } `key:"http"`
}

type ingressPath struct {
	origin
	Path, PathType string
	Backend        ingressBackend
}

// ingressBackend has the fields of v1, and those of v1beta1.
type ingressBackend struct {
	origin
	Service struct {
		Name string
		Port struct {
			Name   string
			Number int
		}
	}
	ServiceName, ServicePort string
}

// publicClasses are the ingress class names that common controllers use for public traffic.
const publicClasses = `steppe default public external nginx ingress-nginx nginx-example nginx-public nginx-external public-nginx external-nginx traefik
	haproxy contour kong istio cilium caddy apisix higress gce alb azure/application-gateway azure-application-gateway
	webapprouting.kubernetes.azure.com openshift-default`

func (d *document) readIngress() {
	start := len(d.all.result.Notes)
	var spec ingressSpec
	d.read(d.Spec, "spec", &spec)
	if d.leaveIngress(spec) {
		return
	}
	d.checkClass(spec)
	o := d.readAnnotations()
	forTraefik := func(text string) bool { return strings.HasPrefix(text, "traefik") }
	if slices.ContainsFunc(append(keys(d.Metadata.Annotations), spec.IngressClassName, d.Metadata.Annotations[classAnnotation]), forTraefik) {
		o.route.Timeout = cmp.Or(o.route.Timeout, routing.LongTimeout)
	}
	backend := cmp.Or(spec.DefaultBackend, spec.Backend)
	if backend == nil && len(spec.Rules) == 0 {
		d.fail(spec.line("rules"), "it has neither rules nor a defaultBackend")
	}
	var routes []*route
	hosts := []string{model.AnyHost}
	for _, rule := range spec.Rules {
		host := cmp.Or(model.CanonicalHost(rule.Host), model.AnyHost)
		seq.AddOnce(&hosts, host)
		for _, p := range rule.HTTP.Paths {
			r := d.ingressRoute(o, host, p.Backend, p.line("path"))
			d.readPath(r, p, o.rewrite)
			routes = append(routes, r)
		}
		if o.appRoot != "" && len(rule.HTTP.Paths) > 0 && o.canary == nil {
			r := d.ingressRoute(o, host, rule.HTTP.Paths[0].Backend, d.annotationLine(nginxPrefix+"app-root"))
			r.Exact, r.Redirect = true, &model.RouteRedirect{To: o.appRoot, DropPath: true}
			routes = append(routes, r)
		}
		if backend == nil && len(rule.HTTP.Paths) == 0 {
			d.note(rule.line("host"), differs, "the rule has no paths, and there is no defaultBackend, so it has no effect")
		}
	}
	for _, host := range hosts {
		if backend != nil {
			r := d.ingressRoute(o, host, *backend, backend.line(""))
			r.fallback = true
			routes = append(routes, r)
		}
	}
	d.readTLS(spec.TLS, routes, o.issued)
	d.offer(routes, start)
}

// checkClass refuses an Ingress unless its class is meant for public traffic, because Steppe's ingress would expose it to everybody.
func (d *document) checkClass(spec ingressSpec) {
	const remedy = "the ingress serves everybody: write ingressClassName: steppe, and limit the clients with " + nginxPrefix + "allowlist-source-range"
	class, line := spec.IngressClassName, spec.line("ingressClassName")
	if class == "" {
		class, line = d.Metadata.Annotations[classAnnotation], d.annotationLine(classAnnotation)
	}
	switch {
	case d.Metadata.Annotations[kube.PublicAnnotation] == "true":
	case class != "" && d.inPlace == "" && !hasWord(publicClasses, class):
		d.note(line, refused, "the class %q may be that of a private controller, and %s", class, remedy)
	case class == "alb" && d.Metadata.Annotations["alb.ingress.kubernetes.io/scheme"] != "internet-facing":
		d.note(line, refused, "a load balancer of the class alb is internal unless its scheme is internet-facing, and %s", remedy)
	}
}

// ingressRoute returns a route for all paths of a host.
func (d *document) ingressRoute(o *annotations, host string, b ingressBackend, line int) *route {
	r := &route{Route: o.route, from: d, line: line, canary: o.canary, httpsIfTLS: o.httpsIfTLS}
	r.Hosts, r.Path = []string{host}, "/"
	r.service, r.port = cmp.Or(b.Service.Name, b.ServiceName), cmp.Or(b.Service.Port.Name, b.ServicePort)
	if b.Service.Port.Number != 0 {
		r.port = strconv.Itoa(b.Service.Port.Number)
	}
	if (r.service == "" || r.port == "") && (b.node == nil || len(child(b.node, "resource").Content) == 0) {
		d.fail(cmp.Or(b.line("service"), line), "the backend needs a Service and its port: write service: {name: web, port: {number: 80}}")
	}
	return r
}

// pathTails are the regular expression suffixes that match everything below a prefix. rest is the suffix of a rewrite-target
// that preserves the matched part.
var pathTails = [...]struct{ tail, rest string }{
	{"(/|$)(.*)", "/$2"}, {"($|/)(.*)", "/$2"}, {"/()(.*)", "/$2"}, {"(/?)(.*)", "/$2"}, {"/?(.*)", "/$1"}, {"/(.*)", "/$1"}, {"/(.+)", "/$1"},
	{"(/.*)?", "$1"}, {"(/.*)", "$1"}, {"(.*)", "$1"}, {"/.*", ""}, {".*", ""}, {"/*", ""}, {"*", ""},
}

// patternSymbols make a path a regular expression.
const patternSymbols = `*^|()[]{}$+?\`

// readPath sets a route's path, and the path rewrite that nginx's rewrite-target annotation asks for.
func (d *document) readPath(r *route, p ingressPath, target string) {
	r.Exact = d.oneOf(p.origin, "pathType", p.PathType, "ImplementationSpecific", "Prefix", "Exact") == "Exact"
	path, rest := cmp.Or(p.Path, "/"), ""
	for _, t := range pathTails {
		if prefix, found := strings.CutSuffix(strings.TrimSuffix(path, "$"), t.tail); found {
			path, rest, r.Exact = prefix, t.rest, false
			break
		}
	}
	r.Path = path
	if !r.Exact {
		r.Path = prefixPath(path)
	}
	if strings.ContainsAny(path, patternSymbols) {
		d.note(r.line, refused, "path: %q is a pattern, and routes match a prefix or an exact path: write one path for each prefix", p.Path)
		r.Path, r.Exact = literalPrefix(path), false
		return
	}
	if r.Guarded() && !r.Exact && p.PathType != "Prefix" && r.Path != "/" {
		d.note(r.line, differs, "path: a prefix matches whole segments, so it guards %[1]s and %[1]s/x, but not %[1]s.php", r.Path)
	}
	if routing.SplitsSegment(&r.Route) {
		d.note(r.line, differs, "path: "+routing.SplitSegmentNote, r.Path)
	}
	if to := r.Redirect; to != nil && !to.DropPath && r.Path != "/" { // in nginx, $request_uri includes the matched prefix
		r.Redirect = &model.RouteRedirect{To: strings.TrimSuffix(to.To, "/") + r.Path, Status: to.Status}
	}
	if target == "" || r.Redirect != nil {
		return
	}
	head, keepsRest := strings.CutSuffix(target, rest)
	keepsRest = keepsRest && rest != ""
	if !keepsRest && rest == "" && r.Path == "/" { // this path has no capture groups, so nginx leaves $1 and $2 empty
		head = strings.TrimSuffix(strings.TrimSuffix(target, "$1"), "$2")
	}
	switch {
	case strings.Contains(head, "$"):
		d.note(r.line, refused, "path: rewrite-target %q does more with %q than replace its prefix: "+
			"write the path as /PREFIX(/|$)(.*), and the target as /NEW/$2", target, p.Path)
		return
	case !keepsRest && !r.Exact && target != cmp.Or(p.Path, "/"):
		d.note(r.line, differs, "path: rewrite-target replaces only %s, and the rest of a request's path is kept", r.Path)
	}
	replacePrefix(&r.Route, cmp.Or(head, "/"))
}

// readTLS records the hosts that have TLS. An entry that lists no hosts applies to all hosts of the Ingress.
func (d *document) readTLS(entries []ingressTLS, routes []*route, issued bool) {
	for _, t := range entries {
		certificate := ""
		secret := d.all.named[d.sibling("Secret", t.SecretName)]
		if t.SecretName != "" && !issued || secret != nil && secret.providers == certManager {
			certificate = d.certificate(t.line("secretName"), t.SecretName)
		}
		for _, host := range t.Hosts {
			d.secure(model.CanonicalHost(host), certificate)
		}
		for _, r := range routes {
			if len(t.Hosts) == 0 {
				d.secure(r.host(), certificate)
			}
		}
	}
}

// canary says which requests of another Ingress's route go to a second Service.
type canary struct {
	weight, total int
	header, value string
}

// withCanaries adds the routes of canary Ingresses. As in nginx, they have all settings of the route that they match.
func (c *converter) withCanaries(routes []*route) []*route {
	shared := map[string]*route{}
	for _, r := range c.routes {
		if r.canary == nil {
			continue
		}
		i := slices.IndexFunc(routes, func(o *route) bool { return o.key() == r.key() && o.from.Kind == "Ingress" })
		if other := shared[r.key()]; other != nil {
			r.from.note(r.line, refused, "%s is a canary of this path already: delete one of them", other.from.place.Object)
			continue
		} else if i < 0 {
			r.from.note(r.line, differs, "the canary has no effect until another Ingress has the same host and path")
			continue
		}
		shared[r.key()] = r
		main, k := routes[i], r.canary
		second := *main
		second.from, second.line, second.service, second.port, second.Protocol = r.from, r.line, r.service, r.port, r.Protocol
		if k.header != "" {
			chosen := second
			chosen.MatchHeaders = map[string]string{k.header: cmp.Or(k.value, "always")}
			routes = append(routes, &chosen)
		}
		if k.header != "" && k.value == "" && k.weight > 0 {
			spared := *main
			spared.MatchHeaders = map[string]string{k.header: "never"}
			routes = append(routes, &spared)
		}
		switch {
		case k.weight >= k.total:
			routes[i] = &second
		case k.weight > 0:
			main.Weight, second.Weight = k.total-k.weight, k.weight
			routes = append(routes, &second)
		case k.header == "":
			r.from.note(r.line, mapped, "the canary has a weight of 0, and gets no requests")
		}
	}
	return routes
}
