package proxy

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// This file has what only the routes of Gateway API do.

func (x *exchange) queryValue(name string) string {
	if x.query == nil {
		x.query = x.request.URL.Query()
	}
	return x.query.Get(name)
}

// gatewayTarget returns where a redirect leads: to the request's URL, with the parts replaced that the rule names.
func (x *exchange) gatewayTarget(rule *routing.GatewayRule) string {
	path := escapePath(x.route.Redirect.To)
	if !x.route.Redirect.DropPath {
		path = joinPath(path, x.match.Rest)
	}
	scheme, authority := cmp.Or(rule.RedirectScheme, x.scheme), cmp.Or(rule.RedirectHost, x.host)
	port := ""
	if rule.RedirectPort != 0 {
		port = strconv.Itoa(rule.RedirectPort)
	} else if rule.RedirectScheme == "" {
		port = x.hostPort
	}
	if port != "" && port != defaultPort(scheme) {
		authority += ":" + port
	}
	return scheme + "://" + authority + x.withQuery(path)
}

// appendHeaders adds values to the headers, after those that they have.
func appendHeaders(h http.Header, values map[string]string) {
	for name, value := range values {
		h.Add(name, value)
	}
}

// listenerCertificates indexes the certificates of Gateways by the names in them. A listener's certificate is also for the hosts
// that have no route, whose clients should see a 404 and not a wrong certificate. With a catch-all route there are no such hosts.
func listenerCertificates(entries []*routing.Entry, byHost map[string]*certificate) map[string]*certificate {
	byName := map[string]*certificate{}
	for _, e := range entries {
		if e.Host == model.AnyHost {
			return nil
		}
		if c := byHost[e.Host]; c != nil && e.Gateway != nil && e.Route.Certificate != "" {
			for _, name := range c.Leaf.DNSNames {
				byName[strings.ToLower(name)] = c
			}
		}
	}
	return byName
}

// handshakeCertificate returns the certificate to show a client that asks for a host, or nil.
func (t *table) handshakeCertificate(host string) *certificate {
	if len(t.listeners) == 0 || t.matcher.Serves(host) {
		return t.certificateOf(host)
	}
	return cmp.Or(t.listeners[host], t.listeners[routing.Wildcard(host)], t.certificateOf(host))
}
