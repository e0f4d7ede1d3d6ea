package bridge

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

// portReservation reserves a host port with a TCP and a UDP socket that are bound but never read. If the port's NAT rule
// is missing, connections to it are refused.
type portReservation struct{ tcp, udp int }

// reservePort binds the sockets of a port.
func reservePort(p plugins.PublishedPort) (*portReservation, error) {
	h, proto, err := bindBoth(p)
	if err != nil {
		return nil, bindError(p, proto, err)
	}
	return h, nil
}

// bindBoth binds a TCP and a UDP socket to a port. On failure it also returns which protocol failed.
func bindBoth(p plugins.PublishedPort) (*portReservation, string, error) {
	tcp, err := bind(p, unix.SOCK_STREAM)
	if err != nil {
		return nil, "tcp", err
	}
	udp, err := bind(p, unix.SOCK_DGRAM)
	if err != nil {
		unix.Close(tcp)
		return nil, "udp", err
	}
	return &portReservation{tcp, udp}, "", nil
}

func (h *portReservation) release() {
	unix.Close(h.tcp)
	unix.Close(h.udp)
}

// bind binds a socket to a port's address. The wildcard address of IPv4 includes IPv6 if the machine has it.
func bind(p plugins.PublishedPort, kind int) (int, error) {
	addr := hostIP(p)
	if addr.Is6() {
		return bindTo(unix.AF_INET6, kind, &unix.SockaddrInet6{Port: p.HostPort, Addr: addr.As16()}, true)
	}
	if !addr.IsUnspecified() {
		return bindTo(unix.AF_INET, kind, &unix.SockaddrInet4{Port: p.HostPort, Addr: addr.As4()}, false)
	}
	fd, err := bindTo(unix.AF_INET6, kind, &unix.SockaddrInet6{Port: p.HostPort}, false)
	if errors.Is(err, unix.EAFNOSUPPORT) || errors.Is(err, unix.EADDRNOTAVAIL) {
		return bindTo(unix.AF_INET, kind, &unix.SockaddrInet4{Port: p.HostPort}, false)
	}
	return fd, err
}

func bindTo(family, kind int, to unix.Sockaddr, onlyIPv6 bool) (int, error) {
	fd, err := unix.Socket(family, kind|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	if family == unix.AF_INET6 {
		err = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, map[bool]int{true: 1}[onlyIPv6])
	}
	if err == nil {
		err = unix.Bind(fd, to)
	}
	if errors.Is(err, unix.EADDRINUSE) && kind == unix.SOCK_STREAM {
		err = bindAfter(fd, to)
	}
	if err == nil && kind == unix.SOCK_DGRAM {
		err = unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, dropAll)
	}
	if err != nil {
		unix.Close(fd)
		return 0, err
	}
	return fd, nil
}

// dropAll is a socket filter that drops everything, so that datagrams that arrive while the NAT rule is missing
// are not queued.
var dropAll = &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}

// bindAfter binds a port on which connections of an earlier program are still closing. SO_REUSEADDR allows that as
// long as nobody listens. Clearing the option afterwards keeps other programs from binding the port.
func bindAfter(fd int, to unix.Sockaddr) error {
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
		return err
	}
	if err := unix.Bind(fd, to); err != nil {
		return err
	}
	return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 0)
}

// hostIP is the address that a port listens at: 0.0.0.0 for all, and :: for all those of IPv6.
func hostIP(p plugins.PublishedPort) netip.Addr {
	if addr, err := netip.ParseAddr(p.HostIP); err == nil {
		return addr.Unmap()
	}
	return netip.IPv4Unspecified()
}

// bindError returns an error that explains why a port cannot be bound.
func bindError(p plugins.PublishedPort, proto string, err error) error {
	switch {
	case errors.Is(err, unix.EADDRINUSE):
		err = fmt.Errorf("port %d (%q) is taken by another program of this machine%s", p.HostPort, p.Label, portOwner(p.HostPort, proto))
	case errors.Is(err, unix.EADDRNOTAVAIL):
		err = fmt.Errorf("port %d (%q) is to listen at %s, which is not an address of this machine", p.HostPort, p.Label, p.HostIP)
	default:
		return fmt.Errorf("port %d (%q): %w", p.HostPort, p.Label, err)
	}
	return plugins.Recoverable(err)
}

func hostAddr(p plugins.PublishedPort) netip.AddrPort {
	return netip.AddrPortFrom(hostIP(p), uint16(p.HostPort))
}

// choosePorts assigns a host port to each port in the record next that lacks one. It reuses the port's previous host port if
// there is one, and otherwise picks a free one.
func (d *Driver) choosePorts(n *network, next *record) error {
	for i := range next.Ports {
		p := &next.Ports[i]
		if p.HostPort != 0 {
			continue
		}
		if p.HostPort = n.record.Chosen[p.Label]; p.HostPort == 0 {
			free, h, err := d.reserveFreePort(*p, next.Ports)
			if err != nil {
				return err
			}
			*p, n.reserved[hostAddr(free)] = free, h
		}
		seq.Put(&next.Chosen, p.Label, p.HostPort)
	}
	return nil
}

// portWindow is the number of ports above the dynamic range that are assigned round-robin, so that none is reused
// immediately. By default the window ends at 32767, below the kernel's ephemeral ports.
const portWindow = 767

// reserveFreePort reserves a free host port. It first tries the portWindow ports just above the dynamic range, then higher
// ports, then those below the dynamic range.
func (d *Driver) reserveFreePort(p plugins.PublishedPort, others []plugins.PublishedPort) (plugins.PublishedPort, *portReservation, error) {
	d.mu.Lock()
	c, turn := d.config, d.portTurn
	d.portTurn++
	taken := map[int]bool{} // to find these out by binding takes five system calls each
	for _, n := range d.networks {
		for _, port := range cmp.Or(n.record, &record{}).Chosen {
			taken[port] = true
		}
	}
	d.mu.Unlock()
	for _, other := range others {
		taken[other.HostPort] = true
	}
	for i := range 65535 {
		if i < portWindow {
			i = (i + turn) % portWindow
		}
		if p.HostPort = c.maxPort + 1 + i; p.HostPort > 65535 {
			p.HostPort = c.minPort - (p.HostPort - 65535)
		}
		if p.HostPort < 1024 || taken[p.HostPort] {
			continue
		}
		h, proto, err := bindBoth(p)
		if err == nil {
			return p, h, nil
		}
		if !errors.Is(err, unix.EADDRINUSE) {
			return p, nil, bindError(p, proto, err)
		}
	}
	return p, nil, plugins.Recoverable(fmt.Errorf("no port outside of the dynamic ones is free for %q: set a lower max_dynamic_port", p.Label))
}
