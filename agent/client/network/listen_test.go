package network

import (
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

func TestOpen(t *testing.T) {
	// The address is this test's own, so another test's socket is not seen at it.
	const host = "127.0.24.1"
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	if err := unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte(net.ParseIP(host).To4())}); err != nil {
		t.Fatal(err)
	}
	name, _ := unix.Getsockname(fd)
	tcp := &Target{Hosts: []string{host}, Port: name.(*unix.SockaddrInet4).Port}
	if slices.ContainsFunc(sockets("tcp", tcpListening), tcp.isAt) {
		t.Error("a TCP port is open before it listens")
	}
	if err := unix.Listen(fd, 1); err != nil || !tcp.Open() {
		t.Errorf("a TCP port that listens is not open: %v", err)
	}
	tcp.Hosts[0] = "127.0.24.2"
	if slices.ContainsFunc(sockets("tcp", tcpListening), tcp.isAt) {
		t.Error("it is open at another address")
	}
	udp, err := net.ListenUDP("udp", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	if !(&Target{Hosts: []string{host}, Port: udp.LocalAddr().(*net.UDPAddr).Port}).Open() {
		t.Error("a UDP port at all addresses is not open")
	}
}

func TestWatchFindsOnlyAListener(t *testing.T) {
	const host = "127.0.24.3"
	for _, address := range []string{host, "0.0.0.0", "::"} {
		listener, err := net.Listen("tcp", net.JoinHostPort(address, "0"))
		if err != nil {
			t.Fatal(err)
		}
		port := listener.Addr().(*net.TCPAddr).Port
		watch := Watch{Target: &Target{Hosts: []string{host}, Port: port}}
		defer watch.Close()
		if !watch.Listens() {
			t.Errorf("a listener at %s is not found", address)
		}
		elsewhere := Watch{Target: &Target{Hosts: []string{"127.0.24.4"}, Port: port}}
		defer elsewhere.Close()
		if got, want := elsewhere.Listens(), address != host; got != want {
			t.Errorf("a listener at %s is found at another address: %v, want %v", address, got, want)
		}
		conn, err := net.Dial("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		accepted, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer accepted.Close()
		listener.Close()
		if watch.Listens() {
			t.Errorf("a connection that outlives its listener at %s counts as one", address)
		}
	}
}

func TestPortsShareAReading(t *testing.T) {
	read := boundIn
	defer func() { boundIn = read }()
	synctest.Test(t, func(t *testing.T) {
		var count atomic.Int32
		boundIn = func(_, _ string) ([]*net.TCPAddr, error) {
			count.Add(1)
			time.Sleep(time.Millisecond)
			return []*net.TCPAddr{{IP: net.IPv4zero, Port: 7}}, nil
		}
		var asking sync.WaitGroup
		for port := range 500 {
			asking.Go(func() {
				if got := (&Target{Port: port}).Open(); got != (port == 7) {
					t.Errorf("port %d: open is %v", port, got)
				}
			})
		}
		asking.Wait()
		if count.Load() != 2 {
			t.Errorf("got %d readings, want one for each protocol", count.Load())
		}
	})
}

func TestBothSourcesListTheSameListeners(t *testing.T) {
	for _, address := range []string{"127.0.0.1:0", "0.0.0.0:0", "[::1]:0"} {
		l, err := net.Listen("tcp", address)
		if err != nil {
			continue // the machine may have no IPv6
		}
		defer l.Close()
		asked, err := tcpListeners()
		read := listeners(func() ([]*net.TCPAddr, error) { return nil, unix.ENOENT }) // as without tcp_diag
		isIt := func(a *net.TCPAddr) bool { return a.String() == l.Addr().String() }
		if !slices.ContainsFunc(asked, isIt) || !slices.ContainsFunc(read, isIt) {
			t.Errorf("%s is not in both %v and %v: %v", l.Addr(), asked, read, err)
		}
	}
}
