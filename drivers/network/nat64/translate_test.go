package nat64

import (
	"bytes"
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// The tests of package bridge send real packets through the link.

var client, server = netip.MustParseAddr("254.64.0.7"), netip.MustParseAddr("172.26.64.2")

func frameOf(p packet) []byte {
	p.size, p.hops = len(p.payload), 64
	return append(p.appendHeader(make([]byte, offloadSize)), p.payload...)
}

func translateAll(frame []byte) (out [][]byte) {
	t := translation{send: func(head, payload []byte) { out = append(out, slices.Concat(head, payload)) }}
	t.translate(slices.Clone(frame))
	return out
}

func datagram(size int) packet {
	return packet{from: client, to: server, proto: unix.IPPROTO_UDP, payload: bytes.Repeat([]byte("abc"), size)[:size]}
}

// errorAbout returns an ICMP error for the sender of a packet.
func errorAbout(p packet, router netip.Addr, proto byte, header ...byte) []byte {
	return frameOf(packet{from: router, to: p.from, proto: proto, payload: append(header, frameOf(p)[offloadSize:]...)})
}

func TestPrefixChangesNoChecksum(t *testing.T) {
	if sum := checksum(Translated.Addr().AsSlice()); sum != 0 {
		t.Errorf("the words of %s lack %#x", Translated, sum)
	}
}

func TestLargeDatagramIsSplit(t *testing.T) {
	whole := datagram(3000)
	var got []byte
	parts := translateAll(frameOf(whole))
	for i, frame := range parts {
		p, ok := parse(frame[offloadSize:])
		if !ok || len(frame)-offloadSize > LeastMTU || p.offset != len(got) || p.more != (i < len(parts)-1) || Extract(p.to) != server {
			t.Fatalf("part %d: %+v", i, p)
		}
		got = append(got, p.payload...)
	}
	if !bytes.Equal(got, whole.payload) {
		t.Errorf("%d parts have %d bytes", len(parts), len(got))
	}
}

func TestTooBigIsConverted(t *testing.T) {
	sent := datagram(100)
	crossed := sent
	crossed.cross()
	for want, frame := range map[uint32][]byte{
		1420: errorAbout(sent, netip.MustParseAddr("192.0.2.1"), unix.IPPROTO_ICMP, 3, 4, 0, 0, 0, 0, 0x05, 0x78),
		1280: errorAbout(sent, netip.MustParseAddr("192.0.2.1"), unix.IPPROTO_ICMP, 3, 4, 0, 0, 0, 0, 0x02, 0x40),
		1380: errorAbout(crossed, netip.MustParseAddr("2001:db8::1"), unix.IPPROTO_ICMPV6, 2, 0, 0, 0, 0, 0, 0x05, 0x78),
	} {
		out := translateAll(frame)
		if len(out) != 1 {
			t.Fatalf("%d: %d frames", want, len(out))
		}
		p, _ := parse(out[0][offloadSize:])
		covered := map[bool][]byte{true: p.pseudoHeader()}[p.to.Is6()]
		if got := network.Uint32(p.payload[4:]); got != want || Extract(p.to) != client || checksum(covered, p.payload) != 0 {
			t.Errorf("got the MTU %d, want %d, in %+v", got, want, p)
		}
	}
}

func TestOthersAreDropped(t *testing.T) {
	foreign, ping := datagram(8), datagram(8)
	foreign.from, foreign.to = netip.MustParseAddr("2001:db8::1"), Embed(Translated, server)
	ping.proto, ping.payload[0] = unix.IPPROTO_ICMP, 8
	for name, frame := range map[string][]byte{"a foreign source": frameOf(foreign), "a ping": frameOf(ping), "a cut-off packet": frameOf(datagram(8))[:35]} {
		if out := translateAll(frame); len(out) > 0 {
			t.Errorf("%s: %x", name, out)
		}
	}
}

// FuzzTranslate checks that any frame gives only well-formed packets of the other family.
func FuzzTranslate(f *testing.F) {
	for _, frame := range [][]byte{frameOf(datagram(8)), frameOf(datagram(1400)), errorAbout(datagram(8), server, unix.IPPROTO_ICMP, 3, 3, 0, 0, 0, 0, 0, 0)} {
		f.Add(frame)
		f.Add(translateAll(frame)[0])
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		for _, out := range translateAll(frame) {
			if p, ok := parse(out[offloadSize:]); !ok || p.size != len(p.payload) || out[offloadSize]>>4 == frame[offloadSize]>>4 {
				t.Errorf("%x", out)
			}
		}
	})
}
