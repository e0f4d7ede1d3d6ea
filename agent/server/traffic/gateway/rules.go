package gateway

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/routing"
)

func unsupported(format string, args ...any) problem {
	return problemf("UnsupportedValue", format, args...)
}

func (r *route) lack(format string, args ...any) {
	seq.AddOnce(&r.lacks, fmt.Sprintf(format, args...))
}

// readRules returns an entry without a host for each match and backend.
func (p *pass) readRules(r *route) (entries []*routing.Entry) {
	if r.unreadable != nil {
		r.refusal = unsupported("It cannot be read: %v.", r.unreadable)
		return nil
	}
	if key := cmp.Or(kube.AsksForLogin(r.Metadata.Annotations), kube.AsksForLogin(r.Metadata.Labels)); key != "" {
		r.refusal = unsupported("%s has no effect here, so the route would be open: write %s in the annotations of an Ingress.", key, kube.LoginAnnotation)
		return nil
	}
	rules, seen := r.Spec.Rules, map[string]bool{}
	if len(rules) == 0 && r.row.Key.Kind == httpKind {
		rules = []ruleSpec{{}}
	}
	for i, rule := range rules {
		if rule.Retry != nil || rule.SessionPersistence != nil {
			r.lack("rules[%d]: retry and sessionPersistence have no effect.", i)
		}
		backends := seq.Map(rule.BackendRefs, func(ref backendRef) backend { return p.resolve(r, ref) })
		backends = slices.DeleteFunc(backends, func(b backend) bool { return b.weight == 0 })
		if len(rule.Matches) == 0 {
			rule.Matches = []match{{}}
		}
		for _, m := range rule.Matches {
			matched, err := readMatch(m)
			if err != nil { // it is unknown which requests a broader rule must not get
				r.refusal = unsupported("rules[%d]: %v.", i, err)
				return nil
			}
			if key := fmt.Sprintf("%q %t %q", matched.Path, matched.Exact, matched.MatchHeaders); !seen[key] { // the first rule wins
				seen[key] = true
				entries = append(entries, r.entriesOf(i, rule, matched, backends)...)
			}
		}
	}
	return entries
}

func readMatch(m match) (route model.Route, err error) {
	var grpc struct{ Type, Service, Method string }
	var method string
	if json.Unmarshal(m.Method, &method) != nil && json.Unmarshal(m.Method, &grpc) == nil {
		m.Path.Value = "/" + grpc.Service
		if grpc.Method != "" {
			m.Path.Type, m.Path.Value = "Exact", m.Path.Value+"/"+grpc.Method
		}
		if grpc.Service == "" || cmp.Or(grpc.Type, "Exact") != "Exact" {
			return route, fmt.Errorf("the method %q needs the exact name of its service", grpc.Method)
		}
	}
	route.Exact, route.Path = m.Path.Type == "Exact", decodePath(m.Path.Value)
	if !route.Exact {
		route.Path = cmp.Or(strings.TrimSuffix(route.Path, "/"), "/")
	}
	exact := route.Exact || cmp.Or(m.Path.Type, "PathPrefix") == "PathPrefix"
	for _, h := range slices.Backward(m.Headers) { // the first of each name counts
		exact = exact && cmp.Or(h.Type, "Exact") == "Exact"
		route.MatchHeaders = with(route.MatchHeaders, strings.ToLower(h.Name), h.Value)
	}
	err = checkRoute(&route)
	for _, q := range slices.Backward(m.QueryParams) {
		exact = exact && cmp.Or(q.Type, "Exact") == "Exact"
		route.MatchHeaders = with(route.MatchHeaders, routing.MatchQuery(q.Name), q.Value)
	}
	if method != "" {
		route.MatchHeaders = with(route.MatchHeaders, routing.MatchMethod, method)
	}
	if !exact {
		err = errors.New("the ingress matches no regular expressions: write a prefix or exact values")
	}
	return route, err
}

// decodePath returns a path as routes have it. One that cannot be decoded keeps a percent sign, which validation refuses.
func decodePath(path string) string {
	if decoded, err := url.PathUnescape(path); err == nil && strings.Count(decoded, "/") == strings.Count(path, "/") {
		return cmp.Or(decoded, "/")
	}
	return path
}

func checkRoute(r *model.Route) error {
	for _, p := range model.ValidateRoute("route", r) {
		return errors.New(strings.TrimPrefix(p.String(), "route."))
	}
	return nil
}

// entriesOf returns the entries of one match of a rule.
func (r *route) entriesOf(index int, rule ruleSpec, matched model.Route, backends []backend) (entries []*routing.Entry) {
	failure := http.StatusInternalServerError
	if r.row.Key.Kind == grpcKind {
		failure = http.StatusServiceUnavailable // clients read it as UNAVAILABLE
	}
	if len(backends) == 0 {
		backends = []backend{{}}
	}
	for _, b := range backends {
		e := &routing.Entry{Service: b.name, Route: new(matched)}
		e.Gateway = &routing.GatewayRule{Age: r.row.CreateIndex, ServicePort: b.port, ServiceNamespace: b.namespace}
		e.Route.Protocol, e.Route.Timeout = b.protocol, r.timeoutOf(rule)
		err := r.applyFilters(index, e, slices.Concat(rule.Filters, b.filters))
		if err != nil {
			r.lack("Dropped Rule rules[%d], which answers %d: %v.", index, failure, err)
		}
		if err != nil || b.name == "" && e.Route.Redirect == nil {
			e = &routing.Entry{Route: new(matched), Gateway: &routing.GatewayRule{Age: r.row.CreateIndex, Status: failure}}
		}
		if len(backends) > 1 {
			e.Route.Weight = b.weight
		}
		entries = append(entries, e)
	}
	return entries
}

func (r *route) timeoutOf(rule ruleSpec) time.Duration {
	request, _ := time.ParseDuration(rule.Timeouts.Request) // the definition has checked the form
	attempt, _ := time.ParseDuration(rule.Timeouts.BackendRequest)
	if rule.Timeouts.Request+rule.Timeouts.BackendRequest == "" && r.row.Key.Kind == httpKind {
		return 0
	}
	return cmp.Or(attempt, request, routing.LongTimeout)
}

// backend is a resolved backendRef. It has no name if the reference is not valid, and no namespace if that is the route's.
type backend struct {
	namespace, name, protocol string
	port, weight              int
	filters                   []filter
}

func (p *pass) resolve(r *route, ref backendRef) backend {
	b := backend{weight: 1, filters: ref.Filters}
	if ref.Weight != nil {
		b.weight = *ref.Weight
	}
	key := ref.key(kube.Key{Namespace: r.row.Key.Namespace, Kind: "Service"})
	var bad problem
	if b.port, bad = p.portOf(r.row.Key, key, int(ref.Port)); bad.exists() {
		r.badRef = cmp.Or(r.badRef, bad)
		return b
	}
	b.name, b.protocol = key.Name, protocolOf(p.snap.Object(key), ref.Port)
	if key.Namespace != r.row.Key.Namespace {
		b.namespace = key.Namespace
	}
	if r.row.Key.Kind == grpcKind {
		b.protocol = cmp.Or(b.protocol, model.RouteH2C)
	}
	return b
}

// portOf returns the virtual port at which the instances behind a Service's port are registered.
func (p *pass) portOf(from, to kube.Key, port int) (int, problem) {
	const notFound = "BackendNotFound"
	s := p.snap.KubeService(to.Namespace, to.Name)
	needsTLS := func(policy *object[policySpec]) bool {
		return slices.ContainsFunc(policy.Spec.TargetRefs, func(r reference) bool { return r.key(kube.Key{Namespace: policy.row.Key.Namespace}) == to })
	}
	switch {
	case to.Group != "" || to.Kind != "Service":
		return 0, problemf("InvalidKind", "The backend %s is a %s, and the ingress leads only to Services.", to.Name, to.Kind)
	case !p.permits(from, to):
		return 0, notPermitted(to)
	case s == nil:
		return 0, problemf(notFound, "There is no Service %s.", to.Name)
	case s.Alias != "":
		return 0, problemf(notFound, "The Service %s is an ExternalName: give it an EndpointSlice with addresses instead.", to.Name)
	case slices.ContainsFunc(p.policies, needsTLS):
		return 0, problemf("UnsupportedProtocol", "The Service %s has a BackendTLSPolicy, which the ingress cannot enforce.", to.Name)
	}
	i := slices.IndexFunc(s.Ports, func(own kube.ServicePort) bool { return own.Port == port })
	if i < 0 {
		return 0, problemf(notFound, "The Service %s has no port %d.", to.Name, port)
	}
	if !s.Traffic.Headless {
		return port, problem{}
	}
	if j := slices.IndexFunc(s.Backends, func(b kube.Backend) bool { return b.Port == port }); j >= 0 {
		return s.Backends[j].Target, problem{}
	}
	target, err := strconv.Atoi(s.Ports[i].Target)
	if err != nil {
		return 0, problemf(notFound, "The Service %s is headless: write the targetPort of its port %d as a number.", to.Name, port)
	}
	return target, problem{}
}

// protocolOf reads the appProtocol of a Service's port.
func protocolOf(service *kube.Object, port number) string {
	var m struct {
		Spec struct {
			Ports []struct {
				Port        number
				AppProtocol string
			}
		}
	}
	_ = json.Unmarshal(service.Manifest, &m) // what cannot be read is plain HTTP
	for _, own := range m.Spec.Ports {
		switch name := strings.ToLower(strings.TrimPrefix(own.AppProtocol, "kubernetes.io/")); {
		case own.Port != port:
		case name == "h2c", name == "grpc":
			return model.RouteH2C
		case name == "wss", name == "https":
			return model.RouteHTTPS
		}
	}
	return ""
}

func (r *route) applyFilters(index int, e *routing.Entry, filters []filter) error {
	route, rule := e.Route, e.Gateway
	for _, f := range filters {
		switch f.Type {
		case "RequestHeaderModifier":
			f.RequestHeaderModifier.apply(&route.RequestHeaders, &rule.AddToRequest)
		case "ResponseHeaderModifier":
			f.ResponseHeaderModifier.apply(&route.ResponseHeaders, &rule.AddToResponse)
		case "RequestRedirect":
			to := f.RequestRedirect
			rule.RedirectScheme, rule.RedirectHost, rule.RedirectPort = to.Scheme, to.Hostname, to.Port
			route.Redirect = &model.RouteRedirect{To: route.Path, Status: to.StatusCode}
			if to.Path != nil {
				route.Redirect.To, route.Redirect.DropPath = to.Path.read()
			}
		case "URLRewrite":
			if host := f.URLRewrite.Hostname; host != "" {
				route.RequestHeaders = with(route.RequestHeaders, "host", host)
			}
			if path := f.URLRewrite.Path; path != nil {
				route.Rewrite, rule.WholePath = path.read()
			}
		case "CORS":
			route.CORS = f.cors()
		case "RequestMirror":
			r.lack("rules[%d]: no copies of requests are sent.", index)
		default:
			return fmt.Errorf("the ingress has no filter %s, and skipping it could drop a protection", f.Type)
		}
	}
	return checkEntry(e)
}

// checkEntry validates what the filters have set as the fields of a route block.
func checkEntry(e *routing.Entry) error {
	set, added := *e.Route, model.Route{Path: "/", RequestHeaders: e.Gateway.AddToRequest, ResponseHeaders: e.Gateway.AddToResponse}
	set.MatchHeaders, set.Redirect = nil, nil
	if to := e.Route.Redirect; to != nil {
		added.Path = to.To
	}
	return cmp.Or(checkRoute(&set), checkRoute(&added))
}

func (m *pathModifier) read() (path string, whole bool) {
	if m.Type == "ReplaceFullPath" {
		return decodePath(m.ReplaceFullPath), true
	}
	return decodePath(strings.TrimSuffix(m.ReplacePrefixMatch, "/")), false
}

func (m headerModifier) apply(set, add *map[string]string) {
	for _, h := range slices.Backward(m.Set) {
		*set = with(*set, strings.ToLower(h.Name), h.Value)
	}
	for _, h := range slices.Backward(m.Add) {
		*add = with(*add, strings.ToLower(h.Name), h.Value)
	}
	for _, name := range m.Remove {
		*set = with(*set, strings.ToLower(name), "")
		maps.DeleteFunc(*add, func(added, _ string) bool { return strings.EqualFold(added, name) })
	}
	if len(*add) == 0 {
		*add = nil // as it is read back from the log
	}
}

func (f filter) cors() *model.RouteCORS {
	c := f.CORS
	out := &model.RouteCORS{
		Origins: c.AllowOrigins, Methods: c.AllowMethods, Headers: c.AllowHeaders, ExposeHeaders: c.ExposeHeaders,
		Credentials: c.AllowCredentials, MaxAge: time.Duration(cmp.Or(c.MaxAge, 5)) * time.Second,
	}
	// Here an empty list allows only what browsers may always send, and in a route it allows everything.
	if len(out.Methods) == 0 {
		out.Methods = []string{"GET", "HEAD", "POST"}
	}
	if len(out.Headers) == 0 {
		out.Headers = []string{"Accept"}
	}
	return out
}
