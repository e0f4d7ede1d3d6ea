package model

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/steppe-project/steppe/internal/seq"
)

// Limits of routes, which every node holds in memory.
const (
	// MaxJobRoutes limits a job's routes. A route counts once for each of its hosts.
	MaxJobRoutes = 1000
	// MaxRouteBytes limits the size of a route without its hosts.
	MaxRouteBytes = 16 << 10
	// MaxBcryptCost keeps the check of one password near a second.
	MaxBcryptCost = 14

	maxHostName    = 253
	maxHostLabel   = 63
	maxRouteWeight = 1_000_000
	// headerSymbols are what a header's or a cookie's name may have besides letters and digits.
	headerSymbols = "!#$%&'*+-.^_`|~"
)

// framingHeaders are the hop-by-hop headers and those that delimit a message. A route that changed them would corrupt the
// requests of other clients.
var framingHeaders = []string{"connection", "content-length", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade"}

// ValidateRoute returns the problems of a route, with paths below p.
func ValidateRoute(p Path, r *Route) []Problem {
	v := &validator{}
	v.route(p, r)
	return v.problems
}

// routeCount checks the number of a job's routes.
func (v *validator) routeCount(j *Job) {
	count := 0
	for _, g := range j.TaskGroups {
		for _, s := range g.EachService {
			for _, r := range s.Routes {
				count += max(1, len(r.Hosts))
			}
		}
	}
	if count > MaxJobRoutes {
		v.add(JobPath, "use a wildcard, or several jobs", "the routes have %d hosts together, and the limit is %d", count, MaxJobRoutes)
	}
}

// routes checks a service's routes, and that the service can have any.
func (v *validator) routes(p Path, g *TaskGroup, t *Task, s *Service) {
	if len(s.Routes) == 0 {
		return
	}
	if _, final := v.job.ServiceName(g, t, s); !final {
		v.add(p.Attr("name"), "write the name out", "the name of a service with a route cannot depend on the node or the instance")
	}
	if forwards := slices.ContainsFunc(s.Routes, func(r *Route) bool { return r.Redirect == nil && r.Closed == "" }); forwards && s.PortLabel == "" {
		v.add(p, "port = the label of the port that speaks HTTP", "a service with a route needs a port")
	}
	if interpolated(s.PortLabel) {
		v.add(p.Attr("port"), "write the label out", "the port of a service with a route cannot be a variable")
	}
	if address, err := netip.ParseAddr(s.Address); err == nil && NodeLocal(address) {
		v.add(p.Attr("address"), "delete it, or give an address that other machines reach", "a route cannot lead to %s, which is private to each node", address)
	}
	for i, r := range s.Routes {
		v.route(p.Index("route", i), r)
		v.routeLists(p.Index("route", i), r)
	}
}

// routeLists rejects empty lists. They often come from an unset variable, and would be treated as if the setting were absent.
func (v *validator) routeLists(p Path, r *Route) {
	if r.Allow != nil && len(r.Allow) == 0 {
		v.add(p.Attr("allow"), `list addresses, delete it to serve everybody, or write closed = "REASON"`, "the list is empty")
	}
	if r.Hosts != nil && len(r.Hosts) == 0 {
		v.add(p.Attr("host"), "list names, or delete it for a name below the cluster's domain", "the list is empty")
	}
}

// NodeLocal reports whether an address leads to the node itself or to its cloud's metadata service. Routes must not
// publish those.
func NodeLocal(address netip.Addr) bool {
	address = address.Unmap()
	return address.IsLoopback() || address.IsUnspecified() || IsMetadata(address)
}

func (v *validator) route(p Path, r *Route) {
	withoutHosts := *r
	withoutHosts.Hosts = nil
	if size := withoutHosts.Msgsize(); size > MaxRouteBytes {
		v.add(p, "move users into a variable, or shorten its lists", "the route has about %d bytes, and the limit is %d", size, MaxRouteBytes)
		return
	}
	v.routeHosts(p.Attr("host"), r.Hosts)
	v.routePaths(p, r)
	v.routeHeaders(p.Attr("match_headers"), r.MatchHeaders)
	v.routeHeaders(p.Attr("request_headers"), r.RequestHeaders)
	v.routeHeaders(p.Attr("response_headers"), r.ResponseHeaders)
	v.routeRedirect(p.Attr("redirect"), r.Redirect)
	if redirectsToItself(r) {
		v.add(p.Attr("redirect").Attr("to"), `another host or path; for HTTPS, delete the block and write https = "required"`,
			"the route would redirect to itself")
	}
	v.basicAuth(p.Attr("basic_auth"), r.BasicAuth)
	v.forwardAuth(p.Attr("forward_auth"), r.ForwardAuth)
	v.login(p.Attr("login"), r)
	v.cors(p.Attr("cors"), r.CORS)
	v.routeLimits(p, r)
	v.routeBalancing(p, r)
	v.oneOf(p.Attr("protocol"), r.Protocol, "", RouteHTTP, RouteHTTPS, RouteH2C)
	if r.TLSServerName != "" && r.Protocol != RouteHTTPS {
		v.add(p.Attr("tls_server_name"), `protocol = "https"`, "it has no effect without TLS to the instance")
	}
	v.oneOf(p.Attr("https"), r.HTTPS, "", HTTPSAuto, HTTPSRequired, HTTPSOptional, HTTPSOff)
	if r.Certificate != "" {
		v.routeVariable(p.Attr("certificate"), r.Certificate)
		if r.HTTPS == HTTPSOff {
			v.add(p.Attr("certificate"), "delete one of them", `it has no effect with https = "off"`)
		}
	}
}

func (v *validator) routeHosts(p Path, hosts []string) {
	seen := map[string]bool{}
	for _, host := range hosts {
		if err := CheckHost(host); err != nil {
			v.add(p, "", "%v", err)
		} else if seen[host] {
			v.add(p, "", "%q is listed twice", host)
		}
		seen[host] = true
	}
}

// CheckHost returns an error unless a canonical host is a name, a wildcard or AnyHost.
func CheckHost(host string) error {
	name := strings.TrimPrefix(host, "*.")
	shown := shorten(host)
	switch {
	case host == AnyHost:
		return nil
	case strings.Contains(host, "${"):
		return fmt.Errorf("%q has a variable that only a node knows: use a variable of the job file, such as ${var.host}", shown)
	case strings.ContainsAny(host, "/:"):
		return fmt.Errorf("%q is not a host name: leave out the scheme, port and path, as in shop.example.com", shown)
	case strings.ContainsAny(host, ", "):
		return fmt.Errorf(`%q is not one host name: write several as a list, such as ["a.example.com", "b.example.com"]`, shown)
	case strings.Contains(name, "*"):
		return fmt.Errorf("%q is not a wildcard: * stands for the whole first label, as in *.example.com", shown)
	case strings.ContainsFunc(host, func(c rune) bool { return c > unicode.MaxASCII }):
		return fmt.Errorf("%q has characters outside ASCII: write the name in Punycode, which begins with xn--", shown)
	case len(host) > maxHostName:
		return fmt.Errorf("%q is longer than the %d characters that a host name can have", shown, maxHostName)
	}
	for label := range strings.SplitSeq(name, ".") {
		if !PlainName(label, maxHostLabel, "-_") {
			return fmt.Errorf("%q is not a host name: each part between dots has 1 to %d letters, digits or hyphens", shown, maxHostLabel)
		}
	}
	return nil
}

func (v *validator) routePaths(p Path, r *Route) {
	v.routePath(p.Attr("path"), r.Path)
	if r.Rewrite != "" {
		v.routePath(p.Attr("rewrite"), r.Rewrite)
	}
	if r.Rewrite != "" && r.StripPrefix {
		v.add(p.Attr("rewrite"), "delete strip_prefix", "rewrite replaces the prefix, and strip_prefix removes it")
	}
	if r.Redirect != nil && (r.Rewrite != "" || r.StripPrefix) {
		v.add(p.Attr("redirect"), "put the new path into to", "rewrite and strip_prefix have no effect on a redirect")
	}
}

func (v *validator) routePath(p Path, path string) {
	segments := strings.Split(path, "/")
	switch {
	case !strings.HasPrefix(path, "/"):
		v.add(p, `a path such as "/api"`, "%q does not begin with a slash", shorten(path))
	case strings.ContainsAny(path, "*^|()"):
		v.add(p, `a prefix such as "/api", which also matches everything below it`, "%q looks like a pattern, and paths are matched literally", shorten(path))
	case strings.ContainsAny(path, `?#%;\`) || strings.ContainsFunc(path, unicode.IsControl):
		v.add(p, "the path alone, without percent-encoding", `%q has a control character or one of ? # %% ; \`, shorten(path))
	case strings.Contains(path, "//") || slices.Contains(segments, ".") || slices.Contains(segments, ".."):
		v.add(p, "", `%q has a segment that is empty, "." or ".."`, shorten(path))
	}
}

func (v *validator) routeHeaders(p Path, headers map[string]string) {
	seen := map[string]bool{}
	for _, name := range seq.SortedKeys(headers) {
		v.headerName(p, name)
		v.headerValue(p.Key(name), headers[name])
		if seen[strings.ToLower(name)] {
			v.add(p, "", "the header %q is there twice, because case does not matter", shorten(name))
		}
		seen[strings.ToLower(name)] = true
	}
}

func (v *validator) headerName(p Path, name string) {
	if !PlainName(name, MaxNameLength, headerSymbols) {
		v.add(p, "a name such as X-Frame-Options", "%q is not the name of a header", shorten(name))
	} else if slices.Contains(framingHeaders, strings.ToLower(name)) {
		v.add(p, "delete it; websockets need no setting", "the header %q belongs to the connection, and the ingress sets it", name)
	}
}

func (v *validator) headerValue(p Path, value string) {
	if strings.ContainsFunc(value, func(c rune) bool { return c != '\t' && unicode.IsControl(c) }) {
		v.add(p, "write it on one line", "the value has a line break or another control character")
	}
}

func (v *validator) routeRedirect(p Path, r *RouteRedirect) {
	if r == nil {
		return
	}
	if !strings.HasPrefix(r.To, "/") || strings.HasPrefix(r.To, "//") {
		v.routeURL(p.Attr("to"), r.To)
	}
	v.headerValue(p.Attr("to"), r.To)
	if !r.DropPath && strings.ContainsAny(r.To, "?#") {
		v.add(p.Attr("to"), "drop_path = true", "the request's path cannot be appended to a URL with a query or fragment")
	}
	if !slices.Contains([]int{0, 301, 302, 303, 307, 308}, r.Status) {
		v.add(p.Attr("status"), "301, 302, 303, 307 or 308", "%d is not the status of a redirect", r.Status)
	}
}

func redirectsToItself(r *Route) bool {
	if r.Redirect == nil || len(r.MatchHeaders) > 0 {
		return false
	}
	_, host, path := splitURL(r.Redirect.To)
	sameHost := host == "" || slices.Contains(r.Hosts, CanonicalHost(host)) && r.HTTPS != HTTPSOff
	samePath := cmp.Or(path, "/") == r.Path || !r.Exact && strings.TrimSuffix(path, "/") == strings.TrimSuffix(r.Path, "/")
	return sameHost && samePath
}

// routeURL checks an absolute URL, and returns its host.
func (v *validator) routeURL(p Path, text string) (host string) {
	scheme, authority, _ := splitURL(text)
	host, port := authority, "80"
	if i := strings.LastIndexByte(authority, ':'); i > strings.LastIndexByte(authority, ']') {
		host, port = authority[:i], authority[i+1:]
	}
	host = strings.Trim(host, "[]")
	_, portErr := strconv.ParseUint(port, 10, 16)
	_, addressErr := netip.ParseAddr(host)
	validHost := addressErr == nil || PlainName(host, maxHostName, "._-")
	spaces := strings.ContainsFunc(text, func(c rune) bool { return c == ' ' || unicode.IsControl(c) })
	if scheme != "http" && scheme != "https" {
		v.add(p, "begin it with http:// or https://", "it is not a URL")
	} else if !validHost || portErr != nil || spaces {
		v.add(p, "a host without a user name, and optionally a port and a path", "it is not a URL")
	}
	return host
}

func (v *validator) basicAuth(p Path, a *RouteBasicAuth) {
	if a == nil {
		return
	}
	if len(a.Users) == 0 && a.Variable == "" {
		v.add(p, "users = lines from htpasswd -nB NAME, or variable = the path of a variable with such lines", "nobody could sign in")
	}
	for i, line := range a.Users {
		if _, _, err := ParseUser(line); err != nil {
			v.add(p.Attr("users"), "", "user %d: %v", i+1, err)
		}
	}
	if a.Variable != "" {
		v.routeVariable(p.Attr("variable"), a.Variable)
	}
	v.headerValue(p.Attr("realm"), a.Realm)
}

// ParseUser splits a line of an htpasswd file. The error does not quote the line, which may hold a password.
func ParseUser(line string) (name, hash string, err error) {
	const bcryptLength, sha1Length = 60, 33
	name, hash, _ = strings.Cut(strings.TrimSpace(line), ":")
	hash, _, _ = strings.Cut(hash, ":") // a comment may follow
	parts := strings.Split(hash, "$")
	switch {
	case name == "":
	case strings.HasPrefix(hash, "$$"):
		return "", "", errors.New("the hash has doubled dollar signs, which only Compose files need")
	case len(parts) == 4 && slices.Contains([]string{"2a", "2b", "2y"}, parts[1]) && len(hash) == bcryptLength:
		if cost, err := strconv.Atoi(parts[2]); err != nil || cost > MaxBcryptCost {
			return "", "", fmt.Errorf("the cost of a bcrypt hash is at most %d", MaxBcryptCost)
		}
		return name, hash, nil
	case len(parts) == 4 && (parts[1] == "apr1" || parts[1] == "1"), strings.HasPrefix(hash, "{SHA}") && len(hash) == sha1Length:
		return name, hash, nil
	}
	return "", "", errors.New("it is not NAME:HASH with a bcrypt, MD5 or SHA-1 hash: make one with htpasswd -nB NAME")
}

func (v *validator) routeVariable(p Path, path string) {
	if strings.Contains(path, "-----BEGIN") {
		v.add(p, "store it with steppe var put, and give the variable's path here", "it holds a certificate or key itself")
	} else if err := ValidateVariablePath(path); err != nil {
		v.add(p, "the path of a variable", "%v", err)
	} else if strings.HasPrefix(path, RegistryLogins) {
		v.add(p, "", "variables below %s hold registry logins", RegistryLogins)
	}
}

func (v *validator) forwardAuth(p Path, a *RouteForwardAuth) {
	if a == nil {
		return
	}
	host := v.routeURL(p.Attr("url"), a.URL)
	if address, err := netip.ParseAddr(host); CanonicalHost(host) == "localhost" || err == nil && NodeLocal(address) {
		v.add(p.Attr("url"), "the name of a service, as in http://auth:9091/verify", "%s is private to each node", host)
	}
	for _, name := range a.CopyHeaders {
		v.headerName(p.Attr("copy_headers"), name)
	}
}

func (v *validator) login(p Path, r *Route) {
	if r.Login == nil {
		return
	}
	if r.HTTPS == HTTPSOff || r.HTTPS == HTTPSOptional {
		v.add(p, "delete the attribute https", "a login works only over HTTPS")
	}
	// Whoever controls one of the names could otherwise have a teammate's login sent there.
	if slices.ContainsFunc(r.Hosts, func(host string) bool { return strings.HasPrefix(host, "*") }) {
		v.add(p, "list the hosts", "a login is for single host names, and not for wildcards")
	}
	if r.Login.Roles != nil && len(r.Login.Roles) == 0 {
		v.add(p.Attr("roles"), "list roles, or delete it to admit everybody who may read the namespace", "the list is empty")
	}
	for _, role := range r.Login.Roles {
		if !PlainName(role, MaxNameLength, "-_.") {
			v.add(p.Attr("roles"), "one name in each item of the list", "%q is not the name of a role or policy", shorten(role))
		}
	}
	for _, path := range r.Login.Open {
		v.routePath(p.Attr("open"), path)
		if path == "/" {
			v.add(p.Attr("open"), "name a path below it, or delete the block login", "with / open, nothing needs a login")
		}
	}
}

func (v *validator) cors(p Path, c *RouteCORS) {
	if c == nil {
		return
	}
	if len(c.Origins) == 0 {
		v.add(p, `origins = ["https://app.example.com"], or ["*"] for all`, "no origin is allowed")
	}
	for _, origin := range c.Origins {
		scheme, authority, rest := splitURL(origin)
		plain := PlainName(scheme, MaxNameLength, "+-.") && PlainName(strings.TrimPrefix(authority, "*."), maxHostName, "._-:[]")
		if origin != "*" && (!plain || rest != "") {
			v.add(p.Attr("origins"), "a scheme and a host without a path or a final slash, as in https://app.example.com", "%q is not an origin",
				shorten(origin))
		}
	}
	if c.Credentials && slices.Contains(c.Origins, "*") {
		v.add(p.Attr("credentials"), "list the origins", "with the origin *, every site could act in the name of your users")
	}
	v.tokens(p.Attr("methods"), c.Methods)
	v.tokens(p.Attr("headers"), c.Headers)
	v.tokens(p.Attr("expose_headers"), c.ExposeHeaders)
	v.notNegative(p.Attr("max_age"), c.MaxAge)
}

// tokens checks the names of methods or headers.
func (v *validator) tokens(p Path, names []string) {
	for _, name := range names {
		if !PlainName(name, MaxNameLength, headerSymbols) {
			v.add(p, "one name in each item of the list", "%q is not a name", shorten(name))
		}
	}
}

func (v *validator) routeLimits(p Path, r *Route) {
	for _, text := range r.Allow {
		if _, err := ParseAddressRange(text); err != nil {
			v.add(p.Attr("allow"), "", "%v", err)
		}
	}
	if l := r.RateLimit; l != nil {
		if l.Requests < 1 || l.Requests > maxAmount {
			v.add(p.Attr("rate_limit").Attr("requests"), "", "must be 1 to %d, but is %d", maxAmount, l.Requests)
		}
		if l.Burst < 0 || l.Burst > maxAmount {
			v.add(p.Attr("rate_limit").Attr("burst"), "", "must be 0 to %d, but is %d", maxAmount, l.Burst)
		}
		v.notNegative(p.Attr("rate_limit").Attr("per"), l.Per)
	}
	if r.MaxBodyBytes < 0 {
		v.add(p.Attr("max_body_bytes"), "", "must not be negative, but is %d", r.MaxBodyBytes)
	}
	v.notNegative(p.Attr("timeout"), r.Timeout)
}

// ParseAddressRange reads a range such as 10.0.0.0/8, or a single address.
func ParseAddressRange(text string) (netip.Prefix, error) {
	if address, err := netip.ParseAddr(text); err == nil && address.Zone() == "" {
		address = address.Unmap()
		return netip.PrefixFrom(address, address.BitLen()), nil
	}
	prefix, err := netip.ParsePrefix(text)
	if err != nil {
		return prefix, fmt.Errorf("%q is not an address or a range such as 10.0.0.0/8", shorten(text))
	}
	return prefix.Masked(), nil
}

func (v *validator) routeBalancing(p Path, r *Route) {
	if r.Weight < 0 || r.Weight > maxRouteWeight {
		v.add(p.Attr("weight"), "", "must be 1 to %d, but is %d", maxRouteWeight, r.Weight)
	}
	if r.StickyCookie != "" && !PlainName(r.StickyCookie, MaxNameLength, headerSymbols) {
		v.add(p.Attr("sticky_cookie"), `a name such as "instance"`, "%q is not the name of a cookie", shorten(r.StickyCookie))
	}
	c := r.Canary
	if c == nil {
		return
	}
	p = p.Attr("canary")
	if c.Percent < 0 || c.Percent > 100 {
		v.add(p.Attr("percent"), "", "must be 0 to 100, but is %d", c.Percent)
	}
	if c.Header != "" {
		v.headerName(p.Attr("header"), c.Header)
	} else if c.Value != "" {
		v.add(p.Attr("value"), "header = the name of the header", "it has no effect without a header")
	}
}
