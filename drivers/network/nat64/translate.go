package nat64

import (
	"cmp"
	"encoding/binary"
	"math"
	"math/rand/v2"

	"golang.org/x/sys/unix"
)

// On the link, each packet follows a struct virtio_net_hdr. With it the kernel passes up to 64 KB of a TCP stream at once, and leaves
// checksums to the network card. These are its size, and the offsets of its fields.
const (
	offloadSize = 10

	offloadFlags   = 0
	offloadKind    = 1
	offloadLinear  = 2
	checksumStart  = 6
	checksumOffset = 8
)

// offload is a struct virtio_net_hdr.
type offload [offloadSize]byte

func (o *offload) lacksChecksum() bool {
	return o[offloadFlags]&unix.VIRTIO_NET_HDR_F_NEEDS_CSUM != 0
}

func (o *offload) isSegmented() bool { return o[offloadKind] != unix.VIRTIO_NET_HDR_GSO_NONE }

// translation turns frames of the link into frames of the other family. It is not safe for concurrent use.
type translation struct {
	// send gets each result in two parts, which are valid until it returns.
	send func(head, payload []byte)
	head []byte
}

// translate handles TCP, UDP and the ICMP errors about them, and drops all else. It may change the frame.
func (t *translation) translate(frame []byte) {
	if len(frame) < offloadSize {
		return
	}
	o := offload(frame)
	p, ok := parse(frame[offloadSize:])
	if !ok || len(p.payload) != p.size {
		return
	}
	if p.from.Is4() && p.proto == unix.IPPROTO_ICMP || p.from.Is6() && p.proto == unix.IPPROTO_ICMPV6 {
		if p.crossError() {
			t.emit(offload{}, &p)
		}
		return
	}
	switch {
	case !p.cross():
	case p.from.Is6() && !p.whole && !o.isSegmented() && header6Size+fragmentSize+p.size > LeastMTU:
		t.fragment(o, p)
	default:
		t.emit(o, &p)
	}
}

// cross gives a packet of TCP or UDP the addresses of the other family, and reports whether it has any there.
func (p *packet) cross() bool {
	switch {
	case p.proto != unix.IPPROTO_TCP && p.proto != unix.IPPROTO_UDP:
		return false
	case p.from.Is4():
		p.from, p.to = Embed(Translated, p.from), Embed(Translated, p.to)
		return true
	case !Translated.Contains(p.from) || !Translated.Contains(p.to) || header4Size+p.size > math.MaxUint16:
		return false
	}
	p.from, p.to = Extract(p.from), Extract(p.to)
	if !p.isFragment() { // its sender cannot make packets smaller than LeastMTU, so routers may have to
		p.whole, p.id = header6Size+p.size > LeastMTU, rand.Uint32()
	}
	return true
}

func (t *translation) emit(o offload, p *packet) {
	t.head = p.appendHeader(append(t.head[:0], o[:]...))
	if o.isSegmented() {
		t.head[offloadKind] = unix.VIRTIO_NET_HDR_GSO_TCPV6
		if p.from.Is4() {
			t.head[offloadKind] = unix.VIRTIO_NET_HDR_GSO_TCPV4
		}
	}
	binary.NativeEndian.PutUint16(t.head[offloadLinear:], 0) // the kernel works it out
	binary.NativeEndian.PutUint16(t.head[checksumStart:], uint16(len(t.head)-offloadSize))
	t.send(t.head, p.payload)
}

// fragment splits a packet whose IPv4 sender has left that to the routers, which IPv6 routers never do.
func (t *translation) fragment(o offload, p packet) {
	if at := int(binary.NativeEndian.Uint16(o[checksumOffset:])); o.lacksChecksum() && at+2 <= p.size {
		network.PutUint16(p.payload[at:], cmp.Or(checksum(p.payload), 0xffff)) // the field has the sum of the pseudo-header
	}
	const most = LeastMTU - header6Size - fragmentSize
	for at := 0; at < p.size; at += most {
		part := p
		part.payload = p.payload[at:min(at+most, p.size)]
		part.size, part.offset, part.more = len(part.payload), p.offset+at, p.more || at+most < p.size
		t.emit(offload{}, &part)
	}
}

// icmpKind is the type and the code of an ICMP message.
type icmpKind [2]byte

// The errors of ICMP and ICMPv6 that mean the same. Any other code counts as the first one of its type.
var (
	tooBig     = [2]icmpKind{{3, 4}, {2, 0}}
	sameErrors = [][2]icmpKind{
		{{3, 1}, {1, 3}},  // the host is unreachable
		{{3, 3}, {1, 4}},  // the port is closed
		{{3, 13}, {1, 1}}, // a firewall rejects it
		{{11, 0}, {3, 0}}, // too many hops
		tooBig,
	}
)

// counterpart finds an error of a family, which is 0 for IPv4 and 1 for IPv6, in sameErrors.
func counterpart(family int, kind icmpKind) (pair [2]icmpKind, found bool) {
	for _, same := range sameErrors {
		if same[family] == kind || !found && same[family][0] == kind[0] {
			pair, found = same, true
		}
	}
	return pair, found
}

// crossError is cross for an ICMP error, which quotes the packet that has caused it.
func (p *packet) crossError() bool {
	if p.size < icmpSize || p.isFragment() {
		return false
	}
	family := 0
	if p.from.Is6() {
		family = 1
	}
	pair, known := counterpart(family, icmpKind(p.payload))
	quoted, ok := parse(p.payload[icmpSize:])
	if !known || !ok || quoted.from != p.to || !quoted.cross() {
		return false
	}
	message := append(pair[1-family][:], 0, 0, 0, 0, 0, 0)
	if pair == tooBig {
		network.PutUint32(message[4:], crossMTU(p.payload, &quoted))
	}
	message = append(quoted.appendHeader(message), quoted.payload...)
	message = message[:min(len(message), LeastMTU-header6Size)]
	// The router's own address may have no counterpart, so the error comes from the host that was not reached.
	*p = packet{from: quoted.to, to: quoted.from, proto: unix.IPPROTO_ICMP, hops: p.hops, size: len(message), payload: message}
	var covered []byte
	if p.from.Is6() {
		p.proto = unix.IPPROTO_ICMPV6
		covered = p.pseudoHeader()
	}
	network.PutUint16(message[2:], checksum(covered, message))
	return true
}

// crossMTU converts the size in an error about a packet that was too big. The quoted packet is already translated.
func crossMTU(message []byte, quoted *packet) uint32 {
	const growth = header6Size - header4Size
	if quoted.from.Is6() {
		return max(uint32(network.Uint16(message[6:]))+growth, LeastMTU)
	}
	return min(max(network.Uint32(message[4:]), LeastMTU), math.MaxUint16) - growth
}
