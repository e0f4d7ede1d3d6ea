package proxy

import (
	"net"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A connection cannot follow the floating address to another machine. So before a planned move the proxy ends its connections at
// that address, while the kernel ignores new ones. Their clients send the first packet again, and then reach the next holder.
const (
	// vacateLease is how long that lasts after the agent has last asked for it, in case the agent dies.
	vacateLease = time.Second
	// vacateLimit bounds the wait for slow requests, because new connections wait too.
	vacateLimit = 5 * time.Second
)

// vacating is an address that is being vacated.
type vacating struct {
	address      netip.Addr
	began, asked time.Time
}

func (v *vacating) active() bool { return v != nil && time.Since(v.asked) < vacateLease }

func (v *vacating) has(c *clientConn) bool {
	return plain(c.LocalAddr().(*net.TCPAddr).AddrPort().Addr()) == v.address
}

// Vacate ends the connections to an address after their requests, and returns how many are left. Call it until there are none.
func (p *Proxy) Vacate(address netip.Addr) (left int) {
	v := &vacating{address: address, began: time.Now(), asked: time.Now()}
	if before := p.vacating.Load(); before.active() && before.address == address {
		v.began = before.began
	}
	p.vacating.Store(v)
	for _, c := range p.conns.list() {
		switch passed := time.Since(v.began); {
		case !v.has(c):
		case passed >= vacateLimit || passed >= lingerTime && !c.active.Load():
			c.Close()
		default:
			left++
		}
	}
	return left
}

// vacates reports whether the exchange's connection is to end after the response.
func (x *exchange) vacates() bool {
	v := x.proxy.vacating.Load()
	return v.active() && v.has(x.request.Context().Value(connKey{}).(*clientConn))
}

// HeedLater removes the socket filter with which the agent holds new connections back, unless it is called again within vacateLease.
func (port *Port) HeedLater() {
	if port.ignoring == nil {
		port.ignoring = time.AfterFunc(vacateLease, port.heedAll)
	}
	port.ignoring.Reset(vacateLease)
}

// heedAll also removes a filter from the time of an earlier proxy with the same socket.
func (port *Port) heedAll() {
	socket, isSocket := port.listener.(syscall.Conn)
	if !isSocket {
		return
	}
	if raw, err := socket.SyscallConn(); err == nil {
		// It fails if there is no filter, or the socket is closed.
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0) })
	}
}
