package streams

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/spdystream"

	"github.com/steppe-project/steppe/agent/rpc/msg"
)

const (
	spdyName       = "SPDY/3.1"
	protocolHeader = "X-Stream-Protocol-Version"
	// typeHeader says what a stream of SPDY is for.
	typeHeader = "streamType"
	// streamPatience is how long a client may take to open streams that belong together.
	streamPatience = 30 * time.Second
)

// hijackSPDY upgrades the request to SPDY. The connection is closed when ctx ends. It returns nil, nil if the connection broke
// during the upgrade.
func (q *request) hijackSPDY(ctx context.Context, protocols ...string) (net.Conn, error) {
	if !strings.EqualFold(q.r.Header.Get("Upgrade"), spdyName) {
		return nil, bad("this is a stream: ask with Connection: Upgrade, and Upgrade: websocket or %s", spdyName)
	}
	offered := strings.Fields(strings.ReplaceAll(strings.Join(q.r.Header.Values(protocolHeader), " "), ",", " "))
	protocol, err := chooseProtocol(offered, protocols)
	if err != nil {
		return nil, err
	}
	conn, buffered, err := http.NewResponseController(q.w).Hijack()
	if err != nil {
		return nil, bad("this connection cannot be upgraded; use HTTP/1.1: %v", err)
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	const answer = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n%s: %s\r\n\r\n"
	if _, err := fmt.Fprintf(conn, answer, spdyName, protocolHeader, protocol); err != nil {
		return nil, nil
	}
	return hijacked{conn, io.MultiReader(io.LimitReader(buffered, int64(buffered.Reader.Buffered())), conn)}, nil
}

// hijacked is a connection with what net/http had already read of it.
type hijacked struct {
	net.Conn
	reader io.Reader
}

// Read implements net.Conn.
func (c hijacked) Read(p []byte) (int, error) { return c.reader.Read(p) }

// serveSPDY passes the streams that the client opens to accept, one at a time. accept must not block, and returns
// false to refuse one. serveSPDY calls lost when the connection ends.
func serveSPDY(ctx context.Context, lost func(), conn net.Conn, accept func(*spdystream.Stream) bool) {
	session, err := spdystream.NewConnection(conn, true)
	if err != nil {
		lost()
		return
	}
	var inOrder sync.Mutex                        // keeps streams in order: the client opens the next as soon as it gets a reply
	go session.Serve(func(s *spdystream.Stream) { // ends when the connection is closed and its streams are reset
		inOrder.Lock()
		defer inOrder.Unlock()
		if s.SendReply(http.Header{}, false) != nil || !accept(s) { // without a reply, a write would block for ever
			_ = s.Reset()
		}
	})
	go func() {
		select {
		case <-session.CloseChan():
			lost()
		case <-ctx.Done():
		}
	}()
}

// ignore discards what a client sends on a stream. Unread data would hold up the whole connection.
func ignore(s *spdystream.Stream) { _, _ = io.Copy(io.Discard, s) }

// spdyChannels implements channels with a stream of SPDY for each.
type spdyChannels struct {
	ctx     context.Context
	lost    func()
	streams map[byte]*spdystream.Stream
}

// awaitChannels waits until the client has opened the streams that it wants. It returns nil if that does not happen.
func awaitChannels(ctx context.Context, lost func(), conn net.Conn, want wanted) channels {
	names := []string{stdinChannel: "stdin", stdoutChannel: "stdout", stderrChannel: "stderr", statusChannel: "error", resizeChannel: "resize"}
	c := &spdyChannels{ctx: ctx, lost: lost, streams: map[byte]*spdystream.Stream{}}
	missing := 0
	for channel := range names {
		if want.has(byte(channel)) {
			missing++
		}
	}
	complete := make(chan struct{})
	serveSPDY(ctx, lost, conn, func(s *spdystream.Stream) bool {
		channel := slices.Index(names, s.Headers().Get(typeHeader))
		if channel < 0 || !want.has(byte(channel)) || c.streams[byte(channel)] != nil {
			return false
		}
		c.streams[byte(channel)] = s
		context.AfterFunc(ctx, func() { _ = s.Reset() })
		missing--
		if missing == 0 {
			close(complete)
		}
		return true
	})
	select {
	case <-complete:
		return c
	case <-ctx.Done():
	case <-time.After(streamPatience):
	}
	return nil
}

func (c *spdyChannels) listen(take func(*msg.ExecInput)) {
	var mu sync.Mutex
	inTurn := func(in *msg.ExecInput) {
		mu.Lock()
		defer mu.Unlock()
		take(in)
	}
	go heartbeat(c.ctx, func() error { return c.write(statusChannel, nil) }, c.lost)
	for channel, s := range c.streams {
		go func() { // ends with the stream
			switch channel {
			case stdinChannel:
				readPieces(s, func(data []byte) { inTurn(&msg.ExecInput{Stdin: data}) })
				inTurn(&msg.ExecInput{StdinEnd: true})
			case resizeChannel:
				readSizes(s, inTurn)
			}
			ignore(s)
		}()
	}
}

func (c *spdyChannels) write(channel byte, data []byte) error {
	_, err := c.streams[channel].Write(data)
	return err
}

func (c *spdyChannels) finish() error {
	for _, s := range c.streams {
		if err := s.Close(); err != nil && !errors.Is(err, spdystream.ErrWriteClosedStream) {
			return err
		}
	}
	return nil
}
