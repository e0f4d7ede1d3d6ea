package ssh

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/yamux"

	"github.com/steppe-project/steppe/internal/hint"
)

// Program is the hidden command that runs Serve at the far end of a link.
const Program = "__ssh"

const (
	// greeting is the first line of Serve. Its number changes if older command lines would misunderstand it.
	greeting = "steppe-ssh 1\n"
	dialCall = "dial"
	// maxCallBytes bounds a request, and all replies to one.
	maxCallBytes = 16 << 20
)

// ErrTooOld is the error of a program that cannot be the far end of a link.
var ErrTooOld = errors.New("its version of Steppe cannot be used over SSH")

// request is the first line of a stream.
type request struct {
	Call  string
	Input json.RawMessage
}

// reply is a line of progress, or the end of a call. After that of dialCall, the stream carries the connection.
type reply struct {
	Line, Error string          `json:",omitempty"`
	Done        bool            `json:",omitempty"`
	Output      json.RawMessage `json:",omitempty"`
}

func muxConfig() *yamux.Config {
	c := yamux.DefaultConfig()
	c.LogOutput = io.Discard
	c.MaxStreamWindowSize = 2 << 20        // as large as ssh's own, so that distance does not slow uploads further
	c.ConnectionWriteTimeout = time.Minute // a ping waits behind an upload
	return c
}

// duplex joins two pipes.
type duplex struct {
	io.Reader
	io.Writer
	close func()
}

func (d duplex) Close() error {
	d.close()
	return nil
}

// A Link carries any number of calls and connections over one session. It needs no port forwarding, which servers may forbid.
type Link struct{ mux *yamux.Session }

// Link runs Steppe as the session's last program. Closing the session ends the link.
func (s *Session) Link(ctx context.Context, program string) (*Link, error) {
	defer context.AfterFunc(ctx, s.abort)()
	s.send("%s %s 2>/dev/null || echo; exit", hint.Quote(program), Program)
	switch line, err := s.lines.ReadSlice('\n'); {
	case err != nil:
		return nil, cmp.Or(ctx.Err(), ErrLost)
	case string(line) != greeting:
		return nil, ErrTooOld
	}
	mux, err := yamux.Client(duplex{s.lines, s.in, s.Close}, muxConfig())
	return &Link{mux}, err
}

// stream is a connection in a link. yamux's own Close would not end a read that is under way.
type stream struct{ *yamux.Stream }

func (s stream) Close() error {
	err := s.Stream.Close()
	_ = s.SetDeadline(time.Now()) // it cannot fail
	return err
}

func (l *Link) call(ctx context.Context, name string, in, out any, each func(string)) (_ net.Conn, err error) {
	input, err := json.Marshal(in)
	if err != nil {
		return nil, err
	}
	opened, err := l.mux.OpenStream()
	if err != nil {
		return nil, ErrLost
	}
	conn := stream{opened}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	defer func() {
		if err != nil {
			_ = conn.Close()
		}
	}()
	_ = json.NewEncoder(conn).Encode(request{name, input}) // if this fails, so does the read
	// Nothing is read beyond the last reply, because an agent does not speak first.
	for lines := bufio.NewReader(io.LimitReader(conn, maxCallBytes)); ; {
		var r reply
		line, err := lines.ReadBytes('\n')
		switch {
		case err != nil || json.Unmarshal(line, &r) != nil:
			return nil, cmp.Or(ctx.Err(), ErrLost)
		case r.Error != "":
			return nil, errors.New(printable(r.Error))
		case r.Done && out != nil:
			return conn, json.Unmarshal(r.Output, out)
		case r.Done:
			return conn, nil
		case each != nil:
			each(printable(r.Line))
		}
	}
}

// Call runs a Handler on the machine, and passes the lines of its progress to each. out and each may be nil.
func (l *Link) Call(ctx context.Context, name string, in, out any, each func(line string)) error {
	conn, err := l.call(ctx, name, in, out, each)
	if err == nil {
		_ = conn.Close() // the answer is complete
	}
	return err
}

// Dial connects to the machine's own agent, at the port of address.
func (l *Link) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	return l.call(ctx, dialCall, port, nil, nil)
}

// A Handler answers a call. The lines that it writes to progress reach the caller at once.
type Handler func(input json.RawMessage, progress io.Writer) (any, error)

// Serve is the far end of a link. It returns when the link has ended and so have all calls, which a lost connection does not interrupt.
func Serve(in io.Reader, out io.Writer, handlers map[string]Handler) error {
	if _, err := io.WriteString(out, greeting); err != nil {
		return err
	}
	// yamux waits for its reader, and closing standard input would not wake that.
	input, feed := io.Pipe()
	go func() { // ends with the process at the latest
		_, err := io.Copy(feed, in)
		feed.CloseWithError(err)
	}()
	mux, err := yamux.Server(duplex{input, out, func() { _ = input.Close() }}, muxConfig())
	if err != nil {
		return err
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	for {
		accepted, err := mux.AcceptStream()
		if err != nil {
			return mux.Close()
		}
		calls.Go(func() { serveCall(stream{accepted}, handlers) })
	}
}

func serveCall(conn net.Conn, handlers map[string]Handler) {
	defer conn.Close()
	var r request
	if line, err := bufio.NewReader(io.LimitReader(conn, maxCallBytes)).ReadBytes('\n'); err != nil || json.Unmarshal(line, &r) != nil {
		return
	}
	replies := &replier{to: json.NewEncoder(conn)}
	switch handler := handlers[r.Call]; {
	case r.Call == dialCall:
		agent, err := dialAgent(r.Input)
		replies.end(nil, err)
		if err == nil {
			Splice(conn, agent)
		}
	case handler == nil:
		replies.end(nil, ErrTooOld)
	default:
		replies.end(handler(r.Input, replies))
	}
}

// replier sends the replies to a call. It never fails, so that the call goes on without its caller.
type replier struct {
	to      *json.Encoder
	pending string
}

func (r *replier) Write(p []byte) (int, error) {
	lines := strings.Split(r.pending+string(p), "\n")
	r.pending = lines[len(lines)-1]
	for _, line := range lines[:len(lines)-1] {
		_ = r.to.Encode(reply{Line: line})
	}
	return len(p), nil
}

func (r *replier) end(output any, err error) {
	last := reply{Done: true}
	if err == nil {
		last.Output, err = json.Marshal(output)
	}
	if err != nil {
		last.Error = err.Error()
	}
	_ = r.to.Encode(last)
}

// dialAgent connects to a port of this machine, and of no other. An agent may listen on only one of its addresses.
func dialAgent(input json.RawMessage) (net.Conn, error) {
	var port string
	if err := json.Unmarshal(input, &port); err != nil {
		return nil, err
	}
	hosts := []string{"127.0.0.1"}
	own, _ := net.InterfaceAddrs() // on an error, only loopback is tried
	for _, a := range own {
		host, _, _ := strings.Cut(a.String(), "/")
		hosts = append(hosts, host)
	}
	for _, host := range hosts {
		if conn, err := net.DialTimeout("tcp", net.JoinHostPort(host, port), 3*time.Second); err == nil {
			return conn, nil
		}
	}
	return nil, fmt.Errorf("no agent listens on its port %s", port)
}

// Splice copies between two connections until one ends, and closes both.
func Splice(a, b io.ReadWriteCloser) {
	ended := make(chan struct{}, 2)
	pass := func(to io.Writer, from io.Reader) {
		if _, err := io.Copy(struct{ io.Writer }{to}, from); err != nil {
			_, _ = io.Copy(io.Discard, from) // an agent that has refused an upload may still be saying why
		}
		ended <- struct{}{}
	}
	go pass(a, b)
	go pass(b, a)
	<-ended
	_ = a.Close()
	_ = b.Close()
	<-ended
}
