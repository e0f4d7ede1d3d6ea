// Package relay passes requests for the Kubernetes API from a client agent to a server.
//
// Each request has its own RPC stream, which carries raw HTTP/1.1, so watches and upgraded connections need no special
// treatment. The server authorizes a request only by the user's credential on the stream, never by the client agent's identity.
package relay

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httputil"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/kubestatus"
)

// The transport buffers megabytes for each stream, which many slow watches would fill. So GET requests use credit-based flow
// control. The client agent sends an empty message as a credit at the start, and after every creditBytes that it has passed on.
// Once the server has seen a credit, it stays at most windowCredits ahead.
const (
	creditBytes   = 64 << 10
	windowCredits = 8
)

// New returns a handler that relays requests to a server. A request's context must have the caller's rpc.Credential, and its
// body must be of a bounded size.
func New(servers rpc.Caller, log *slog.Logger) http.Handler {
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.RawQuery = r.In.URL.RawQuery // pass malformed parameters on too, for the server to handle
			r.Out.Header.Del("Expect")             // the body is sent at once, without waiting for 100 Continue
		},
		Transport:    transport{servers},
		ErrorLog:     slog.NewLogLogger(log.Handler(), slog.LevelDebug),
		ErrorHandler: fail,
	}
}

func fail(w http.ResponseWriter, r *http.Request, err error) {
	text := "no server answered: " + err.Error()
	if r.Method != http.MethodGet && !errors.Is(err, rpc.ErrNotSent) {
		text += "; the change may yet be applied"
	}
	kubestatus.Write(w, http.StatusServiceUnavailable, text)
}

type transport struct{ servers rpc.Caller }

// RoundTrip implements http.RoundTripper.
func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	var request bytes.Buffer
	if err := r.Write(&request); err != nil {
		return nil, err
	}
	st, err := msg.KubernetesRelay.Open(r.Context(), t.servers)
	if err != nil {
		return nil, err
	}
	_ = st.Send(&msg.RelayData{Data: request.Bytes()}) // if the stream has ended, Recv tells why
	c := &conn{stream: st, grants: r.Method == http.MethodGet && r.Header.Get("Upgrade") == ""}
	c.passed(creditBytes)
	in := bufio.NewReader(c)
	var resp *http.Response
	if _, err = in.Peek(1); err == nil { // peek first: ReadResponse would hide some of the stream's errors
		resp, err = http.ReadResponse(in, r)
	}
	if err != nil {
		st.Close()
		return nil, err
	}
	if resp.StatusCode == http.StatusSwitchingProtocols {
		resp.Body = body{in, c}
	} else {
		resp.Body = body{resp.Body, c}
	}
	return resp, nil
}

// body is an answer's body. After an upgrade it is written to as well.
type body struct {
	io.Reader
	io.WriteCloser
}

// conn adapts either end of an RPC stream to a byte stream.
type conn struct {
	stream *rpc.Stream[msg.RelayData, msg.RelayData]
	unread []byte
	// Flow control: grants is set on the receiving side, which sends credits for the bytes it has consumed. window is set on
	// the sending side, which waits for them.
	grants     bool
	uncredited int
	window     *window
}

// passed sends flow control credits for bytes that have left this agent's buffers, so that the peer may send more.
func (c *conn) passed(bytes int) {
	for c.uncredited += bytes; c.grants && c.uncredited >= creditBytes; c.uncredited -= creditBytes {
		_ = c.stream.Send(&msg.RelayData{}) // if the stream has ended, Recv tells why
	}
}

// Read implements io.Reader.
func (c *conn) Read(p []byte) (int, error) {
	for len(c.unread) == 0 {
		m, err := c.stream.Recv()
		if err != nil {
			return 0, err
		}
		if len(m.Data) == 0 && c.window != nil {
			c.window.credit()
		}
		c.unread = m.Data
		c.passed(len(m.Data))
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// Write implements io.Writer. It copies the data, because an in-process stream would pass the caller's buffer on to the receiver.
func (c *conn) Write(p []byte) (int, error) {
	if err := c.stream.Send(&msg.RelayData{Data: bytes.Clone(p)}); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Close implements io.Closer.
func (c *conn) Close() error {
	c.stream.Close()
	return nil
}
