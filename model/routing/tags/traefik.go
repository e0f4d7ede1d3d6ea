package tags

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

const (
	traefikOrigin = "Traefik"
	// defaultRouter names the router of a service that is enabled and defines none.
	defaultRouter = "default"
	// defaultCookie is the name of the sticky session cookie if the tags do not specify one.
	defaultCookie = "steppe_instance"
)

// backend is what Traefik calls a service: the way to reach the instances.
type backend struct {
	port, protocol, cookie string
}

func (r *reader) traefik() error {
	r.origin = traefikOrigin
	all := parse(r.Tags)
	_, explicit := all["enable"]
	ambiguity := all.unambiguous()
	enabled, err := all.takeBool("enable")
	if err != nil || explicit && !enabled {
		return err
	}
	if i := slices.IndexFunc(r.Tags, Misspelt); i >= 0 && slices.ContainsFunc(r.Tags, IsTraefik) {
		key := r.Tags[i][:strings.IndexAny(r.Tags[i]+"=", "=:")]
		return fmt.Errorf("%.80q does not begin with traefik., and skipping it could drop a guard: correct it, or delete it", key)
	}
	if !enabled && !r.ExposedByDefault {
		all.takeBelow("http.middlewares")
		if len(all) > 0 {
			r.note("no route leads here without traefik.enable=true, because Traefik may have had exposedByDefault=false: add it to publish the service")
		}
		return nil
	}
	if ambiguity != nil {
		return ambiguity
	}
	if err := r.version1(all); err != nil {
		return err
	}
	r.own = &Definitions{byName: all.takeNamed(middlewarePrefix)}
	routers := all.takeNamed("http.routers.")
	backends, err := r.backends(all.takeNamed("http.services."))
	if err != nil {
		return err
	}
	r.origin = traefikOrigin
	streams := all.takeNamed("tcp.routers.")
	for _, name := range seq.SortedKeys(streams) {
		if s := streams[name]; routers[name] != nil && s["middlewares"].value != "" && s["rule"].value == "" {
			return fmt.Errorf("the TCP router %.80q has middlewares but no rule, so they may be meant for the HTTP router: write http in place of tcp", name)
		}
	}
	tcp, udp := all.takeBelow("tcp") || len(streams) > 0, all.takeBelow("udp")
	if tcp || udp {
		r.note("TCP and UDP routers are not served, because the ingress speaks only HTTP: publish the port instead")
	} else if enabled && len(routers) == 0 {
		routers[defaultRouter] = settings{}
	}
	if err := r.remaining(all); err != nil {
		return err
	}
	return r.routers(routers, backends)
}

func (r *reader) routers(routers map[string]settings, backends map[string]backend) error {
	someRule := seq.Any(maps.Values(routers), func(s settings) bool { return s["rule"].value != "" })
	for _, name := range seq.SortedKeys(routers) {
		r.origin = fmt.Sprintf("Traefik router %.80q", name)
		s := routers[name]
		if _, hasRule := s["rule"]; hasRule || !r.NeedsRule {
			if err := r.router(s, backends); err != nil {
				return err
			}
		} else if someRule && s["middlewares"].value != "" {
			return errors.New("it has middlewares but no rule, so they may be meant for another router: correct its name, or add a rule")
		} else {
			r.note("it has no rule, so it gives no route: to publish the service, add a rule with Host")
		}
	}
	return nil
}

// remaining checks the keys that belong to no router, service or middleware.
func (r *reader) remaining(all settings) error {
	for _, key := range seq.SortedKeys(all) {
		first, _, nested := strings.Cut(key, ".")
		provider := slices.Contains([]string{"docker", "swarm", "nomad", "consulcatalog", "consul"}, first)
		switch {
		case provider && strings.HasSuffix(key, ".network"): // ignored, since the ingress reaches instances on every network
		case provider, !nested && !strings.Contains(key, "middleware"):
			r.note("traefik.%.80s has no effect", key)
		default:
			return fmt.Errorf("traefik.%.120s is not understood: correct it, or delete it if the service is safe without it", key)
		}
	}
	return nil
}

func (r *reader) backends(named map[string]settings) (map[string]backend, error) {
	backends := map[string]backend{}
	for _, name := range seq.SortedKeys(named) {
		r.origin = fmt.Sprintf("Traefik service %.80q", name)
		s := named[name]
		b := backend{port: s.take("loadbalancer.server.port"), protocol: strings.ToLower(s.take("loadbalancer.server.scheme"))}
		if b.protocol == model.RouteHTTP {
			b.protocol = ""
		}
		cookie := s.take("loadbalancer.sticky.cookie.name")
		off := s["loadbalancer.sticky"].value == "false" || s["loadbalancer.sticky.cookie"].value == "false"
		if sticky := s.takeBelow("loadbalancer.sticky"); cookie != "" || sticky && !off {
			b.cookie = cmp.Or(cookie, defaultCookie)
		}
		if strings.EqualFold(s.take("loadbalancer.passhostheader"), "false") {
			r.note("passhostheader has no effect: the instance gets the client's Host header")
		}
		if s.takeBelow("loadbalancer.healthcheck") {
			r.note("healthcheck has no effect: requests go to the instances that pass the service's own checks")
		}
		if s.takeBelow("loadbalancer.serverstransport") {
			r.note("serverstransport has no effect: the ingress neither verifies an instance's certificate nor shows one, and waits for the route's timeout")
		}
		for _, key := range []string{"responseforwarding", "strategy", "server.weight"} {
			if s.takeBelow("loadbalancer." + key) {
				r.note("%s has no effect", key)
			}
		}
		if err := s.understood(); err != nil {
			return nil, err
		}
		backends[name] = b
	}
	return backends, nil
}

// backendOf returns the backend that a router's service option refers to.
func (r *reader) backendOf(reference string, backends map[string]backend) (backend, error) {
	name, fromTags := localName(reference)
	b, defined := backends[name]
	own := slices.ContainsFunc(r.Names, func(n string) bool { return strings.EqualFold(n, name) })
	switch {
	case fromTags && defined:
		return b, nil
	case reference != "" && !(fromTags && own):
		return b, fmt.Errorf("it leads to the service %.80q, which is defined elsewhere: move the router to that service, or delete its service option",
			reference)
	case len(backends) > 1:
		return b, fmt.Errorf("it could lead to %s: set its service option", strings.Join(seq.SortedKeys(backends), " or "))
	}
	for _, only := range backends {
		b = only
	}
	return b, nil
}

// router adds a provisional route for each OR-ed alternative of a Traefik router's rule.
func (r *reader) router(s settings, backends map[string]backend) error {
	service := s.take("service")
	internal := strings.HasSuffix(strings.ToLower(service), "@internal")
	if internal && !strings.EqualFold(service, "noop@internal") {
		r.note("it leads to %.80s, a part of Traefik itself, and is left out", service)
		return nil
	}
	base := candidate{Route: Route{Origin: r.origin}}
	names, err := r.listeners(s, &base)
	if err != nil {
		return err
	}
	var b backend
	if !internal {
		if b, err = r.backendOf(service, backends); err != nil {
			return err
		}
	}
	base.Port = b.port
	matches, length := []match{{}}, len(s["rule"].value)
	if _, found := s["rule"]; found {
		if matches, err = parseRule(s.take("rule")); err != nil {
			return fmt.Errorf("rule: %w", err)
		}
	}
	if base.given, err = s.takeInt("priority"); err != nil {
		return err
	} else if base.given != 0 {
		r.note("priority only decides among routers that match alike: otherwise the longest path wins")
	}
	base.priority = cmp.Or(base.given, length)
	s.take("rulesyntax") // ignored: the parser accepts the syntax of both Traefik 2 and 3
	if s.takeBelow("observability") {
		r.note("observability has no effect")
	}
	own, listErr := s.takeList("middlewares")
	middlewares, err := r.resolve(append(names, own...))
	if err := cmp.Or(listErr, err); err != nil {
		return err
	}
	if err := s.understood(); err != nil {
		return err
	}
	for _, m := range matches {
		c := base
		c.Route.Route = m.route()
		c.Protocol, c.StickyCookie = b.protocol, b.cookie
		if err := r.build(&c, middlewares, internal); err != nil {
			return err
		}
	}
	return nil
}

// listeners reads on which schemes a router answers, and returns the middlewares of its entry points.
func (r *reader) listeners(s settings, c *candidate) (middlewares []string, err error) {
	names, namesErr := s.takeList("entrypoints")
	tls, err := r.tls(s)
	if err := cmp.Or(namesErr, err); err != nil {
		return nil, err
	}
	all := len(names) == 0
	if all {
		names = seq.SortedKeys(r.EntryPoints)
		if defaults := seq.Select(names, func(name string) bool { return r.EntryPoints[name].Default }); len(defaults) > 0 {
			names = defaults
		}
	}
	private, cause, public := "", "", false
	for _, name := range seq.Map(names, strings.ToLower) {
		point := r.EntryPoints[name]
		if point.Port = cmp.Or(point.Port, UsualPort(name)); point.Port == 0 || point.Private != "" {
			private, cause = name, cmp.Or(point.Private, "its name is not a usual one, such as web or websecure")
			continue
		}
		public = public || point.Port == 443 || !tls && !point.Redirects
		c.plain = c.plain || point.Port == 80
		c.secure = c.secure || point.Port == 443
		c.upgrades = c.upgrades || point.Redirects
		middlewares = append(middlewares, point.Middlewares...)
	}
	switch {
	case private != "" && !public:
		return nil, fmt.Errorf("the entry point %.80q may be a private one, because %s, and the ingress serves everybody on ports 80 and 443: "+
			"change that or the router's entrypoints, and add an ipallowlist middleware if the service is not public", private, cause)
	case all:
		c.plain, c.secure = false, false
	case private != "":
		r.note("the entry point %.80q is not served, because %s", private, cause)
	}
	if tls {
		c.plain, c.secure = false, true
	}
	return middlewares, nil
}

// tls reports whether a router answers only over TLS.
func (r *reader) tls(s settings) (bool, error) {
	if options, _ := localName(s.take("tls.options")); options != "" && options != "default" {
		return false, errors.New("tls.options are defined in Traefik's own configuration, and may ask for client certificates: " +
			"delete the option if the service is safe without it")
	}
	domains := s.takeBelow("tls.domains")
	if domains {
		r.note("tls.domains has no effect: each host gets a certificate of its own")
	}
	resolver := s.takeBelow("tls.certresolver") // the cluster's ACME account replaces the certificate resolver
	tls, err := s.takeBool("tls")
	return tls || domains || resolver, err
}

// UsualPort returns the port of an entry point that has one of the customary names, else 0.
func UsualPort(name string) int {
	switch strings.NewReplacer("-", "", "_", "").Replace(name) {
	case "web", "http", "insecure", "webinsecure":
		return 80
	case "websecure", "websecured", "https", "secure":
		return 443
	}
	return 0
}

// version1 rewrites the keys of Traefik 1 into those of later versions.
func (r *reader) version1(all settings) error {
	current := slices.ContainsFunc(seq.SortedKeys(all), func(key string) bool { return strings.HasPrefix(key, "http.routers.") })
	for _, key := range seq.SortedKeys(all) {
		segment, option, found := splitVersion1(key)
		if !found {
			continue
		}
		s := all[key]
		delete(all, key)
		if current {
			r.note("the keys of Traefik 1 have no effect beside traefik.http.routers")
		} else if err := r.frontend(all, segment, option, s); err != nil {
			return err
		}
	}
	if current {
		return nil
	}
	// In Traefik 1, a segment inherits the keys without a segment. Refuse such a mix, because the inherited keys may include authentication.
	routers := maps.Clone(all).takeNamed("http.routers.")
	if shared := routers[defaultRouter]; len(routers) > 1 && shared != nil {
		return errors.New("keys of Traefik 1 with and without a segment are mixed: give each key a segment, as in traefik.web.frontend.rule")
	}
	return nil
}

// splitVersion1 takes [SEGMENT.]OPTION apart if it is a key of Traefik 1.
func splitVersion1(key string) (segment, option string, found bool) {
	known := func(option string) bool {
		return option == "port" || option == "protocol" || strings.HasPrefix(option, "frontend.") || strings.HasPrefix(option, "backend.")
	}
	if known(key) {
		return defaultRouter, key, true
	}
	segment, option, _ = strings.Cut(key, ".")
	return segment, option, known(option)
}

// frontend adds the modern keys that are equivalent to a Traefik 1 option.
func (r *reader) frontend(all settings, segment, option string, s setting) error {
	router, service := "http.routers."+segment+".", "http.services."+segment+".loadbalancer."
	middleware := func(kind, key string, s setting) {
		name := segment + "-" + kind
		all[middlewarePrefix+name+"."+kind+"."+key] = s
		all[router+"middlewares"] = setting{value: strings.TrimPrefix(all[router+"middlewares"].value+","+name, ",")}
	}
	switch option {
	case "port", "protocol":
		all[service+"server."+strings.Replace(option, "protocol", "scheme", 1)] = s
		all[router+"service"] = setting{value: segment}
	case "frontend.rule":
		rule, strip := rewriteRule(s.value)
		all[router+"rule"] = setting{value: rule}
		if strip != "" {
			middleware("stripprefix", "prefixes", setting{value: strip})
		}
	case "frontend.entrypoints", "frontend.priority":
		all[router+strings.TrimPrefix(option, "frontend.")] = s
	case "frontend.passhostheader":
		all[service+"passhostheader"] = s
	case "backend.loadbalancer.stickiness", "backend.loadbalancer.sticky":
		all[service+"sticky"] = s
	case "frontend.auth.basic", "frontend.auth.basic.users":
		middleware("basicauth", "users", s)
	case "frontend.auth.forward.address":
		middleware("forwardauth", "address", s)
	case "frontend.whitelist.sourcerange", "frontend.whitelistsourcerange":
		middleware("ipallowlist", "sourcerange", s)
	case "frontend.redirect.entrypoint":
		middleware("redirectscheme", "scheme", s)
	default:
		if header, found := strings.CutPrefix(option, "frontend.headers."); found {
			middleware("headers", header, s)
		} else if strings.HasPrefix(option, "backend.") || option == "frontend.redirect.permanent" {
			r.note("traefik.%.80s has no effect", option)
		} else {
			return fmt.Errorf("traefik.%.120s is not understood: delete it if the service is safe without it", option)
		}
	}
	return nil
}

// rewriteRule turns a rule of Traefik 1, such as Host:a,b;PathPrefixStrip:/x, into today's syntax and the prefixes
// to strip.
func rewriteRule(rule string) (rewritten, strip string) {
	var parts []string
	for part := range strings.SplitSeq(rule, ";") {
		if strings.TrimSpace(part) == "" {
			continue
		}
		name, arguments, _ := strings.Cut(part, ":")
		name, strips := strings.CutSuffix(strings.ToLower(strings.TrimSpace(name)), "strip")
		if strips {
			strip = arguments
		}
		parts = append(parts, name+"(`"+strings.Join(list(arguments), "`,`")+"`)")
	}
	return strings.Join(parts, " && "), strip
}
