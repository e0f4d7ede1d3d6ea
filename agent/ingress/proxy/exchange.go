package proxy

import (
	"bufio"
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model/routing"
)

// statusClientGone is nginx's status for a request that the client gave up. Only logs and metrics see it.
const statusClientGone = 499

// exchange is one request with its response. It is the http.ResponseWriter for all steps that may respond.
type exchange struct {
	http.ResponseWriter
	request *http.Request
	query   url.Values // parsed only if a route matches on it
	proxy   *Proxy
	port    *Port
	table   *table
	began   time.Time
	body    *requestBody // nil if there is none
	conn    *clientConn

	// headerBytes estimates the memory that the request's headers use. upload is set if the request is counted in conn.uploads.
	headerBytes          int
	upload               bool
	ofClient             claim[netip.Addr]
	ofNamespace, inQueue claim[string]
	// fromConn is the number of header bytes that were charged to the connection before the request took them over.
	fromConn int64

	// host is the requested host name in canonical form. hostPort is the port in the Host header, or "" if there is none.
	host, hostPort string
	scheme         string
	// peer is the other end of the connection. client is the original client's address, behind any trusted proxies.
	peer, client netip.Addr
	trusted      bool
	// ownMachine is set if the client is a program of this machine.
	ownMachine bool

	match routing.Match
	route *route
	meter *meter
	// admitted is set once the request has passed all checks, and is meant for an instance.
	admitted bool
	// queue is the route in whose queue the request waits for an instance, or nil.
	queue *routeState
	// ownCookies and token are what the request had for the login, which no app gets. visitor is set once it has passed one.
	ownCookies []string
	token      string
	visitor    *visitor
	// authHeaders are the headers of the authentication server's response that allowed the request.
	authHeaders http.Header
	wish        wish
	choice      choice
	instance    string // the address of the last instance that was tried

	status int
	sent   int64
}

func (port *Port) handle(w http.ResponseWriter, r *http.Request) {
	if r.Header["Upgrade"] != nil { // Shutdown does not wait for hijacked connections
		port.upgrades.Add(1)
		defer port.upgrades.Done()
	}
	x := &exchange{ResponseWriter: w, request: r, proxy: port.proxy, port: port, table: port.proxy.table.Load(), began: time.Now()}
	x.conn = r.Context().Value(connKey{}).(*clientConn)
	x.conn.requests.Add(1)
	defer x.finish() // also when ReverseProxy aborts the response by a panic
	if r.ContentLength != 0 {
		x.body = newRequestBody(w, r, x.proxy.bodyPatience)
	}
	x.identifyClient()
	x.takeCredentials()
	if x.takeClientShare() && x.checkRequest() && !x.answerChallenge() {
		for !x.dispatch() {
			x.table = x.proxy.table.Load()
		}
	}
	x.awaitDelivery()
}

// Unwrap is for http.ResponseController.
func (x *exchange) Unwrap() http.ResponseWriter { return x.ResponseWriter }

// Hijack is called when an instance has switched protocols.
func (x *exchange) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := http.NewResponseController(x.ResponseWriter).Hijack()
	if err == nil {
		x.status = http.StatusSwitchingProtocols
		x.choice.release()
	}
	return conn, buffered, err
}

func (x *exchange) WriteHeader(status int) {
	if status >= http.StatusOK {
		x.status = status
		h := x.Header()
		if h["Content-Type"] == nil {
			h["Content-Type"] = nil // or net/http would guess one
		}
		x.setResponseHeaders(h)
		// Close the connection if the body was not fully read, because the rest would be mistaken for the next request.
		if x.port.closing.Load() || x.vacates() || x.request.ProtoMajor == 1 && x.body != nil && !x.body.complete() {
			h.Set("Connection", "close")
		}
	}
	x.ResponseWriter.WriteHeader(status)
}

func (x *exchange) setResponseHeaders(h http.Header) {
	if x.route == nil {
		return
	}
	if cookies := x.authHeaders["Set-Cookie"]; cookies != nil { // pass these on: the authentication server may be renewing a session
		h["Set-Cookie"] = append(h["Set-Cookie"], cookies...)
	}
	if x.route.CORS != nil {
		x.setCORS(h)
	}
	for name, value := range x.route.ResponseHeaders {
		if value == "" {
			h[http.CanonicalHeaderKey(name)] = nil
		} else {
			h.Set(name, value)
		}
	}
	if rule := x.route.entry.Gateway; rule != nil {
		appendHeaders(h, rule.AddToResponse)
	}
	x.keepPrivate(h)
	// A Vary header that the route sets must not replace the values that the ingress has added, or caches would serve wrong responses.
	if x.route.CORS != nil {
		vary(h, "Origin")
	}
	if x.route.Compress && h["Content-Encoding"] != nil {
		vary(h, "Accept-Encoding")
	}
}

func (x *exchange) Write(data []byte) (int, error) {
	if err := x.checkStillLoggedIn(); err != nil {
		return 0, err
	}
	n, err := x.ResponseWriter.Write(data)
	x.sent += int64(n)
	return n, err
}

// refuse answers with the error page, and returns false. The page names no instance and no job.
func (x *exchange) refuse(status int, format string, args ...any) bool {
	if x.status != 0 {
		return false
	}
	h := x.Header()
	h.Set("Content-Type", "text/plain; charset=utf-8")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
	x.WriteHeader(status)
	fmt.Fprintf(x, "%d %s\n\n%s\n", status, http.StatusText(status), fmt.Sprintf(format, args...))
	return false
}

func (x *exchange) redirect(status int, location string) {
	x.Header().Set("Location", location)
	x.WriteHeader(status)
}

// count attributes the request to a route's metrics.
func (x *exchange) count(m *meter) {
	if x.meter == nil {
		x.meter = m
		m.begin()
	}
}

func (x *exchange) finish() {
	x.releaseShares()
	x.leaveQueue()
	if x.admitted {
		x.meter.addBusy(-1)
	}
	x.choice.release()
	var received int64
	if x.body != nil {
		received = x.body.end()
	}
	took := time.Since(x.began)
	x.status = cmp.Or(x.status, http.StatusInternalServerError)
	x.count(&x.proxy.unrouted)
	x.meter.end(x.status, took, received, x.sent)
	if x.table.AccessLog {
		x.logAccess(took, received)
	}
}

// logAccess writes the access log entry. It omits the query, path parameters and the referrer, which often hold tokens.
func (x *exchange) logAccess(took time.Duration, received int64) {
	const maxText = 1024
	short := func(text string) string { return text[:min(len(text), maxText)] }
	r := x.request
	path, _, _ := strings.Cut(escapedPath(r.URL), ";")
	line := slog.NewRecord(x.began.UTC(), slog.LevelInfo, "", 0)
	line.AddAttrs(
		slog.String("client", x.client.String()), slog.String("method", short(r.Method)), slog.String("scheme", x.scheme),
		slog.String("host", short(x.host)), slog.String("path", short(path)), slog.String("protocol", r.Proto),
		slog.Int("status", x.status), slog.Float64("seconds", took.Seconds()), slog.Int64("received", received), slog.Int64("sent", x.sent),
		slog.String("namespace", x.meter.Namespace), slog.String("job", x.meter.Job), slog.String("instance", x.instance),
		slog.String("user_agent", short(r.UserAgent())),
	)
	_ = x.proxy.access.Handle(r.Context(), line) // the writer reports its own failures
}
