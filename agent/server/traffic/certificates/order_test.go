package certificates

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/test/acmetest"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

type interceptor = func(w http.ResponseWriter, r *http.Request, pebble http.Handler)

// acmeCluster is a cluster that orders from Pebble, with a node that answers challenges.
type acmeCluster struct {
	*cluster
	authority          *acmetest.Authority
	httpPort, tlsPort  int
	httpShut, alpnShut atomic.Bool
	zones              zones
	bindings           map[string]string

	mu    sync.Mutex
	paths []string
	hooks map[string]interceptor
}

func newACMECluster(t *testing.T) *acmeCluster {
	c := &acmeCluster{cluster: newCluster(t), hooks: map[string]interceptor{}}
	answer := func(host, kind string, shut *atomic.Bool) *routing.Challenge {
		if row := c.served.Load().Certificate(host); row != nil && row.Challenge != nil && row.Challenge.Type == kind && !shut.Load() {
			return row.Challenge
		}
		return &routing.Challenge{}
	}
	plain := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, _ := net.SplitHostPort(r.Host)
		fmt.Fprint(w, answer(host, routing.ChallengeHTTP, &c.httpShut).KeyAuthorization)
	}))
	t.Cleanup(plain.Close)
	secure := httptest.NewUnstartedServer(nil)
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.TLS = &tls.Config{NextProtos: []string{acmez.ACMETLS1Protocol}, GetCertificate: func(h *tls.ClientHelloInfo) (*tls.Certificate, error) {
		text := answer(h.ServerName, routing.ChallengeALPN, &c.alpnShut).KeyAuthorization
		return acmez.TLSALPN01ChallengeCert(acme.Challenge{Identifier: acme.Identifier{Type: "dns", Value: h.ServerName}, KeyAuthorization: text})
	}}
	secure.StartTLS()
	t.Cleanup(secure.Close)
	c.httpPort = plain.Listener.Addr().(*net.TCPAddr).Port
	c.tlsPort = secure.Listener.Addr().(*net.TCPAddr).Port
	c.newAuthority()
	t.Cleanup(func() { c.stop() }) // before the servers, which wait for its requests
	return c
}

// newAuthority starts a Pebble and makes it the cluster's directory.
func (c *acmeCluster) newAuthority() {
	c.authority = acmetest.Start(c.t, acmetest.Config{
		HTTPPort: c.httpPort, TLSPort: c.tlsPort, Intercept: c.intercept, Texts: c.zones.lookUp, Bindings: c.bindings,
	})
	c.setEmail("ops@example.com")
}

func (c *acmeCluster) setEmail(email string) {
	c.configure(routing.Settings{Email: email, Directory: c.authority.Directory, DirectoryCA: c.authority.DirectoryCA})
}

func (c *acmeCluster) intercept(w http.ResponseWriter, r *http.Request, pebble http.Handler) {
	hook := func(w http.ResponseWriter, r *http.Request, pebble http.Handler) { pebble.ServeHTTP(w, r) }
	c.mu.Lock()
	c.paths = append(c.paths, r.URL.Path)
	for prefix, h := range c.hooks {
		if strings.HasPrefix(r.URL.Path, prefix) {
			hook = h
			delete(c.hooks, prefix)
		}
	}
	c.mu.Unlock()
	hook(w, r, pebble)
}

// shutHTTP has the next HTTP challenge fail. Even when it is told not to, Pebble reuses one in a hundred authorizations, and asks for none.
func (c *acmeCluster) shutHTTP() {
	c.httpShut.Store(true)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, path := range c.paths {
		if authz := c.authority.Store.GetAuthorizationByID(strings.TrimPrefix(path, acmetest.Authz)); authz != nil {
			authz.Lock()
			authz.ExpiresDate = time.Time{}
			authz.Unlock()
		}
	}
}

// onNext handles the next request for a path in place of Pebble.
func (c *acmeCluster) onNext(prefix string, hook interceptor) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hooks[prefix] = hook
}

// refuseNext answers the next request for a path with a problem document.
func (c *acmeCluster) refuseNext(prefix string, status int, kind, detail, retryAfter string) {
	c.onNext(prefix, func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.Header().Set("Retry-After", retryAfter)
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"type": %q, "detail": %q}`, kind, detail)
	})
}

func (c *acmeCluster) requests(prefix string) (count int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, path := range c.paths {
		if strings.HasPrefix(path, prefix) {
			count++
		}
	}
	return count
}

// expect checks the number of certificates, and that the host has a sound one of them.
func (c *acmeCluster) expect(host string, issued int) *routing.Certificate {
	c.t.Helper()
	row := c.row(host)
	if got := c.authority.Issued(); got != issued || row.Problem != "" || row.Challenge != nil || row.RetryAt != 0 || row.Progress.OrderKey != "" {
		c.t.Errorf("%d certificates, want %d: %+v", got, issued, row)
	}
	c.verify(host, c.authority.Roots)
	return row
}

func fromACME(row *routing.Certificate) bool { return row.Source == routing.SourceACME }

func TestIssue(t *testing.T) {
	c := newACMECluster(t)
	var hosts []string
	for i := range 3 * maxBusy {
		hosts = append(hosts, fmt.Sprintf("h%d.example.com", i))
	}
	c.publish(append(hosts, "*.apps.example.com", "app.localhost")...)
	c.lead()
	for _, host := range hosts {
		c.await(host, fromACME)
	}
	for _, host := range hosts {
		c.expect(host, len(hosts))
	}
	if got := c.requests(acmetest.NewAccount); got != 1 {
		t.Errorf("%d accounts", got)
	}
	if wildcard, local := c.row("*.apps.example.com"), c.row("app.localhost"); !strings.Contains(wildcard.Problem, "dns-01") || local.Problem != "" {
		t.Errorf("problems %q and %q", wildcard.Problem, local.Problem)
	}
	for _, r := range []struct {
		namespace, host string
		want            model.Code
	}{{"other", hosts[0], model.CodeNotFound}, {"", "app.localhost", model.CodeInvalid}, {"", "H0.example.com.", model.CodeConflict}} {
		if err := c.retry(r.namespace, r.host); model.CodeOf(err) != r.want {
			t.Errorf("retry %+v: %v", r, err)
		}
	}
}

func TestRenewal(t *testing.T) {
	c := newACMECluster(t)
	c.publish(shop)
	c.settle()
	first := c.expect(shop, 1)
	c.settleAt(first.RenewAt - int64(time.Minute))
	if row := c.expect(shop, 1); row.RenewAt != first.RenewAt || row.CheckAt <= first.CheckAt || row.KeyIndex != first.KeyIndex {
		t.Errorf("after asking when to renew: %+v", row)
	}
	c.shutHTTP()
	c.settleAt(first.RenewAt)
	if row := c.row(shop); row.KeyIndex != first.KeyIndex || row.Problem == "" {
		t.Errorf("after a failed renewal: %+v", row)
	}
	c.settleAt(c.row(shop).RetryAt)
	second := c.expect(shop, 2)
	c.settle()
	c.expect(shop, 2)
	c.setEmail("")
	c.settle()
	if row := c.row(shop); row.KeyIndex != second.KeyIndex || !strings.Contains(row.Problem, "will not be renewed") {
		t.Errorf("with ACME off: %+v", row)
	}
	c.settleAt(second.NotAfter)
	c.verify(shop, c.ownRoots())
}

func TestDirectoryAsksForEarlyRenewal(t *testing.T) {
	c := newACMECluster(t)
	c.publish(shop)
	c.settle()
	row := c.expect(shop, 1)
	certs, err := parseCertificates(row.Chain)
	if err == nil {
		err = c.authority.Store.SetARIResponse(certs[0].SerialNumber, `{"suggestedWindow": {"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"}}`)
	}
	if err != nil {
		t.Fatal(err)
	}
	c.advance(row.CheckAt)
	c.await(shop, func(next *routing.Certificate) bool { return next.KeyIndex > row.KeyIndex })
	c.expect(shop, 2)
}

func TestRenewalWithoutAdvice(t *testing.T) {
	c := newACMECluster(t)
	c.onNext("/dir", func(w http.ResponseWriter, r *http.Request, pebble http.Handler) {
		recorded := httptest.NewRecorder()
		pebble.ServeHTTP(recorded, r)
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, strings.Replace(recorded.Body.String(), `"renewalInfo"`, `"unknown"`, 1))
	})
	c.publish(shop)
	c.settle()
	row := c.expect(shop, 1)
	if left := time.Duration(row.NotAfter - row.RenewAt); left.Round(time.Hour) != 30*day || row.CheckAt != 0 {
		t.Errorf("renewed %v before its end: %+v", left, row)
	}
	c.settleAt(row.RenewAt)
	c.expect(shop, 2)
}

func TestFailedChallenge(t *testing.T) {
	c := newACMECluster(t)
	c.shutHTTP()
	c.alpnShut.Store(true)
	c.publish(shop)
	at := c.now().UnixNano()
	for i, kind := range []string{routing.ChallengeHTTP, routing.ChallengeALPN, routing.ChallengeHTTP} {
		c.settleAt(at)
		row := c.row(shop)
		if !strings.Contains(row.Problem, "has no address in DNS") || !strings.Contains(row.Problem, kind) || row.Challenge != nil {
			t.Errorf("attempt %d: %+v", i, row)
		}
		c.verify(shop, c.ownRoots())
		at = row.RetryAt
	}
	c.settle()
	if got := c.requests(acmetest.NewOrder); got != 3 {
		t.Errorf("%d orders, although a new leader must keep the pause", got)
	}
	c.httpShut.Store(false)
	if err := c.retry("", shop); err != nil {
		t.Fatal(err)
	}
	c.settle()
	c.expect(shop, 1)
}

func TestBackoffStaysWithinLimits(t *testing.T) {
	var fiveFailures time.Duration
	for failures := 1; failures <= 5; failures++ {
		fiveFailures += backoff(failures)
	}
	if fiveFailures <= time.Hour || backoff(1000) < day {
		t.Errorf("the sixth attempt comes after %v, and late ones every %v", fiveFailures, backoff(1000))
	}
}

func TestRateLimit(t *testing.T) {
	const blog = "blog.example.com"
	for _, limit := range []struct {
		path, detail, retryAfter string
		lasts                    time.Duration
		issuedMeanwhile          int
	}{
		{acmetest.NewOrder, "too many certificates for this name", "7200", 2 * time.Hour, 1},
		{acmetest.Finalize, "too many certificates for this name", "", defaultLimit, 1},
		{acmetest.NewOrder, "too many new orders from this account", time.Now().Add(day).UTC().Format(http.TimeFormat), day, 0},
		{acmetest.NewAccount, "too many registrations", "7200", 2 * time.Hour, 0},
	} {
		c := newACMECluster(t)
		c.refuseNext(limit.path, http.StatusTooManyRequests, acme.ProblemTypeRateLimited, limit.detail, limit.retryAfter)
		c.publish(shop)
		c.settle()
		row := c.row(shop)
		if pause := time.Until(time.Unix(0, row.RetryAt)); pause.Round(time.Hour) != limit.lasts || !strings.Contains(row.Problem, limit.detail) {
			t.Errorf("%+v: %+v", limit, row)
		}
		if err := c.retry("", shop); model.CodeOf(err) != model.CodeConflict {
			t.Errorf("%+v: retry: %v", limit, err)
		}
		c.publish()
		c.settle()
		c.publish(shop, blog)
		c.settleAt(row.RetryAt - int64(time.Minute))
		if got := c.authority.Issued(); got != limit.issuedMeanwhile || got == 0 && c.row(blog).Problem == "" {
			t.Errorf("%+v: %d certificates during the limit: %+v", limit, got, c.row(blog))
		}
		c.settleAt(row.RetryAt)
		c.expect(shop, 2)
	}
}

func TestChangeOfSettings(t *testing.T) {
	c := newACMECluster(t)
	c.configure(routing.Settings{Email: "ops@example.com", Directory: c.authority.Directory})
	c.publish(shop)
	problem := func(want string) {
		t.Helper()
		c.settle()
		if got := c.row(shop).Problem; !strings.Contains(got, want) {
			t.Errorf("want %q, got %q", want, got)
		}
	}
	problem("-directory-ca")
	c.setEmail("bad@example.com")
	c.refuseNext(acmetest.NewAccount, http.StatusBadRequest, acme.ProblemTypeInvalidContact, "forbidden domain", "")
	problem("-email ADDRESS")
	c.setEmail("ops@example.com")
	c.refuseNext(acmetest.NewOrder, http.StatusTooManyRequests, acme.ProblemTypeRateLimited, "too many new orders", "7200")
	problem("rate limit")
	c.setEmail("new@example.com")
	c.settle()
	c.expect(shop, 1)
	if got := c.requests(acmetest.Account); got != 1 {
		t.Errorf("the contact was updated %d times", got)
	}
	c.newAuthority()
	c.settle()
	c.expect(shop, 1)
}

func TestDirectoryForgetsTheAccount(t *testing.T) {
	c := newACMECluster(t)
	c.refuseNext(acmetest.NewOrder, http.StatusBadRequest, acme.ProblemTypeAccountDoesNotExist, "no such account", "")
	c.publish(shop)
	c.settle()
	c.settleAt(c.row(shop).RetryAt)
	c.expect(shop, 1)
	if got := c.requests(acmetest.NewAccount); got != 2 {
		t.Errorf("%d registrations", got)
	}
}

func TestRedeploymentKeepsTheCertificate(t *testing.T) {
	c := newACMECluster(t)
	for range 2 {
		c.publish(shop)
		c.settle()
		c.expect(shop, 1)
		c.publish()
		c.settle()
	}
	c.settleAt(c.now().Add(keepUnused).UnixNano())
	if row := c.row(shop); row != nil {
		t.Errorf("it is still kept: %+v", row)
	}
}

// hang makes the next request for a path wait until its client has gone. With handled, Pebble acts on the request
// first. The result is closed once the request waits.
func (c *acmeCluster) hang(prefix string, handled bool) <-chan struct{} {
	reached := make(chan struct{})
	c.onNext(prefix, func(_ http.ResponseWriter, r *http.Request, pebble http.Handler) {
		body, _ := io.ReadAll(r.Body) // the server notices a closed connection only after the body
		r.Body = io.NopCloser(bytes.NewReader(body))
		if handled {
			pebble.ServeHTTP(httptest.NewRecorder(), r)
		}
		close(reached)
		<-r.Context().Done()
	})
	return reached
}

func TestLeaderChangesAtEachStep(t *testing.T) {
	for _, path := range []string{
		acmetest.NewAccount, acmetest.NewOrder, acmetest.Order, acmetest.Authz, acmetest.Challenge, acmetest.Finalize, acmetest.Certificate,
	} {
		for _, handled := range []bool{false, true} {
			t.Run(fmt.Sprint(strings.Trim(path, "/"), " ", handled), func(t *testing.T) {
				c := newACMECluster(t)
				reached := c.hang(path, handled)
				c.publish(shop)
				c.lead()
				<-reached
				c.settle()
				c.expect(shop, 1)
				if got := c.requests(acmetest.NewOrder); got > 1 && path != acmetest.NewOrder {
					t.Errorf("%d orders", got)
				}
			})
		}
	}
}

func TestHangingOrdersDelayNoOthers(t *testing.T) {
	c := newACMECluster(t)
	c.lead()
	var hosts []string
	for i := range maxBusy {
		reached := c.hang(acmetest.NewOrder, false)
		hosts = append(hosts, fmt.Sprintf("h%d.example.com", i))
		c.publish(hosts...)
		<-reached
	}
	c.ahead.Store(int64(slowAfter))
	c.publish(append(hosts, shop)...)
	c.await(shop, fromACME)
	c.expect(shop, 1)
}

func TestDiagnose(t *testing.T) {
	store := state.New()
	x := store.Begin(2)
	ports := map[string]string{routing.AttrHTTPPort: "80"}
	for name, n := range map[string]*model.Node{
		"good":    {HTTPAddr: "192.0.2.1:4646", Attributes: ports},
		"private": {HTTPAddr: "10.0.0.1:4646", Attributes: ports},
		"off":     {HTTPAddr: "10.0.0.2:4646"},
		"taken":   {HTTPAddr: "10.0.0.3:4646", Attributes: map[string]string{routing.AttrProblem: "a job has port 80"}},
		"dead":    {HTTPAddr: "192.0.2.4:4646", Status: model.NodeStatusDown},
	} {
		n.ID, n.Name = name, name
		if n.Status == "" {
			n.Status = model.NodeStatusReady
		}
		x.Put(n)
	}
	x.Publish()
	for addresses, want := range map[string]string{
		"":                         "add an A record with the public address of a node (192.0.2.1)",
		"::ffff:192.0.2.1":         "open ports 80 and 443",
		"198.51.100.1":             "forward its ports 80 and 443",
		"198.51.100.1 2001:db8::1": "the AAAA record must be right too",
		"192.0.2.1 2001:db8::1":    "its AAAA record points to 2001:db8::1",
		"192.0.2.1 198.51.100.1":   "but also to 198.51.100.1",
		"10.0.0.1":                 "private address 10.0.0.1",
		"10.0.0.2":                 "node off, whose ingress does not listen on port 80",
		"10.0.0.3":                 "a job has port 80",
		"192.0.2.1 192.0.2.4":      "node dead, which is down",
	} {
		var found []netip.Addr
		for text := range strings.FieldsSeq(addresses) {
			found = append(found, netip.MustParseAddr(text))
		}
		if got := diagnose(store.Snapshot(), shop, routing.ChallengeHTTP, found, nil); !strings.Contains(got, want) {
			t.Errorf("%q: %s", addresses, got)
		}
	}
	if got := diagnose(store.Snapshot(), shop, routing.ChallengeHTTP, nil, errors.New("timeout")); !strings.Contains(got, "cannot look up") {
		t.Error(got)
	}
}
