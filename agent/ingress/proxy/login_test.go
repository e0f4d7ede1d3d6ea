package proxy

import (
	"crypto/ed25519"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/steppe-project/steppe/agent/ingress/pass"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/routing"
)

// logIn gives the proxy a login page, and returns the cookie of a teammate at a host.
func (f *front) logIn(host string) string {
	public, private, _ := ed25519.GenerateKey(nil)
	f.change(func(t *routing.Table) {
		t.Entries = append(t.Entries, &routing.Entry{JobID: routing.LoginID, Host: "login.test", Route: &model.Route{}})
		t.Logins = &routing.Logins{Keys: []*model.SigningKey{{KeyID: "k", Public: public}}, Members: map[string]string{"token": "rights"}}
	})
	claims := &pass.Claims{
		Claims: jwt.Claims{Audience: jwt.Audience{pass.URL(host)}, Expiry: jwt.NewNumericDate(time.Now().Add(time.Hour))},
		Admin:  true, Proof: &pass.Proof{Token: "token", Rights: "rights", Namespace: "default", State: acl.Digest("word")},
	}
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: jose.JSONWebKey{Key: private, KeyID: "k"}}, nil))
	return "Cookie: " + passCookie + "=word." + must(jwt.Signed(signer).Claims(claims).Serialize())
}

func TestGuardedAnswersArePrivate(t *testing.T) {
	f := newFront(t)
	shared := []string{"Cdn-Cache-Control", "Cloudflare-Cdn-Cache-Control", "Surrogate-Control", "X-Accel-Expires", "Expires"}
	app := f.instance("app", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "public, max-age=60, s-maxage=600")
		for _, name := range shared {
			w.Header().Set(name, "600")
		}
	})
	f.route("login", model.Route{Login: &model.RouteLogin{Open: []string{"/open"}}}, app)
	f.route("allow", model.Route{Allow: []string{"127.0.0.1"}, ResponseHeaders: map[string]string{"Cdn-Cache-Control": "max-age=9"}}, app)
	f.route("password", model.Route{BasicAuth: &model.RouteBasicAuth{Users: []string{shaUser}}}, app)
	open := f.route("open", model.Route{}, app)
	f.route("auth", model.Route{ForwardAuth: &model.RouteForwardAuth{URL: "http://" + open}}, app)
	cookie := f.logIn("login")
	for _, host := range []string{"login", "allow", "password", "auth"} {
		a := f.get("https://"+host+"/", cookie, login("sha", "password")).want(200, "", "Cache-Control: private, max-age=60")
		for _, name := range shared {
			a.want(200, "", name+": ")
		}
	}
	for _, url := range []string{"https://open/", "https://login/open"} {
		f.get(url, cookie).want(200, "", "Cache-Control: public, max-age=60, s-maxage=600", "Surrogate-Control: 600")
	}
}

func TestPrivateCacheControl(t *testing.T) {
	for _, c := range []struct {
		status                 int
		control, expires, want string
	}{
		{200, "", "", "private"},
		{200, `Private="a, b", no-cache="c, d", max-age="5", immutable`, "0", "private, no-cache, max-age=5, immutable"},
		{200, "no-store", "", "private, no-store"},
		{200, "s-maxage=5", "0", "private, max-age=0"},
		{200, "", time.Now().Add(5500 * time.Second).UTC().Format(http.TimeFormat), "private, max-age=5"},
		{304, "", "", "private, no-cache"},
	} {
		got := privateCacheControl(http.Header{"Cache-Control": {c.control}, "Expires": {c.expires}}, c.status)
		if got != c.want && !(len(c.expires) > 1 && strings.HasPrefix(got, c.want)) {
			t.Errorf("%+v gives %q", c, got)
		}
	}
}

func TestServiceWorkers(t *testing.T) {
	f := newFront(t)
	f.route("h", model.Route{Login: &model.RouteLogin{}}, f.echo("app"))
	cookie := f.logIn("h")
	const sibling, navigate, worker = "Sec-Fetch-Site: same-site", "Sec-Fetch-Mode: navigate", "Sec-Fetch-Dest: empty"
	f.get("https://h/", sibling, navigate, worker).want(303, "")
	f.get("https://h/", "Sec-Fetch-Mode: same-origin", worker, "Accept: text/html").want(303, "")
	f.get("https://h/", cookie, sibling, navigate, worker).want(200, "app", "Content-Security-Policy: frame-ancestors 'self'")
	f.get("https://h/", cookie, sibling, navigate, "Sec-Fetch-Dest: document").want(200, "app", "Content-Security-Policy: ")
	f.get("https://h/", cookie, sibling, navigate, "Sec-Fetch-Dest: iframe").want(403, "another address")
	f.get("https://h/", cookie, sibling, "Sec-Fetch-Mode: no-cors", worker).want(403, "another address")
	f.do("POST", "https://h/", nil, cookie, sibling, navigate, worker, "Origin: https://other").want(403, "another address")
}

func TestNoAppGetsCredentials(t *testing.T) {
	f := newFront(t)
	f.route("h", model.Route{}, f.echo("app"))
	f.get("http://h/", pass.TokenHeader+": a", "X_Steppe_Token: a", "Cookie: a=1; __Host-steppe-login=2; "+passCookie+"=3").
		want(200, "app", "Got-X-Steppe-Token: ", "Got-X_steppe_token: ", "Got-Cookie: a=1")
}
