package gossip

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/ratelog"
)

// bindTries is the number of attempts to find a port that is free for both TCP and UDP.
const bindTries = 10

// transport wraps memberlist's transport, with two additions. Streams end when the pool closes, so a stopping agent does not
// wait for unresponsive machines. Incoming traffic is routed by its label, so the WAN pool answers on the region's port too.
type transport struct {
	memberlist.NodeAwareTransport
	ctx     context.Context
	label   string // this pool's label
	streams chan net.Conn
	packets chan *memberlist.Packet
	wan     atomic.Pointer[transport] // the WAN pool's transport, if it shares this port
	unbind  func() error              // nil if this transport shares another pool's port
	log     *slog.Logger
	lines   ratelog.Lines
}

// newTransport makes a pool's transport on a bound port.
func newTransport(p *Pool, port memberlist.NodeAwareTransport) *transport {
	return &transport{
		NodeAwareTransport: port, ctx: p.ctx, label: p.cfg.label(), log: p.cfg.Logger,
		streams: make(chan net.Conn), packets: make(chan *memberlist.Packet),
	}
}

// bind listens on host and port, and returns the bound port. Port 0 picks a free one.
func bind(p *Pool, host string, port int, l *log.Logger) (*transport, int, error) {
	tries := 1
	if port == 0 {
		tries = bindTries
	}
	nc := &memberlist.NetTransportConfig{BindAddrs: []string{host}, BindPort: port, Logger: l}
	for {
		tries--
		nt, err := memberlist.NewNetTransport(nc)
		if err == nil {
			t := newTransport(p, nt)
			t.listen()
			return t, nt.GetAutoBindPort(), nil
		}
		if tries == 0 || !errtext.AddressInUse.In(err) {
			return nil, 0, err
		}
	}
}

// listen routes incoming packets and streams by their label. It keeps running while the port shuts down, because the listeners
// block until their last stream and packet are consumed.
func (t *transport) listen() {
	var routers sync.WaitGroup
	port := t.NodeAwareTransport
	closed := make(chan struct{})
	routers.Go(func() {
		for {
			select {
			case c := <-port.StreamCh():
				routers.Go(func() { t.routeStream(c) })
			case p := <-port.PacketCh():
				t.routePacket(p)
			case <-closed:
				return
			}
		}
	})
	t.unbind = sync.OnceValue(func() error {
		err := port.Shutdown()
		close(closed)
		routers.Wait()
		return err
	})
}

// receiver returns the transport of the pool that handles traffic with the given label.
func (t *transport) receiver(label string) *transport {
	if wan := t.wan.Load(); wan != nil && label == wanLabel {
		return wan
	}
	return t
}

func (t *transport) routePacket(p *memberlist.Packet) {
	_, label, _ := memberlist.RemoveLabelHeaderFromPacket(p.Buf) // ignore the error: memberlist reports a malformed label later
	to := t.receiver(label)
	select {
	case to.packets <- p:
	case <-to.ctx.Done():
	}
}

func (t *transport) routeStream(c net.Conn) {
	defer context.AfterFunc(t.ctx, func() { _ = c.Close() })()
	_ = c.SetDeadline(time.Now().Add(wanTCPTimeout)) // memberlist later sets its own deadline
	rest, label, err := memberlist.RemoveLabelHeaderFromStream(c)
	to := t.receiver(label)
	switch {
	case err != nil:
		t.log.Debug("a stream ended before its label", "from", c.RemoteAddr(), "error", err)
	case label != to.label && (label == wanLabel || strings.HasPrefix(label, regionLabel)):
		t.refuse(c, label)
	default:
		header, _ := memberlist.AddLabelHeaderToPacket(nil, label) // the label header of a stream is the same as that of a packet
		select {
		case to.streams <- &replayed{c, io.MultiReader(bytes.NewReader(header), rest)}:
			return
		case <-to.ctx.Done():
		}
	}
	_ = c.Close()
}

// replayed is a connection whose label has already been read. It replays those bytes, so that memberlist can read them too.
type replayed struct {
	net.Conn
	all io.Reader
}

// Read implements net.Conn.
func (r *replayed) Read(p []byte) (int, error) { return r.all.Read(p) }

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// PacketCh implements memberlist.Transport.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// Shutdown implements memberlist.Transport. It only releases the port, because the transport's context has already been cancelled.
func (t *transport) Shutdown() error {
	if t.unbind == nil {
		return nil
	}
	return t.unbind()
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	d := net.Dialer{Timeout: timeout}
	c, err := d.DialContext(t.ctx, "tcp", a.Addr)
	if err != nil {
		return nil, err
	}
	sc := &stream{Conn: c}
	sc.stop = context.AfterFunc(t.ctx, func() { _ = c.Close() }) // the reader gets an error
	return sc, nil
}

// DialTimeout implements memberlist.Transport.
func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return t.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

// stream is a dialled connection. It detects the refusal that another pool sends, which memberlist would not
// understand.
type stream struct {
	net.Conn
	stop func() bool
	seen []byte // the first bytes received
	done bool   // set once it is known whether the peer refused
}

// Read implements net.Conn.
func (s *stream) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	if s.done {
		return n, err
	}
	s.seen = append(s.seen, p[:n]...)
	label, refused := strings.CutPrefix(string(s.seen), refusalMark)
	switch {
	case refused && strings.Contains(label, "\n"):
		label, _, _ = strings.Cut(label, "\n")
		return 0, errors.New(otherPool + label)
	case (refused || strings.HasPrefix(refusalMark, string(s.seen))) && len(s.seen) <= len(refusalMark)+memberlist.LabelMaxSize:
		if err == nil && n > 0 { // the rest of the refusal has yet to arrive
			return s.Read(p)
		}
		return n, err
	}
	s.done = true
	n = copy(p, s.seen)
	s.seen = nil
	return n, err
}

// Close implements net.Conn.
func (s *stream) Close() error {
	s.stop()
	return s.Conn.Close()
}

// A stream that comes with another pool's label is answered with refusalMark,
// this pool's label and a line feed.
const refusalMark = "\xf3steppe pool "

// otherPool precedes the answering pool's label in the error that the dialling side gets.
const otherPool = "another pool answers: "

const (
	// refuseTimeout and refuseBytes limit the wait for a refused peer to hang up.
	refuseTimeout = time.Second
	refuseBytes   = 1 << 20
)

// refuse tells a member of another pool which pool this is. It drains the stream, because
// closing with unread data would discard the answer.
func (t *transport) refuse(c net.Conn, label string) {
	level := slog.LevelWarn
	text := "an agent of another region was refused"
	if t.wan.Load() != nil {
		level = slog.LevelInfo
		text = text + " as a member of this region; a server federates instead"
	}
	from, _, _ := net.SplitHostPort(c.RemoteAddr().String())
	t.lines.Log(t.log, level, from, text, "from", from, "label", label)
	_ = c.SetDeadline(time.Now().Add(refuseTimeout))
	if _, err := c.Write([]byte(refusalMark + t.label + "\n")); err != nil {
		return
	}
	if tc, ok := c.(*net.TCPConn); ok {
		_ = tc.CloseWrite()
	}
	_, _ = io.CopyN(io.Discard, c, refuseBytes)
}
