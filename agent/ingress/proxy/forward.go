package proxy

import (
	"cmp"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/ingress/pass"
	"github.com/steppe-project/steppe/model"
)

// copyBuffers are the buffers through which bodies pass.
type copyBuffers struct{ pool sync.Pool }

const copyBufferBytes = 32 << 10

var buffers copyBuffers

func (b *copyBuffers) Get() []byte {
	if buffer, ok := b.pool.Get().(*[copyBufferBytes]byte); ok {
		return buffer[:]
	}
	return make([]byte, copyBufferBytes)
}

func (b *copyBuffers) Put(buffer []byte) { b.pool.Put((*[copyBufferBytes]byte)(buffer)) }

// forward passes the request to the chosen instance.
func (x *exchange) forward() {
	if x.body != nil {
		x.body.limit = x.route.MaxBodyBytes
		x.body.patience = max(x.body.patience, x.route.Timeout)
		// Let an instance respond while it is still reading the request body. HTTP/2 always allows that.
		_ = http.NewResponseController(x.ResponseWriter).EnableFullDuplex()
	}
	reverse := httputil.ReverseProxy{
		Rewrite: x.rewrite, Transport: x, BufferPool: &buffers, ErrorLog: x.proxy.errors,
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, err error) { x.fail("application", err) },
	}
	reverse.ModifyResponse = func(response *http.Response) error {
		if x.route.Compress {
			x.compress(response)
		}
		if response.ContentLength != 0 {
			reverse.FlushInterval = flushDelay
		}
		return nil
	}
	if x.visitor != nil && isLasting(x.request) {
		ctx, stop := x.whileTeammate()
		defer stop()
		reverse.ServeHTTP(x, x.request.WithContext(ctx))
		return
	}
	reverse.ServeHTTP(x, x.request)
}

// flushDelay is the longest that part of a response body stays buffered. By itself, ReverseProxy flushes immediately only if
// the body's length is unknown.
const flushDelay = 100 * time.Millisecond

func (x *exchange) rewrite(p *httputil.ProxyRequest) {
	r, out := x.route, p.Out
	x.setForwarded(out.Header)
	path := x.match.Path
	rule := r.entry.Gateway
	if rule != nil && rule.WholePath {
		path = escapePath(r.Rewrite)
	} else if r.StripPrefix {
		path = cmp.Or(x.match.Rest, "/")
		if prefix := strings.TrimSuffix(r.Path, "/"); prefix != "" {
			out.Header.Set(forwardedPrefix, joinPath(p.In.Header.Get(forwardedPrefix), escapePath(prefix)))
		}
	} else if r.Rewrite != "" {
		path = joinPath(escapePath(r.Rewrite), x.match.Rest)
	}
	decoded, _ := url.PathUnescape(path) // net/http has checked the encoding
	// Pass the query on unchanged. ReverseProxy would drop parameters that Go cannot parse, which is unnecessary because no
	// access rule depends on the query.
	*out.URL = url.URL{Path: decoded, RawPath: path, RawQuery: p.In.URL.RawQuery, ForceQuery: p.In.URL.ForceQuery}
	if r.ForwardAuth != nil {
		for _, name := range r.ForwardAuth.CopyHeaders {
			replaceHeader(out.Header, name, x.authHeaders.Values(name)...)
		}
	}
	for name, value := range r.RequestHeaders {
		switch {
		case strings.EqualFold(name, "Host"):
			out.Host = value
		case value == "":
			replaceHeader(out.Header, name)
		default:
			replaceHeader(out.Header, name, value)
		}
	}
	if rule != nil {
		appendHeaders(out.Header, rule.AddToRequest)
	}
	if x.visitor != nil {
		out.Header[pass.Header] = x.visitor.header
	}
	if r.entry.LeadsToAgent() && x.token != "" {
		out.Header.Set(pass.TokenHeader, x.token)
	}
	if r.entry.IsLoginPage() && x.ownCookies != nil {
		out.Header.Set("Cookie", strings.Join(x.ownCookies, "; "))
	}
	x.markPass(out.Header)
	if out.Body != nil {
		out.Trailer = p.In.Trailer // share the map, because trailers arrive later and a copy would stay empty
	}
}

// RoundTrip sends the request to the route's instances.
func (x *exchange) RoundTrip(out *http.Request) (*http.Response, error) {
	response, err := x.ask(&x.route.instances, out, x.body)
	x.leaveQueue()
	if err != nil {
		return nil, err
	}
	if r := x.route; r.StickyCookie != "" && x.choice.cookie != x.wish.cookie {
		cookie := http.Cookie{
			Name: r.StickyCookie, Value: x.choice.cookie, Path: escapePath(cmp.Or(strings.TrimSuffix(r.Path, "/"), "/")),
			HttpOnly: true, Secure: x.scheme == "https", SameSite: http.SameSiteLaxMode,
		}
		response.Header.Add("Set-Cookie", cookie.String())
	}
	if response.StatusCode == http.StatusSwitchingProtocols { // WriteHeader is not called for this status
		x.setResponseHeaders(response.Header)
	}
	return response, nil
}

// ask sends a request to the chosen instance, and retries on the balancer's other instances as long as that is safe.
func (x *exchange) ask(b *balancer, out *http.Request, body *requestBody) (*http.Response, error) {
	timeout := cmp.Or(x.route.Timeout, model.DefaultRouteTimeout)
	repeated := false
	var firstFailure time.Time
	for {
		to := x.choice.to
		x.instance = to.address
		response, err := to.roundTrip(out, body, timeout)
		switch {
		case b != &x.route.instances || out.Context().Err() != nil:
		case err == nil:
			x.noteAnswer(x.choice.id, out, response.StatusCode)
		case errors.Is(err, errTimeout), errors.Is(err, errNoAnswer):
			x.noteAnswer(x.choice.id, out, http.StatusBadGateway)
		}
		if err == nil || out.Context().Err() != nil {
			return response, err
		}
		now := time.Now()
		firstFailure = cmp.Or(firstFailure, now)
		switch {
		case errors.Is(err, errConnect), errors.Is(err, errSilent):
			to.avoid(now)
		case errors.Is(err, errNoAnswer) && !repeated: // retry only once, in case this request crashes instances
			repeated = true
		default:
			return nil, err
		}
		if body != nil && body.touched() || now.Sub(x.began) > timeout {
			return nil, err
		}
		x.wish.tried = append(x.wish.tried, x.choice.member)
		x.choice.release()
		x.choice = b.choose(&x.wish, now)
		if x.choice.member == nil && b == &x.route.instances && x.route.expectsInstance(now) {
			err = x.redial(err)
		} else if x.choice.member == nil && mayRecover(err) && now.Sub(firstFailure) < maxSilence {
			x.wish.tried = nil
			x.choice = b.choose(&x.wish, now)
		}
		if x.choice.member == nil {
			return nil, err
		}
	}
}

// mayRecover reports whether an instance failed by timing out. That may be temporary, as with lost packets or a full accept backlog.
func mayRecover(err error) bool {
	cause, ok := errors.AsType[net.Error](err)
	return errors.Is(err, errSilent) || errors.Is(err, errConnect) && ok && cause.Timeout()
}

// fail answers a request that got no response. who is the server that was asked.
func (x *exchange) fail(who string, err error) {
	var bodyErr error
	if x.body != nil {
		bodyErr = x.body.failure()
	}
	switch {
	case errors.Is(bodyErr, errBodyTooLarge):
		x.refuseBody()
	case errors.Is(bodyErr, os.ErrDeadlineExceeded):
		x.refuse(http.StatusRequestTimeout, "The request's body stopped coming.")
	case x.request.Context().Err() != nil || errors.Is(err, errClientGone):
		x.refuse(statusClientGone, "The client closed the connection.")
	case bodyErr != nil:
		x.refuse(http.StatusBadRequest, "The request's body is broken or incomplete.")
	case errors.Is(err, errQueueFull) || errors.Is(err, errNotStarted):
		x.refuseHeld(err)
	default:
		x.blame(who, err)
	}
}

func (x *exchange) blame(who string, err error) {
	e := x.route.entry
	x.proxy.lines.Log(x.proxy.log, slog.LevelWarn, x.instance, "the "+who+" did not answer",
		"namespace", e.Namespace, "job", e.JobID, "host", e.Host, "instance", x.instance, "error", err)
	switch {
	case errors.Is(err, errForeign):
		x.refuse(http.StatusBadGateway, "The address of the %s belongs to another namespace, where a route cannot lead.", who)
	case errors.Is(err, errSilent):
		x.refuse(http.StatusBadGateway, "The machine of the %s has stopped responding.", who)
	case errors.Is(err, errConnect):
		x.refuse(http.StatusBadGateway, "No connection to the %s could be made. It may be listening on another port, or speak another protocol.", who)
	case errors.Is(err, errTimeout):
		x.refuse(http.StatusGatewayTimeout, "The %s did not answer within %v.", who, cmp.Or(x.route.Timeout, model.DefaultRouteTimeout))
	default:
		x.refuse(http.StatusBadGateway, "The %s closed the connection, its machine is gone, or its answer was not valid HTTP.", who)
	}
}
