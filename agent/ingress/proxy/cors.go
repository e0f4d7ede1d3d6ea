package proxy

import (
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/steppe-project/steppe/model/routing"
)

const (
	corsPrefix    = "Access-Control-"
	requestMethod = corsPrefix + "Request-Method"
)

func (x *exchange) isPreflight() bool {
	r := x.request
	return r.Method == http.MethodOptions && r.Header["Origin"] != nil && r.Header[requestMethod] != nil
}

// checkPreflight answers a CORS preflight request. It runs before authentication, because preflights carry no credentials.
func (x *exchange) checkPreflight() bool {
	if x.route.CORS == nil || !x.isPreflight() {
		return true
	}
	if x.allowedOrigin() == "" {
		return x.refuse(http.StatusForbidden, "The page's origin is not among those that may call this address.")
	}
	x.WriteHeader(http.StatusNoContent)
	return false
}

// allowedOrigin returns the value of Access-Control-Allow-Origin, or "".
func (x *exchange) allowedOrigin() string {
	origin := x.request.Header.Get("Origin")
	scheme, host, _ := strings.Cut(origin, "://")
	wildcard := scheme + "://" + routing.Wildcard(host)
	for _, allowed := range x.route.CORS.Origins {
		if allowed == "*" {
			return allowed
		}
		if strings.EqualFold(allowed, origin) || strings.EqualFold(allowed, wildcard) {
			return origin
		}
	}
	return ""
}

// setCORS replaces the instance's CORS headers with the route's.
func (x *exchange) setCORS(h http.Header) {
	c := x.route.CORS
	maps.DeleteFunc(h, func(name string, _ []string) bool { return strings.HasPrefix(name, corsPrefix+"Allow-") })
	vary(h, "Origin")
	origin := x.allowedOrigin()
	if origin == "" {
		return
	}
	set := func(name string, values ...string) {
		if len(values) > 0 {
			h.Set(corsPrefix+name, strings.Join(values, ", "))
		}
	}
	// With credentials, browsers treat * as a literal name, so echo the requested values instead.
	orAsked := func(listed []string, question string) []string {
		if len(listed) > 0 && !slices.Contains(listed, "*") {
			return listed
		}
		vary(h, question)
		return x.request.Header[question]
	}
	set("Allow-Origin", origin)
	if c.Credentials {
		set("Allow-Credentials", "true")
	}
	if !x.isPreflight() {
		set("Expose-Headers", c.ExposeHeaders...)
		return
	}
	set("Allow-Methods", orAsked(c.Methods, requestMethod)...)
	set("Allow-Headers", orAsked(c.Headers, corsPrefix+"Request-Headers")...)
	if c.MaxAge > 0 {
		set("Max-Age", strconv.Itoa(int(c.MaxAge.Seconds())))
	}
}

// vary tells caches that the response depends on a header of the request.
func vary(h http.Header, name string) {
	if !httpguts.HeaderValuesContainsToken(h["Vary"], name) {
		h.Add("Vary", name)
	}
}
