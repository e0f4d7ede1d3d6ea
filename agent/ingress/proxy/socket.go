package proxy

import (
	"context"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// A backend machine that acknowledges no TCP packet for maxSilence counts as dead. A request is retried earlier, after
	// retrySilence, if it is safe to repeat and no response has begun.
	maxSilence   = 30 * time.Second
	retrySilence = 5 * time.Second
	// probePause is the interval of TCP keep-alive probes on an idle connection.
	probePause = 2 * time.Second
	// maxProbes is the TCP keep-alive count. It is high, so that watchSilence gives up before the kernel does.
	maxProbes = 30
)

// socket is a TCP connection without the methods that would bypass a wrapper's Read and Write.
type socket interface {
	net.Conn
	syscall.Conn
	CloseWrite() error
}

// silenceOf returns how long the peer has failed to acknowledge packets on a connection, or an error if the connection is
// closed. TCP_USER_TIMEOUT cannot be used instead, because it also fires when the peer is alive but not reading.
func silenceOf(conn net.Conn) (silence time.Duration, err error) {
	raw, err := conn.(syscall.Conn).SyscallConn()
	if err != nil {
		return 0, err
	}
	err = raw.Control(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			silence = unanswered(info)
		}
	})
	return silence, err
}

// unanswered returns how long the peer has failed to acknowledge. It ignores a single probe and data that was just sent,
// because the acknowledgement may be on its way, and a closed TCP window is probed only rarely.
func unanswered(info *unix.TCPInfo) time.Duration {
	const roundTripMillis = 500
	heard := min(info.Last_ack_recv, info.Last_data_recv)
	resent := info.Retransmits > 0 && info.Last_data_sent < heard && info.Last_data_sent > roundTripMillis
	if info.Probes > 1 || resent {
		return time.Duration(heard) * time.Millisecond
	}
	return 0
}

// watchSilence closes a connection once its peer has stopped responding. It stops watching after the connection is closed.
func watchSilence(conn *net.TCPConn) {
	time.AfterFunc(retrySilence, func() {
		silence, err := silenceOf(conn)
		if silence >= maxSilence {
			_ = conn.SetLinger(0) // discard unsent data, so that a failed request is not delivered later
			conn.Close()
		} else if err == nil {
			watchSilence(conn)
		}
	})
}

// silenceWatch cancels a request with errSilent once its instance's machine has been silent for retrySilence. Its timer also
// enforces the request's timeout, which saves the usual request a second one.
type silenceWatch struct {
	cancel context.CancelCauseFunc

	mu    sync.Mutex
	conn  net.Conn      // nil until the request has one
	timer *time.Timer   // nil before start and after stop
	left  time.Duration // of the timeout, when the timer was set
}

func (w *silenceWatch) start(timeout time.Duration, cancel context.CancelCauseFunc) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cancel, w.left = cancel, timeout
	w.timer = time.AfterFunc(min(timeout, time.Second), w.check)
}

// use is called again if http.Transport repeats the request on another connection.
func (w *silenceWatch) use(conn net.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.conn = conn
}

func (w *silenceWatch) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil {
		return
	}
	var silence time.Duration
	if w.conn != nil {
		silence, _ = silenceOf(w.conn) // the transport reports a closed connection
	}
	w.left -= time.Second
	switch {
	case w.left <= 0:
		w.cancel(errTimeout)
	case silence >= retrySilence:
		w.cancel(errSilent)
	default:
		w.timer.Reset(min(w.left, time.Second))
	}
}

func (w *silenceWatch) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer.Stop()
	w.timer = nil
}

// uploadConn delays the error of a write. An instance may answer and close without reading a body, and http.Transport
// would report that error in place of the answer.
type uploadConn struct {
	net.Conn
	closed chan struct{}
	once   sync.Once
}

func (c *uploadConn) Write(data []byte) (int, error) {
	n, err := c.Conn.Write(data)
	if err != nil {
		select {
		case <-c.closed: // the transport has finished reading, and closed the connection
		case <-time.After(retrySilence):
		}
	}
	return n, err
}

func (c *uploadConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}
