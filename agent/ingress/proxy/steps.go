package proxy

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	maxPathBytes = 16 << 10
	// To detect routing loops, each ingress that a request passes through adds loopName to loopHeader (RFC 8586). A few
	// occurrences are allowed, because applications may forward their request headers when they call each other.
	loopHeader = "Cdn-Loop"
	loopName   = "steppe"
	maxPasses  = 10
)

// checkRequest rejects requests that no route could serve. Like the other steps, it returns false if it has sent a response.
func (x *exchange) checkRequest() bool {
	r := x.request
	if r.Method == http.MethodConnect {
		return x.refuse(http.StatusMethodNotAllowed, "This server opens no tunnels.")
	}
	host := r.Host
	if i := strings.LastIndexByte(host, ':'); i > strings.LastIndexByte(host, ']') {
		host, x.hostPort = host[:i], host[i+1:]
	}
	if !httpguts.ValidHostHeader(r.Host) || strings.Trim(x.hostPort, "0123456789") != "" || strings.Contains(host, ":") && host[0] != '[' {
		return x.refuse(http.StatusBadRequest, "The Host header is not a name with an optional port.")
	}
	x.host = model.CanonicalHost(host)
	if !httpguts.ValidHeaderFieldName(r.Method) || strings.Contains(r.URL.RawQuery, " ") { // net/http does not validate these for HTTP/2
		return x.refuse(http.StatusBadRequest, "The method or the query has a character that is not allowed.")
	}
	if len(r.URL.Path) > maxPathBytes {
		return x.refuse(http.StatusRequestURITooLong, "The path is longer than %d bytes.", maxPathBytes)
	}
	if strings.Count(strings.Join(r.Header[loopHeader], ","), loopName) >= maxPasses {
		return x.refuse(http.StatusLoopDetected, "The request keeps coming back: its route, or the route's authentication, leads to the ingress itself.")
	}
	// Do not allow upgrades to HTTP/2: later requests on that connection would bypass all of the proxy's checks.
	if upgrade := r.Header["Upgrade"]; upgrade != nil && strings.Contains(strings.ToLower(strings.Join(upgrade, ",")), "h2") {
		delete(r.Header, "Upgrade")
	}
	if isForMachines(x.host) && !x.ownMachine {
		return x.refuseUnknown()
	}
	return true
}

func (x *exchange) refuseUnknown() bool {
	return x.refuse(http.StatusNotFound, "No route matches this host and path. On the cluster, steppe explain URL says why.")
}

// dispatch finds the request's route and serves the request with it. If the route has just been replaced, it returns false and
// writes no response.
func (x *exchange) dispatch() bool {
	if x.answerLogin() || !x.findRoute() || !x.checkAddress() || !x.checkScheme() || !x.checkLimits() || !x.checkPreflight() {
		return true
	}
	if !x.takeNamespaceShare() || !x.checkLogin() || !x.checkPassword() || !x.askAuthServer() {
		return true
	}
	if x.route.Redirect != nil {
		x.redirect(cmp.Or(x.route.Redirect.Status, http.StatusFound), x.redirectTarget())
		return true
	}
	x.admit()
	x.wish = wish{canary: x.route.Canary, cookie: x.stickyCookie(x.route)}
	if c := x.route.Canary; c != nil && c.Header != "" {
		value := x.request.Header.Get(c.Header)
		x.wish.byHeader = value != "" && (c.Value == "" || c.Value == value)
	}
	x.choice = x.route.instances.choose(&x.wish, x.began)
	switch {
	case x.choice.member != nil:
		x.forward()
	case x.table != x.proxy.table.Load():
		return false
	case x.route.expectsInstance(x.began):
		return x.hold()
	default:
		x.refuseUnready()
	}
	return true
}

func (x *exchange) findRoute() bool {
	var err error
	x.route = nil
	x.match, err = x.table.matcher.Match(x.host, escapedPath(x.request.URL), x.headerValue)
	if err != nil {
		return x.refuse(http.StatusBadRequest, "The request was refused: %v.", err)
	}
	if len(x.match.Entries) == 0 {
		return x.refuseUnknown()
	}
	x.route = x.split(x.match.Entries)
	x.count(x.route.meter)
	if x.route.entry.RefusesAll() {
		return x.refuse(http.StatusServiceUnavailable, "This address is closed. On the cluster, steppe explain URL says why.")
	}
	if status := x.route.entry.Fails(); status != 0 {
		return x.refuse(status, "The route has no valid backend. On the cluster, the status of its HTTPRoute or GRPCRoute says why.")
	}
	return true
}

func (x *exchange) headerValue(name string) string {
	if value, ok := routing.RequestValue(name, x.request.Method, x.scheme, x.queryValue); ok {
		return value
	}
	if name == "host" {
		return x.request.Host
	}
	return x.request.Header.Get(name)
}

func (x *exchange) checkAddress() bool {
	if len(x.route.Allow) > 0 && !inRanges(x.route.allow, x.client) {
		return x.refuse(http.StatusForbidden, "Your address, %s, is not among those that are allowed here.", x.client)
	}
	return true
}

func (x *exchange) checkScheme() bool {
	mode := cmp.Or(x.route.HTTPS, model.HTTPSAuto)
	if x.route.Login != nil && !isForMachines(x.host) {
		mode = model.HTTPSRequired
	}
	if mode == model.HTTPSOff && x.request.TLS != nil {
		return x.refuse(http.StatusNotFound, "This address is served only by HTTP, not by HTTPS.")
	}
	if x.scheme == "https" || mode == model.HTTPSOff || mode == model.HTTPSOptional {
		return true
	}
	port := int(x.proxy.httpsPort.Load())
	if mode == model.HTTPSAuto && (port == 0 || !x.redirects()) {
		return true
	}
	if x.host == "" {
		return x.refuse(http.StatusBadRequest, "This address is served only by HTTPS.")
	}
	// If the client asked for port 80 but arrived at another port, it came through port forwarding, which presumably covers port 443 too.
	forwarded := cmp.Or(x.hostPort, "80") == "80" && (x.port.number != 80 || x.trusted)
	authority := x.host
	if port != 0 && port != 443 && !forwarded {
		authority += ":" + strconv.Itoa(port)
	}
	x.redirect(http.StatusPermanentRedirect, "https://"+authority+x.withQuery(x.match.Path))
	return false
}

// redirects reports whether to redirect to HTTPS: the host has a trusted certificate, or should have one. A catch-all route's
// certificate counts only for the names that it covers.
func (x *exchange) redirects() bool {
	host := x.route.entry.Host
	return host != model.AnyHost && x.table.Redirecting[host] || x.table.hasTrustedCertificate(x.host, x.began)
}

func (x *exchange) checkLimits() bool {
	if limit := x.route.RateLimit; limit != nil {
		if wait := x.proxy.limiter.take(x.route.id, limit, x.client, x.began); wait > 0 {
			x.Header().Set("Retry-After", fmt.Sprintf("%.0f", math.Ceil(wait)))
			return x.refuse(http.StatusTooManyRequests, "Your address has sent too many requests. Try again later.")
		}
	}
	if limit := x.route.MaxBodyBytes; limit > 0 && x.request.ContentLength > limit {
		return x.refuseBody()
	}
	return true
}

func (x *exchange) refuseBody() bool {
	return x.refuse(http.StatusRequestEntityTooLarge, "The request's body is larger than the limit of %d bytes.", x.route.MaxBodyBytes)
}

func (x *exchange) checkPassword() bool {
	auth := x.route.BasicAuth
	if auth == nil {
		return true
	}
	if len(x.route.listed)+len(x.route.stored) == 0 {
		return x.refuse(http.StatusServiceUnavailable, "This address needs a password, but the list of its users is missing or empty.")
	}
	if name, password, given := x.request.BasicAuth(); given {
		right, err := x.verify(name, password)
		if errors.Is(err, errClientGone) {
			return x.refuse(statusClientGone, "The client closed the connection.")
		}
		if err != nil {
			x.Header().Set("Retry-After", "5")
			return x.refuse(http.StatusServiceUnavailable, "Too many passwords are waiting to be checked. Try again later.")
		}
		if right {
			return true
		}
	}
	realm := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(cmp.Or(auth.Realm, "Restricted"))
	x.Header().Set("Www-Authenticate", `Basic realm="`+realm+`", charset="UTF-8"`)
	return x.refuse(http.StatusUnauthorized, "This address needs a user name and a password.")
}

func (x *exchange) redirectTarget() string {
	if rule := x.route.entry.Gateway; rule != nil {
		return x.gatewayTarget(rule)
	}
	r := x.route.Redirect
	if r.DropPath {
		return r.To
	}
	to := joinPath(r.To, x.match.Rest)
	if strings.HasPrefix(to, "//") { // a browser would read the text after // as a host name
		to = "/" + strings.TrimLeft(to, "/")
	}
	return x.withQuery(to)
}

func (x *exchange) withQuery(path string) string {
	if query := x.request.URL.RawQuery; query != "" {
		return path + "?" + query
	}
	return path
}

func joinPath(prefix, rest string) string {
	if rest == "" {
		return prefix
	}
	return strings.TrimSuffix(prefix, "/") + rest
}

// escapePath encodes a path of a route.
func escapePath(path string) string { return (&url.URL{Path: path}).EscapedPath() }

// escapedPath returns the path as the client wrote it, but escapes any characters that the client should have escaped.
// URL.EscapedPath is unsuitable, because in a path with such characters it turns %2F into a slash.
func escapedPath(u *url.URL) string {
	if u.RawPath == "" {
		return u.EscapedPath()
	}
	var out strings.Builder
	for _, c := range []byte(u.RawPath) {
		if c <= ' ' || c > '~' || strings.IndexByte("\"#<>?\\^`{|}", c) >= 0 {
			fmt.Fprintf(&out, "%%%02X", c)
		} else {
			out.WriteByte(c)
		}
	}
	return out.String()
}
