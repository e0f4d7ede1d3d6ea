package proxy

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/ingress/pass"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	// maxVisitors bounds the cache of passes, at about 10 MB.
	maxVisitors = 8192
	// maxPassBytes is what a cookie can have.
	maxPassBytes = 4096
	// exchangeTimeout bounds the question about a script's token.
	exchangeTimeout = 10 * time.Second
)

// visitor is a pass whose signature is good.
type visitor struct {
	*pass.Claims
	header []string
}

// passes checks signatures, and remembers the good ones, since a check costs as much as a whole request.
type passes struct {
	keys []*model.SigningKey

	mu sync.RWMutex
	// known has visitors by their cookie, or by the digest of their token and host.
	known map[string]*visitor
}

// prepareLogins completes a table that has its routes.
func (t *table) prepareLogins(old *table) {
	if t.Logins == nil {
		return
	}
	t.passes, t.loginHosts = old.passes, map[string]bool{}
	if t.passes == nil || !reflect.DeepEqual(t.passes.keys, t.Logins.Keys) {
		t.passes = &passes{keys: t.Logins.Keys, known: map[string]*visitor{}}
	}
	for _, e := range t.Entries {
		if e.IsLoginPage() {
			t.loginPage = t.routes[e]
		} else if e.Route.Login != nil {
			t.loginHosts[e.Host] = true
		}
	}
}

func (p *passes) get(key string) *visitor {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.known[key]
}

func (p *passes) put(key string, v *visitor) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for other := range p.known {
		if len(p.known) < maxVisitors {
			break
		}
		delete(p.known, other)
	}
	p.known[key] = v
}

// parse returns nil unless the text is a pass for a host.
func (p *passes) parse(text string) *visitor {
	if len(text) > maxPassBytes {
		return nil
	}
	claims, err := pass.Parse(p.keys, text)
	if err != nil || claims.Proof.Session {
		return nil
	}
	return &visitor{claims, []string{text}}
}

// ofCookie returns the visitor whose cookie has a value, or nil. The value is the browser's random word and the pass.
func (p *passes) ofCookie(value string) *visitor {
	if v := p.get(value); v != nil && v.Proof.State != "" {
		return v
	}
	value = strings.Clone(value) // the cache must not keep the request's other cookies
	word, text, _ := strings.Cut(value, ".")
	v := p.parse(text)
	if v == nil || v.Proof.State != acl.Digest(word) {
		return nil
	}
	p.put(value, v)
	return v
}

// accepts reports whether a visitor, who may be nil, is still logged in at a host.
func (t *table) accepts(v *visitor, host string, now time.Time) bool {
	return v != nil && t.Logins != nil && v.ValidFor(host, now) && v.Proof.Rights != "" && t.Logins.Members[v.Proof.Token] == v.Proof.Rights
}

// holderOfToken returns the visitor whose token a script has sent. It is nil if the servers refuse that, and the status then says why.
func (x *exchange) holderOfToken() (v *visitor, status int) {
	sum := sha256.Sum256([]byte(x.host + " " + x.token))
	key := string(sum[:])
	if v := x.table.passes.get(key); x.table.accepts(v, x.host, x.began) {
		return v, http.StatusOK
	}
	page := x.table.loginPage
	question := &http.Request{
		Method: http.MethodGet, Host: page.entry.Host,
		URL:    &url.URL{Path: routing.LoginPrefix + pass.ExchangePath, RawQuery: url.Values{"host": {x.host}}.Encode()},
		Header: http.Header{pass.TokenHeader: {x.token}, realIP: {x.client.String()}},
	}
	answer, err := page.used[0].roundTrip(question.WithContext(x.request.Context()), nil, exchangeTimeout)
	if err != nil {
		return nil, http.StatusServiceUnavailable
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(io.LimitReader(answer.Body, maxPassBytes+1))
	if answer.StatusCode == http.StatusUnauthorized || answer.StatusCode == http.StatusForbidden {
		return nil, answer.StatusCode
	}
	v = x.table.passes.parse(string(text))
	if err != nil || v == nil || !v.ValidFor(x.host, x.began) {
		return nil, http.StatusServiceUnavailable
	}
	x.table.passes.put(key, v)
	return v, http.StatusOK // the servers have just vouched for it, even if this node has not heard of the token yet
}

// hasEnded reports whether a table that is newer than a visitor's request refuses them.
func (t *table) hasEnded(v *visitor, host string) bool {
	return t.loginHosts[host] && !t.accepts(v, host, time.Now())
}

var errLoggedOut = errors.New("the visitor's login has ended")

// checkStillLoggedIn is asked before each part of a body, because any answer can turn out to be a stream.
func (x *exchange) checkStillLoggedIn() error {
	if x.visitor == nil {
		return nil
	}
	if t := x.proxy.table.Load(); t != x.table && t.hasEnded(x.visitor, x.host) || time.Now().After(x.visitor.Expiry.Time()) {
		return errLoggedOut
	}
	return nil
}

// isLasting reports whether a request asks for a websocket or a stream of events.
func isLasting(r *http.Request) bool {
	return r.Header["Upgrade"] != nil || strings.Contains(r.Header.Get("Accept"), "text/event-stream")
}

// whileTeammate returns a context of the request that also ends with the visitor's login.
func (x *exchange) whileTeammate() (ctx context.Context, stop func()) {
	v, host, t := x.visitor, x.host, x.table
	ctx, cancel := context.WithDeadline(x.request.Context(), v.Expiry.Time())
	var watching sync.WaitGroup
	watching.Go(func() {
		defer cancel()
		for {
			select {
			case <-t.replaced:
			case <-ctx.Done():
				return
			}
			t = x.proxy.table.Load()
			if t.hasEnded(v, host) {
				return
			}
		}
	})
	return ctx, func() {
		cancel()
		watching.Wait()
	}
}
