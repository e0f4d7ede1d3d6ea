package logship

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
)

const (
	// Records must fit the default size limit of receivers. Some receivers parse the excess as a new record, which would let a
	// task forge a header.
	maxRecord   = 8000
	maxDatagram = 2048
	// minText is the minimum number of bytes left for the log text in a syslog record, however long its labels are.
	minText = 256
	// maxValue limits the length of a label's value.
	maxValue = 255
	// elementID is the id of the syslog structured data element. Steppe has no IANA enterprise number, so it uses the one that
	// RFC 5612 reserves for examples.
	elementID = "steppe@32473"
	// The priorities are local0.info and local0.err.
	stdoutPriority = "<134>1 "
	stderrPriority = "<131>1 "
	timeLayout     = "2006-01-02T15:04:05.000000Z"
	// burst is the most datagrams sent per millisecond. Without a limit, a backlog overflows the receiver's socket.
	burst = 16
)

var errClosed = errors.New("the receiver closed the connection")

// syslog sends RFC 5424 records: with octet counting over TCP (RFC 6587) and TLS (RFC 5425), or as datagrams.
//
// The protocol has no acknowledgement, and a successful write only means that the kernel has the bytes. So lines are sent in
// rounds that last timing.settle, each on its own connection. To end a round, the sender half-closes the connection and waits
// for the receiver to close its side, which it does once it has read everything. A receiver that dies with unread bytes resets
// the connection instead. The receiver may not yet have stored the lines that it has read, so a round is confirmed only when
// the next round has also ended cleanly. That shows that the receiver stayed alive for a whole round after reading them.
//
// UDP has no connection to close, so a round counts as delivered if no ICMP error has come back by the time that it would be confirmed.
type syslog struct {
	address string
	udp     bool
	tls     *tls.Config // nil without TLS
	timing  timing

	link *link
	// earlier and current count the batches that were sent over the previous connection and over the current one.
	earlier, current int
}

// link is the connection that is used for one round of sending (see syslog).
type link struct {
	raw     net.Conn
	conn    net.Conn // raw, or TLS over it
	timeout time.Duration
	began   time.Time
	ended   chan struct{} // closed when reading has ended
	err     error         // why reading ended; nil for an orderly close
}

func (s *syslog) send(ctx context.Context, batch []chunk) (receipt, error) {
	confirmed, err := s.advance(ctx, batch)
	if err != nil {
		s.close()
		s.earlier = 0
		s.current = 0
	}
	return receipt{batches: confirmed}, err
}

// advance writes a batch, and closes the connection once it has been used for long enough. It returns the number of batches
// that now count as delivered.
func (s *syslog) advance(ctx context.Context, batch []chunk) (int, error) {
	if s.link == nil {
		if err := s.dial(ctx); err != nil {
			return 0, err
		}
	}
	l := s.link
	defer context.AfterFunc(ctx, func() { _ = l.raw.Close() })() // interrupts a write that hangs
	if len(batch) > 0 {
		s.current++
		if err := s.write(ctx, batch); err != nil {
			return 0, err
		}
	}
	if wake.Closed(l.ended) {
		return 0, cmp.Or(l.err, errClosed)
	}
	if time.Since(l.began) < s.timing.settle {
		return 0, nil
	}
	if err := l.finish(); err != nil {
		return 0, err
	}
	s.close()
	confirmed := s.earlier
	s.earlier = s.current
	s.current = 0
	if s.earlier == 0 {
		return confirmed, nil
	}
	// Reconnect at once. If the receiver closed the connection because it died, this fails before it can restart.
	return confirmed, s.dial(ctx)
}

func (s *syslog) dial(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	network := "tcp"
	if s.udp {
		network = "udp"
	}
	raw, err := new(net.Dialer).DialContext(ctx, network, s.address)
	if err != nil {
		return err
	}
	l := &link{raw: raw, conn: raw, timeout: s.timing.syslogTimeout, ended: make(chan struct{})}
	if s.tls != nil {
		secure := tls.Client(raw, s.tls)
		if err := secure.HandshakeContext(ctx); err != nil {
			_ = raw.Close() // nothing was sent
			return fmt.Errorf("TLS handshake: %w", cause(err))
		}
		l.conn = secure
	}
	l.began = time.Now()
	go func() {
		defer close(l.ended)
		_, l.err = io.Copy(io.Discard, l.conn)
	}()
	s.link = l
	return nil
}

func (s *syslog) close() {
	if s.link != nil {
		_ = s.link.raw.Close() // any buffered data is unconfirmed, and will be sent again
		<-s.link.ended
		s.link = nil
	}
}

// Write implements io.Writer, with a time limit for each call.
func (l *link) Write(p []byte) (int, error) {
	if err := l.conn.SetWriteDeadline(time.Now().Add(l.timeout)); err != nil {
		return 0, err
	}
	return l.conn.Write(p)
}

// finish returns once the receiver has read everything.
func (l *link) finish() error {
	half, ok := l.conn.(interface{ CloseWrite() error })
	if !ok {
		return nil // UDP gives no way to know what was read
	}
	if err := half.CloseWrite(); err != nil {
		return err
	}
	select {
	case <-l.ended:
		return l.err
	case <-time.After(l.timeout):
		return fmt.Errorf("the receiver has not read to the end of the connection and closed it within %v", l.timeout)
	}
}

func (s *syslog) write(ctx context.Context, batch []chunk) error {
	if s.udp {
		sent := 0
		return records(batch, maxDatagram, func(record []byte) error {
			sent++
			if sent%burst == 0 && !wake.Sleep(ctx, time.Millisecond) {
				return ctx.Err()
			}
			_, err := s.link.Write(record)
			return err
		})
	}
	w := bufio.NewWriterSize(s.link, 32<<10)
	err := records(batch, maxRecord, func(record []byte) error {
		frame := strconv.AppendInt(w.AvailableBuffer(), int64(len(record)), 10)
		_, err := w.Write(append(append(frame, ' '), record...))
		return err
	})
	if err != nil {
		return err
	}
	return w.Flush()
}

// records calls emit with one syslog record per line. A line whose record would exceed limit is split into several records.
func records(batch []chunk, limit int, emit func([]byte) error) error {
	var record []byte
	for _, c := range batch {
		priority := stdoutPriority
		if c.labels["stream"] == "stderr" {
			priority = stderrPriority
		}
		fields := header(c.labels)
		room := max(minText, limit-len(priority)-len(timeLayout)-len(fields))
		for _, line := range c.lines {
			for rest, more := text(line.Text), true; more; more = rest != "" {
				var part string
				part, rest = cut(rest, room)
				record = append(record[:0], priority...)
				record = time.Unix(0, line.Time).UTC().AppendFormat(record, timeLayout)
				record = append(append(record, fields...), part...)
				if err := emit(record); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

var valueEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, `]`, `\]`)

// header returns the part of a record between its timestamp and its message. Receivers drop structured data by default, so the
// fixed fields name the line's origin too.
func header(labels map[string]string) string {
	var b strings.Builder
	fmt.Fprintf(&b, " %s %s %s.%s %s [%s", field(labels["node"], 255), field(labels["job"], 48),
		field(labels["task"], 119), field(labels["alloc"], 8), labels["stream"], elementID)
	for _, name := range seq.SortedKeys(labels) {
		value, _ := cut(labels[name], maxValue)
		fmt.Fprintf(&b, ` %s="%s"`, name, valueEscaper.Replace(value))
	}
	return b.String() + "] "
}

// field sanitizes a name for a syslog header field. It allows fewer characters than the RFC, because receivers use these fields in file names.
func field(name string, limit int) string {
	name = strings.Map(func(r rune) rune {
		if r == '-' || r == '.' || '0' <= r && r <= '9' || 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' {
			return r
		}
		return '_'
	}, name)
	name, _ = cut(strings.TrimLeft(name, "."), limit)
	return cmp.Or(name, "-")
}
