package floating

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// A search sends probes in the manner of RFC 5227, but much faster.
	probes     = 4
	probePause = 150 * time.Millisecond
	// witnessesAtOnce is how many neighbours are asked in one step whether the network is still there. Switches that inspect ARP
	// close a port that sends more than 15 packets a second.
	witnessesAtOnce = 3
	// maxReads bounds the work of one step in a flood of packets.
	maxReads = 1024
	// ping is an ICMP echo request with its checksum.
	ping = "\x08\x00\xf7\xff\x00\x00\x00\x00"
)

// chosen fills the unused target field in the probes of a node that the leader has chosen.
var chosen = [6]byte{'s', 't', 'e', 'p', 'p', 'e'}

// packet is an ARP packet for IPv4 on Ethernet.
type packet struct {
	Hardware, Protocol         uint16
	HardwareSize, ProtocolSize uint8
	Operation                  uint16
	SenderMAC                  [6]byte
	SenderIP                   [4]byte
	TargetMAC                  [6]byte
	TargetIP                   [4]byte
}

// lan is the network of a floating address.
type lan struct {
	link         netlink.Link
	address, own [4]byte
	socket, icmp int
	// routers are true once they have answered a ping. Their ARP then no longer counts as a sign of the network, because the
	// host of a virtual machine answers that even on a port which has left its bridge.
	routers map[[4]byte]bool
	// heard is when any other machine last sent a packet, and claimed when a chosen node last searched for the address.
	heard, claimed time.Time
	user           net.HardwareAddr // of another machine that has the address
	// contested is set if the address was taken although another machine has it. sought is when a machine last asked for it.
	contested bool
	sought    time.Time
	// unanswered counts the neighbours that were asked since the last answer, the last of them at asked.
	unanswered int
	asked      time.Time
}

// findLAN returns the network of this machine that contains an address. It is not open yet.
func findLAN(address netip.Addr) (*lan, error) {
	ip := net.IP(address.AsSlice())
	for _, a := range addresses() {
		// The first and the last address of a network belong to no machine.
		if !a.Contains(address.Prev().AsSlice()) || !a.Contains(address.Next().AsSlice()) || a.IP.Equal(ip) {
			continue
		}
		link, err := netlink.LinkByIndex(a.LinkIndex)
		if err == nil && len(link.Attrs().HardwareAddr) == len(chosen) && !strings.HasPrefix(link.Attrs().Alias, "steppe bridge") {
			return &lan{link: link, address: address.As4(), own: [4]byte(a.IP.To4())}, nil
		}
	}
	return nil, errors.New("the address is in none of its networks, and it has no client { ingress { floating_command } }")
}

// everybody is the broadcast address of the link.
func (l *lan) everybody() *unix.SockaddrLinklayer {
	protocol := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ARP))
	return &unix.SockaddrLinklayer{Protocol: protocol, Ifindex: l.link.Attrs().Index, Halen: 6, Addr: [8]byte{255, 255, 255, 255, 255, 255}}
}

func openLAN(address netip.Addr) (*lan, error) {
	l, err := findLAN(address)
	if err != nil {
		return nil, err
	}
	if l.socket, err = unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0); err != nil {
		return nil, fmt.Errorf("its agent cannot use ARP, which needs root: %w", err)
	}
	if err := unix.Bind(l.socket, l.everybody()); err != nil {
		return nil, errors.Join(err, unix.Close(l.socket))
	}
	if l.icmp, err = unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_ICMP); err != nil {
		return nil, errors.Join(err, unix.Close(l.socket))
	}
	l.routers = map[[4]byte]bool{}
	l.heard = time.Now()
	l.askNeighbours()
	return l, nil
}

// close may be called on nil.
func (l *lan) close() {
	if l != nil {
		_ = errors.Join(unix.Close(l.socket), unix.Close(l.icmp)) // nothing is buffered
	}
}

// ask broadcasts a request. One that cannot be sent is like one that is lost.
func (l *lan) ask(sender, target [4]byte, mark [6]byte) {
	data, _ := binary.Append(nil, binary.BigEndian, packet{
		Hardware: unix.ARPHRD_ETHER, Protocol: unix.ETH_P_IP, HardwareSize: 6, ProtocolSize: 4, Operation: 1,
		SenderMAC: [6]byte(l.link.Attrs().HardwareAddr), SenderIP: sender, TargetMAC: mark, TargetIP: target,
	})
	_ = unix.Sendto(l.socket, data, 0, l.everybody())
}

// read takes note of the packets that have arrived.
func (l *lan) read() {
	var data [64]byte
	for range maxReads {
		if _, err := unix.Read(l.icmp, data[:]); err != nil {
			break
		}
		source := [4]byte(data[12:])                               // in the IP header
		if _, asked := l.routers[source]; asked && data[20] == 0 { // an echo reply
			l.routers[source] = true
			l.heard = time.Now()
		}
	}
	for range maxReads {
		n, err := unix.Read(l.socket, data[:])
		if err != nil {
			return
		}
		var p packet
		if _, err := binary.Decode(data[:n], binary.BigEndian, &p); err != nil || bytes.Equal(p.SenderMAC[:], l.link.Attrs().HardwareAddr) {
			continue
		}
		if !l.routers[p.SenderIP] {
			l.heard = time.Now()
		}
		if p.SenderIP == l.address {
			l.user = p.SenderMAC[:]
		} else if p.TargetIP == l.address && p.TargetMAC == chosen {
			l.claimed = time.Now()
		} else if p.TargetIP == l.address {
			l.sought = time.Now()
		}
	}
}

// search fails with conflict if another machine answers for the address.
func (l *lan) search(ctx context.Context, mark [6]byte) error {
	l.read()
	l.user = nil
	for range probes {
		l.ask([4]byte{}, l.address, mark)
		wake.Sleep(ctx, probePause)
		l.read()
		if l.user != nil {
			return model.Errorf(model.CodeConflict, "%s is in use by the machine with the hardware address %s", netip.AddrFrom4(l.address), l.user)
		}
	}
	return ctx.Err()
}

// askNeighbours provokes answers from the routers, and from some machines that this one has talked to.
func (l *lan) askNeighbours() {
	routes, _ := netlink.RouteList(l.link, netlink.FAMILY_V4) // on an error, fewer are asked
	for _, r := range seq.Select(routes, func(r netlink.Route) bool { return r.Gw.To4() != nil }) {
		router := [4]byte(r.Gw.To4())
		if unix.Sendto(l.icmp, []byte(ping), 0, &unix.SockaddrInet4{Addr: router}) == nil && !l.routers[router] {
			l.routers[router] = false
		}
	}
	neighbours, _ := netlink.NeighList(l.link.Attrs().Index, netlink.FAMILY_V4)
	slices.SortFunc(neighbours, func(a, b netlink.Neigh) int { return cmp.Compare(a.Confirmed, b.Confirmed) })
	all := append(seq.Map(routes, func(r netlink.Route) net.IP { return r.Gw }), seq.Map(neighbours, func(n netlink.Neigh) net.IP { return n.IP })...)
	all = seq.Select(all, func(ip net.IP) bool { return ip.IsGlobalUnicast() && ip.To4() != nil })
	if l.heard.After(l.asked) {
		l.unanswered = 0
	}
	l.asked = time.Now()
	for range min(len(all), witnessesAtOnce) {
		l.ask(l.own, [4]byte(all[l.unanswered%len(all)].To4()), [6]byte{})
		l.unanswered++
	}
}
