package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/pires/go-proxyproto"
)

const (
	maxHeaderBytes = 64 << 10
	// maxFrameBytes is the smallest frame size limit that HTTP/2 allows. It is kept small because a frame's buffer is allocated
	// as soon as its length is known.
	maxFrameBytes = 16 << 10
	// clientIdleTime is the idle timeout of client connections. It is longer than that of common load balancers, so that they close first.
	clientIdleTime = 3 * time.Minute
	// lingerTime is how long keep-alive connections stay open after their listener is closed, so that one more request can be
	// answered with "Connection: close". Closing them at once would fail the requests that are on their way.
	lingerTime = time.Second
)

// Port is a listener that the proxy serves.
type Port struct {
	proxy    *Proxy
	listener net.Listener
	number   int
	secure   bool
	server   http.Server
	closing  atomic.Bool
	upgrades sync.WaitGroup
	ignoring *time.Timer // see HeedLater

	// open counts the connections, and fresh those that have not sent a request yet.
	open, fresh atomic.Int64
	lastActive  atomic.Pointer[time.Time] // updated only while the port is closing
}

// Serve answers on a TCP listener until the port is closed.
func (p *Proxy) Serve(l net.Listener, secure bool) *Port {
	port := &Port{proxy: p, listener: l, number: l.Addr().(*net.TCPAddr).Port, secure: secure}
	port.server = http.Server{
		Handler: http.HandlerFunc(port.handle), ConnState: port.track, ConnContext: withConn, ErrorLog: p.errors, Protocols: new(http.Protocols),
		ReadHeaderTimeout: p.clientPatience, IdleTimeout: clientIdleTime, MaxHeaderBytes: maxHeaderBytes,
		DisableGeneralOptionsHandler: true, // net/http's OPTIONS handler would wait indefinitely for a body
		HTTP2:                        &http.HTTP2Config{MaxReadFrameSize: maxFrameBytes, MaxReceiveBufferPerConnection: uploadBufferBytes},
	}
	port.server.Protocols.SetHTTP1(true)
	port.server.Protocols.SetHTTP2(secure)
	port.server.Protocols.SetUnencryptedHTTP2(!secure)
	if secure {
		port.server.TLSConfig = &tls.Config{GetCertificate: p.certificate, NextProtos: []string{"h2", "http/1.1", acmez.ACMETLS1Protocol}}
		p.httpsPort.Store(int32(port.number))
	}
	port.heedAll()
	p.ports.Go(port.run)
	return port
}

// Close closes the listener at once. The port's connections end after their requests.
func (port *Port) Close() {
	port.closing.Store(true)
	port.heedAll()
	port.listener.Close()
}

// Withdraw closes a port that will no longer be served. Use Close for a port that a new proxy process has taken over.
func (port *Port) Withdraw() {
	if port.secure {
		port.proxy.httpsPort.CompareAndSwap(int32(port.number), 0)
	}
	port.Close()
}

func (port *Port) run() {
	var err error
	l := boundedListener{port.listener, port.proxy}
	if port.secure {
		err = port.server.ServeTLS(l, "", "")
	} else {
		err = port.server.Serve(l)
	}
	if !errors.Is(err, net.ErrClosed) {
		port.proxy.log.Error("cannot accept connections", "port", port.number, "error", err)
	}
	closed := time.Now()
	port.lastActive.Store(&closed)
	for port.expectsRequests(closed) {
		time.Sleep(lingerTime / 20)
	}
	_ = port.server.Shutdown(context.Background()) // the only possible error is that the listener is already closed
	port.upgrades.Wait()
}

func (port *Port) expectsRequests(closed time.Time) bool {
	if port.open.Load() == 0 || time.Since(closed) > port.proxy.clientPatience+lingerTime {
		return false
	}
	return port.fresh.Load() > 0 || time.Since(*port.lastActive.Load()) < lingerTime
}

func (port *Port) track(conn net.Conn, state http.ConnState) {
	c := clientOf(conn)
	switch state {
	case http.StateNew:
		port.open.Add(1)
		port.fresh.Add(1)
	case http.StateClosed, http.StateHijacked:
		port.open.Add(-1)
		c.done.Store(true)
	default:
		if port.closing.Load() {
			port.lastActive.Store(new(time.Now()))
		}
	}
	c.active.Store(state == http.StateActive)
	if state != http.StateActive {
		c.releaseHeaders()
	}
	if c.fresh.Swap(state == http.StateNew) {
		port.fresh.Add(-1)
	}
}

// boundedListener counts connections, and lets trusted proxies begin them with the PROXY protocol.
type boundedListener struct {
	net.Listener
	proxy *Proxy
}

func (l boundedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &clientConn{socket: conn.(socket), proxy: l.proxy}
		peer := plain(conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr())
		if l.proxy.table.Load().trusts(peer) {
			c.proxied = proxyproto.NewConn(c, proxyproto.WithPolicy(proxyproto.USE), proxyproto.SetReadHeaderTimeout(l.proxy.clientPatience))
			conn = c.proxied
		} else {
			c.peer = customer(peer)
			conn = c
		}
		if c.enter(&l.proxy.conns, 1) {
			return conn, nil
		}
	}
}
