package httpapi

import (
	"cmp"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// checkOrigin refuses cross-origin browser requests, because any web page could post a form to an agent on its visitor's
// machine. Other clients send no Origin header, and are not affected.
//
// An origin that is listed in the agent's Access-Control-Allow-Origin header is trusted. The wildcard "*" does not count.
func (q *request) checkOrigin() error {
	origin := q.r.Header.Get("Origin")
	if origin != "" && origin == q.w.Header().Get("Access-Control-Allow-Origin") {
		return nil
	}
	write := *q.r
	write.Method = http.MethodPost // net/http exempts GET from the check, but websockets and gc change state by GET
	if http.NewCrossOriginProtection().Check(&write) == nil {
		return nil
	}
	return model.Errorf(model.CodeDenied, "a web page of %s may not write to this agent: to trust that origin, "+
		"name it as Access-Control-Allow-Origin in the agent's http_api_response_headers", cmp.Or(origin, "another origin"))
}

// checkHost guards against DNS rebinding: it rejects requests from a web page whose domain may have been pointed at this agent.
// The browser would treat the agent as the page's own origin, and let the page use the API.
func (q *request) checkHost() error {
	local, _ := q.r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if local == nil || !fromPlainPage(q.r) {
		return nil
	}
	name := hostName("//" + q.r.Host)
	trusted := q.w.Header().Get("Access-Control-Allow-Origin")
	if isLocalName(name, local.IP) || name == hostName(trusted) || trusted != "" && trusted == q.r.Header.Get("Origin") {
		return nil
	}
	// A reverse proxy normally restricts the host names that it serves. It may accept any name though, so it is not trusted for
	// a write on loopback.
	if isProxied(q.r) && (q.r.Header.Get("Origin") == "" || !local.IP.IsLoopback()) || q.restsOnLogin() {
		return nil
	}
	return model.Errorf(model.CodeDenied, "a browser without a token may not use this agent as http://%s, since a foreign page could own that name: "+
		"use its IP address or https, or name that origin as Access-Control-Allow-Origin in the agent's http_api_response_headers", q.r.Host)
}

// fromPlainPage reports whether a request may come from a web page that was loaded over plain HTTP. DNS rebinding works only for such pages.
func fromPlainPage(r *http.Request) bool {
	page, program := cmp.Or(r.Header.Get("Origin"), r.Referer()), r.UserAgent()
	switch {
	case r.TLS != nil, strings.HasPrefix(page, "https://"):
		return false
	case page != "":
		return true
	case r.Header.Get("Sec-Fetch-Mode") != "": // browsers send it only to https and localhost, and no page can set it
		return false
	case r.Header.Get("Upgrade") != "": // a websocket from a web page always has an Origin header
		return false
	}
	// Recognize a browser by Accept-Language and User-Agent. A web page may change their values, but cannot remove them.
	_, hasLanguage := r.Header["Accept-Language"]
	return hasLanguage || strings.HasPrefix(program, "Mozilla/") && !strings.Contains(program, "PowerShell")
}

// isProxied reports whether a request comes from a reverse proxy. A page can forge a proxy's headers, but not the
// Connection header of its browser, which proxies do not pass on.
func isProxied(r *http.Request) bool {
	forwarded := cmp.Or(r.Header.Get("X-Forwarded-For"), r.Header.Get("Forwarded"), r.Header.Get("X-Real-Ip"))
	return forwarded != "" && !strings.EqualFold(r.Header.Get("Connection"), "keep-alive")
}

func hostName(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return address
	}
	return strings.ToLower(strings.TrimSuffix(u.Hostname(), "."))
}

// isLocalName reports whether a host name is safe from DNS rebinding: only someone who can already connect to address could control it.
func isLocalName(name string, address net.IP) bool {
	top := name[strings.LastIndexByte(name, '.')+1:]
	machine, _ := os.Hostname() // without a hostname, the other rules still apply
	if top == "localhost" || net.ParseIP(name) != nil || strings.EqualFold(name, machine) {
		return true
	}
	// These names are not in the public DNS, but another machine on the local network could spoof them.
	private := top == name || strings.HasSuffix(name, ".home.arpa") || slices.Contains([]string{"local", "internal", "lan", "consul"}, top)
	return private && !address.IsLoopback()
}

// restsOnLogin reports whether a request carries a token, which a page of another origin cannot know, or is part of a login.
func (q *request) restsOnLogin() bool {
	if q.s.cfg.Guard == nil {
		return false
	}
	if who, err := q.s.cfg.Guard.Resolve(q.r.Context(), q.token()); err == nil && who.Kind != acl.KindAnonymous {
		return true
	}
	anybody, err := q.s.cfg.Guard.Resolve(q.r.Context(), "")
	if err != nil || anybody.Management {
		return false
	}
	if q.r.Header.Get("Upgrade") != "" { // a websocket sends its token later, in its first message
		return len(anybody.Rules) == 0
	}
	return strings.HasPrefix(q.r.URL.Path, "/v1/acl/") && q.r.URL.Path != "/v1/acl/bootstrap"
}

// writes wraps a GET handler that changes something, so that the origin check for writes applies to it.
func writes(h Handler) Handler {
	return func(q *request) (any, error) {
		if err := q.checkOrigin(); err != nil {
			return nil, err
		}
		return h(q)
	}
}
