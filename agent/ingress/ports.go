package ingress

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// stalledClient is how long a client may stop reading a response before the kernel drops its connection.
const stalledClient = 2 * time.Minute

// port is a configured port.
type port struct {
	listener
	number  int
	setting string
}

func (r *Runner) ports() []port {
	var list []port
	for _, p := range []port{{number: r.config.HTTPPort, setting: "http_port"}, {listener{TLS: true}, r.config.HTTPSPort, "https_port"}} {
		if p.number != 0 {
			p.Address = net.JoinHostPort(r.config.Address, strconv.Itoa(p.number))
			list = append(list, p)
		}
	}
	return list
}

// openPorts makes the proxy listen on the configured ports that are free, and on no others.
func (r *Runner) openPorts(ctx context.Context, p *process) error {
	ports := r.ports()
	for _, l := range p.state.Listeners {
		if slices.ContainsFunc(ports, func(c port) bool { return c.listener == l && r.yield[c.number] == "" }) {
			continue
		}
		if err := p.call(ctx, request{Op: opUnlisten, Listener: l}, nil); err != nil {
			return err
		}
	}
	r.portProblems = nil
	for _, c := range ports {
		if slices.Contains(p.state.Listeners, c.listener) {
			continue
		}
		if owner := r.yield[c.number]; owner != "" {
			r.portProblems = append(r.portProblems, c.inUse(owner))
			continue
		}
		socket, err := listen(ctx, c.Address)
		if err != nil {
			r.portProblems = append(r.portProblems, r.explain(c, err))
			continue
		}
		delete(r.holders, c.number)
		err = p.call(ctx, request{Op: opListen, Listener: c.listener}, socket)
		socket.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

func listen(ctx context.Context, address string) (*net.TCPListener, error) {
	config := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
		var set error
		err := raw.Control(func(fd uintptr) { // accepted connections inherit the socket option
			set = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(stalledClient.Milliseconds()))
		})
		return errors.Join(err, set)
	}}
	config.SetMultipathTCP(false)
	l, err := config.Listen(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return l.(*net.TCPListener), nil
}

func (c port) inUse(owner string) string {
	return fmt.Sprintf("port %d is in use by %s: stop it, or set another %s in the agent's ingress block", c.number, owner, c.setting)
}

func (r *Runner) explain(c port, err error) string {
	switch {
	case errors.Is(err, unix.EADDRINUSE):
		if r.holders[c.number] == "" { // cached, because the search reads every process's file descriptors
			r.holders[c.number] = cmp.Or(holderOf(c.number), "another program")
		}
		return c.inUse(r.holders[c.number])
	case errors.Is(err, unix.EACCES):
		return fmt.Sprintf("port %d needs privileges: run the agent as root, or set an %s above 1023 in its ingress block", c.number, c.setting)
	}
	return fmt.Sprintf("port %d cannot be opened (%v): check the address in the agent's ingress block", c.number, err)
}

// holderOf names the program that listens on a TCP port, or returns "".
func holderOf(port int) string {
	const listening = "0A"
	var sockets []string
	for _, file := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		table, _ := os.ReadFile(file)
		for line := range strings.Lines(string(table)) {
			if f := strings.Fields(line); len(f) > 9 && f[3] == listening && strings.HasSuffix(f[1], fmt.Sprintf(":%04X", port)) {
				sockets = append(sockets, "socket:["+f[9]+"]")
			}
		}
	}
	descriptors, _ := filepath.Glob("/proc/[0-9]*/fd/*")
	for _, path := range descriptors {
		if target, _ := os.Readlink(path); slices.Contains(sockets, target) {
			dir := filepath.Dir(filepath.Dir(path))
			name, _ := os.ReadFile(filepath.Join(dir, "comm"))
			return fmt.Sprintf("the program %q (process %s)", strings.TrimSpace(string(name)), filepath.Base(dir))
		}
	}
	return ""
}
