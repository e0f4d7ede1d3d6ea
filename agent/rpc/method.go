package rpc

import (
	"context"
	"fmt"
)

// Message is a pointer to a request or a response. It travels as msgpack: through code generated
// by tinylib/msgp if its type has that, and otherwise by reflection, which is slower.
type Message any

// Forward says where a method may be answered.
type Forward uint8

const (
	// Local methods are answered by whoever receives them.
	Local Forward = iota
	// Leader methods are answered by the leader; other servers forward them.
	Leader
	// LeaderOrStale methods are reads: answered by the leader, unless the
	// request is a StaleReader that allows a stale answer.
	LeaderOrStale
)

// StaleReader is implemented by requests of LeaderOrStale methods.
type StaleReader interface {
	// AllowsStale reports whether any server may answer from its own state.
	AllowsStale() bool
}

// Spec describes an RPC method, without its request and response types.
type Spec struct {
	// Name is "Noun.Verb", unique in the process.
	Name string
	// Forward says whether any server or only the leader may answer.
	Forward Forward
	// Idempotent methods may be retried when the first attempt's outcome is unknown. LeaderOrStale methods are
	// always idempotent.
	Idempotent bool
	// Keyed methods deduplicate requests: one with a key (see KeyedRequest) is applied once, however often it is
	// sent.
	Keyed bool
	// Inside methods may be called only by agents of the server's own region.
	Inside bool
	// Needs is the permission that a caller must have.
	Needs Needs
}

// KeyedRequest is implemented by requests of Keyed methods.
type KeyedRequest interface {
	// RequestKey returns the request's unique idempotency key, or "" if it has none.
	RequestKey() string
}

// of returns the spec for one request. A request with an idempotency key counts as Idempotent.
func (s Spec) of(req Message) Spec {
	if k, ok := req.(KeyedRequest); s.Keyed && ok && k.RequestKey() != "" {
		s.Idempotent = true
	}
	return s
}

// retriable reports whether the call may be retried when it is unknown whether the first attempt took effect.
func (s Spec) retriable() bool { return s.Idempotent || s.Forward == LeaderOrStale }

// Method is a call with one request and one response. Its methods take a pointer, or the compiler would make a second
// copy of them for each of the hundreds of calls.
type Method[Req, Resp any] struct {
	Name       string
	Forward    Forward
	Idempotent bool
	Keyed      bool
	Inside     bool
	Needs      Needs
}

// Spec returns the method without its types.
func (m *Method[Req, Resp]) Spec() Spec {
	return Spec(*m)
}

// Call sends req through c and waits for the response. The error, if any, is
// or wraps a *model.Error, or is the context's.
func (m *Method[Req, Resp]) Call(ctx context.Context, c Caller, req *Req) (*Resp, error) {
	out, err := c.Invoke(ctx, m.Spec(), req, newMessage[Resp])
	if err != nil {
		return nil, err
	}
	return out.(*Resp), nil
}

// StreamMethod is a bidirectional stream: In flows from the caller to the
// handler, Out back.
type StreamMethod[In, Out any] struct {
	Name    string
	Forward Forward
	Inside  bool
	Needs   Needs
}

// Spec returns the method without its types.
func (m StreamMethod[In, Out]) Spec() Spec {
	return Spec{Name: m.Name, Forward: m.Forward, Inside: m.Inside, Needs: m.Needs}
}

// Open starts the stream. Cancelling ctx ends it; the caller must cancel ctx or
// call Close when done.
func (m StreamMethod[In, Out]) Open(ctx context.Context, c Caller) (*Stream[In, Out], error) {
	w, err := c.Open(ctx, m.Spec())
	if err != nil {
		return nil, err
	}
	return &Stream[In, Out]{wire: w}, nil
}

// Stream is one end of a typed stream: it sends S and receives R. Send and Recv
// may each be used by one goroutine at a time.
type Stream[S, R any] struct{ wire Wire }

// Send sends m. It blocks while the other side is slow (flow control) and fails
// with io.EOF when the other side ended the stream: Recv then tells why.
func (s *Stream[S, R]) Send(m *S) error { return s.wire.Send(m) }

// Recv waits for the next message; io.EOF is the regular end.
func (s *Stream[S, R]) Recv() (*R, error) {
	m, err := s.wire.Recv(newMessage[R])
	if err != nil {
		return nil, err
	}
	return m.(*R), nil
}

// CloseSend tells the other side that no more messages follow; Recv keeps working. On a handler's end it does nothing, because
// a handler ends its stream by returning.
func (s *Stream[S, R]) CloseSend() error { return s.wire.CloseSend() }

// Close ends the stream in both directions and frees it. On a handler's end it
// does nothing.
func (s *Stream[S, R]) Close() { s.wire.Close() }

// Caller calls RPC handlers, either in this process or on another agent.
type Caller interface {
	// Invoke calls a method. resp makes an empty response to decode into.
	Invoke(ctx context.Context, spec Spec, req Message, resp func() Message) (Message, error)
	// Open starts a stream.
	Open(ctx context.Context, spec Spec) (Wire, error)
}

// Wire is an untyped stream end.
type Wire interface {
	Send(Message) error
	Recv(empty func() Message) (Message, error)
	CloseSend() error
	Close()
}

// newMessage makes an empty T as Message.
func newMessage[T any]() Message { return new(T) }

// Handle registers h for m, and must be called before serving. It panics if the name is taken, which is a
// programming error.
func Handle[Req, Resp any](srv *Server, m Method[Req, Resp], h func(context.Context, *Req) (*Resp, error)) {
	srv.register(m.Spec(), &handler{
		spec:   m.Spec(),
		newReq: newMessage[Req],
		unary: func(ctx context.Context, req Message) (Message, error) {
			out, err := h(ctx, req.(*Req))
			if err != nil {
				return nil, err
			}
			if out == nil {
				return nil, fmt.Errorf("%s: handler returned neither response nor error", m.Name)
			}
			return out, nil
		},
	})
}

// HandleStream registers h for m. The stream ends when h returns; its error
// reaches the caller's Recv. Panics when the name is taken.
func HandleStream[In, Out any](srv *Server, m StreamMethod[In, Out], h func(context.Context, *Stream[Out, In]) error) {
	srv.register(m.Spec(), &handler{
		spec:   m.Spec(),
		newReq: newMessage[In],
		stream: func(ctx context.Context, w Wire) error { return h(ctx, &Stream[Out, In]{wire: w}) },
	})
}
