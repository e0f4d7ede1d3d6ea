package routing

import (
	"math/rand/v2"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

func entryFor(name, host string, r model.Route) *Entry {
	return &Entry{Namespace: "default", Service: name, Host: host, Route: &r}
}

// outcome names the routes that match, or says "refused".
func outcome(m *Matcher, host, path string, headers map[string]string) string {
	match, err := m.Match(host, path, func(name string) string { return headers[name] })
	if err != nil {
		return "refused"
	}
	var names []string
	for _, e := range match.Entries {
		names = append(names, e.Service)
	}
	return strings.Join(names, "+")
}

func TestMatchOrder(t *testing.T) {
	foreign := entryFor("foreign", "other.example.com", model.Route{Path: "/only"})
	foreign.Namespace = "other"
	m := NewMatcher([]*Entry{
		entryFor("any", "*", model.Route{Path: "/"}),
		entryFor("wildcard", "*.example.com", model.Route{Path: "/w"}),
		entryFor("api", "a.example.com", model.Route{Path: "/api/"}),
		entryFor("exact", "a.example.com", model.Route{Path: "/api", Exact: true}),
		entryFor("v2", "a.example.com", model.Route{Path: "/api/v2", Weight: 1}),
		entryFor("v2b", "a.example.com", model.Route{Path: "/api/v2", Weight: 3}),
		entryFor("one", "a.example.com", model.Route{Path: "/api", MatchHeaders: map[string]string{"A": "1"}}),
		entryFor("two", "a.example.com", model.Route{Path: "/api", MatchHeaders: map[string]string{"A": "1", "b": "2"}}),
		entryFor("umlaut", "a.example.com", model.Route{Path: "/ü x"}),
		foreign,
	})
	for _, c := range []struct {
		host, path, want string
		headers          map[string]string
	}{
		{"a.example.com", "/api", "exact", map[string]string{"a": "1"}},
		{"a.example.com", "/api/", "api", nil},
		{"a.example.com", "/%61pi/x", "api", map[string]string{"a": "2"}},
		{"a.example.com", "/api/x", "one", map[string]string{"a": "1"}},
		{"a.example.com", "/api/x", "two", map[string]string{"a": "1", "b": "2"}},
		{"a.example.com", "/api/v2/x", "v2+v2b", map[string]string{"a": "1"}},
		{"a.example.com", "/%C3%BC%20x", "umlaut", nil},
		{"a.example.com", "/apiary", "any", nil},
		{"a.example.com", "/API", "any", nil},
		{"a.example.com", "/w", "wildcard", nil},
		{"b.a.example.com", "/w", "any", nil},
		{"example.com", "/w", "any", nil},
		{"other.example.com", "/only", "foreign", nil},
		{"other.example.com", "/w", "", nil},
		{"", "", "any", nil},
		{"", "*", "refused", nil},
	} {
		if got := outcome(m, c.host, c.path, c.headers); got != c.want {
			t.Errorf("%s%s with %v: got %q, want %q", c.host, c.path, c.headers, got, c.want)
		}
	}
}

func TestMatchOddPaths(t *testing.T) {
	guard := []string{"10.0.0.0/8"}
	m := NewMatcher([]*Entry{
		entryFor("open", "h", model.Route{Path: "/"}),
		entryFor("admin", "h", model.Route{Path: "/admin", Allow: guard}),
		entryFor("metrics", "h", model.Route{Path: "/metrics", Exact: true, Allow: guard}),
		entryFor("api", "h", model.Route{Path: "/api"}),
		entryFor("login", "h", model.Route{Path: "/login", RateLimit: &model.RouteRateLimit{Requests: 1}}),
		entryFor("front", "two", model.Route{Path: "/"}),
		entryFor("api", "two", model.Route{Path: "/api"}),
		entryFor("whole", "whole", model.Route{Path: "/"}),
		entryFor("files", "rewritten", model.Route{Path: "/", Rewrite: "/public"}),
	})
	for want, targets := range map[string][]string{
		"admin": {"h/x/../admin", "h/x/%2e%2E/admin", "h/./admin", "h/../../admin/a%2Fb", "h/%61dmin"},
		"open":  {"h/projects/a%2Fb", "h/a//b", "h/a;v=1/b", "h/admin/..", "h/a%zz%", "h/a%252Fb", "h//api", "h/signin;back=%2Fcart"},
		"front": {"two//api/users", "two/api;jsessionid=1", "two/signin;back=%2Fapi", "two/a%2F..%2Fb"},
		"api":   {"two/api/signin;back=%2Fcart", "two/api//x"},
		"whole": {"whole/a%2F..%2Fb"},
		"refused": {
			"h//admin", "h/admin%2Fx", "h/%2fadmin", `h/admin\x`, "h/admin%5Cx", "h/admin;a/x", "h/;/admin", "h/x/..;/admin", "h/x%2F..%2Fadmin",
			"h/ADMIN", "h/adm%C4%B1n", "h/metrics/", "h/%2561dmin", "h/.%2Fadmin", "h/admin/..%2Fx", "rewritten/..%2Fprivate",
			"h//login", "two/api/..%2Fprivate", "h/;a%2Fb/admin",
		},
	} {
		for _, target := range targets {
			host, path, _ := strings.Cut(target, "/")
			if got := outcome(m, host, "/"+path, nil); got != want {
				t.Errorf("%s: got %q, want %q", target, got, want)
			}
		}
	}
}

func TestMatchReturnsTheRestOfThePath(t *testing.T) {
	m := NewMatcher([]*Entry{entryFor("a", "h", model.Route{Path: "/a/b/"}), entryFor("root", "h", model.Route{Path: "/"})})
	for in, want := range map[string]string{"/a/b": "/a/b ", "/a/%62/": "/a/%62/ /", "/a/x/../b/c%2Fd": "/a/b/c%2Fd /c%2Fd", "/x/y/..": "/x/ /x/"} {
		if got, err := m.Match("h", in, nil); err != nil || got.Path+" "+got.Rest != want {
			t.Errorf("%s: got %+v, %v, want %q", in, got, err, want)
		}
	}
}

// Whatever a server does to a path that the open route lets through, and in whichever order, it must not arrive at a
// guarded one.
func TestNoServerReadsAnOpenPathAsGuarded(t *testing.T) {
	guard := &model.RouteBasicAuth{}
	open := entryFor("open", "h", model.Route{Path: "/"})
	m := NewMatcher([]*Entry{open, entryFor("a", "h", model.Route{Path: "/admin", BasicAuth: guard}),
		entryFor("b", "h", model.Route{Path: "/x/key", BasicAuth: guard})})
	parameters, slashes := regexp.MustCompile(`;[^/]*`), regexp.MustCompile(`/+`)
	steps := []func(string) string{
		func(p string) string { decoded, _ := url.PathUnescape(p); return decoded },
		func(p string) string { return strings.ReplaceAll(p, `\`, "/") },
		func(p string) string { return parameters.ReplaceAllString(p, "") },
		func(p string) string { return slashes.ReplaceAllString(p, "/") },
		path.Clean,
		strings.ToLower,
	}
	words := []string{"admin", "Admin", "%61dmin", "x", "x", "key", "KEY", "..", ".", "%2e%2e", "%2E", "", "y"}
	joints := []string{"/", "/", "/", "//", "%2F", "%2f", `\`, "%5C", ";p/", ";", "%3B"}
	random := rand.New(rand.NewPCG(31, 1))
	passed := 0
	for range 30_000 {
		request := "/" + words[random.IntN(len(words))]
		for range random.IntN(4) {
			request += joints[random.IntN(len(joints))] + words[random.IntN(len(words))]
		}
		match, err := m.Match("h", request, nil)
		if err != nil || match.Entries[0] != open {
			continue
		}
		passed++
		for range 10 {
			read := match.Path
			for _, i := range random.Perm(len(steps)) {
				read = steps[i](read)
				if strings.HasPrefix(read+"/", "/admin/") || strings.HasPrefix(read+"/", "/x/key/") {
					t.Fatalf("%s passes as %s, and a server may read that as %s", request, match.Path, read)
				}
			}
		}
	}
	if passed < 5000 {
		t.Errorf("only %d paths reached the open route", passed)
	}
}

func TestOpenRoutesYieldToGuardedOnes(t *testing.T) {
	entry := func(namespace, host string, r model.Route) *Entry {
		return &Entry{Namespace: namespace, Host: host, Route: &r, Problem: r.Closed}
	}
	guarded := entry("a", "a.com", model.Route{Path: "/", Weight: 1, Allow: []string{"10.0.0.1"}})
	closed := entry("a", "a.com", model.Route{Path: "/admin", Closed: "refused"})
	m := NewMatcher(InForce([]*Entry{
		entry("a", "a.com", model.Route{Path: "/", Weight: 1}), guarded, closed,
		entry("b", "a.com", model.Route{Path: "/shop", Closed: "another namespace's"}),
	}))
	for _, c := range []struct {
		host, path string
		want       []*Entry
	}{{"a.com", "/", []*Entry{guarded}}, {"a.com", "/admin/x", []*Entry{closed}}, {"a.com", "/shop", []*Entry{guarded}}} {
		if got, err := m.Match(c.host, c.path, nil); err != nil || !slices.Equal(got.Entries, c.want) {
			t.Errorf("%s%s: %v, %v", c.host, c.path, got.Entries, err)
		}
	}
}
