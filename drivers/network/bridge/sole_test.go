package bridge

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/vip"
	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/plugins"
)

// echo serves a port. The result makes the server forget its connections without a word to the clients, as a power cut does.
func echo(t *testing.T, path string, port int) (forget func()) {
	t.Helper()
	var l net.Listener
	if err := netns.Within(path, func() (err error) { l, err = net.Listen("tcp4", fmt.Sprint(":", port)); return err }); err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	accepted := make(chan *net.TCPConn, 64)
	serving.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			accepted <- c.(*net.TCPConn)
			serving.Go(func() { _, _ = io.Copy(c, c) }) // the client sees a failure
		}
	})
	forget = func() {
		for len(accepted) > 0 {
			c := <-accepted
			raw, _ := c.SyscallConn()
			_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_REPAIR, 1) }) // it may have been reset
			c.Close()
		}
	}
	t.Cleanup(func() {
		l.Close()
		forget()
		serving.Wait()
	})
	return forget
}

// pool has connections without keepalives, by the kind of their client.
type pool map[string]net.Conn

// connect opens a connection of each kind to service 1.
func connect(t *testing.T, app string) pool {
	t.Helper()
	p := pool{}
	dial := func(addr string) func() (net.Conn, error) {
		return func() (net.Conn, error) { return (&net.Dialer{KeepAlive: -1}).Dial("tcp4", addr) }
	}
	for kind, open := range map[string]func() (net.Conn, error){
		"machine": dial("240.96.0.1:80"), "container": dial("240.96.0.1:80"), "upstream": dial("127.0.0.1:5000"), "dual stack": dialDualStack,
	} {
		if err := netns.Within(map[bool]string{false: app}[kind == "machine"], func() (err error) { p[kind], err = open(); return err }); err != nil {
			t.Fatal(kind, err)
		}
		t.Cleanup(func() { p[kind].Close() })
	}
	p.works(t, "at first")
	return p
}

func dialDualStack() (net.Conn, error) {
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "socket")
	defer f.Close()
	if err := unix.Connect(fd, &unix.SockaddrInet6{Port: 80, Addr: service(1).Address.As16()}); err != nil {
		return nil, err
	}
	c, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	return c, c.(*net.TCPConn).SetKeepAlive(false)
}

func (p pool) works(t *testing.T, when string) {
	t.Helper()
	for kind, c := range p {
		_, wrote := c.Write([]byte("?"))
		limited := c.SetReadDeadline(time.Now().Add(10 * time.Second))
		if _, err := c.Read(make([]byte, 1)); errors.Join(wrote, limited, err) != nil {
			t.Errorf("%s, %s: %v", when, kind, errors.Join(wrote, limited, err))
		}
	}
}

// acknowledge sends the acknowledgements that the kernel has delayed.
func (p pool) acknowledge(t *testing.T) {
	t.Helper()
	for _, c := range p {
		var set error
		raw, _ := c.(*net.TCPConn).SyscallConn()
		err := raw.Control(func(fd uintptr) { set = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1) })
		if err := errors.Join(err, set); err != nil {
			t.Fatal(err)
		}
	}
}

// fails only reads, like a client that waits for the answer to a commit.
func (p pool) fails(t *testing.T, when string, want ...error) {
	t.Helper()
	for kind, c := range p {
		limited := c.SetReadDeadline(time.Now().Add(10 * time.Second))
		_, err := c.Read(make([]byte, 1))
		if limited != nil || !slices.ContainsFunc(want, func(w error) bool { return errors.Is(err, w) }) {
			t.Errorf("%s, %s: got %v, want %v", when, kind, errors.Join(limited, err), want)
		}
	}
}

func sole(target string) *plugins.Service {
	s := service(1, target)
	s.Endpoints[0].Sole = true
	return s
}

// withApp returns a driver with a container whose upstream is service 1. again replaces the driver, as a new process would.
func withApp(t *testing.T) (d *Driver, app string, again func() *Driver) {
	first := started(t, nil)
	last := first
	s, err := first.Attach(t.Context(), &plugins.NetworkRequest{ID: "app", Upstreams: []plugins.Upstream{{Port: 5000, Service: "s1"}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		update(t, last, plugins.ServiceUpdate{Full: true})
		if err := errors.Join(last.Detach(t.Context(), "app"), last.Close()); err != nil {
			t.Error(err)
		}
	})
	return first, s.Path, func() *Driver {
		if err := last.Close(); err != nil {
			t.Fatal(err)
		}
		last = New(first.files.dir)
		configure(t, last, nil)
		return last
	}
}

func list(t *testing.T, d *Driver, s *plugins.Service) {
	t.Helper()
	update(t, d, plugins.ServiceUpdate{Range: serviceRange, Services: []*plugins.Service{s}})
}

func TestSoleResetsConnections(t *testing.T) {
	for name, want := range map[string]error{"destroyed": unix.ECONNABORTED, "the kernel cannot destroy": unix.ECONNRESET} {
		t.Run(name, func(t *testing.T) {
			if errors.Is(want, unix.ECONNRESET) {
				vip.SocketDestroy = func(_, _ net.Addr) error { return unix.EOPNOTSUPP }
				t.Cleanup(func() { vip.SocketDestroy = netlink.SocketDestroy })
			}
			d, app, _ := withApp(t)
			other := machine(t, "192.0.2.1/24", "192.0.2.2/24")
			cutPower := echo(t, other, 91)
			echo(t, other, 92)
			// The other machine's kernel lives on, and answers any packet with a reset. So no probe or acknowledgement may be pending.
			list(t, d, service(1, "192.0.2.2:91"))
			old := connect(t, app)
			old.acknowledge(t)
			cutPower()
			list(t, d, service(1))
			list(t, d, sole("192.0.2.2:92"))
			fresh := connect(t, app)
			old.fails(t, "after a failover", want)
			fresh.works(t, "after a failover")
		})
	}
}

func TestSoleKeepsItsConnections(t *testing.T) {
	d, app, again := withApp(t)
	other := machine(t, "192.0.2.1/24", "192.0.2.2/24")
	cutPower := echo(t, other, 91)
	echo(t, other, 92)
	list(t, d, service(1, "192.0.2.2:91"))
	p := connect(t, app)
	// Close waits for the resets.
	list(t, d, service(1, "192.0.2.2:92"))
	d = again()
	p.works(t, "while an ordinary service drains")
	list(t, d, sole("192.0.2.2:91"))
	again()
	d = again()
	p.works(t, "after a restart of the plugin")
	list(t, d, service(1))
	update(t, d, plugins.ServiceUpdate{Full: true, Range: serviceRange, Services: []*plugins.Service{sole("192.0.2.2:91")}})
	d = again()
	p.works(t, "after the instance was not listed for a while")

	list(t, d, service(1))
	cutPower()
	list(t, d, sole("192.0.2.2:91"))
	p.fails(t, "after a boot with the same address", unix.ECONNRESET)
}

// TestSoleAfterLocalPrimary checks connections whose conntrack entries were deleted with the former primary's network.
func TestSoleAfterLocalPrimary(t *testing.T) {
	d, app, _ := withApp(t)
	echo(t, machine(t, "192.0.2.1/24", "192.0.2.2/24"), 92)
	db := attach(t, d, "db")
	cutPower := echo(t, db.Path, 91)
	list(t, d, sole(db.Address+":91"))
	p := connect(t, app)
	cutPower()
	if err := d.Detach(t.Context(), "db"); err != nil {
		t.Fatal(err)
	}
	list(t, d, sole("192.0.2.2:92"))
	p.fails(t, "after a failover", unix.ECONNABORTED, unix.ECONNRESET) // a delayed acknowledgement may draw a reset first
}
