package ui

import (
	"bytes"
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/gorilla/websocket"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
)

const (
	// codeLifetime limits how long a login URL stays valid, so that somebody else cannot later use one that was printed but never opened.
	codeLifetime = 10 * time.Minute
	// maxLoginBytes bounds what is read from a caller that has not logged in.
	maxLoginBytes = 4 << 10

	oneTimePath  = "/v1/acl/token/onetime"
	exchangePath = oneTimePath + "/exchange"

	howToLogIn = "This port belongs to steppe ui: open the address that it has printed, or press Enter in its terminal for a new one."
)

// peerKey is the context key for the flag that says whether a connection's user may use the proxy.
type peerKey struct{}

// proxy forwards a browser's requests to the agent. It replaces the proxy's secret, which the browser sends, with the user's real token.
type proxy struct {
	client  *api.Client
	forward *httputil.ReverseProxy
	secret  string

	mu      sync.Mutex
	code    string // "" once it is used
	expires time.Time
}

func newProxy(cfg api.Config) (*proxy, error) {
	cfg.Namespace = "" // the console sets the namespace in its own requests
	client, err := api.New(cfg)
	if err != nil {
		return nil, err
	}
	p := &proxy{client: client, secret: rand.Text()}
	p.forward = &httputil.ReverseProxy{
		Transport: client, Rewrite: rewrite, ModifyResponse: p.conceal, FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0),
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			fail(w, http.StatusBadGateway, "steppe ui cannot reach the agent: "+err.Error())
		},
	}
	return p, nil
}

// newCode returns a one-time code, and voids the previous one.
func (p *proxy) newCode() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.code, p.expires = rand.Text(), time.Now().Add(codeLifetime)
	return p.code
}

func (p *proxy) useCode(code string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.code == "" || !equal(code, p.code) || time.Now().After(p.expires) {
		return false
	}
	p.code = ""
	return true
}

func equal(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

// ServeHTTP implements http.Handler.
func (p *proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	clean := path.Clean(r.URL.Path)
	public := (r.Method == http.MethodGet || r.Method == http.MethodHead) && (clean == "/" || subpath.Within(clean, "/ui") || subpath.Within(clean, "/docs"))
	switch admitted, _ := r.Context().Value(peerKey{}).(bool); {
	case !admitted:
		fail(w, http.StatusForbidden, "This port belongs to another user of this machine: run steppe ui yourself.")
	case !isLoopback(r.Host):
		fail(w, http.StatusForbidden, "steppe ui answers only as 127.0.0.1 or localhost.")
	case isCrossOrigin(r) && !(public && r.Header.Get("Sec-Fetch-Dest") == "document"): // allow links from other sites to public pages
		fail(w, http.StatusForbidden, "steppe ui answers no other web page.")
	case clean == exchangePath:
		p.exchange(w, r)
	case websocket.IsWebSocketUpgrade(r):
		p.relay(w, r)
	case !public && !equal(r.Header.Get("X-Nomad-Token"), p.secret):
		fail(w, http.StatusForbidden, howToLogIn)
	case clean == oneTimePath:
		fail(w, http.StatusForbidden, "steppe ui makes no one-time token, because that would give your token away.")
	default:
		p.forward.ServeHTTP(w, r)
	}
}

// isLoopback checks the request's host name, to block DNS rebinding attacks. Any port is accepted, because ssh may forward from
// a different one.
func isLoopback(host string) bool {
	name := (&url.URL{Host: host}).Hostname()
	return name == "127.0.0.1" || name == "localhost" || name == "::1"
}

// isCrossOrigin reports whether a request comes from a page of another origin, including another port of this machine.
func isCrossOrigin(r *http.Request) bool {
	origin, site := r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Site")
	return origin != "" && origin != "http://"+r.Host || site != "" && site != "same-origin" && site != "none"
}

// fail writes an error response in the same format as an agent.
func fail(w http.ResponseWriter, status int, text string) {
	w.Header().Set(api.CodeHeader, string(api.CodeOfStatus(status)))
	http.Error(w, text, status)
}

// exchange handles the browser's one-time code, and responds as an agent does to the exchange of a one-time token.
func (p *proxy) exchange(w http.ResponseWriter, r *http.Request) {
	var in struct{ OneTimeSecretID string }
	if json.NewDecoder(io.LimitReader(r.Body, maxLoginBytes)).Decode(&in) != nil || !p.useCode(in.OneTimeSecretID) {
		fail(w, http.StatusForbidden, "This address has been used, or has expired. Press Enter in the terminal of steppe ui for a new one.")
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_ = json.NewEncoder(w).Encode(map[string]any{"Token": map[string]string{"SecretID": p.secret}}) // fails only if the browser has disconnected
}

// mayHaveToken reports whether the answer to a request can hold the secret of the caller's token.
func mayHaveToken(r *http.Request) bool { return strings.Contains(r.URL.Path, "/v1/acl/") }

// rewrite strips the parts of a request that are meant for the proxy. The API client then adds the agent's address and the token.
func rewrite(r *httputil.ProxyRequest) {
	for _, name := range []string{"X-Nomad-Token", "X-Steppe-Token", "Authorization", "Cookie", "Origin", "Referer", "Sec-Fetch-Site"} {
		r.Out.Header.Del(name)
	}
	if mayHaveToken(r.In) {
		r.Out.Header.Del("Accept-Encoding") // conceal needs the response uncompressed
	}
}

// conceal replaces the user's token in an answer, and removes the headers that would open the proxy to other origins.
func (p *proxy) conceal(resp *http.Response) error {
	resp.Header.Del("Access-Control-Allow-Origin")
	resp.Header.Del("Set-Cookie")
	token := p.client.Config().Token
	if token == "" || !mayHaveToken(resp.Request) {
		return nil
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return model.Errorf(model.CodeUnavailable, "its answer broke off: %w", err)
	}
	resp.Body = io.NopCloser(bytes.NewReader(bytes.ReplaceAll(body, []byte(token), []byte(p.secret))))
	resp.ContentLength = -1
	resp.Header.Del("Content-Length")
	return nil
}
