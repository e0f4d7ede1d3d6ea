package ssh

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// reconnectPause is the least time between two attempts to connect again.
const reconnectPause = 2 * time.Second

// A Tunnel leads connections to the agent of the first of its machines that answers. It connects again when a connection breaks.
type Tunnel struct {
	// Batch keeps ssh from asking and printing from now on.
	Batch atomic.Bool

	say  func(format string, args ...any)
	life context.Context
	end  context.CancelFunc

	mu      sync.Mutex
	hops    []*hop
	current atomic.Int32
}

// hop is one machine of a tunnel.
type hop struct {
	name    string
	session *Session
	link    *Link // nil until it has worked
	failure error
	failed  time.Time
}

// NewTunnel returns a tunnel that has not connected yet. It tells say when it turns to another machine.
func NewTunnel(machines []string, say func(format string, args ...any)) *Tunnel {
	t := &Tunnel{say: say}
	t.life, t.end = context.WithCancel(context.Background())
	for _, name := range machines {
		t.hops = append(t.hops, &hop{name: name})
	}
	return t
}

// Connect logs in ahead of the first Dial, so that no request's time limit runs while the user types a passphrase. Dial reports a failure.
func (t *Tunnel) Connect(ctx context.Context) {
	defer context.AfterFunc(ctx, t.end)()
	_ = t.first(func(*Link) error { return nil })
}

// Dial is the Dial of an api.Config.
func (t *Tunnel) Dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	err = t.first(func(l *Link) error {
		conn, err = l.Dial(ctx, network, address)
		if ctx.Err() != nil {
			return nil // it is not this machine's fault
		}
		return err
	})
	if conn == nil && err == nil {
		err = ctx.Err()
	}
	return conn, err
}

// first calls use with one machine's link after the other, until it succeeds.
func (t *Tunnel) first(use func(*Link) error) error {
	var faults []string
	start := int(t.current.Load())
	for n := range t.hops {
		i := (start + n) % len(t.hops)
		link, err := t.linkOf(t.hops[i])
		if err == nil {
			err = use(link)
		}
		if err != nil {
			faults = append(faults, fmt.Sprintf("%s: %v", t.hops[i].name, err))
			continue
		}
		if n > 0 && t.current.CompareAndSwap(int32(start), int32(i)) {
			t.say("Note: %s does not answer, so %s is used.", t.hops[start].name, t.hops[i].name)
		}
		return nil
	}
	return errors.New(strings.Join(faults, "\n"))
}

func (t *Tunnel) linkOf(h *hop) (*Link, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.life.Err() != nil:
		return nil, t.life.Err()
	case h.link != nil && !h.link.mux.IsClosed():
		return h.link, nil
	case h.failure != nil && (h.link == nil || time.Since(h.failed) < reconnectPause):
		return nil, h.failure // a login that has never worked is not repeated, because servers ban those who do that
	}
	if h.failure = h.connect(t.life, t.Batch.Load()); h.failure != nil {
		h.failed = time.Now()
		return nil, h.failure
	}
	return h.link, nil
}

func (h *hop) connect(ctx context.Context, batch bool) error {
	s, err := Open(ctx, h.name, batch)
	if err != nil {
		return err
	}
	var link *Link
	program, err := s.Installed(ctx)
	if err == nil && program == "" {
		err = errors.New("Steppe is not installed there")
	} else if err == nil {
		link, err = s.Link(ctx, program)
	}
	if err != nil {
		s.Close()
		return err
	}
	h.session, h.link = s, link
	return nil
}

// Close ends all connections.
func (t *Tunnel) Close() {
	t.end()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, h := range t.hops {
		if h.session != nil {
			h.session.Close()
		}
	}
}
