package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptrace"
	"net/url"
)

// maxHTTP2Sends leaves room for a request that meets several connections which their server is closing in an orderly way.
const maxHTTP2Sends = 4

var errDropped = errors.New("the instance dropped the request")

// sends bounds how often http.Transport sends one request by itself. It would try every idle HTTP/1 connection, even for a POST that
// has an Idempotency-Key, and repeat without end a request that an HTTP/2 server resets as malformed.
type sends struct {
	transport         *http.Transport
	repeatable, http2 bool
	count             int
	silence           silenceWatch
	trace             httptrace.ClientTrace
}

type sendsKey struct{}

// attach returns the context for the request.
func (s *sends) attach(ctx context.Context) context.Context {
	s.trace.GotConn = s.gotConn
	return context.WithValue(httptrace.WithClientTrace(ctx, &s.trace), sendsKey{}, s)
}

func (s *sends) gotConn(got httptrace.GotConnInfo) {
	s.count++
	if conn, ok := got.Conn.(*tls.Conn); ok && !s.http2 {
		s.http2 = conn.ConnectionState().NegotiatedProtocol == "h2"
	}
	s.silence.use(got.Conn)
}

// limitSends is a Transport's Proxy function, which is its only hook that can refuse an attempt. It never chooses a proxy.
func limitSends(r *http.Request) (*url.URL, error) {
	s := r.Context().Value(sendsKey{}).(*sends)
	switch {
	case s.count == 0, s.http2 && s.count < maxHTTP2Sends:
		return nil, nil
	case s.count == 1 && s.repeatable:
		s.transport.CloseIdleConnections() // they may be as dead as the one that failed
		return nil, nil
	}
	return nil, errDropped
}
