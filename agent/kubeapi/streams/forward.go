package streams

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/gorilla/websocket"
	"github.com/moby/spdystream"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
)

const (
	forwardProtocol = "portforward.k8s.io"
	// maxForwarded bounds the connections that one request carries at a time.
	maxForwarded = 1024
)

// forwarder serves one request of portforward. For each connection the client opens a stream for errors, and then
// one for the data.
type forwarder struct {
	q    *request
	ctx  context.Context
	lost func()

	mu sync.Mutex
	// open holds the forwarded connections by the client's request ID. Each channel receives the connection's data stream, and
	// is then set to nil.
	open map[string]chan *spdystream.Stream
}

func (q *request) portForward() error {
	ctx, cancel := context.WithCancel(q.r.Context())
	defer cancel()
	conn, err := q.forwardConn(ctx)
	if conn == nil {
		return err
	}
	f := &forwarder{q: q, ctx: ctx, lost: cancel, open: map[string]chan *spdystream.Stream{}}
	serveSPDY(ctx, cancel, conn, f.accept)
	<-ctx.Done()
	return nil
}

// forwardConn upgrades the request to SPDY, which newer clients wrap in a websocket.
func (q *request) forwardConn(ctx context.Context) (net.Conn, error) {
	if !websocket.IsWebSocketUpgrade(q.r) {
		return q.hijackSPDY(ctx, forwardProtocol)
	}
	socket, err := q.websocket(ctx, spdyName+"+"+forwardProtocol)
	if socket == nil {
		return nil, err
	}
	return &tunnel{Conn: socket.NetConn(), socket: socket}, nil
}

func (f *forwarder) accept(s *spdystream.Stream) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	id, kind := s.Headers().Get("requestID"), s.Headers().Get(typeHeader)
	waiting, known := f.open[id]
	switch {
	case kind == "error" && !known && len(f.open) < maxForwarded:
		waiting = make(chan *spdystream.Stream, 1)
		f.open[id] = waiting
		go f.serve(id, s, waiting)
	case kind == "data" && waiting != nil:
		waiting <- s
		f.open[id] = nil
	default:
		return false
	}
	return true
}

// serve carries one connection.
func (f *forwarder) serve(id string, errs *spdystream.Stream, waiting chan *spdystream.Stream) {
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	go ignore(errs)
	var data *spdystream.Stream
	select {
	case data = <-waiting:
		go heartbeat(ctx, func() error { return errs.WriteData(nil, false) }, f.lost)
		if err := f.connect(ctx, data); err != nil {
			_, _ = fmt.Fprintf(errs, "cannot forward to port %s of pod %s: %v", data.Headers().Get("port"), f.q.pod.Object.Name, err)
		}
	case <-time.After(streamPatience):
	case <-ctx.Done():
	}
	f.mu.Lock()
	delete(f.open, id)
	f.mu.Unlock()
	if len(waiting) > 0 { // the data stream arrived too late
		data = <-waiting
	}
	for _, s := range []*spdystream.Stream{data, errs} {
		if s != nil {
			_ = s.Close() // the client may have closed or reset the stream already
			_ = s.Reset()
		}
	}
}

// connect forwards a stream to the port that it names. It returns an error only if connecting fails, because kubectl reacts to
// any error by dropping all of its other connections.
func (f *forwarder) connect(ctx context.Context, data *spdystream.Stream) error {
	st, err := f.dial(ctx, data.Headers().Get("port"))
	if err != nil {
		go ignore(data)
		return err
	}
	go func() { // ends when data is reset; if st has ended, Recv says so
		readPieces(data, func(piece []byte) { _ = st.Send(&msg.ForwardData{Data: piece}) })
		_ = st.Send(&msg.ForwardData{End: true})
	}()
	for {
		m, err := st.Recv()
		if err != nil || data.IsFinished() || data.WriteData(m.Data, m.End) != nil {
			return nil
		}
	}
}

func (f *forwarder) dial(ctx context.Context, port string) (*rpc.Stream[msg.ForwardData, msg.ForwardData], error) {
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return nil, bad("a port is a number from 1 to 65535")
	}
	st, err := msg.ClientForward.Open(ctx, f.q.servers)
	if err != nil {
		return nil, err
	}
	start := &msg.ForwardStart{QueryOptions: f.q.options(), AllocID: f.q.pod.Alloc.ID, Port: port}
	if err := ended(st.Send(&msg.ForwardData{Start: start})); err != nil {
		return nil, err
	}
	_, err = st.Recv()
	return st, err
}
