package logship

import (
	"bufio"
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

func listen(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// serveSyslog stores the octet-counted records of every connection, and closes each at its end.
func serveSyslog(t *testing.T, l net.Listener) *inbox {
	in := &inbox{}
	var wg sync.WaitGroup
	t.Cleanup(func() {
		_ = l.Close()
		wg.Wait()
	})
	wg.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			stop := make(chan struct{})
			wg.Go(func() {
				select {
				case <-t.Context().Done():
				case <-stop:
				}
				_ = c.Close()
			})
			readRecords(bufio.NewReader(c), in)
			close(stop)
		}
	})
	return in
}

func readRecords(r *bufio.Reader, in *inbox) {
	for {
		var size int
		if _, err := fmt.Fscanf(r, "%d ", &size); err != nil {
			return
		}
		record := make([]byte, size)
		if _, err := io.ReadFull(r, record); err != nil {
			return
		}
		in.add(string(record))
	}
}

// messages returns the texts of records, each followed by end.
func messages(records []string, end string) string {
	var b strings.Builder
	for _, record := range records {
		_, message, _ := strings.Cut(record, `task="t"] `)
		b.WriteString(message + end)
	}
	return b.String()
}

func TestRecordsCannotBeForged(t *testing.T) {
	l := listen(t)
	in := serveSyslog(t, l)
	n := newNode(t, "syslog+tcp://"+l.Addr().String())
	n.receiver.Labels = map[string]string{"env": "a\n\\"}
	job := `w "]é`
	n.write(job, "stderr.0", "a\r9 <0>1 - x\x00\x1b[1m\xff\té\u2028\r\n")
	must(t, os.Chtimes(n.path(job, "stderr.0"), time.Time{}, time.Unix(86400, 123456789)))
	s, _ := n.start()
	n.awaitShipped(s, 1)
	const want = `<131>1 1970-01-02T00:00:00.123456Z n1 w____ t.id-w____ stderr [steppe@32473 alloc="id-w \"\]é" env="a\\x0a\\" group="g" job="w \"\]é" ` +
		`namespace="ns" node="n1" stream="stderr" task="t"] a\x0d9 <0>1 - x\x00\x1b[1m\xff` + "\t" + `é\xe2\x80\xa8`
	if got := in.all(); got[0] != want {
		t.Errorf("got  %s\nwant %s", got[0], want)
	}
}

func TestLongLinesOverTLS(t *testing.T) {
	certified := httptest.NewTLSServer(nil)
	certified.Close()
	l := listen(t)
	in := serveSyslog(t, tls.NewListener(l, &tls.Config{Certificates: certified.TLS.Certificates}))
	n := newNode(t, "syslog+tls://"+l.Addr().String())
	long := strings.Repeat("€", 20000)
	n.write("web", "stdout.0", long+"\n")
	s, stop := n.start()
	n.awaitProblem(s, "certificate")
	stop()

	n.receiver.CAFile = filepath.Join(n.dir, "ca")
	must(t, os.WriteFile(n.receiver.CAFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certified.Certificate().Raw}), 0o644))
	s, _ = n.start()
	n.awaitShipped(s, 2)
	if got := messages(in.all(), ""); got != long {
		t.Errorf("%d bytes arrived, want %d", len(got), len(long))
	}
	for _, record := range in.all() {
		if len(record) > maxRecord || !strings.HasSuffix(record, "€") {
			t.Errorf("a record of %d bytes ends with %q", len(record), record[len(record)-3:])
		}
	}
}

func TestDatagrams(t *testing.T) {
	c, err := net.ListenPacket("udp", "127.0.0.1:0")
	must(t, err)
	defer c.Close()
	must(t, c.SetDeadline(time.Now().Add(30*time.Second)))
	n := newNode(t, "syslog+udp://"+c.LocalAddr().String())
	long := strings.Repeat("x", maxDatagram)
	n.write("web", "stdout.0", "a\n"+long+"\n")
	s, _ := n.start()
	var got []string
	for range 3 {
		buf := make([]byte, maxDatagram)
		size, _, err := c.ReadFrom(buf)
		must(t, err)
		got = append(got, string(buf[:size]))
	}
	if messages(got, "") != "a"+long || !strings.HasPrefix(got[0], "<134>1 ") {
		t.Errorf("got %q", got)
	}
	n.awaitShipped(s, 2)
}

// TestNothingIsLostWithTheReceiver: the receiver dies without storing anything, at each moment at which the lines
// might seem delivered. All of them reach its successor.
func TestNothingIsLostWithTheReceiver(t *testing.T) {
	accept := func(t *testing.T, l net.Listener) net.Conn {
		c, err := l.Accept()
		must(t, err)
		return c
	}
	for name, die := range map[string]func(*testing.T, *node, *Shipper, net.Listener){
		"after hanging with unread lines": func(t *testing.T, n *node, s *Shipper, l net.Listener) {
			c := accept(t, l)
			n.awaitProblem(s, "has not responded")
			must(t, c.Close())
		},
		"just after reading them all": func(t *testing.T, _ *node, _ *Shipper, l net.Listener) {
			c := accept(t, l)
			_, err := io.Copy(io.Discard, c)
			must(t, err)
			must(t, c.Close())
			next := accept(t, l).(*net.TCPConn)
			must(t, next.SetLinger(0)) // as the kernel resets the connections that a dead process had not accepted
			must(t, next.Close())
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := listen(t)
			n := newNode(t, "syslog+tcp://"+l.Addr().String())
			n.timing.stall = 5 * quick.settle
			n.write("web", "stdout.0", numbered(0, 50))
			s, _ := n.start()
			die(t, n, s, l)
			in := serveSyslog(t, l)
			n.awaitShipped(s, 50)
			if got := messages(in.all(), "\n"); got != numbered(0, 50) {
				t.Errorf("got %q", got)
			}
			n.await("the problem is gone", func() bool { return s.Status().Problem == "" })
		})
	}
}

func TestAHangReplacesAnEarlierFailure(t *testing.T) {
	l := listen(t)
	n := newNode(t, "syslog+tcp://"+l.Addr().String())
	n.timing.stall = 5 * quick.settle
	n.write("web", "stdout.0", "a\n")
	s, _ := n.start()
	c, err := l.Accept()
	must(t, err)
	must(t, c.Close())
	n.await("a delivery has failed", func() bool { return s.failures.Load() > 0 })
	n.awaitProblem(s, "has not responded")
}

func TestStopsWhileTheReceiverHangs(t *testing.T) {
	n := newNode(t, "syslog+tcp://"+listen(t).Addr().String())
	n.timing.stall = quick.settle
	n.timing.syslogTimeout = time.Hour
	n.write("web", "stdout.0", numbered(0, 200_000))
	s, stop := n.start()
	n.awaitProblem(s, "has not responded")
	stop()
	if s.shipped.Load() != 0 || s.backlog.Load() != 2_000_000 {
		t.Errorf("%d lines are confirmed, and %d bytes wait", s.shipped.Load(), s.backlog.Load())
	}
}
