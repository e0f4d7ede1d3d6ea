package proxy

import (
	"errors"
	"io"
	"net/http"
	"net/http/httputil"
)

// errAllowed signals that the authentication server has allowed the request, so ReverseProxy must not pass its response on.
var errAllowed = errors.New("the request may pass")

// maxAuthBody is how much of an authentication server's response is drained, so that the connection can be reused.
const maxAuthBody = 16 << 10

// authTransport asks a route's authentication servers.
type authTransport struct{ *exchange }

func (t authTransport) RoundTrip(out *http.Request) (*http.Response, error) {
	return t.ask(&t.route.authServers, out, nil)
}

// askAuthServer sends the request's headers to the route's authentication server. If that server does not approve the request,
// its response is passed on to the client.
func (x *exchange) askAuthServer() bool {
	if x.route.ForwardAuth == nil {
		return true
	}
	x.wish = wish{}
	if x.choice = x.route.authServers.choose(&x.wish, x.began); x.choice.member == nil {
		return x.refuse(http.StatusServiceUnavailable, "The authentication service has no instance that is ready on the port in its URL.")
	}
	defer x.choice.release()
	allowed := false
	reverse := httputil.ReverseProxy{
		Rewrite: x.describeToAuthServer, Transport: authTransport{x}, BufferPool: &buffers, ErrorLog: x.proxy.errors,
		ModifyResponse: func(response *http.Response) error {
			if response.StatusCode == http.StatusSwitchingProtocols {
				return errors.New("it switched protocols")
			}
			if response.StatusCode/100 != 2 {
				return nil
			}
			x.authHeaders = response.Header
			if response.ContentLength > 0 && response.ContentLength <= maxAuthBody {
				_, _ = io.Copy(io.Discard, response.Body) // on failure the connection is closed
			}
			return errAllowed
		},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, err error) {
			if allowed = errors.Is(err, errAllowed); !allowed {
				x.fail("authentication service", err)
			}
		},
	}
	withoutBody := *x.request // ReverseProxy closes the body, which the application has yet to get
	withoutBody.Body, withoutBody.ContentLength = nil, 0
	reverse.ServeHTTP(x, &withoutBody)
	return allowed
}

// describeToAuthServer builds the request to an authentication server, with the headers that Traefik and nginx would send.
func (x *exchange) describeToAuthServer(p *httputil.ProxyRequest) {
	out := p.Out
	*out.URL = *x.route.authURL
	out.Host = out.URL.Host
	out.Method = http.MethodGet
	out.TransferEncoding = nil
	out.Trailer = nil
	for _, name := range []string{"Connection", "Upgrade", "Expect", "Content-Length"} {
		delete(out.Header, name)
	}
	for _, name := range x.route.ForwardAuth.CopyHeaders {
		if !sameHeader(name, "Authorization") && !sameHeader(name, "Cookie") { // keep these, because the server needs the client's credentials
			replaceHeader(out.Header, name)
		}
	}
	x.setForwarded(out.Header)
	x.markPass(out.Header)
	// Send the values that were used for routing, not those that an upstream proxy claims.
	host := x.host
	if x.hostPort != "" {
		host += ":" + x.hostPort
	}
	uri := x.withQuery(x.match.Path)
	replaceHeader(out.Header, forwardedHost, host)
	replaceHeader(out.Header, "X-Forwarded-Method", p.In.Method)
	replaceHeader(out.Header, "X-Forwarded-Uri", uri)
	replaceHeader(out.Header, "X-Original-Method", p.In.Method)
	replaceHeader(out.Header, "X-Original-Url", x.scheme+"://"+host+uri)
}
