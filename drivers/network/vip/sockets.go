package vip

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// The functions of this file act on the calling thread's network namespace.

// flow is one direction of a TCP connection.
type flow struct{ from, to netip.AddrPort }

func flowOf(t netlink.IPTuple) flow {
	return flow{addrPort(t.SrcIP, t.SrcPort), addrPort(t.DstIP, t.DstPort)}
}

// flowSet is a conntrack filter.
type flowSet map[flow]bool

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (s flowSet) MatchConntrackFlow(f *netlink.ConntrackFlow) bool {
	return f.Forward.Protocol == unix.IPPROTO_TCP && s[flowOf(f.Forward)]
}

// whole accepts a dump during which the table has changed.
func whole(err error) error {
	if errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil
	}
	return err
}

// trackedFlows returns the reply direction of each TCP connection, whose source is the target after NAT.
func trackedFlows() (map[flow]flow, error) {
	all, err := netlink.ConntrackTableList(netlink.ConntrackTable, unix.AF_INET)
	if whole(err) != nil {
		return nil, fmt.Errorf("listing tracked connections: %w", err)
	}
	out := map[flow]flow{}
	for _, f := range all {
		if f.Forward.Protocol == unix.IPPROTO_TCP {
			out[flowOf(f.Forward)] = flowOf(f.Reverse)
		}
	}
	return out, nil
}

// socket is a client's end of a connection. Its addresses differ from those that the machine sees if its namespace translates them.
type socket struct{ own, seen flow }

// socketsTo lists the sockets that are connected to one of the keys. One that is still connecting retransmits by itself.
func socketsTo(keys map[netip.AddrPort][]netip.AddrPort, translates bool) (out []socket, err error) {
	all, err := netlink.SocketDiagTCP(unix.AF_INET)
	if whole(err) != nil {
		return nil, fmt.Errorf("listing sockets (it needs the kernel module tcp_diag): %w", err)
	}
	dual, _ := netlink.SocketDiagTCP(unix.AF_INET6) // Java reaches IPv4 addresses through these; the kernel may have no IPv6
	var inside map[flow]flow
	if translates {
		if inside, err = trackedFlows(); err != nil {
			return nil, err
		}
	}
	for _, found := range slices.Concat(all, dual) {
		own := flow{addrPort(found.ID.Source, found.ID.SourcePort), addrPort(found.ID.Destination, found.ID.DestinationPort)}
		s := socket{own, own}
		if reply, tracked := inside[own]; tracked {
			s.seen = flow{reply.to, reply.from}
		}
		if keys[s.seen.to] != nil && found.State == netlink.TCP_ESTABLISHED {
			out = append(out, s)
		}
	}
	return out, nil
}

// SocketDestroy is a variable for tests of a kernel without CONFIG_INET_DIAG_DESTROY.
var SocketDestroy = netlink.SocketDestroy

// destroy makes all calls on the sockets fail. It is no error that the kernel cannot do that, since probe then has the same effect.
func destroy(sockets []socket) error {
	var last error
	for _, s := range sockets {
		err := SocketDestroy(net.TCPAddrFromAddrPort(s.own.from), net.TCPAddrFromAddrPort(s.own.to))
		if err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EOPNOTSUPP) {
			last = fmt.Errorf("destroying a socket: %w", err)
		}
	}
	return last
}

// probe has each socket send an empty segment, as a keepalive would. A peer that knows the connection ignores it, and any other answers
// with a reset. The socket is prompted with a stray SYN-ACK, which changes nothing and must be acknowledged (RFC 5961, section 4).
func probe(sockets []socket) error {
	if len(sockets) == 0 {
		return nil
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err != nil {
		return fmt.Errorf("probing connections: %w", err)
	}
	defer unix.Close(fd)
	for _, s := range sockets {
		if failure := unix.Sendto(fd, synAck(s.own.to, s.own.from), 0, &unix.SockaddrInet4{Addr: s.own.from.Addr().As4()}); failure != nil {
			err = fmt.Errorf("probing a connection: %w", failure)
		}
	}
	return err
}

// synAck returns an IP packet. The kernel fills in its length and the checksum of its header.
func synAck(from, to netip.AddrPort) []byte {
	const headerSize, synAndAck, ttl = 20, 0x12, 64
	addresses := append(from.Addr().AsSlice(), to.Addr().AsSlice()...)
	tcp := make([]byte, headerSize)
	binary.BigEndian.PutUint16(tcp, from.Port())
	binary.BigEndian.PutUint16(tcp[2:], to.Port())
	tcp[12], tcp[13] = headerSize/4<<4, synAndAck
	sum := uint32(unix.IPPROTO_TCP + headerSize)
	for word := range slices.Chunk(slices.Concat(addresses, tcp), 2) {
		sum += uint32(binary.BigEndian.Uint16(word))
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	binary.BigEndian.PutUint16(tcp[16:], ^uint16(sum))
	return slices.Concat([]byte{4<<4 | headerSize/4, 0, 0, 0, 0, 0, 0, 0, ttl, unix.IPPROTO_TCP, 0, 0}, addresses, tcp)
}
