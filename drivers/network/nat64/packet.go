package nat64

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"
)

// The sizes of headers.
const (
	header4Size  = 20
	header6Size  = 40
	fragmentSize = 8
	icmpSize     = 8
)

// LeastMTU is the size of packet that every IPv6 link carries.
const LeastMTU = 1280

// The flags of IPv4 fragments.
const (
	dontFragment  = 0x4000
	moreFragments = 0x2000
)

var network = binary.BigEndian

// packet holds what the headers of both families have in common.
type packet struct {
	from, to           netip.Addr
	proto, hops, class byte
	// size is that of the payload according to the header. The packet in an ICMP error is cut off.
	size    int
	payload []byte
	// whole forbids routers to fragment an IPv4 packet.
	whole bool
	// id, offset and more describe a fragment. The offset is in bytes.
	id     uint32
	offset int
	more   bool
}

func (p *packet) isFragment() bool { return p.more || p.offset > 0 }

// parse reads a packet of either family, and reports whether it is one.
func parse(b []byte) (p packet, ok bool) {
	switch {
	case len(b) >= header4Size && b[0]>>4 == 4:
		p, ok = parse4(b)
	case len(b) >= header6Size && b[0]>>4 == 6:
		p, ok = parse6(b)
	}
	if !ok || p.size < 0 {
		return p, false
	}
	p.payload = p.payload[:min(len(p.payload), p.size)]
	return p, true
}

func parse4(b []byte) (packet, bool) {
	length, flags := int(b[0]&0xf)*4, network.Uint16(b[6:])
	if length < header4Size || length > len(b) {
		return packet{}, false
	}
	return packet{
		from: netip.AddrFrom4([4]byte(b[12:])), to: netip.AddrFrom4([4]byte(b[16:])), proto: b[9], hops: b[8], class: b[1],
		size: int(network.Uint16(b[2:])) - length, payload: b[length:], whole: flags&dontFragment != 0,
		id: uint32(network.Uint16(b[4:])), offset: int(flags << 3), more: flags&moreFragments != 0,
	}, true
}

func parse6(b []byte) (packet, bool) {
	p := packet{
		from: netip.AddrFrom16([16]byte(b[8:])), to: netip.AddrFrom16([16]byte(b[24:])), proto: b[6], hops: b[7], class: b[0]<<4 | b[1]>>4,
		size: int(network.Uint16(b[4:])), payload: b[header6Size:],
	}
	if p.proto != unix.IPPROTO_FRAGMENT {
		return p, true
	}
	f := p.payload
	if len(f) < fragmentSize {
		return p, false
	}
	p.proto, p.id, p.offset, p.more = f[0], network.Uint32(f[4:]), int(network.Uint16(f[2:])&^7), f[3]&1 != 0
	p.size, p.payload = p.size-fragmentSize, f[fragmentSize:]
	return p, true
}

// appendHeader appends the IP header of the family that the packet's addresses have.
func (p *packet) appendHeader(b []byte) []byte {
	if p.from.Is4() {
		return p.appendHeader4(b)
	}
	next, size := p.proto, p.size
	if p.isFragment() {
		next, size = unix.IPPROTO_FRAGMENT, size+fragmentSize
	}
	from, to := p.from.As16(), p.to.As16()
	b = network.AppendUint16(append(b, 6<<4|p.class>>4, p.class<<4, 0, 0), uint16(size))
	b = append(append(append(b, next, p.hops), from[:]...), to[:]...)
	if !p.isFragment() {
		return b
	}
	place := uint16(p.offset)
	if p.more {
		place |= 1
	}
	return network.AppendUint32(network.AppendUint16(append(b, p.proto, 0), place), p.id)
}

func (p *packet) appendHeader4(b []byte) []byte {
	flags := uint16(p.offset >> 3)
	if p.more {
		flags |= moreFragments
	}
	if p.whole {
		flags |= dontFragment
	}
	start, from, to := len(b), p.from.As4(), p.to.As4()
	b = append(b, 4<<4|header4Size/4, p.class)
	for _, word := range [...]uint16{uint16(header4Size + p.size), uint16(p.id), flags} {
		b = network.AppendUint16(b, word)
	}
	b = append(append(append(b, p.hops, p.proto, 0, 0), from[:]...), to[:]...)
	network.PutUint16(b[start+10:], checksum(b[start:]))
	return b
}

// checksum is that of RFC 1071. Only the last part may have an odd length.
func checksum(parts ...[]byte) uint16 {
	var sum uint64
	for _, b := range parts {
		for ; len(b) >= 2; b = b[2:] {
			sum += uint64(network.Uint16(b))
		}
		if len(b) == 1 {
			sum += uint64(b[0]) << 8
		}
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}

// pseudoHeader returns what the checksum of an IPv6 packet's payload covers besides.
func (p *packet) pseudoHeader() []byte {
	return append(network.AppendUint32(append(p.from.AsSlice(), p.to.AsSlice()...), uint32(p.size)), 0, 0, 0, p.proto)
}
