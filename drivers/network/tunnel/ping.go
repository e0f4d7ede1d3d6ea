package tunnel

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"
)

const (
	// headers is the size of an echo request without data.
	headers = 28
	// A peer is pinged up to contactTries times, contactWait apart, because the first packet has to wait for a handshake.
	contactTries = 4
	contactWait  = 700 * time.Millisecond
	// A packet size counts as too large once sizeTries packets of that size were lost. The timeout for each is at least sizeWait.
	sizeTries = 3
	sizeWait  = 60 * time.Millisecond
	// sizeStep is the multiple to which WireGuard pads packets.
	sizeStep = 16
)

// ping returns the round-trip time to an address, and the largest packet size that gets a reply, up to the limit "most". Each
// is 0 if it could not be measured. It calls answered after the first reply.
func ping(ctx context.Context, addr netip.Addr, most int, answered func()) (roundTrip time.Duration, mtu int) {
	e, err := newEcho(addr)
	if err != nil {
		return 0, 0
	}
	defer e.conn.Close()
	defer context.AfterFunc(ctx, func() { e.conn.Close() })()
	first := e.try(headers, contactTries, contactWait)
	if first == 0 {
		return 0, 0
	}
	answered()
	roundTrip = first
	if second := e.try(headers, 1, contactWait); second > 0 {
		roundTrip = min(first, second)
	}
	wait := max(sizeWait, 3*roundTrip)
	if e.try(most, sizeTries, wait) > 0 {
		return roundTrip, most
	}
	fits, fails := leastMTU/sizeStep, (most+sizeStep-1)/sizeStep
	for fails-fits > 1 {
		if middle := (fits + fails) / 2; e.try(middle*sizeStep, sizeTries, wait) > 0 {
			fits = middle
		} else {
			fails = middle
		}
	}
	if e.try(fits*sizeStep, sizeTries, wait) == 0 {
		return roundTrip, 0 // the peer has stopped answering, so lost pings say nothing about the MTU
	}
	return roundTrip, fits * sizeStep
}

// echo sends ICMP echo requests to one address, which the kernel there answers.
type echo struct {
	conn    *net.IPConn
	id, seq int
}

func newEcho(addr netip.Addr) (*echo, error) {
	conn, err := net.DialIP("ip4:icmp", nil, &net.IPAddr{IP: addr.AsSlice()})
	if err != nil {
		return nil, err
	}
	raw, err := conn.SyscallConn()
	if err == nil {
		// Send packets unfragmented, even if they exceed their route's MTU.
		var failure error
		err = raw.Control(func(fd uintptr) {
			failure = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_PROBE)
		})
		err = errors.Join(err, failure)
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return &echo{conn: conn, id: rand.IntN(1 << 16)}, nil
}

// send sends a packet of size bytes.
func (e *echo) send(size int) error {
	e.seq++
	request := icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{ID: e.id, Seq: e.seq, Data: make([]byte, size-headers)}}
	data, err := request.Marshal(nil)
	if err == nil {
		_, err = e.conn.Write(data)
	}
	return err
}

// try sends several packets, and returns the round-trip time of the first that is answered in time, or 0.
func (e *echo) try(size, tries int, wait time.Duration) time.Duration {
	buffer := make([]byte, size)
	for range tries {
		sent := time.Now()
		if e.conn.SetReadDeadline(sent.Add(wait)) != nil {
			return 0 // the caller has given up
		}
		if e.send(size) == nil && e.awaitReply(buffer) {
			return time.Since(sent)
		}
	}
	return 0
}

func (e *echo) awaitReply(buffer []byte) bool {
	for {
		n, _, err := e.conn.ReadFrom(buffer)
		if err != nil {
			return false
		}
		reply, err := icmp.ParseMessage(unix.IPPROTO_ICMP, buffer[:n])
		if err != nil || reply.Type != ipv4.ICMPTypeEchoReply {
			continue
		}
		if body, ok := reply.Body.(*icmp.Echo); ok && body.ID == e.id && body.Seq == e.seq {
			return true
		}
	}
}
