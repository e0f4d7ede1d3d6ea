package relay

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// headerTimeout limits the wait for a request's headers, in case the stream delivers only part of them.
const headerTimeout = 10 * time.Second

// Serve is the server side of msg.KubernetesRelay. It passes the HTTP request on the stream to the handler front.
func Serve(ctx context.Context, st *rpc.Stream[msg.RelayData, msg.RelayData], front http.Handler, log *slog.Logger) error {
	first, err := st.Recv()
	switch {
	case err != nil:
		return err
	case len(first.Data) == 0:
		return model.Errorf(model.CodeInvalid, "the first message has no request")
	case front == nil:
		return model.Errorf(model.CodeUnavailable, "this server does not offer the Kubernetes API")
	}
	// Pass on only the credential. The rest of ctx describes the relaying agent, and must not reach the API handler.
	credential := rpc.CredentialOf(ctx)
	base, cancel := context.WithCancel(rpc.WithCredential(context.Background(), credential))
	defer cancel()
	srv := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.RemoteAddr = credential.From
			front.ServeHTTP(w, r)
		}),
		BaseContext:       func(net.Listener) context.Context { return base },
		ReadHeaderTimeout: headerTimeout,
		IdleTimeout:       headerTimeout,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelError), // only a handler's panic gets here
	}
	// Put a pipe in between, because net/http needs deadlines and an RPC stream does not support them.
	near, far := net.Pipe()
	defer near.Close()
	defer context.AfterFunc(ctx, func() { _ = near.Close() })()
	_ = srv.Serve(&listener{conn: far}) // returns at once, while the connection is served in the background
	c := &conn{stream: st, unread: first.Data}
	c.window = &window{ctx: ctx, to: c, credited: make(chan struct{}, 1)}
	go func() { // ends with the stream
		_, _ = io.Copy(near, c)
		_ = near.Close()
	}()
	_, _ = io.Copy(c.window, near) // the caller detects a truncated response from the HTTP framing
	return ctx.Err()
}

// window implements flow control: it blocks a response until the client agent sends more credits.
type window struct {
	ctx      context.Context
	to       io.Writer
	sent     int64
	credits  atomic.Int64
	credited chan struct{}
}

func (w *window) credit() {
	w.credits.Add(1)
	select {
	case w.credited <- struct{}{}:
	default:
	}
}

// Write implements io.Writer.
func (w *window) Write(p []byte) (int, error) {
	for w.credits.Load() > 0 && w.sent >= (w.credits.Load()+windowCredits)*creditBytes {
		select {
		case <-w.credited:
		case <-w.ctx.Done():
			return 0, w.ctx.Err()
		}
	}
	w.sent += int64(len(p))
	return w.to.Write(p)
}

// listener is a net.Listener that yields a single connection.
type listener struct{ conn net.Conn }

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	c := l.conn
	if c == nil {
		return nil, net.ErrClosed
	}
	l.conn = nil
	return c, nil
}

// Close implements net.Listener.
func (*listener) Close() error { return nil }

// Addr implements net.Listener.
func (*listener) Addr() net.Addr { return &net.UnixAddr{Net: "unix", Name: "relay"} }
