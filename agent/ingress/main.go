package ingress

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/ingress/proxy"
	"github.com/steppe-project/steppe/internal/memtrim"
)

const (
	// controlFD is the descriptor on which the process inherits its control socket.
	controlFD = 3
	// confinedVariable is an environment variable that marks the proxy process as already sandboxed (see confine).
	confinedVariable = "STEPPE_INGRESS_CONFINED"
)

// Main turns this process into the proxy if it was started as that, and returns when the proxy has ended.
func Main(args []string) (handled bool) {
	if len(args) != 3 || args[1] != mainArg {
		return false
	}
	memtrim.AfterStartup()
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, time.Now().Format(time.RFC3339), "ingress:", err)
		os.Exit(1)
	}
	return true
}

// server is the process's side of the control socket. Only the goroutine of serve changes it.
type server struct {
	startup
	log      *slog.Logger
	proxy    *proxy.Proxy
	table    received
	ports    map[listener]openPort
	retiring bool
	began    time.Time
	// serving is set once the proxy has received a routing table. A send on ending makes the process exit.
	serving atomic.Bool
	ending  chan struct{}
}

type openPort struct {
	*proxy.Port
	socket *net.TCPListener
}

func run() error {
	if os.Getenv(confinedVariable) == "" {
		return confine()
	}
	inherited := os.NewFile(controlFD, "control socket")
	l, err := net.FileListener(inherited)
	inherited.Close()
	control, isUnix := l.(*net.UnixListener)
	if err != nil || !isUnix {
		return errors.New("only an agent can start this command")
	}
	parent, err := control.AcceptUnix()
	if err != nil {
		return err
	}
	var first request
	if _, err := receive(parent, &first); err != nil || first.Start == nil {
		return errors.Join(errors.New("the agent sent no settings"), err)
	}
	if err := dropPrivileges(first.Start.User); err != nil {
		return fmt.Errorf("become user %d: %w", first.Start.User, err)
	}
	tuneCollector()
	own, access := openLog("proxy.log"), openLog("access.log")
	defer own.Close()
	defer access.Close()
	s := &server{startup: *first.Start, began: time.Now(), ports: map[listener]openPort{}, ending: make(chan struct{}, 2)}
	s.log = slog.New(slog.NewTextHandler(own, nil)).With("pid", os.Getpid())
	s.proxy = proxy.New(s.log, access)
	fitMachine(s.proxy)
	if err := send(parent, s.describe(), nil); err != nil {
		return err
	}
	s.log.Info("started")
	go s.watchParent(parent)
	go s.serve(control)
	<-s.ending
	s.log.Info("ended")
	return nil
}

// confine drops any capabilities that a non-root user has inherited, and forbids gaining privileges. Both settings are per
// thread, so it then re-executes the program to make them apply to the whole process.
func confine() error {
	runtime.LockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("set no_new_privs: %w", err)
	}
	if os.Geteuid() != 0 { // root loses its capabilities when it changes its user ID
		var none [2]unix.CapUserData
		if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0]); err != nil {
			return fmt.Errorf("drop the capabilities: %w", err)
		}
	}
	return syscall.Exec(self, os.Args, append(os.Environ(), confinedVariable+"=1"))
}

func dropPrivileges(user int) error {
	if user == 0 {
		return nil
	}
	if err := syscall.Setgroups(nil); err != nil {
		return err
	}
	if err := syscall.Setgid(user); err != nil {
		return err
	}
	if err := syscall.Setuid(user); err != nil {
		return err
	}
	// The proxies of other agents have the same user, and must not read this one's keys.
	return unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)
}

// tuneCollector makes garbage collections rarer, at the cost of a few megabytes under load. With such a small heap, requests
// would otherwise trigger them very often.
func tuneCollector() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(200) // with 400, a flood of large headers exhausts a machine of 1 GB
	}
}

// watchParent waits for the agent that started the proxy to exit. The proxy then exits too if Attached is set, or if it never
// received a routing table.
func (s *server) watchParent(parent *net.UnixConn) {
	s.announce(parent)
	if s.Attached || !s.serving.Load() {
		s.ending <- struct{}{}
	}
}

func (s *server) serve(control *net.UnixListener) {
	for {
		conn, err := control.AcceptUnix()
		if err != nil { // client connections have used up all file descriptors
			s.log.Error("cannot accept the agent's connection", "error", err)
			time.Sleep(time.Second)
			continue
		}
		if !s.answer(conn) {
			conn.Close()
			continue
		}
		go s.announce(conn)
	}
}

// announce writes a line to the agent's watch connection for each group that has requests and may be idle, until the agent disconnects.
func (s *server) announce(watch *net.UnixConn) {
	defer watch.Close()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = io.Copy(io.Discard, watch) // any error also means that the agent is gone
	}()
	lines := json.NewEncoder(watch)
	for {
		select {
		case group := <-s.proxy.Wanted():
			_ = lines.Encode(group) // the reader notices a broken connection
		case <-ended:
			return
		}
	}
}

// answer handles one request, and reports whether its connection stays open.
func (s *server) answer(conn *net.UnixConn) bool {
	_ = conn.SetDeadline(time.Now().Add(callTimeout / 2)) // fails only on a closed connection, which the next call reports
	var req request
	received, err := receive(conn, &req)
	if err != nil {
		s.log.Warn("cannot read the agent's request", "error", err)
		return false
	}
	socket, err := s.do(req, received)
	received.Close()
	r := s.describe()
	if err != nil {
		r.Error = err.Error()
	}
	if req.Op == opMetrics {
		r.Metrics = s.proxy.Metrics()
		r.Age = time.Since(s.began)
	}
	if req.Op == opVacate && err == nil {
		r.Left = s.proxy.Vacate(req.Address)
	}
	err = send(conn, r, socket)
	if req.Op == opRetire { // retire only after replying, because the process may exit at once
		s.endWhenDrained()
	}
	return err == nil && req.Op == opWatch && conn.SetDeadline(time.Time{}) == nil
}

func (s *server) do(req request, received *os.File) (syscall.Conn, error) {
	port, open := s.ports[req.Listener]
	switch {
	case req.Op == opWatch, req.Op == opStatus, req.Op == opMetrics:
	case req.Op == opUpdate && req.Update != nil:
		s.proxy.Update(s.table.apply(req.Update))
		s.serving.Store(true)
	case req.Op == opListen && !open && !s.retiring:
		return nil, s.listen(req.Listener, received)
	case req.Op == opUnlisten && open:
		port.Withdraw()
		delete(s.ports, req.Listener)
		s.log.Info("closed a port", "address", req.Listener.Address)
	case req.Op == opSocket && open:
		return port.socket, nil
	case req.Op == opVacate && req.Address.Is4():
		for _, port := range s.ports {
			port.HeedLater()
		}
	case req.Op == opRetire:
		for _, port := range s.ports {
			port.Close()
		}
		clear(s.ports)
	default:
		return nil, errors.New("the proxy does not know the request, or is not in a state for it")
	}
	return nil, nil
}

func (s *server) listen(l listener, file *os.File) error {
	if file == nil {
		return errors.New("the request came without a socket")
	}
	opened, err := net.FileListener(file)
	if err != nil {
		return err
	}
	socket, isTCP := opened.(*net.TCPListener)
	if !isTCP {
		opened.Close()
		return errors.New("the socket is not one for TCP")
	}
	s.ports[l] = openPort{s.proxy.Serve(socket, l.TLS), socket}
	s.log.Info("listening", "address", l.Address, "tls", l.TLS)
	return nil
}

func (s *server) endWhenDrained() {
	if s.retiring {
		return
	}
	s.retiring = true
	s.log.Info("closed all ports, and ends after the last request")
	go func() {
		s.proxy.Wait()
		s.ending <- struct{}{}
	}()
}

func (s *server) describe() reply {
	r := reply{Build: s.Build, Retiring: s.retiring, Draining: s.proxy.Draining()}
	for l := range s.ports {
		r.Listeners = append(r.Listeners, l)
	}
	return r
}
