package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/gorilla/websocket"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/model"
)

const (
	// maxSocketMessage bounds a message that a client sends.
	maxSocketMessage = 1 << 20
	// maxCloseReason is what a close frame has room for, in bytes.
	maxCloseReason = 123
	// farewell is how long a closing websocket waits for its last messages to reach the client.
	farewell = 2 * time.Second
	// slowReader is how long the last messages may take to reach a client after a normal end. Closing early is
	// harmful: the client's next heartbeat would cause a TCP reset, which discards the output that it has not read
	// yet.
	slowReader = 24 * time.Hour
	// socketBuffer is the websocket's buffer size, large enough to hold a typical output message.
	socketBuffer = 4 << 10
)

// upgrader leaves error responses to the handler, and the origin check to wantsSocket.
var upgrader = websocket.Upgrader{
	ReadBufferSize: socketBuffer, WriteBufferSize: socketBuffer,
	Error:       func(http.ResponseWriter, *http.Request, int, error) {},
	CheckOrigin: func(*http.Request) bool { return true },
}

// socket is a websocket to a client. One goroutine writes, and one reads.
type socket struct {
	conn *websocket.Conn
	// ctx ends when the client disconnects or the agent stops. Its cause is the error, if any.
	ctx    context.Context
	cancel context.CancelCauseFunc
	read   chan struct{} // closed when the reader has ended; nil before it began
	waits  atomic.Bool   // set while the reader is blocked delivering a message
}

// wantsSocket rejects a request that is not a websocket upgrade, or that comes from a web page of another origin,
// which browsers do not block for websockets.
func (q *request) wantsSocket() error {
	if !websocket.IsWebSocketUpgrade(q.r) {
		return bad("this is a websocket: ask with Connection: upgrade and Upgrade: websocket")
	}
	return q.checkOrigin()
}

// socket upgrades the request to a websocket, which the caller must end. ctx is cancelled when the websocket ends.
func (q *request) socket(ctx context.Context, cancel context.CancelCauseFunc) (*socket, error) {
	conn, err := upgrader.Upgrade(q.w, q.r, nil)
	if err != nil {
		return nil, bad("no websocket: %v", err)
	}
	conn.SetReadLimit(maxSocketMessage)
	context.AfterFunc(ctx, func() { // do not let an unresponsive client block the shutdown
		_ = conn.NetConn().SetDeadline(time.Now().Add(lastAnswers))
	})
	return &socket{conn: conn, ctx: ctx, cancel: cancel}, nil
}

// listen passes the client's messages to take until the client disconnects. It keeps reading even when they are no
// longer needed, because closing a connection with unread input loses its last output. An error from take is the
// client's fault, and ends the websocket.
func (k *socket) listen(take func(data []byte) error) {
	k.read = make(chan struct{})
	go k.watch() // ends with ctx
	go func() {
		defer close(k.read)
		defer k.cancel(nil)
		for {
			_, data, err := k.conn.ReadMessage()
			if err != nil {
				return
			}
			k.waits.Store(true)
			if err := take(data); err != nil {
				k.cancel(err)
			}
			k.waits.Store(false)
		}
	}()
}

// end reports err to the client and closes the websocket; nil is a normal close. The full error, which may not fit
// in a close frame, is sent first in a message that only Steppe's client reads.
func (k *socket) end(err error) {
	if k.read == nil {
		k.listen(func([]byte) error { return nil })
	}
	code := websocket.CloseNormalClosure
	reason := ""
	patience := farewell
	if k.ctx.Err() != nil {
		patience = lastAnswers
	} else if err == nil {
		patience = slowReader
	}
	// The write deadlines set below may override the one that is set when ctx ends, so also close the connection
	// shortly after that.
	defer context.AfterFunc(k.ctx, func() { time.AfterFunc(2*lastAnswers, func() { _ = k.conn.Close() }) })()
	if err != nil {
		code = websocket.CloseInternalServerErr
		reason = err.Error()
		if cause := context.Cause(k.ctx); cause != nil && !errors.Is(cause, context.Canceled) {
			reason = cause.Error()
		} else if cause != nil {
			code = websocket.CloseGoingAway
			reason = "the agent that was asked ends"
		}
		_ = k.conn.SetWriteDeadline(time.Now().Add(patience))
		_ = k.conn.WriteJSON(map[string]any{"error": map[string]string{"code": string(model.CodeOf(err)), "message": reason}})
	}
	_ = k.conn.WriteControl(websocket.CloseMessage, websocket.FormatCloseMessage(code, cutReason(reason)), time.Now().Add(patience))
	select {
	case <-k.read:
	case <-time.After(patience):
	}
	k.cancel(nil)
	_ = k.conn.Close()
	<-k.read
}

// cutReason truncates a text to fit in a close frame, at a character boundary.
func cutReason(s string) string {
	if len(s) <= maxCloseReason {
		return s
	}
	const more = "..."
	s = s[:maxCloseReason-len(more)]
	for !utf8.ValidString(s) {
		s = s[:len(s)-1]
	}
	return s + more
}

// ended returns nil for io.EOF, the normal end of a stream, and any other error unchanged.
func ended(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// firstMessage reads the client's first message.
func (k *socket) firstMessage(into any) error {
	_ = k.conn.SetReadDeadline(time.Now().Add(ReadHeaderTimeout))
	_, data, err := k.conn.ReadMessage()
	if err == nil {
		err = json.Unmarshal(data, into)
	}
	_ = k.conn.SetReadDeadline(time.Time{})
	return err
}

// handshake reads the token from the first message, because browsers cannot send it in a header. If it is empty, the
// request's own token counts.
func (k *socket) handshake() (token string, err error) {
	var first struct {
		Version   int    `json:"version"`
		AuthToken string `json:"auth_token"`
	}
	if err := k.firstMessage(&first); err != nil || first.Version != 1 {
		return "", bad(`the first message is not {"version": 1, "auth_token": "..."}`)
	}
	return first.AuthToken, nil
}

// lookEvery is how often watch checks for a closed connection.
const lookEvery = time.Second

// watch cancels the websocket's context if the client disconnects while the command is not reading
// its input. Nothing reads the connection then, so the disconnect would go unnoticed.
func (k *socket) watch() {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for {
		select {
		case <-k.ctx.Done():
			return
		case <-tick.C:
			if k.waits.Load() && hungUp(k.conn.NetConn()) {
				k.cancel(nil)
				return
			}
		}
	}
}

// hungUp tells whether the other side has closed a connection, without reading it.
func hungUp(c net.Conn) bool {
	if t, ok := c.(interface{ NetConn() net.Conn }); ok { // unwrap a TLS connection
		c = t.NetConn()
	}
	s, ok := c.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return true // this side has already closed the connection
	}
	gone := false
	err = raw.Control(func(fd uintptr) {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
		gone = err == nil && n > 0
	})
	return gone || err != nil
}
