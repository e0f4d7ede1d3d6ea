package httpapi

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/gorilla/websocket"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
)

// orSocket lets a streamed response also be read over a websocket. A browser allows only six HTTP/1 connections per host across
// all its windows, and plain streams would use them all up.
func (r Route) orSocket() Route {
	r.socket = true
	r.Doc += " As a websocket, it sends the answer in binary messages; with `ws_handshake`, a first message gives `version` 1 and the `auth_token`."
	return r
}

// streamToSocket runs a stream's handler, and sends what that writes through a websocket.
func (s *Server) streamToSocket(q *request, handler http.HandlerFunc) {
	handshake, err := q.flag("ws_handshake")
	if err == nil {
		err = q.wantsSocket()
	}
	if err != nil {
		q.writeError(err)
		return
	}
	s.sockets.Add(1)
	defer s.sockets.Done()
	ctx, cancel := context.WithCancelCause(q.r.Context())
	defer cancel(nil)
	k, err := q.socket(ctx, cancel)
	if err != nil {
		q.writeError(err)
		return
	}
	inner := q.r.Clone(ctx)
	inner.Header.Del("Upgrade")
	if handshake {
		token, err := k.handshake()
		if err != nil {
			k.end(err)
			return
		}
		if token != "" {
			inner.Header.Set("X-Nomad-Token", token)
		}
	}
	k.listen(func([]byte) error { return nil })
	w := &socketWriter{conn: k.conn, header: http.Header{}}
	// This also runs when the handler aborts a broken stream with a panic, which net/http then recovers from.
	defer func() { k.end(w.refusal()) }()
	handler(w, inner)
}

// socketWriter sends a response's body as binary websocket messages. The body of an error response is buffered instead.
type socketWriter struct {
	conn    *websocket.Conn
	header  http.Header
	failed  bool
	message strings.Builder
}

// Header implements http.ResponseWriter.
func (w *socketWriter) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter.
func (w *socketWriter) WriteHeader(status int) { w.failed = status != http.StatusOK }

// Write implements http.ResponseWriter.
func (w *socketWriter) Write(data []byte) (int, error) {
	if w.failed {
		return w.message.Write(data)
	}
	return len(data), w.conn.WriteMessage(websocket.BinaryMessage, data)
}

// Flush implements http.Flusher. Every message is sent at once.
func (w *socketWriter) Flush() {}

// SetWriteDeadline serves http.ResponseController.
func (w *socketWriter) SetWriteDeadline(t time.Time) error { return w.conn.SetWriteDeadline(t) }

func (w *socketWriter) refusal() error {
	if !w.failed {
		return nil
	}
	return model.Errorf(model.Code(w.header.Get(api.CodeHeader)), "%s", w.message.String())
}
