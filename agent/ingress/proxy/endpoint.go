package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/model"
)

const (
	// connectTimeout limits connecting to an instance. It leaves time to retransmit one lost packet.
	connectTimeout   = 2500 * time.Millisecond
	handshakeTimeout = 10 * time.Second
	// avoidTime is how long an instance is avoided after a connection to it has failed.
	avoidTime = 5 * time.Second

	// unsafeIdleTime is the idle timeout of connections for requests that cannot be retried. Servers close idle connections
	// after a second or more, often without notice, and a request that races with the close is lost.
	unsafeIdleTime = 500 * time.Millisecond

	maxIdleConns           = 1024
	instanceIdleTime       = time.Minute
	maxResponseHeaderBytes = 256 << 10
)

var (
	// errConnect means that connecting failed, so the instance received no part of the request.
	errConnect = errors.New("cannot connect")
	// errNoAnswer means that the instance gave no valid response, and that the request is safe to retry.
	errNoAnswer = errors.New("no answer")
	errTimeout  = errors.New("no answer within the route's timeout")
	errForeign  = errors.New("the address is in the cluster, and does not belong to the route's namespace")
	// errSilent means that the instance's machine has stopped acknowledging TCP packets, and that the request is safe to retry.
	errSilent = errors.New("the machine does not respond")
)

// RegistrySocket is where the agent answers the requests for the cluster's registry, relative to the proxy's working directory.
const RegistrySocket = "registry.sock"

// target says where and how to connect.
type target struct {
	address, protocol string
	// unix is set if address is the path of a socket.
	unix bool
	// serverName is the name that the instance's certificate must have. If it is empty, any certificate is accepted.
	serverName string
	// author is the namespace of the job that sets the address explicitly, or "" if the address is from the catalogue.
	author string
}

// endpoint holds the connections to a target, for all routes.
type endpoint struct {
	target
	table    *atomic.Pointer[table]
	failedAt atomic.Pointer[time.Time]

	mu sync.Mutex
	// transports are made on first use.
	transports map[purpose]*http.Transport
}

// purpose is the kind of request that a transport is for. Upgrade requests, such as websockets, get their own transport because
// they need HTTP/1.
type purpose struct{ upgrade, repeatable bool }

func (e *endpoint) avoid(now time.Time) { e.failedAt.Store(&now) }

func (e *endpoint) unreachable(now time.Time) bool {
	at := e.failedAt.Load()
	return at != nil && now.Sub(*at) < avoidTime
}

// close closes the idle connections, and the others as they become idle.
func (e *endpoint) close() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, t := range e.transports {
		t.CloseIdleConnections()
	}
}

// dial opens a connection, with keep-alive probes that detect a peer that is unresponsive for the given time.
func (e *endpoint) dial(ctx context.Context, silence time.Duration) (net.Conn, error) {
	dialer := net.Dialer{Timeout: connectTimeout}
	if e.author != "" {
		dialer = net.Dialer{Timeout: handshakeTimeout, Control: e.checkResolved}
	}
	dialer.KeepAliveConfig = net.KeepAliveConfig{Enable: true, Idle: silence / 2, Interval: probePause, Count: maxProbes}
	network := "tcp"
	if e.unix {
		network = "unix"
	}
	conn, err := dialer.DialContext(ctx, network, e.address)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errConnect, err)
	}
	e.failedAt.Store(nil)
	if tcp, ok := conn.(*net.TCPConn); ok {
		watchSilence(tcp)
	}
	return conn, nil
}

// checkResolved checks the address to dial, after DNS resolution.
func (e *endpoint) checkResolved(_, address string, _ syscall.RawConn) error {
	parsed, err := netip.ParseAddrPort(address)
	switch {
	case err != nil:
		return err
	case model.NodeLocal(plain(parsed.Addr())):
		return errors.New("the address is private to the node")
	case e.table.Load().Owners.Foreign(e.author, parsed):
		return errForeign
	}
	return nil
}

func (e *endpoint) dialTLS(ctx context.Context, protocols []string) (net.Conn, error) {
	conn, err := e.dial(ctx, maxSilence)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	secure := tls.Client(conn, &tls.Config{ServerName: e.serverName, InsecureSkipVerify: e.serverName == "", NextProtos: protocols})
	if err := secure.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, fmt.Errorf("%w: %w", errConnect, err)
	}
	return secure, nil
}

func (e *endpoint) transport(use purpose) *http.Transport {
	e.mu.Lock()
	defer e.mu.Unlock()
	if t := e.transports[use]; t != nil {
		return t
	}
	protocols := new(http.Protocols)
	offered := []string{"http/1.1"}
	switch {
	case use.upgrade || e.protocol == model.RouteHTTP:
		protocols.SetHTTP1(true)
	case e.protocol == model.RouteH2C:
		protocols.SetUnencryptedHTTP2(true)
	default:
		protocols.SetHTTP1(true)
		protocols.SetHTTP2(true)
		offered = []string{"h2", "http/1.1"}
	}
	if e.transports == nil {
		e.transports = map[purpose]*http.Transport{}
	}
	idleTime := unsafeIdleTime
	if use.repeatable || !protocols.HTTP1() { // HTTP/2 announces a close
		idleTime = instanceIdleTime
	}
	e.transports[use] = &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			if use.repeatable {
				return e.dial(ctx, retrySilence)
			}
			conn, err := e.dial(ctx, maxSilence)
			if err == nil && !use.upgrade && e.protocol == model.RouteHTTP {
				conn = &uploadConn{Conn: conn, closed: make(chan struct{})}
			}
			return conn, err
		},
		DialTLSContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return e.dialTLS(ctx, offered) },
		Protocols:      protocols, Proxy: limitSends, DisableCompression: true, ExpectContinueTimeout: time.Second,
		MaxIdleConnsPerHost: maxIdleConns, IdleConnTimeout: idleTime, MaxResponseHeaderBytes: maxResponseHeaderBytes,
	}
	return e.transports[use]
}

func isSafe(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
}

// roundTrip sends a request and waits for the response's headers. It fails if no progress is made for the duration timeout.
func (e *endpoint) roundTrip(out *http.Request, body *requestBody, timeout time.Duration) (*http.Response, error) {
	use := purpose{upgrade: out.Header["Upgrade"] != nil}
	use.repeatable = isSafe(out.Method) && body == nil && !use.upgrade
	ctx, cancel := context.WithCancelCause(out.Context()) // it ends with the client's request
	var clock *time.Timer
	sent := &sends{transport: e.transport(use), repeatable: use.repeatable, http2: e.protocol == model.RouteH2C && !use.upgrade}
	if use.repeatable && e.protocol == model.RouteHTTP {
		sent.silence.start(timeout, cancel)
		defer sent.silence.stop()
	} else {
		clock = time.AfterFunc(timeout, func() { cancel(errTimeout) })
		defer clock.Stop()
	}
	out = out.WithContext(sent.attach(ctx))
	address := *out.URL // copy the URL, because a Transport that failed may still be reading it
	address.Host = e.address
	address.Scheme = "http"
	if e.protocol == model.RouteHTTPS {
		address.Scheme = "https"
	}
	out.URL = &address
	if body != nil {
		out.Body = body
		body.setClock(clock, timeout)
		defer body.setClock(nil, 0)
	}
	response, err := sent.transport.RoundTrip(out)
	switch {
	case err == nil && response.StatusCode < http.StatusContinue:
		response.Body.Close()
		return nil, fmt.Errorf("the status %d is not valid", response.StatusCode)
	case err == nil:
		return response, nil
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case use.repeatable:
		return nil, fmt.Errorf("%w: %w", errNoAnswer, err)
	}
	return nil, err
}
