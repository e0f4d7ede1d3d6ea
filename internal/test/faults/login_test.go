package faults

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/agent/ingress/pass"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/acl"
)

const (
	ordersImage = "localhost/orders:1"
	loginHost   = "steppe-login.apps.test"
)

const guardedJob = `job "admin" {
  group "admin" {
    network {
      mode = "bridge"
    }
    service {
      name = "admin"
      port = "80"
      route {
        host = "admin.apps.test"
        login { roles = ["support"] }
      }
    }
    task "admin" {
      driver = "docker"
      config {
        image   = "localhost/orders:1"
        command = "orders"
      }
      env = { MARK }
    }
  }
}`

// browser keeps cookies and follows redirects.
type browser struct {
	*http.Client
	t testing.TB
}

// page is where a browser has ended up.
type page struct {
	status int
	url    *url.URL
	text   string
}

func (s *shop) browser(at *Agent, roots *x509.CertPool) browser {
	b := browser{s.visitor(at, roots, true), s.t}
	b.Jar = must(cookiejar.New(nil))
	return b
}

// send takes headers as "Name: value". A request that fails has the status 0.
func (b browser) send(method, address, body string, headers ...string) page {
	r := must(http.NewRequest(method, address, strings.NewReader(body)))
	r.Header.Set("Accept", "text/html")
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for _, line := range headers {
		name, value, _ := strings.Cut(line, ": ")
		r.Header.Set(name, value)
	}
	resp, err := b.Do(r)
	if err != nil {
		return page{url: r.URL, text: err.Error()}
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return page{resp.StatusCode, resp.Request.URL, strings.TrimSpace(string(text))}
}

func (b browser) open(address string, headers ...string) page {
	return b.send(http.MethodGet, address, "", headers...)
}

// logIn fills in the form that an address leads to.
func (b browser) logIn(address, token string) page {
	form := b.open(address)
	fields := form.url.Query()
	fields.Set("token", token)
	return b.send(http.MethodPost, "https://"+form.url.Host+"/token", fields.Encode())
}

func (p page) is(status int, host string) error {
	return errorIf(p.status != status || p.url.Host != host, fmt.Sprintf("%s answers with %d, want %d at %s: %.400s", p.url, p.status, status, host, p.text))
}

func (b browser) wants(p page, status int, host string) page {
	b.t.Helper()
	if err := p.is(status, host); err != nil {
		b.t.Error(err)
	}
	return p
}

// teammate makes a policy, and a token that has it.
func (s *shop) teammate(name, rules string) *acl.Token {
	access := s.nodes[0].API.ACL()
	must(access.Policies().Put(short(), &acl.Policy{Name: name, Rules: rules}))
	return must(access.Tokens().Put(short(), &acl.Token{Name: name, Type: acl.TokenClient, Policies: []string{name}}))
}

// newGuardedApps has one host with a login from a setting, and another from a job file.
func newGuardedApps(t testing.TB) (*paired, *x509.CertPool) {
	p := newPairedMachines(t, false)
	program := buildGuest(t, "orders")
	p.must(WriteImage(program+".tar", ordersImage, program))
	p.eventually("image", "load", program+".tar")
	p.cli("network", "enable", "-range", networkRange)
	p.cli("ingress", "set", "-domain", "apps.test")
	p.cli("run", "-name", "wiki", "-domain", "open.apps.test", "-domain-port", "80", "-e", Mark+"="+p.tag, ordersImage, "orders")
	p.cli("domain", "add", "wiki", "wiki.apps.test")
	p.cli("env", "set", "wiki", "VERSION=next")
	p.cli("domain", "add", "wiki", "wiki.apps.test", "-login", "-open", "/headers/hook")
	p.run(guardedJob)
	roots := p.ingressAuthority()
	for _, a := range p.nodes {
		b := p.browser(a, roots)
		p.poll(a.Name+" serves both hosts", 2*Patience, func() error {
			token := pass.TokenHeader + ": " + a.API.Config().Token
			return errors.Join(b.open("https://wiki.apps.test/", token).is(200, "wiki.apps.test"),
				b.open("https://admin.apps.test/", token).is(200, "admin.apps.test"))
		})
	}
	return p, roots
}

func TestLogin(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	const wiki, admin, reads = "wiki.apps.test", "admin.apps.test", `namespace "default" { policy = "read" }`
	p, roots := newGuardedApps(t)
	reader, support := p.teammate("reader", reads), p.teammate("support", reads)
	stranger := p.teammate("stranger", `namespace "other" { policy = "write" }`)

	b := p.browser(p.nodes[1], roots)
	b.wants(b.open("https://"+wiki+"/"), 200, loginHost)
	b.wants(b.open("https://"+wiki+"/", "Accept: */*", pass.Header+": forged"), 401, wiki)
	b.wants(b.open("https://"+wiki+"/headers/hook/../x", "Accept: */*"), 401, wiki)
	if hook := b.wants(b.open("https://"+wiki+"/headers/hook", pass.Header+": forged"), 200, wiki); strings.Contains(hook.text, "forged") {
		t.Errorf("a forged header reaches the app: %s", hook.text)
	}
	b.wants(b.open("https://"+loginHost+"/?state=x&to=https://elsewhere.test/"), 400, loginHost)
	b.wants(b.logIn("https://"+wiki+"/", "not a token"), 401, loginHost)
	b.wants(b.logIn("https://"+wiki+"/", stranger.SecretID), 403, loginHost)
	seen := b.wants(b.logIn("https://"+wiki+"/headers/?a=b", reader.SecretID), 200, wiki)
	if seen.url.RawQuery != "a=b" || !strings.Contains(seen.text, pass.Header) || strings.Contains(seen.text, "Cookie") {
		t.Errorf("after the login, %s gets %s", seen.url, seen.text)
	}
	b.wants(b.open("https://"+admin+"/"), 403, loginHost)
	b.wants(b.send(http.MethodPost, "https://"+wiki+"/", "", "Origin: https://open.apps.test"), 403, wiki)
	for _, path := range []string{"/", pass.LogoutPath} {
		b.wants(b.open("https://"+wiki+path, "Sec-Fetch-Site: same-site", "Sec-Fetch-Dest: script"), 403, wiki)
	}
	b.wants(b.open("https://"+wiki+"/", "Sec-Fetch-Site: same-site", "Sec-Fetch-Dest: document"), 200, wiki)

	script := p.browser(p.nodes[2], roots)
	cookie := b.Jar.Cookies(seen.url)[0].String()
	script.wants(script.open("https://"+wiki+"/", "Accept: */*", "Cookie: "+cookie), 200, wiki)
	script.wants(script.open("https://"+admin+"/", "Accept: */*", "Cookie: "+cookie), 401, admin)
	script.wants(script.open("https://"+admin+"/", pass.TokenHeader+": "+reader.SecretID), 403, admin)
	seen = script.wants(script.open("https://"+admin+"/headers/", pass.TokenHeader+": "+support.SecretID), 200, admin)
	if strings.Contains(seen.text, support.SecretID) {
		t.Errorf("the app gets the token: %s", seen.text)
	}
	p.prints(true, "audit -action login", "route login .*"+wiki+".* ok", "route login .*"+admin+".* denied")

	t.Log("one login serves a second host, also in many tabs at once, and one logout ends both")
	tabs := p.browser(p.nodes[0], roots)
	tabs.wants(tabs.logIn("https://"+admin+"/", support.SecretID), 200, admin)
	var all sync.WaitGroup
	for range 20 {
		all.Go(func() { tabs.wants(tabs.open("https://"+wiki+"/"), 200, wiki) })
	}
	all.Wait()
	tabs.wants(tabs.open("https://"+admin+pass.LogoutPath), 200, loginHost)
	tabs.wants(tabs.open("https://"+admin+"/"), 200, loginHost)
	p.poll("the other host is logged out", Patience, func() error { return tabs.open("https://"+wiki+"/").is(200, loginHost) })

	tabs.wants(tabs.logIn("https://"+wiki+"/", support.SecretID), 200, wiki)
	endless := *tabs.Client
	endless.Timeout = 0
	stream, ended := must(endless.Get("https://"+wiki+"/ticks")), make(chan error, 1)
	defer stream.Body.Close()
	go func() {
		_, err := io.Copy(io.Discard, stream.Body)
		ended <- err
	}()
	if stream.StatusCode != http.StatusOK || stream.Request.URL.Host != wiki {
		t.Errorf("%s answers with %s", stream.Request.URL, stream.Status)
	}
	p.cli("acl", "token", "delete", support.AccessorID)
	p.poll("their stream ends", Patience, func() error { return errorIf(len(ended) == 0, "it goes on") })
	p.poll("a removed teammate is refused", Patience, func() error {
		return errors.Join(tabs.open("https://"+wiki+"/").is(200, loginHost),
			script.open("https://"+admin+"/", pass.TokenHeader+": "+support.SecretID).is(401, admin))
	})

	p.prints(true, "job revert wiki 1", "lacks the login of wiki.apps.test")
	script.wants(script.open("https://"+wiki+"/", "Accept: */*"), 401, wiki)

	project := func(service, login string) string {
		file := filepath.Join(p.dir, "docs", "compose.yaml")
		p.must(os.MkdirAll(filepath.Dir(file), 0o700))
		p.must(os.WriteFile(file, fmt.Appendf(nil, `{name: docs, services: {%s: {image: %q, command: orders, environment: {%s: %q},
  x-steppe: {routes: [{host: docs.apps.test, port: 80, login: %s}]}}}}`, service, ordersImage, Mark, p.tag, login), 0o600))
		return filepath.Dir(file)
	}
	p.cli("deploy", project("old", "false"))
	p.cli("domain", "add", "docs", "docs.apps.test", "-login")
	p.prints(false, "apply -prune "+project("new", "false"), "docs.apps.test/ would be open to everybody")
	p.cli("apply", "-prune", project("new", "true"))
	p.poll("a Compose file's host has a login", Patience, func() error { return script.open("https://docs.apps.test/").is(200, loginHost) })

	for _, a := range p.nodes {
		a.Signal(syscall.SIGKILL)
	}
	b.wants(b.open("https://"+wiki+"/"), 200, wiki)
	script.wants(script.open("https://"+wiki+"/", "Accept: */*"), 401, wiki)
}
