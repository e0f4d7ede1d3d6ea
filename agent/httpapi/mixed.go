package httpapi

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"sync/atomic"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
)

// OwnTLS returns the TLS configuration with the agent's certificate from the cluster's own authority, or nil while
// it has none. If required is true, plain HTTP is allowed only from loopback.
type OwnTLS func() (conf *tls.Config, required bool)

// mixedListener serves TLS and plain http on one port.
type mixedListener struct {
	net.Listener
	own OwnTLS
}

// Accept implements net.Listener.
func (l mixedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if conf, _ := l.own(); err == nil && conf != nil {
		return &mixedConn{Conn: c, conf: conf}, nil
	}
	return c, err
}

// mixedConn detects TLS from the first byte. It does so in the first Read, when the server's timeouts and
// connection limits already apply.
type mixedConn struct {
	net.Conn
	conf *tls.Config // nil once TLS or plain HTTP has been chosen
	tls  atomic.Pointer[tls.Conn]
}

const tlsHandshake = 0x16

// Read implements net.Conn.
func (c *mixedConn) Read(p []byte) (int, error) {
	if t := c.tls.Load(); t != nil {
		return t.Read(p)
	}
	n, err := c.Conn.Read(p)
	conf := c.conf
	if n == 0 || conf == nil {
		return n, err
	}
	c.conf = nil
	if p[0] != tlsHandshake {
		return n, err
	}
	c.tls.Store(tls.Server(replayConn{c.Conn, io.MultiReader(bytes.NewReader(bytes.Clone(p[:n])), c.Conn)}, conf))
	return c.Read(p)
}

func (c *mixedConn) chosen() net.Conn {
	if t := c.tls.Load(); t != nil {
		return t
	}
	return c.Conn
}

// Write implements net.Conn.
func (c *mixedConn) Write(p []byte) (int, error) { return c.chosen().Write(p) }

// Close implements net.Conn.
func (c *mixedConn) Close() error { return c.chosen().Close() }

// CloseWrite half-closes the connection. net/http needs it to deliver an error response when the request body is unread; a full
// close would reset the connection and lose the response.
func (c *mixedConn) CloseWrite() error {
	if half, ok := c.chosen().(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

type replayConn struct {
	net.Conn
	r io.Reader
}

// Read implements net.Conn.
func (c replayConn) Read(p []byte) (int, error) { return c.r.Read(p) }

// guard refuses plain HTTP from other machines, even on connections that were opened before the cluster was secured.
func (own OwnTLS) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := r.Context().Value(connKey{}).(net.Conn)
		if m, ok := c.(*mixedConn); ok && m.tls.Load() != nil {
			r.TLS = new(m.tls.Load().ConnectionState())
		} else if from, ok := c.RemoteAddr().(*net.TCPAddr); ok && !from.IP.IsLoopback() {
			if _, required := own(); required {
				w.Header().Set(api.CodeHeader, string(model.CodeInvalid))
				turnAway(w, r, "this agent speaks plain http to loopback only: use https://"+r.Host+
					", and name cluster-ca.pem of an agent's data directory with -ca-cert or NOMAD_CACERT", http.StatusBadRequest)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}
