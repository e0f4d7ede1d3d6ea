package tags

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// maxMiddlewares limits the middlewares of one router, including the members of its chains.
const maxMiddlewares = 64

// maxSteps limits the total work of applying middlewares and their options to routes. A short rule can expand to a thousand
// alternatives, and the leader parses the tags of every job.
const maxSteps = 50_000

// middleware is the definition of a Traefik middleware that a router uses.
type middleware struct {
	name, kind string
	options    settings
}

// resolve looks up middlewares, and replaces chains with their members. Each is returned once.
func (r *reader) resolve(names []string) ([]middleware, error) {
	var resolved []middleware
	seen := map[string]bool{}
	for len(names) > 0 {
		name := names[0]
		names = names[1:]
		options, err := r.definition(name)
		if err != nil {
			return nil, fmt.Errorf("middleware %.80q: %w", name, err)
		}
		local, _ := localName(name)
		if seen[local] {
			continue
		}
		seen[local] = true
		if len(seen) > maxMiddlewares {
			return nil, fmt.Errorf("it has more than %d middlewares: combine some", maxMiddlewares)
		}
		kinds := options.takeNamed("")
		if len(kinds) > 1 {
			return nil, fmt.Errorf("middleware %.80q is of several kinds, %.120s: give each a name of its own",
				name, strings.Join(seq.SortedKeys(kinds), " and "))
		}
		kind := seq.SortedKeys(kinds)[0]
		options = kinds[kind]
		if kind != "chain" {
			resolved = append(resolved, middleware{name, kind, options})
			continue
		}
		members, err := options.takeList("middlewares")
		names = append(members, names...)
		if err == nil {
			err = options.understood()
		}
		if err != nil {
			return nil, fmt.Errorf("middleware %.80q: %w", name, err)
		}
	}
	return resolved, nil
}

// builder applies Traefik middlewares to a route under construction.
type builder struct {
	*reader
	c *candidate
	// target replaces the route's path in requests to the instance.
	target string
	// redirects are additional redirect routes, for paths below the route being built.
	redirects []*model.Route
}

// build applies a router's middlewares and adds the result. If onlyRedirects is set, the router has no service.
func (r *reader) build(c *candidate, middlewares []middleware, onlyRedirects bool) error {
	b := &builder{reader: r, c: c, target: c.Path}
	*r.steps++
	for _, m := range middlewares {
		*r.steps += 1 + len(m.options)
	}
	if *r.steps > maxSteps {
		return errors.New("the tags have too many routes and middlewares together: use a wildcard, or several jobs")
	}
	for _, m := range middlewares {
		if m.kind == "basicauth" {
			c.UsersFrom, _ = localName(m.name)
		}
		options := maps.Clone(m.options)
		if err := b.apply(m.kind, options); err != nil {
			return fmt.Errorf("middleware %.80q: %w", m.name, err)
		}
		if err := options.understood(); err != nil {
			return fmt.Errorf("middleware %.80q: %w", m.name, err)
		}
	}
	setTarget(c.Route.Route, b.target)
	for _, route := range b.redirects {
		extra := *c
		extra.Route.Route = route
		if err := r.add(&extra); err != nil {
			return err
		}
	}
	if onlyRedirects && c.Redirect == nil {
		if !c.upgrades {
			r.note("it leads to noop@internal, so only its redirects are served")
			return nil
		}
		c.plain, c.secure = true, false
	}
	return r.add(c)
}

func (b *builder) apply(kind string, s settings) error {
	for _, key := range seq.SortedKeys(s) {
		if kind != "redirectregex" && strings.Contains(s[key].value, "${") {
			return fmt.Errorf("%.80s has a variable that only a node knows: write the value out", key)
		}
	}
	switch kind {
	case "redirectscheme":
		return b.redirectScheme(s)
	case "redirectregex":
		return b.redirectRegex(s)
	case "stripprefix":
		return b.stripPrefix(s)
	case "addprefix":
		b.target = prefixPath(strings.TrimSuffix(s.take("prefix"), "/") + b.target)
	case "headers":
		return b.headers(s)
	case "basicauth":
		return b.basicAuth(s)
	case "forwardauth":
		return b.forwardAuth(s)
	case "ipallowlist", "ipwhitelist":
		return b.allowList(s)
	case "ratelimit":
		return b.rateLimit(s)
	case "buffering":
		return b.buffering(s)
	case "compress":
		b.c.Compress = !strings.EqualFold(s.take(""), "false")
		if len(s) > 0 {
			b.note("the options of compress have no effect: text from 1 KiB is compressed with gzip")
		}
		clear(s)
	case "retry":
		clear(s)
		b.note("retry has no effect: the ingress always tries another instance if a connection fails")
	default:
		return fmt.Errorf("the kind %.40q is not understood, and skipping it could drop an authentication: "+
			"take it off the router if the service is safe without it", kind)
	}
	return nil
}

func second(kind string) error {
	return fmt.Errorf("the router has another %s, and a route takes only one: combine them", kind)
}

func (b *builder) redirectScheme(s settings) error {
	s.take("permanent")
	if !strings.EqualFold(s.take("scheme"), "https") || cmp.Or(s.take("port"), "443") != "443" {
		return errors.New("only a redirect to https on port 443 is understood: set scheme=https, and delete port")
	}
	b.c.upgrades = true
	return nil
}

func (b *builder) stripPrefix(s settings) error {
	s.take("forceslash")
	for _, prefix := range list(s.take("prefixes")) {
		if rest, found := below(b.target, prefix); found {
			b.target = cmp.Or(rest, "/")
			return nil
		}
		if strings.HasPrefix(b.target, prefix) {
			return fmt.Errorf("%.80q ends within a segment of the path %.80q: strip whole segments", prefix, b.target)
		}
		if _, found := below(prefix, b.target); found && !b.c.Exact {
			return fmt.Errorf("it strips %.80q from only some of the router's requests: give them a router with that PathPrefix", prefix)
		}
	}
	return nil
}

func (b *builder) basicAuth(s settings) error {
	switch {
	case b.c.BasicAuth != nil:
		return second("basicauth")
	case s.takeBelow("usersfile"):
		return errors.New("usersfile is a file of Traefik's, which Steppe does not read: list its lines in the users option")
	}
	b.c.BasicAuth = &model.RouteBasicAuth{Users: list(s.take("users")), Realm: s.take("realm")}
	remove, err := s.takeBool("removeheader")
	if remove {
		put(&b.c.RequestHeaders, "Authorization", "")
	}
	return err
}

func (b *builder) forwardAuth(s settings) error {
	if b.c.ForwardAuth != nil {
		return second("forwardauth")
	}
	b.c.ForwardAuth = &model.RouteForwardAuth{URL: s.take("address"), CopyHeaders: list(s.take("authresponseheaders"))}
	s.take("trustforwardheader") // ignored: the cluster's TrustedProxies setting applies instead
	for _, key := range []string{"authrequestheaders", "maxresponsebodysize", "tls.insecureskipverify"} {
		if s.takeBelow(key) {
			b.note("%s of forwardauth has no effect", key)
		}
	}
	return nil
}

func (b *builder) allowList(s settings) error {
	ranges := list(s.take("sourcerange"))
	switch {
	case s.takeBelow("ipstrategy"):
		return errors.New("ipstrategy is not understood: delete it, and name the proxies in front with steppe ingress set -trusted-proxies")
	case len(ranges) == 0:
		return errors.New("sourcerange is empty: list the addresses that are allowed")
	case b.c.Allow != nil && !slices.Equal(b.c.Allow, ranges):
		return second("ipallowlist")
	}
	b.c.Allow = ranges
	return nil
}

// ParseDuration reads a duration as Traefik does, where a number stands for seconds.
func ParseDuration(text string) (time.Duration, error) {
	if _, err := strconv.Atoi(text); err == nil {
		text += "s"
	}
	return time.ParseDuration(text)
}

func (b *builder) rateLimit(s settings) error {
	if b.c.RateLimit != nil {
		return second("ratelimit")
	}
	average, averageErr := s.takeInt("average")
	burst, burstErr := s.takeInt("burst")
	per, err := ParseDuration(cmp.Or(s.take("period"), "0"))
	if err != nil {
		return errors.New("period is not a duration: write it like 1m")
	}
	if s.takeBelow("sourcecriterion") {
		b.note("sourcecriterion has no effect: the rate is limited for each client address")
	}
	if average != 0 {
		b.c.RateLimit = &model.RouteRateLimit{Requests: average, Per: per, Burst: burst}
	}
	return cmp.Or(averageErr, burstErr)
}

func (b *builder) buffering(s settings) error {
	limit, err := s.takeInt("maxrequestbodybytes")
	if limit != 0 && (b.c.MaxBodyBytes == 0 || int64(limit) < b.c.MaxBodyBytes) {
		b.c.MaxBodyBytes = int64(limit)
	}
	for _, key := range []string{"memrequestbodybytes", "memresponsebodybytes", "maxresponsebodybytes", "retryexpression"} {
		if s.takeBelow(key) {
			b.note("bodies are streamed, so only maxrequestbodybytes of buffering has an effect")
		}
	}
	return err
}

// headerOptions are the options whose value is that of a response header.
var headerOptions = [...]struct{ option, header string }{
	{"customframeoptionsvalue", "X-Frame-Options"},
	{"custombrowserxssvalue", "X-XSS-Protection"},
	{"contentsecuritypolicy", "Content-Security-Policy"},
	{"contentsecuritypolicyreportonly", "Content-Security-Policy-Report-Only"},
	{"referrerpolicy", "Referrer-Policy"},
	{"featurepolicy", "Feature-Policy"},
	{"permissionspolicy", "Permissions-Policy"},
	{"accesscontrolallowcredentials", "Access-Control-Allow-Credentials"},
	{"accesscontrolallowheaders", "Access-Control-Allow-Headers"},
	{"accesscontrolallowmethods", "Access-Control-Allow-Methods"},
	{"accesscontrolalloworiginlist", "Access-Control-Allow-Origin"},
	{"accesscontrolexposeheaders", "Access-Control-Expose-Headers"},
	{"accesscontrolmaxage", "Access-Control-Max-Age"},
}

// headerSwitches are the options that turn a fixed response header on.
var headerSwitches = [...]struct{ option, header, value string }{
	{"framedeny", "X-Frame-Options", "DENY"},
	{"contenttypenosniff", "X-Content-Type-Options", "nosniff"},
	{"browserxssfilter", "X-XSS-Protection", "1; mode=block"},
}

func (b *builder) headers(s settings) error {
	for _, h := range headerSwitches {
		if on, err := s.takeBool(h.option); err != nil {
			return err
		} else if on {
			put(&b.c.ResponseHeaders, h.header, h.value)
		}
	}
	if err := b.cors(s); err != nil {
		return err
	}
	for _, h := range headerOptions {
		if value := s.take(h.option); value != "" {
			put(&b.c.ResponseHeaders, h.header, value)
		}
	}
	for _, key := range seq.SortedKeys(s) {
		switch option, name, _ := strings.Cut(key, "."); {
		case option == "customrequestheaders" && (name == "connection" || name == "upgrade"):
			b.note("the request header %s is not set, because websockets work without it", name)
		case option == "customrequestheaders":
			put(&b.c.RequestHeaders, name, s[key].value)
		case option == "customresponseheaders":
			put(&b.c.ResponseHeaders, name, s[key].value)
		case slices.Contains([]string{"addvaryheader", "hostsproxyheaders", "sslproxyheaders", "sslhost", "sslforcehost"}, option):
			b.note("%s of headers has no effect", option)
		default:
			continue
		}
		delete(s, key)
	}
	return b.transportSecurity(s)
}

// cors consumes the CORS options of a headers middleware. If they list no origin, or a single origin that a route's cors block
// cannot express, they are left to become fixed headers.
func (b *builder) cors(s settings) error {
	rest := maps.Clone(s)
	c := &model.RouteCORS{
		Origins: list(rest.take("accesscontrolalloworiginlist")), Methods: list(rest.take("accesscontrolallowmethods")),
		Headers: list(rest.take("accesscontrolallowheaders")), ExposeHeaders: list(rest.take("accesscontrolexposeheaders")),
	}
	if len(c.Origins) == 0 {
		return nil
	}
	rest.take("addvaryheader") // ignored: the Vary header is always sent
	credentials, credentialsErr := rest.takeBool("accesscontrolallowcredentials")
	seconds, secondsErr := rest.takeInt("accesscontrolmaxage")
	c.Credentials = credentials
	c.MaxAge = time.Duration(max(seconds, 0)) * time.Second
	routing.DropUnusedCredentials(c)
	err := cmp.Or(credentialsErr, secondsErr)
	if len(c.Origins) == 1 && (err != nil || len(model.ValidateRoute("route", &model.Route{Path: "/", CORS: c})) > 0) {
		b.note("the CORS headers are not valid, so they are set as they are, and preflight requests go to the service")
		return nil
	}
	b.c.CORS = c
	clear(s)
	maps.Copy(s, rest)
	return err
}

// transportSecurity reads the options of a headers middleware that keep browsers on HTTPS, such as HSTS.
func (b *builder) transportSecurity(s settings) error {
	s.take("forcestsheader") // ignored: HSTS is always sent, and browsers ignore it over HTTP
	seconds, secondsErr := s.takeInt("stsseconds")
	subdomains, subdomainsErr := s.takeBool("stsincludesubdomains")
	preload, preloadErr := s.takeBool("stspreload")
	redirect, redirectErr := s.takeBool("sslredirect")
	temporary, temporaryErr := s.takeBool("ssltemporaryredirect")
	b.c.upgrades = b.c.upgrades || redirect || temporary
	value := "max-age=" + strconv.Itoa(seconds)
	if subdomains {
		value += "; includeSubDomains"
	}
	if preload {
		value += "; preload"
	}
	if seconds > 0 {
		put(&b.c.ResponseHeaders, "Strict-Transport-Security", value)
	}
	return cmp.Or(secondsErr, subdomainsErr, preloadErr, redirectErr, temporaryErr)
}
