package port

import (
	"context"
	"crypto/tls"
	"net"
	"runtime"
	"slices"
	"sync"
)

// pacer limits how many TLS handshakes are computed at once. In a storm of
// connections, each then finishes in milliseconds, instead of all finishing after
// their peers have given up. A handshake holds a slot only while it computes, so
// a slow peer does not block others.
//
//	new ──► newest first ──┐
//	                       ├─► a slot ───► computes ──► reads: releases its slot
//	begun ─► oldest first ─┘   (these before those)        │
//	  ▲────────────────────────────────────────────────────┘
//
// Among new handshakes the newest goes first, because its peer is the most likely to
// be still waiting. Begun handshakes go before new ones, so that their work is not lost.
type pacer struct {
	mu    sync.Mutex
	free  int
	begun []chan struct{}
	fresh []chan struct{}
}

// newPacer returns a pacer that leaves one core free for other work, if the machine has more than one.
func newPacer() *pacer { return &pacer{free: max(1, runtime.GOMAXPROCS(0)-1)} }

// enter waits for a slot. Handshakes that have already begun have priority.
func (p *pacer) enter(ctx context.Context, begun bool) error {
	p.mu.Lock()
	if p.free > 0 {
		p.free--
		p.mu.Unlock()
		return nil
	}
	turn := make(chan struct{})
	line := &p.fresh
	if begun {
		line = &p.begun
	}
	*line = append(*line, turn)
	p.mu.Unlock()
	select {
	case <-turn:
		return nil
	case <-ctx.Done():
	}
	p.mu.Lock()
	i := slices.Index(*line, turn)
	if i >= 0 {
		*line = slices.Delete(*line, i, i+1)
	}
	p.mu.Unlock()
	if i < 0 { // the waiter was given a slot just as it gave up
		p.leave()
	}
	return ctx.Err()
}

// leave passes a slot to the next waiter, or frees it.
func (p *pacer) leave() {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case len(p.begun) > 0:
		close(p.begun[0])
		p.begun = slices.Delete(p.begun, 0, 1)
	case len(p.fresh) > 0:
		last := len(p.fresh) - 1
		close(p.fresh[last])
		p.fresh = slices.Delete(p.fresh, last, last+1)
	default:
		p.free++
	}
}

// handshake runs a TLS handshake on nc once the limit on concurrent handshakes allows it. The function named "with" wraps the
// connection in TLS.
func (p *pacer) handshake(ctx context.Context, nc net.Conn, with func(net.Conn) *tls.Conn) (*tls.Conn, error) {
	if err := p.enter(ctx, false); err != nil {
		return nil, err
	}
	c := &pacedConn{Conn: nc, pacer: p, ctx: ctx, holds: true}
	tc := with(c)
	err := tc.HandshakeContext(ctx)
	c.pause()
	return tc, err
}

// pacedConn gives up its slot in the limit on concurrent TLS handshakes while it waits for the peer. After the handshake it
// holds no slot, and reads normally.
type pacedConn struct {
	net.Conn
	pacer *pacer
	ctx   context.Context
	holds bool // holds a pacer slot; needs no lock, since one goroutine reads at a time
}

// Read implements net.Conn.
func (c *pacedConn) Read(b []byte) (int, error) {
	if !c.pause() {
		return c.Conn.Read(b)
	}
	n, err := c.Conn.Read(b)
	if err != nil {
		return n, err
	}
	if err := c.pacer.enter(c.ctx, true); err != nil {
		return n, err
	}
	c.holds = true
	return n, nil
}

// pause releases the connection's slot in the pacer, and reports whether it held one.
func (c *pacedConn) pause() bool {
	if !c.holds {
		return false
	}
	c.holds = false
	c.pacer.leave()
	return true
}
