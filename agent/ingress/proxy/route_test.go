package proxy

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// These are the scenarios of Kubernetes' ingress conformance suite for paths, hosts and the default backend.
func TestIngressConformance(t *testing.T) {
	f := newFront(t)
	for _, r := range []struct {
		host, path string
		exact      bool
		name       string
	}{
		{"exact", "/foo", true, "foo-exact"},
		{"prefix", "/foo", false, "foo-prefix"}, {"prefix", "/aaa/bbb", false, "aaa-bbb"}, {"prefix", "/aaa", false, "aaa-prefix"},
		{"mixed", "/foo", false, "foo-prefix"}, {"mixed", "/foo", true, "foo-exact"},
		{"slash", "/aaa/bbb/", false, "aaa-bbb"}, {"slash", "/foo/", true, "foo-exact"},
		{"*.foo.com", "/", false, "wildcard"}, {"foo.bar.com", "/", false, "named"},
	} {
		f.route(r.host, model.Route{Path: r.path, Exact: r.exact}, f.echo(r.name))
	}
	for target, name := range map[string]string{
		"exact/foo": "foo-exact", "exact/foo/": "", "exact/FOO": "", "exact/bar": "",
		"prefix/foo": "foo-prefix", "prefix/foo/": "foo-prefix", "prefix/FOO": "",
		"prefix/aaa/bbb": "aaa-bbb", "prefix/aaa/bbb/ccc": "aaa-bbb", "prefix/aaa/ccc": "aaa-prefix", "prefix/aaaccc": "",
		"mixed/foo": "foo-exact", "mixed/foo/": "foo-prefix",
		"slash/aaa/bbb": "aaa-bbb", "slash/aaa/bbb/": "aaa-bbb", "slash/foo": "",
		"foo.bar.com/": "named", "subdomain.bar.com/": "", "bar.foo.com/": "wildcard", "baz.bar.foo.com/": "", "foo.com/": "",
	} {
		t.Log(target)
		if name == "" {
			f.get("http://"+target).want(404, "No route matches")
			continue
		}
		f.get("http://"+target).want(200, name, "Got-Line: GET "+target+" HTTP/1.1")
		f.get("https://"+target).want(200, name)
	}
	f.route("*", model.Route{}, f.echo("default"))
	for _, method := range []string{"GET", "POST", "PUT", "DELETE", "PATCH"} {
		f.do(method, "http://some-host/sub-path", nil).want(200, "default",
			"Got-Line: "+method+" some-host/sub-path HTTP/1.1", "Got-User-Agent: Go-http-client/1.1")
	}
	f.get("http://FOO.bar.com.:80/").want(200, "named")
}

func TestPathsAndHeaders(t *testing.T) {
	f := newFront(t)
	app := f.echo("app")
	f.route("h", model.Route{Path: "/strip/", StripPrefix: true}, app)
	f.route("h", model.Route{Path: "/old", Rewrite: "/new ü/"}, app)
	f.route("h", model.Route{
		Path: "/set", RequestHeaders: map[string]string{"x-role": "guest", "Cookie": "", "Host": "inner"},
		ResponseHeaders: map[string]string{"x-frame-options": "DENY", "Date": ""},
	}, app)
	f.route("h", model.Route{Path: "/set", MatchHeaders: map[string]string{"x-beta": "1"}}, f.echo("beta"))
	f.get("http://h/strip").want(200, "", "Got-Line: GET h/ HTTP/1.1", "Got-X-Forwarded-Prefix: /strip")
	f.get("http://h/strip/a%2Fb?x=1;y=%zz").want(200, "", "Got-Line: GET h/a%2Fb?x=1;y=%zz HTTP/1.1")
	f.raw("GET /strip/a%2Fb|c HTTP/1.1\r\nHost: h\r\n\r\n").want(200, "", "Got-Line: GET h/a%2Fb%7Cc HTTP/1.1")
	f.get("http://h/old/x/../y").want(200, "", "Got-Line: GET h/new%20%C3%BC/y HTTP/1.1")
	f.get("http://h/set", "X_Role: admin", "Cookie: a=b", "Connection: X-Role").
		want(200, "app", "Got-Line: GET inner/set HTTP/1.1", "Got-X-Role: guest", "Got-X_role: ", "Got-Cookie: ", "X-Frame-Options: DENY", "Date: ")
	f.get("http://h/set", "X-Beta: 1").want(200, "beta")
}

func TestRedirects(t *testing.T) {
	f := newFront(t)
	f.route("h", model.Route{Path: "/docs", Redirect: &model.RouteRedirect{To: "https://docs.example/v2/", Status: 301}})
	f.route("h", model.Route{Path: "/up", Redirect: &model.RouteRedirect{To: "/"}})
	f.route("h", model.Route{Path: "/gone", Redirect: &model.RouteRedirect{To: "/?from=gone", DropPath: true}})
	f.get("http://h/docs/a?b=c").want(301, "", "Location: https://docs.example/v2/a?b=c")
	f.get("http://h/gone/a?b").want(302, "", "Location: /?from=gone")
	f.get("http://h/up//elsewhere.example").want(302, "", "Location: /elsewhere.example")
	f.raw("GET /up/\\elsewhere.example HTTP/1.1\r\nHost: h\r\n\r\n").want(302, "", "Location: /%5Celsewhere.example")
}

func TestBalancing(t *testing.T) {
	f := newFront(t)
	a, b, spare := f.echo("a"), f.echo("b"), f.echo("spare")
	a.Weight = 3
	spare.Standby = true
	service := f.route("h", model.Route{}, a, b, spare)
	f.wantShares(map[string]int{"a": 6, "b": 2}, "http://h/")

	got := ""
	for range 4 { // a new table does not restart the round
		f.instances(service, a, b, spare)
		got += f.get("http://h/").body
	}
	if strings.Count(got, "b") != 1 {
		t.Errorf("got %s", got)
	}

	f.instances(service, f.dead("x"), f.dead("y"), spare)
	f.do("POST", "http://h/", strings.NewReader(" with a body")).want(200, "spare with a body")
	f.instances(service, f.dead("z"), b)
	f.wantShares(map[string]int{"b": 4}, "http://h/")
	f.instances(service, f.dead("x"))
	f.get("http://h/").want(502, "No connection to the application")
	f.instances(service)
	f.get("http://h/").want(503, "no instance", "Content-Type: text/plain; charset=utf-8")
}

func TestOnlyTheRoutesPortGetsRequests(t *testing.T) {
	f := newFront(t)
	service := f.route("h", model.Route{}, f.echo("web"))
	admin := f.echo("admin")
	admin.ID += "-" + service + "-admin"
	key := routing.Key("default", service)
	f.change(func(t *routing.Table) {
		t.Services = map[string]*routing.Service{key: {Instances: append(t.Services[key].Instances, admin)}}
	})
	f.wantShares(map[string]int{"web": 4}, "http://h/")
}

func TestWeightedRoutes(t *testing.T) {
	f := newFront(t)
	f.route("h", model.Route{Weight: 9, StickyCookie: "c"}, f.echo("old"))
	f.route("h", model.Route{Weight: 1, StickyCookie: "c"}, f.echo("new"))
	f.route("h", model.Route{Weight: 5})
	f.wantShares(map[string]int{"old": 18, "new": 2}, "http://h/")
	first := f.get("http://h/")
	f.wantShares(map[string]int{first.body: 20}, "http://h/", "Cookie: c="+first.Cookies()[0].Value)
}

func TestCanary(t *testing.T) {
	f := newFront(t)
	stable, canary := f.echo("stable"), f.echo("canary")
	canary.Canary = true
	f.route("plain", model.Route{}, stable, canary)
	f.route("header", model.Route{Canary: &model.RouteCanary{Header: "X-Try"}}, stable, canary)
	service := f.route("share", model.Route{Canary: &model.RouteCanary{Percent: 15, Header: "X-Try", Value: "yes"}}, stable, canary)
	f.wantShares(map[string]int{"stable": 2, "canary": 2}, "http://plain/")
	f.wantShares(map[string]int{"stable": 4}, "http://header/")
	f.wantShares(map[string]int{"canary": 4}, "http://header/", "X-Try: anything")
	f.wantShares(map[string]int{"stable": 34, "canary": 6}, "http://share/", "X-Try: no")
	f.wantShares(map[string]int{"canary": 4}, "http://share/", "X-Try: yes")
	f.instances(service, stable)
	f.wantShares(map[string]int{"stable": 4}, "http://share/", "X-Try: yes")
	f.instances(service, canary)
	f.wantShares(map[string]int{"canary": 4}, "http://share/")
}

func TestStickyCookie(t *testing.T) {
	f := newFront(t)
	all := map[string]routing.Instance{"a": f.echo("a"), "b": f.echo("b")}
	service := f.route("h", model.Route{StickyCookie: "at"}, all["a"], all["b"])
	first := f.get("https://h/")
	cookie := first.Cookies()[0]
	if !cookie.Secure || !cookie.HttpOnly || cookie.Path != "/" {
		t.Errorf("got %v", cookie)
	}
	for range 3 {
		f.get("https://h/", "Cookie: at="+cookie.Value).want(200, first.body, "Set-Cookie: ")
	}
	other := strings.Replace("ab", first.body, "", 1)
	f.instances(service, f.dead(first.body), all[other])
	if moved := f.get("https://h/", "Cookie: at="+cookie.Value).want(200, other); moved.Cookies()[0].Value == cookie.Value {
		t.Error("the cookie still names the dead instance")
	}
}

func TestDraining(t *testing.T) {
	f := newFront(t)
	arrived, finish := make(chan bool), make(chan bool)
	slow := f.instance("slow", func(w http.ResponseWriter, _ *http.Request) {
		arrived <- true
		<-finish
		fmt.Fprint(w, "finished")
	})
	service := f.route("h", model.Route{}, slow)
	for _, leave := range []func(){
		func() { f.instances(service, f.echo("next")) },
		func() { f.change(func(t *routing.Table) { t.Entries = nil }) },
	} {
		f.instances(service, slow)
		done := make(chan answer)
		go func() { done <- f.get("http://h/") }()
		<-arrived
		f.route("other", model.Route{}, slow)
		f.instances(service)
		f.instances(service, slow)
		if got := f.Draining(); got != nil {
			t.Errorf("%v is draining although it is in the table", got)
		}
		leave()
		if got := f.Draining(); !slices.Equal(got, []string{"slow-s0-http"}) {
			t.Errorf("%v is draining", got)
		}
		finish <- true
		(<-done).want(200, "finished")
		eventually(t, "nothing drains", func() bool { return f.Draining() == nil })
	}
}

func TestMetricsAndAccessLog(t *testing.T) {
	f := newFront(t)
	f.route("h", model.Route{}, f.echo("app"))
	f.get("http://h/unlogged")
	f.change(func(t *routing.Table) { t.AccessLog = true })
	f.do("POST", "http://ann:secret@h/a;id=secret?token=secret", strings.NewReader("12345"), "Referer: http://h/?secret")
	eventually(t, "the request is logged", func() bool { return f.accessLines.text() != "" })
	var line map[string]any
	if text := f.accessLines.text(); json.Unmarshal([]byte(text), &line) != nil || strings.Contains(text, "secret") {
		t.Fatalf("got %s", text)
	}
	if got := fmt.Sprintln(line["client"], line["method"], line["path"], line["status"], line["job"]); got != "127.0.0.1 POST /a 200 job\n" {
		t.Errorf("got %v", line)
	}
	f.get("http://unknown/")
	eventually(t, "all requests are counted", func() bool {
		m := f.Metrics()
		return len(m) == 2 && m[0].Requests[3] == 1 && m[1].Requests[1] == 2
	})
	if m := f.Metrics()[1]; m.Job != "job" || m.Host+m.Path != "h/" || m.Received != 5 || m.Sent != 11 || m.InFlight != 0 || m.Seconds == 0 {
		t.Errorf("got %+v", m)
	}
}
