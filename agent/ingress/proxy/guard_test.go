package proxy

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"
	"golang.org/x/crypto/bcrypt"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

func login(name, password string) string {
	return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(name+":"+password))
}

const shaUser = "sha:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=" // "password"

func TestBasicAuth(t *testing.T) {
	f := newFront(t)
	const long = "a rather long password, ü"
	f.route("h", model.Route{BasicAuth: &model.RouteBasicAuth{Realm: `the "shop"`, Users: []string{
		"bcrypt:" + string(must(bcrypt.GenerateFromPassword([]byte("b"), bcrypt.MinCost))), shaUser,
		"apr:$apr1$abcdefgh$lghDuElW8NKXsGFi8uWPv.", "md5:$1$abcdefgh$AxyD0p7oEVpvaMGutBAfs/",
	}}}, f.echo("app"))
	f.get("http://h/").want(401, "password", `Www-Authenticate: Basic realm="the \"shop\"", charset="UTF-8"`)
	for name, password := range map[string]string{"bcrypt": "b", "sha": "password", "apr": long, "md5": long} {
		f.get("http://h/", login(name, password)).want(200, "app")
		f.get("http://h/", login(name, password+"x")).want(401, "")
		f.get("http://h/", login(name, "")).want(401, "")
		f.get("http://h/", login("nobody", password)).want(401, "")
	}
}

func TestUsersOfAVariable(t *testing.T) {
	f := newFront(t)
	f.route("h", model.Route{BasicAuth: &model.RouteBasicAuth{Variable: "users"}}, f.echo("app"))
	set := func(key, line string) {
		f.change(func(t *routing.Table) { t.Users = map[string]*routing.Users{key: {Lines: []string{line}}} })
	}
	set("other/users", shaUser)
	f.get("http://h/", login("sha", "password")).want(503, "users is missing")
	set("default/users", shaUser)
	f.get("http://h/", login("sha", "password")).want(200, "app")
	f.get("http://h/", login("nobody", "password")).want(401, "")
	set("default/users", "sha:$1$abcdefgh$AxyD0p7oEVpvaMGutBAfs/")
	f.get("http://h/", login("sha", "password")).want(401, "")
}

func TestNoPathGetsAroundAuthentication(t *testing.T) {
	f := newFront(t)
	app := f.echo("app")
	f.route("h", model.Route{}, app)
	f.route("h", model.Route{Path: "/admin", BasicAuth: &model.RouteBasicAuth{Users: []string{shaUser}}}, app)
	for target, status := range map[string]int{
		"/x/../admin": 401, "/x/%2e%2e/admin": 401, "http://h/admin": 401, "/admin?/../x": 401,
		"/x/..%2Fadmin": 400, "/admin%2Fx": 400, "//admin": 400, `/admin\x`: 400, "/admin;x": 400, "/Admin": 400, "/admin%2Fx|": 400,
		"/group%2Fproject": 200,
	} {
		t.Log(target)
		f.raw("GET "+target+" HTTP/1.1\r\nHost: h\r\n\r\n").want(status, "")
	}
	f.get("http://h/", "X-Original-URL: /admin", "X-Rewrite-URL: /admin").want(200, "", "Got-X-Original-Url: ", "Got-X-Rewrite-Url: ")
	f.raw("GET / HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n").want(200, "", "Got-Upgrade: ")
}

func TestForwardAuth(t *testing.T) {
	f := newFront(t)
	asked := make(chan *http.Request, 10)
	auth := f.instance("auth", func(w http.ResponseWriter, r *http.Request) {
		asked <- r
		if r.Header.Get("Cookie") != "session=1" {
			w.Header().Set("Location", "/login")
			http.Error(w, "sign in", http.StatusFound)
			return
		}
		w.Header().Set("Remote-User", "ann")
		w.Header().Set("Set-Cookie", "session=2")
		fmt.Fprint(w, "fine")
	})
	auth.VirtualPort = 9091
	f.route("h", model.Route{ForwardAuth: &model.RouteForwardAuth{URL: "http://auth/verify?a=b", CopyHeaders: []string{"remote-user", "Remote-Groups"}}},
		f.echo("app"))
	f.route("port", model.Route{ForwardAuth: &model.RouteForwardAuth{URL: "http://auth:9091"}}, f.echo("app"))
	f.get("http://h/").want(503, "authentication service")
	f.instances("auth", f.dead("gone"))
	f.get("http://h/").want(502, "authentication service")

	f.instances("auth", auth)
	f.do("POST", "http://h/", strings.NewReader(" body"), "Cookie: session=1").want(200, "app body")
	<-asked
	f.do("POST", "https://h/a/../b?c", strings.NewReader(" body"), "Cookie: session=1", "Remote-Groups: admin", "Remote_User: root", "X-Forwarded-Uri: /open").
		want(200, "app body", "Set-Cookie: session=2", "Got-Remote-User: ann", "Got-Remote-Groups: ", "Got-Remote_user: ")
	r := <-asked
	got := fmt.Sprint(r.Method, " ", r.Host, r.RequestURI, " ", r.ContentLength)
	for _, name := range []string{"Forwarded-Method", "Forwarded-Proto", "Forwarded-Host",
		"Forwarded-Uri", "Forwarded-For", "Original-URL", "Original-Method"} {
		got += " " + r.Header.Get("X-"+name)
	}
	if want := "GET auth/verify?a=b 0 POST https h /b?c 127.0.0.1 https://h/b?c POST"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	f.get("http://h/").want(302, "sign in", "Location: /login")

	f.instances("auth", auth, f.instance("port-80", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "port 80", http.StatusForbidden) }))
	f.get("http://h/", "Cookie: session=1").want(403, "port 80")
	f.wantShares(map[string]int{"app": 2}, "http://port/", "Cookie: session=1")
}

func TestForwardAuthDoesNotAskTheNode(t *testing.T) {
	f := newFront(t)
	local := f.instance("local", func(http.ResponseWriter, *http.Request) { t.Error("a server on loopback was asked") })
	f.route("h", model.Route{ForwardAuth: &model.RouteForwardAuth{URL: "http://" + local.Address.String()}}, f.echo("app"))
	f.get("http://h/").want(502, "authentication service")
}

func TestForwardedHeaders(t *testing.T) {
	f := newFront(t)
	f.route("h", model.Route{}, f.echo("app"))
	f.route("office", model.Route{Allow: []string{"192.0.2.0/24"}}, f.echo("app"))
	claims := []string{
		"X-Forwarded-For: 198.51.100.1, 192.0.2.7, 10.0.0.1", "X-Forwarded-Proto: https", "X-Forwarded-Host: outer", "X-Forwarded-Prefix: /p",
		"X-Real-IP: 198.51.100.1", "Forwarded: for=x", "X_Forwarded_For: 198.51.100.1", "X-Real_IP: 198.51.100.1",
	}
	f.get("http://h/", claims...).want(200, "",
		"Got-X-Forwarded-For: 127.0.0.1", "Got-X-Forwarded-Proto: http", "Got-X-Forwarded-Host: h", "Got-X-Forwarded-Port: 80", "Got-X-Forwarded-Prefix: ",
		"Got-X-Real-Ip: 127.0.0.1", "Got-Forwarded: ", "Got-X_forwarded_for: ", "Got-X-Real_ip: ")
	f.get("http://office/", claims...).want(403, "127.0.0.1")

	f.trust("127.0.0.1", "10.0.0.0/8")
	f.get("http://office/", claims...).want(200, "",
		"Got-X-Forwarded-For: 198.51.100.1, 192.0.2.7, 10.0.0.1, 127.0.0.1", "Got-X-Forwarded-Proto: https", "Got-X-Forwarded-Host: outer",
		"Got-X-Forwarded-Port: 443", "Got-X-Forwarded-Prefix: /p", "Got-X-Real-Ip: 192.0.2.7", "Got-Forwarded: for=x", "Got-X_forwarded_for: ")
	f.get("http://office/", "X-Forwarded-For: 192.0.2.7, 198.51.100.1").want(403, "198.51.100.1")
	f.get("http://office/", "X-Forwarded-For: 192.0.2.7, unknown").want(403, "")
}

func TestProxyProtocol(t *testing.T) {
	f := newFront(t)
	f.route("h", model.Route{}, f.echo("app"))
	const request = "POST / HTTP/1.1\r\nHost: h\r\nX-Forwarded-For: 198.51.100.1\r\n\r\n"
	for version := byte(1); version <= 2; version++ {
		from, to := &net.TCPAddr{IP: net.ParseIP("192.0.2.7"), Port: 1}, &net.TCPAddr{IP: net.ParseIP("192.0.2.1"), Port: 80}
		header := string(must(proxyproto.HeaderProxyFromAddrs(version, from, to).Format()))
		f.trust()
		_, reader := f.open(header + request)
		if line, _ := reader.ReadString('\n'); !strings.HasPrefix(line, "HTTP/1.1 400") {
			t.Errorf("a peer that is not trusted got %q", line)
		}
		f.trust("127.0.0.1")
		f.raw(header+request).want(200, "", "Got-X-Forwarded-For: 192.0.2.7")
	}
	f.raw(request).want(200, "", "Got-X-Real-Ip: 198.51.100.1")
	f.get("https://h/").want(200, "app")
}

func TestRateLimit(t *testing.T) {
	f := newFront(t)
	f.trust("127.0.0.1")
	service := f.route("h", model.Route{RateLimit: &model.RouteRateLimit{Requests: 1, Per: time.Hour, Burst: 2}}, f.echo("app"))
	f.wantShares(map[string]int{"app": 2}, "http://h/", "X-Forwarded-For: 2001:db8::1")
	f.instances(service, f.echo("next"))
	if got := f.get("http://h/", "X-Forwarded-For: 2001:db8::2").want(429, "too many"); got.Header.Get("Retry-After") == "" {
		t.Error("no Retry-After")
	}
	f.get("http://h/").want(200, "next")
}

func TestLimiterRefillsAndIsBounded(t *testing.T) {
	var l limiter
	limit, client, start := &model.RouteRateLimit{Requests: 2}, netip.MustParseAddr("192.0.2.1"), time.Now()
	for i, c := range []struct {
		at   time.Duration
		wait float64
	}{{0, 0}, {0, 0}, {0, 0.5}, {250 * time.Millisecond, 0.25}, {500 * time.Millisecond, 0}, {time.Hour, 0}, {time.Hour, 0}, {time.Hour, 0.5}} {
		if wait := l.take(1, limit, client, start.Add(c.at)); wait != c.wait {
			t.Errorf("request %d waits %v, want %v", i, wait, c.wait)
		}
	}
	for other := range uint64(3 * limiterGeneration) {
		l.take(other+2, limit, client, start)
		if other%1000 == 0 && l.take(1, limit, client, start.Add(time.Hour)) == 0 {
			t.Fatal("a busy client was forgotten")
		}
	}
	if size := len(l.recent) + len(l.older); size > 2*limiterGeneration {
		t.Errorf("%d clients are remembered", size)
	}
}

func TestBodyLimit(t *testing.T) {
	f := newFront(t)
	f.route("h", model.Route{MaxBodyBytes: 4}, f.echo("app"))
	for _, url := range []string{"http://h/", "https://h/"} {
		f.do("POST", url, io.MultiReader(strings.NewReader("1234"))).want(200, "app1234")
		f.do("POST", url, strings.NewReader("12345")).want(413, "4 bytes")
		f.do("POST", url, io.MultiReader(strings.NewReader("12345"))).want(413, "4 bytes") // of unknown length
	}
}

func TestBadRequests(t *testing.T) {
	f := newFront(t)
	f.route("*", model.Route{}, f.echo("app"))
	f.raw("GET / HTTP/1.1\r\nHost: h\r\nBig: "+strings.Repeat("x", 2*maxHeaderBytes)+"\r\n\r\n").want(431, "")
	f.get("http://h/"+strings.Repeat("x", maxPathBytes)).want(414, "")
	f.raw("GET / HTTP/1.1\r\nHost: h:80:80\r\n\r\n").want(400, "Host")
	f.raw("CONNECT h:80 HTTP/1.1\r\nHost: h\r\n\r\n").want(405, "")
	f.raw("POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\nnonsense\r\n").want(400, "body")
	f.raw("GET / HTTP/1.0\r\n\r\n").want(200, "app")
}

func TestSlowClients(t *testing.T) {
	f := newFront(t, func(p *Proxy) { p.clientPatience = 50 * time.Millisecond })
	for _, trusted := range []string{"192.0.2.1", "127.0.0.1"} {
		f.trust(trusted)
		for _, start := range []string{"", "PROXY TCP4", "PRI * HTTP/2.0\r\n", "GET / HTTP/1.1\r\nHost: h\r\n"} {
			conn, reader := f.open(start)
			_ = conn.SetReadDeadline(time.Now().Add(30 * time.Second))
			if _, err := io.ReadAll(reader); errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("the connection stays open after %q", start)
			}
		}
	}
}

func TestBodyThatStops(t *testing.T) {
	f := newFront(t, func(p *Proxy) { p.bodyPatience = 50 * time.Millisecond })
	f.route("h", model.Route{}, f.echo("app"))
	f.raw("POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 10\r\n\r\n123").want(408, "stopped")
	_, reader := f.open("POST / HTTP/1.1\r\nHost: unknown\r\nContent-Length: 10\r\n\r\n123")
	if text := string(must(io.ReadAll(reader))); !strings.HasPrefix(text, "HTTP/1.1 404") {
		t.Errorf("got %q", text)
	}
	body, writer := io.Pipe()
	defer writer.Close()
	r := must(http.NewRequest("POST", "https://h/", body))
	r.ContentLength = 10
	f.read(f.client.Do(r)).want(408, "stopped")
}

func TestLoop(t *testing.T) {
	f := newFront(t)
	itself := instanceAt("itself", f.plain.listener.Addr())
	f.route("h", model.Route{RequestHeaders: map[string]string{loopHeader: ""}}, itself)
	f.get("http://h/").want(508, "coming back")
	f.instances("auth", itself)
	f.route("auth", model.Route{ForwardAuth: &model.RouteForwardAuth{URL: "http://auth"}}, itself)
	f.get("http://auth/").want(508, "coming back")
}

func TestRedirectOutlastsTheCertificate(t *testing.T) {
	f := newFront(t)
	f.route("h", model.Route{}, f.echo("app"))
	f.get("http://h/").want(200, "app")
	f.change(func(table *routing.Table) { table.Redirecting = map[string]bool{"h": true} })
	f.get("http://h/").want(308, "")
}
