package proxy

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// rule adds a route of Gateway API that leads to an echo of a name.
func (f *front) rule(name, host string, r model.Route, rule routing.GatewayRule) {
	r.Canonicalize()
	r.HTTPS, rule.ServicePort = model.HTTPSOptional, 80
	e := &routing.Entry{Namespace: "default", JobID: routing.ObjectID("HTTPRoute", name), Service: name, Host: host, Route: &r, Gateway: &rule}
	f.next.Entries = append(f.next.Entries, e)
	f.instances(name, f.echo(name))
}

func TestGatewayMatches(t *testing.T) {
	f := newFront(t)
	when := func(key, value string) model.Route { return model.Route{MatchHeaders: map[string]string{key: value}} }
	f.rule("younger", "*.a.test", when("color", "blue"), routing.GatewayRule{Age: 2})
	f.rule("older", "*.a.test", when("version", "2"), routing.GatewayRule{Age: 1})
	f.rule("method", "*.a.test", when(routing.MatchMethod, "PUT"), routing.GatewayRule{})
	f.rule("query", "*.a.test", when(routing.MatchQuery("userID"), "7"), routing.GatewayRule{})
	f.rule("secure", "*.a.test", when(routing.MatchScheme, "https"), routing.GatewayRule{})
	f.route("*.b.test", model.Route{}, f.echo("job"))

	f.get("http://x.y.a.test/?userID=7", "Color: blue", "Version: 2").want(200, "older")
	f.get("https://x.a.test/?userID=7", "Color: blue").want(200, "younger")
	f.do("PUT", "http://x.a.test/", nil, "Color: blue").want(200, "method")
	f.get("https://x.a.test/?userID=7").want(200, "query")
	f.get("https://x.a.test/?userid=7").want(200, "secure")
	f.get("http://x.a.test/").want(404, "")
	f.get("https://a.test/").want(404, "")
	f.get("http://x.y.b.test/").want(404, "")
}

func TestGatewayFilters(t *testing.T) {
	f := newFront(t)
	added := map[string]string{"x-a": "2"}
	f.rule("web", "a.test", model.Route{Rewrite: "/only"}, routing.GatewayRule{WholePath: true, AddToRequest: added, AddToResponse: added})
	f.rule("broken", "a.test", model.Route{Path: "/admin"}, routing.GatewayRule{Status: 500})
	f.rule("moved", "a.test", model.Route{Path: "/old", Redirect: &model.RouteRedirect{To: "/new"}}, routing.GatewayRule{RedirectHost: "b.test"})
	f.rule("up", "a.test", model.Route{Path: "/up", Redirect: &model.RouteRedirect{To: "/up", Status: 301}}, routing.GatewayRule{RedirectScheme: "https"})

	f.get("http://a.test/x/y?q", "X-A: 1").want(200, "web", "Got-Line: GET a.test/only?q HTTP/1.1", "Got-X-A: 1, 2", "X-A: 2")
	f.get("http://a.test/admin/x").want(500, "no valid backend")
	f.get("http://a.test//admin").want(400, "")
	f.get("http://a.test:8080/old/x?q").want(302, "", "Location: http://b.test:8080/new/x?q")
	f.get("http://a.test:8080/up/x").want(301, "", "Location: https://a.test/up/x")
}

func TestListenerCertificateIsOnlyForHostsWithoutRoutes(t *testing.T) {
	f := newFront(t)
	f.next.KeyPairs["a.test"] = keyPair("*.test", routing.SourceVariable, time.Hour)
	f.rule("web", "a.test", model.Route{Certificate: "secrets/tls"}, routing.GatewayRule{})
	f.route("b.test", model.Route{}, f.echo("job"))
	for host, want := range map[string]string{"a.test": "*.test", "none.test": "*.test", "b.test": "default"} {
		if got := f.get("https://" + host).TLS.PeerCertificates[0].Subject.CommonName; got != want {
			t.Errorf("%s has the certificate %q, want %q", host, got, want)
		}
	}
}
