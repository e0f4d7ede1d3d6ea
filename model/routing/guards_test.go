package routing

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

func leading(host, service string, r model.Route) *Entry {
	r.Canonicalize()
	return &Entry{Namespace: "default", JobID: service, Service: service, Port: "80", Host: host, Generated: host == "auto", Route: &r, Problem: r.Closed}
}

// verdict says what a request meets: its guards, and the service and the path that it then reaches.
func verdict(entries []*Entry, address string) string {
	host, path, _ := strings.Cut(address, "/")
	match, _ := NewMatcher(InForce(entries)).Match(host, "/"+path, nil)
	if len(match.Entries) == 0 {
		return "404"
	}
	e := match.Entries[0]
	if e.RefusesAll() {
		return "503"
	}
	words := append([]string{}, e.Route.Allow...)
	if a := e.Route.BasicAuth; a != nil {
		words = append(words, a.Realm)
	}
	if a := e.Route.ForwardAuth; a != nil {
		words = append(words, a.URL)
	}
	if e.Route.Login != nil {
		words = append(words, e.Route.Login.Describe())
	}
	return strings.Join(append(words, e.Service+innerPath(e.Route, "/"+path)), " ")
}

func password(path, realm string) model.Route {
	return model.Route{Path: path, BasicAuth: &model.RouteBasicAuth{Realm: realm}}
}

func edited(e *Entry, edit func(*Entry)) *Entry {
	edit(e)
	return e
}

func stop(e *Entry) { e.Problem = JobStopped }

func TestGeneratedNamesTakeGuards(t *testing.T) {
	written := func(r model.Route) *Entry { return leading("a.com", "web", r) }
	auto := func(r model.Route) *Entry { return leading("auto", "web", r) }
	open, plain := written(model.Route{}), auto(model.Route{})
	locked, admin := written(password("/", "pw")), written(password("/admin", "pw"))
	support := written(model.Route{Login: &model.RouteLogin{Roles: []string{"support"}, Open: []string{"/hook"}}})
	for _, c := range []struct {
		why, address, want string
		entries            []*Entry
	}{
		{"a password", "auto/x", "pw web/x", []*Entry{plain, locked}},
		{"a list and a server", "auto/x", "10.0.0.1 sso web/x", []*Entry{
			plain, written(model.Route{Allow: []string{"10.0.0.1"}, ForwardAuth: &model.RouteForwardAuth{URL: "sso"}}),
		}},
		{"a login, as nodes get it", "auto/x", "support, except at /hook web/x", []*Entry{plain, support.ForNodes()}},
		{"the roles of a login", "auto/x", "support web/x", []*Entry{auto(model.Route{Login: &model.RouteLogin{}}).ForNodes(), support}},
		{"one of two domains", "auto/x", "pw web/x", []*Entry{plain, leading("www.a.com", "web", model.Route{}), locked}},
		{"a written domain takes nothing", "www.a.com/x", "web/x", []*Entry{plain, leading("www.a.com", "web", model.Route{}), locked}},
		{"a path", "auto/admin/x", "pw web/admin/x", []*Entry{plain, open, admin}},
		{"beside that path", "auto/x", "web/x", []*Entry{plain, open, admin}},
		{"its own password", "auto/x", "own web/x", []*Entry{auto(password("/", "own")), locked}},
		{"a narrower password than its own", "auto/admin", "pw web/admin", []*Entry{auto(password("/", "own")), admin}},
		{"its own open route for the path", "auto/admin/x", "pw web/admin/x", []*Entry{plain, auto(model.Route{Path: "/admin"}), admin}},
		{"an exact path", "auto/", "10.0.0.1 web/", []*Entry{plain, written(model.Route{Exact: true, Allow: []string{"10.0.0.1"}})}},
		{"a stripped prefix", "auto/x", "10.0.0.1 web/x", []*Entry{
			plain, written(model.Route{Path: "/admin", StripPrefix: true, Allow: []string{"10.0.0.1"}}),
		}},
		{"its own stripped prefix", "auto/v1/admin/x", "pw web/admin/x", []*Entry{auto(model.Route{Path: "/v1", StripPrefix: true}), admin}},
		{"a closed path", "auto/metrics", "503", []*Entry{plain, open, written(model.Route{Path: "/metrics", Closed: "private"})}},
		{"a domain that is refused", "auto/x", "503", []*Entry{plain, edited(written(password("/", "pw")), func(e *Entry) { e.Problem = "taken" })}},
		{"another job of the service", "auto/x", "pw web/x", []*Entry{plain, edited(written(password("/", "pw")), func(e *Entry) { e.JobID = "b" })}},
		{"another service's path", "auto/admin", "pw web/admin", []*Entry{plain, open, leading("a.com", "admin", password("/admin", "pw"))}},
		{"which opens nothing", "auto/admin", "pw web/admin", []*Entry{plain, locked, leading("a.com", "admin", password("/admin", "other"))}},
		{"a path that leads elsewhere", "auto/admin", "docs/admin", []*Entry{plain, leading("auto", "docs", model.Route{Path: "/admin"}), admin}},
		{"another port", "auto/x", "web/x", []*Entry{plain, edited(written(password("/", "pw")), func(e *Entry) { e.Port = "9090" })}},
		{"another namespace", "auto/x", "web/x", []*Entry{plain, edited(written(password("/", "pw")), func(e *Entry) { e.Namespace = "b" })}},
	} {
		if got := verdict(c.entries, c.address); got != c.want {
			t.Errorf("%s: %s meets %q, want %q", c.why, c.address, got, c.want)
		}
		if got := verdict(TakeGuards(c.entries), c.address); got != c.want {
			t.Errorf("%s: after a second pass, %s meets %q", c.why, c.address, got)
		}
	}
}

func TestGuardsOutlastTheirService(t *testing.T) {
	stopped := edited(leading("a.com", "admin", password("/admin", "pw")), stop)
	for want, others := range map[string][]*Entry{
		"503":            {leading("*.com", "any", model.Route{}), leading("a.com", "new", model.Route{Path: "/admin"})},
		"new next/admin": {leading("a.com", "next", password("/admin", "new"))},
		"theirs/admin":   {edited(leading("a.com", "theirs", model.Route{}), func(e *Entry) { e.Namespace = "b" })},
		"page/admin":     {edited(leading("a.com", "page", model.Route{}), func(e *Entry) { e.JobID = LoginID })},
	} {
		if got := verdict(append(others, stopped), "a.com/admin"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if got := verdict([]*Entry{stopped, leading("b.com", "web", model.Route{})}, "a.com/admin"); got != "503" {
		t.Errorf("alone at its host: %s", got)
	}
	if got := InForce([]*Entry{stopped}); len(got) > 0 {
		t.Errorf("the proxy runs for %v", got)
	}
}
