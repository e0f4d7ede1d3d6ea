package kubeapi

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/gorilla/websocket"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// socketWriter makes a WebSocket the body of a watch. Each write is one event, and so one message.
type socketWriter struct {
	conn   *websocket.Conn
	header http.Header
}

// Header implements http.ResponseWriter. The headers were sent with the upgrade.
func (s *socketWriter) Header() http.Header { return s.header }

// WriteHeader implements http.ResponseWriter.
func (s *socketWriter) WriteHeader(int) {}

// Write implements http.ResponseWriter.
func (s *socketWriter) Write(event []byte) (int, error) {
	return len(event), s.conn.WriteMessage(websocket.TextMessage, event)
}

// Flush implements http.Flusher.
func (s *socketWriter) Flush() {}

// SetWriteDeadline is for http.ResponseController.
func (s *socketWriter) SetWriteDeadline(at time.Time) error { return s.conn.SetWriteDeadline(at) }

// overSocket upgrades the request, and runs serve with a context that ends when the client has gone. Java's clients watch so.
func (q *request) overSocket(serve func(open context.Context)) error {
	release, ok := q.turns.sockets.TryAcquire(q.party)
	if !ok {
		return apierrors.NewTooManyRequests("too many watches over WebSocket are open: close some", 1)
	}
	defer release()
	var refusal error
	upgrader := websocket.Upgrader{
		// Events are not encoded, and a token that travels as a protocol of that name must not be sent back.
		Subprotocols: slices.DeleteFunc(websocket.Subprotocols(q.r), func(p string) bool { return strings.HasPrefix(p, "base64") }),
		CheckOrigin:  func(*http.Request) bool { return true }, // the agent that received the request has checked its origin
		Error: func(_ http.ResponseWriter, _ *http.Request, _ int, err error) {
			refusal = apierrors.NewBadRequest("no WebSocket: " + err.Error())
		},
	}
	conn, err := upgrader.Upgrade(q.w, q.r, nil)
	if err != nil {
		return refusal
	}
	defer conn.Close()
	open, closed := context.WithCancel(q.ctx)
	defer closed()
	go func() { // reading answers pings, and ends with the connection
		defer closed()
		for err := error(nil); err == nil; {
			_, _, err = conn.NextReader()
		}
	}()
	q.w = &socketWriter{conn: conn, header: http.Header{}}
	serve(open)
	_ = conn.WriteControl(websocket.CloseMessage, websocket.FormatCloseMessage(websocket.CloseNormalClosure, ""), time.Now().Add(time.Second))
	return nil
}
