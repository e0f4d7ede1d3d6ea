package model

import (
	"fmt"
	"strings"
	"testing"
)

func TestValidateRoute(t *testing.T) {
	bcrypt := func(cost string) string { return "ann:$2y$" + cost + "$" + strings.Repeat("a", 53) }
	users := func(lines ...string) Route { return Route{BasicAuth: &RouteBasicAuth{Users: lines}} }
	auth := func(url string) Route { return Route{ForwardAuth: &RouteForwardAuth{URL: url}} }
	host := func(hosts ...string) Route { return Route{Hosts: hosts} }
	for i, c := range []struct {
		route Route
		want  string
	}{
		{host("Shop.Example.com.", "*.example.com", "*", "10.0.0.1"), ""},
		{host("https://a.com"), "leave out the scheme"},
		{host("a.com:8080"), "leave out the scheme"},
		{host("a.com, b.com"), "as a list"},
		{host("a*.com"), "whole first label"},
		{host("bücher.de"), "Punycode"},
		{host("${NOMAD_JOB_NAME}.a.com"), "${var.host}"},
		{host("a..com"), "each part between dots"},
		{host(""), "each part between dots"},
		{host("a.com", "A.com"), "listed twice"},
		{Route{Path: "api"}, "begin with a slash"},
		{Route{Path: "/api/*"}, "matched literally"},
		{Route{Path: "/a/../b"}, `".."`},
		{Route{Path: "/a%2Fb"}, "without percent-encoding"},
		{Route{Path: "/a", Rewrite: "/b", StripPrefix: true}, "delete strip_prefix"},
		{Route{RequestHeaders: map[string]string{"X-A": "1\r\nX-B: 2"}}, "line break"},
		{Route{ResponseHeaders: map[string]string{"Content-Length": "1"}}, "belongs to the connection"},
		{Route{MatchHeaders: map[string]string{"a b": "1"}}, "not the name of a header"},
		{Route{Redirect: &RouteRedirect{To: "/new"}}, ""},
		{Route{Redirect: &RouteRedirect{To: "b.com"}}, "not a URL"},
		{Route{Redirect: &RouteRedirect{To: "//b.com"}}, "not a URL"},
		{Route{Redirect: &RouteRedirect{To: "https://b.com/?a"}}, "drop_path"},
		{Route{Redirect: &RouteRedirect{To: "https://b.com", Status: 200}}, "not the status of a redirect"},
		{Route{Hosts: []string{"a.com"}, Redirect: &RouteRedirect{To: "https://a.com"}}, "to itself"},
		{Route{Path: "/a", Exact: true, Redirect: &RouteRedirect{To: "/a/"}}, ""},
		{users("ann:$apr1$salt$hash:a comment"), ""},
		{users(bcrypt("05")+"\r\n", "bob:$apr1$salt$hash"), ""},
		{users(), "nobody could sign in"},
		{users("ann:hunter2"), "htpasswd -nB"},
		{users("ann:$$apr1$$salt$$hash"), "doubled dollar"},
		{users(bcrypt("20")), "at most 14"},
		{auth("http://auth:9091/verify?rd=x"), ""},
		{auth("https://[2001:db8::1]:8443"), ""},
		{auth("http://localhost:4646/v1/jobs"), "private to each node"},
		{auth("http://[::ffff:127.0.0.1]/"), "private to each node"},
		{auth("http://ann:hunter2@auth/"), "without a user name"},
		{Route{Allow: []string{"10.0.0.1", "10.1.2.3/8", "::1"}}, ""},
		{Route{Allow: []string{"office"}}, "not an address"},
		{Route{RateLimit: &RouteRateLimit{}}, "must be 1 to"},
		{Route{Canary: &RouteCanary{Percent: 101}}, "0 to 100"},
		{Route{Canary: &RouteCanary{Value: "x"}}, "without a header"},
		{Route{CORS: &RouteCORS{Origins: []string{"*", "https://*.a.test", "capacitor://localhost", "http://[::1]:3000"}, Headers: []string{"*"}}}, ""},
		{Route{CORS: &RouteCORS{}}, "no origin"},
		{Route{CORS: &RouteCORS{Origins: []string{"https://a.test/"}}}, "not an origin"},
		{Route{CORS: &RouteCORS{Origins: []string{"a.test"}}}, "not an origin"},
		{Route{CORS: &RouteCORS{Origins: []string{"*"}, Credentials: true}}, "every site"},
		{Route{CORS: &RouteCORS{Origins: []string{"*"}, Methods: []string{"GET, PUT"}}}, "not a name"},
		{Route{Protocol: "grpc"}, "h2c"},
		{Route{Certificate: "-----BEGIN hunter2"}, "steppe var put"},
		{Route{Certificate: RegistryLogins + "x"}, "registry logins"},
		{Route{Allow: make([]string, MaxRouteBytes)}, "the limit is"},
	} {
		c.route.Canonicalize()
		problems := ValidateRoute("route", &c.route)
		got := fmt.Sprint(problems)
		if (c.want == "") != (len(problems) == 0) || !strings.Contains(got, c.want) || strings.Contains(got, "hunter2") {
			t.Errorf("case %d: got %s, want %q", i, got, c.want)
		}
	}
}

func TestServicesThatCannotHaveRoutes(t *testing.T) {
	many := &Route{}
	for i := range MaxJobRoutes + 1 {
		many.Hosts = append(many.Hosts, fmt.Sprint("h", i))
	}
	for want, s := range map[string]*Service{
		"needs a port":          {Name: "a", Routes: []*Route{{}}},
		"the list is empty":     {Name: "a", PortLabel: "80", Routes: []*Route{{Allow: []string{}}}},
		"cannot depend on":      {Name: "a-${NOMAD_ALLOC_INDEX}", PortLabel: "80", Routes: []*Route{{}}},
		"private to each node":  {Name: "a", PortLabel: "4646", Address: "127.0.0.1", Routes: []*Route{{}}},
		"and the limit is 1000": {Name: "a", PortLabel: "80", Routes: []*Route{many}},
	} {
		j := &Job{ID: "j", TaskGroups: []*TaskGroup{{Name: "g", Services: []*Service{s}}}}
		j.Canonicalize()
		if got := fmt.Sprint(Validate(j)); !strings.Contains(got, want) {
			t.Errorf("got %s, want %q", got, want)
		}
	}
}
