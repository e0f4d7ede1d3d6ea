package rpc

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/steppe-project/steppe/agent/rpc/lane"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/model"
)

// laneMethod opens a lane: one stream per connection, shared by small calls to the leader. A gRPC stream per call
// would cost more than handling the call. The first such call opens the lane in the background. Until it is open,
// or if the peer does not support lanes, each call uses its own stream.
var laneMethod = StreamMethod[lane.Frame, lane.Frame]{Name: "Agent.Lane", Inside: true, Needs: Public}

// lanes holds a connection's lane (the stream that small calls share) and the state of the attempts to open it.
type lanes struct {
	mu      sync.Mutex
	open    *lane.Caller
	opening bool
	not     time.Time // after a failure, do not reopen the shared stream before this time
}

// suits reports whether a call may use the lane (the stream that small calls share). It must be a call that the
// leader answers, and need no headers.
func suits(ctx context.Context, spec Spec) bool {
	if spec.Forward != Leader {
		return false
	}
	md, ok := metadata.FromOutgoingContext(ctx)
	return !ok || len(md) == 0
}

// byLane makes a call over the lane (the stream that small calls share). It returns lane.ErrNone if the call needs a
// stream of its own.
func (c *conn) byLane(ctx context.Context, spec Spec, hopped bool, req, resp any) error {
	if !suits(ctx, spec) || !selfContained(ctx, req) {
		return lane.ErrNone
	}
	l := c.lane()
	if l == nil {
		return lane.ErrNone
	}
	data, err := payload(req)
	if err != nil {
		return err
	}
	if data == nil {
		return lane.ErrNone
	}
	kind := lane.Request
	if hopped {
		kind = lane.Hopped
	}
	answer, err := l.Call(ctx, kind, spec.Name, data)
	switch {
	case errors.Is(err, lane.ErrNone):
		return err
	case errors.Is(err, io.EOF):
		return model.Errorf(model.CodeUnavailable, "%s: the other side closed it", errtext.ConnectionFailed)
	case err != nil && ctx.Err() != nil:
		return fromStatus(ctx, err, nil)
	case err != nil:
		return err
	case answer.Kind == lane.Failed:
		return failure(ctx, answer)
	}
	return codec{}.Unmarshal(mem.BufferSlice{mem.SliceBuffer(answer.Data)}, resp)
}

// payload is the encoded form of a Message or frame, nil when it is too large.
func payload(req any) ([]byte, error) {
	if f, ok := req.(*frame); ok {
		if len(f.bytes()) > laneCallBytes {
			return nil, nil
		}
		return f.bytes(), nil
	}
	if s, ok := req.(sizer); ok && s.Msgsize() > laneCallBytes {
		return nil, nil
	}
	b, err := appendMessage(nil, req)
	if len(b) > laneCallBytes {
		return nil, nil
	}
	return b, err
}

// lane returns the stream that the connection's small calls share. If there is none, it returns nil and starts opening one.
func (c *conn) lane() *lane.Caller {
	c.lanes.mu.Lock()
	defer c.lanes.mu.Unlock()
	if c.lanes.open == nil && !c.lanes.opening && !time.Now().Before(c.lanes.not) {
		c.lanes.opening = true
		go c.runLane() // ends with the connection
	}
	return c.lanes.open
}

// runLane opens the stream that small calls share, and runs it until it ends.
func (c *conn) runLane() {
	l, err := c.openLane()
	c.lanes.mu.Lock()
	c.lanes.open, c.lanes.opening = l, false
	if err != nil {
		c.lanes.not = time.Now().Add(laneAgain)
	}
	c.lanes.mu.Unlock()
	if err != nil {
		return
	}
	_ = l.Run(func() { // the pending calls have received the error
		c.lanes.mu.Lock()
		defer c.lanes.mu.Unlock()
		if c.lanes.open == l {
			c.lanes.open = nil
		}
	})
}

// openLane starts the stream that small calls share, and waits for the peer to confirm that it is open.
func (c *conn) openLane() (*lane.Caller, error) {
	w, err := c.open(context.Background(), methodPrefix+laneMethod.Name)
	if err != nil {
		return nil, err
	}
	late := time.AfterFunc(readyTimeout, w.cancel)
	st := laneStream{&Stream[lane.Frame, lane.Frame]{wire: w}, w}
	_, err = st.Recv()
	if !late.Stop() && err == nil {
		err = context.DeadlineExceeded
	}
	if err != nil {
		st.Close()
		return nil, err
	}
	return lane.NewCaller(st, clientIdle), nil
}

// laneStream is the client side of the stream that small calls share.
type laneStream struct {
	*Stream[lane.Frame, lane.Frame]
	wire *clientWire
}

// Done implements lane.CallerStream.
func (s laneStream) Done() <-chan struct{} { return s.wire.st.Context().Done() }

// serveLane answers the calls that arrive on a lane, a stream that many small calls share.
func (s *Server) serveLane(ctx context.Context, st *Stream[lane.Frame, lane.Frame]) error {
	l := lane.Answerer{Stream: st, Ending: s.ending, Answer: s.answerCall, Go: func(f func()) {
		s.running.add() // Recv may block past the handler's return, so Run must wait for it
		go func() {
			defer s.running.done()
			f()
		}()
	}}
	return l.Serve(ctx)
}

// answerCall answers one call that arrived on a shared stream (see package lane).
func (s *Server) answerCall(ctx context.Context, c lane.Call) lane.Call {
	s.Requests.Add(1)
	data, err := s.callOf(ctx, c)
	if err == nil && len(data) > MaxMessageBytes-lane.FrameBytes {
		err = model.Errorf(model.CodeInvalid, "%s: the answer of %d bytes is too large", c.Name, len(data))
	}
	if err == nil {
		return lane.Call{Kind: lane.Answered, Data: data}
	}
	s.Failures.Add(1)
	trailer, err := toStatus(err)
	st := status.Convert(err)
	out := lane.Call{Kind: lane.Failed, Number: int64(st.Code()), Data: []byte(st.Message())}
	if v := trailer.Get(codeKey); len(v) > 0 {
		out.Name = v[0]
	}
	return out
}

// failure converts an answer of kind lane.Failed to an error.
func failure(ctx context.Context, c lane.Call) error {
	var trailer metadata.MD
	if c.Name != "" {
		trailer = metadata.Pairs(codeKey, c.Name)
	}
	return fromStatus(ctx, status.Error(codes.Code(c.Number), string(c.Data)), trailer)
}

// callOf runs the handler of a call, here or at the leader.
func (s *Server) callOf(ctx context.Context, c lane.Call) (data []byte, err error) {
	defer s.contain(c.Name, &err)
	if c.Kind != lane.Request && c.Kind != lane.Hopped {
		return nil, protocolErrorf("call of kind %d", c.Kind)
	}
	h, err := s.lookup(c.Name)
	if err != nil {
		return nil, err
	}
	if h.unary == nil {
		return nil, protocolErrorf("%s is a stream", c.Name)
	}
	out, err := s.dispatchCall(ctx, h, &frame{buf: mem.SliceBuffer(c.Data)}, c.Kind == lane.Hopped)
	if err != nil {
		return nil, err
	}
	if f, ok := out.(*frame); ok {
		defer f.free()
		return append([]byte(nil), f.bytes()...), nil
	}
	return appendMessage(nil, out)
}
