package server_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"
)

// bubble runs a test in virtual time, beside others.
func bubble(t *testing.T, test func(*testing.T)) {
	t.Parallel()
	inVirtualTime(t, test)
}

// inVirtualTime runs a test whose time passes only while all of its goroutines wait. The test fails if one of them never ends.
// Waiting for a sync.Mutex does not count, so the test hangs if the mutex's holder waits for a timer.
func inVirtualTime(t *testing.T, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // the clock stops with the test, and some goroutines of Raft end only after a timeout
		test(t)
	})
}

// runBubble runs a subtest in a bubble.
func runBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { bubble(t, test) })
}

// network connects the agents of a bubble. A goroutine that read from a socket would keep virtual time from passing.
type network struct {
	ports     atomic.Int32
	listeners sync.Map // by address
}

type listener struct {
	*bufconn.Listener
	addr net.Addr
}

func (l listener) Addr() net.Addr { return l.addr }

func (n *network) listen() (net.Listener, error) {
	l := listener{bufconn.Listen(64 << 10), &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: int(n.ports.Add(1))}}
	n.listeners.Store(l.addr.String(), l)
	return l, nil
}

func (n *network) DialContext(ctx context.Context, _, addr string) (net.Conn, error) {
	if l, known := n.listeners.Load(addr); known {
		if conn, err := l.(listener).DialContext(ctx); err == nil {
			return conn, nil
		}
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
}
