package floating

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/wake"
)

const (
	// lastPackets is the time for the end of a response to be acknowledged.
	lastPackets = 200 * time.Millisecond
	// deadAfter is how long another machine must refuse connections at the address. An agent restarts its proxy sooner.
	// hungAfter is for one that is silent, as it also is while it vacates the address.
	deadAfter  = 2 * time.Second
	hungAfter  = 8 * time.Second
	answerTime = 500 * time.Millisecond
)

// vacate lets the requests at the address finish. It reports whether the leader still wants the address released.
func (p *post) vacate(ctx context.Context) bool {
	for p.Vacate(ctx, p.address) > 0 && wake.Sleep(ctx, tick) {
		if !p.lastOrder().Release {
			return false
		}
	}
	wake.Sleep(ctx, lastPackets)
	return true
}

func (p *post) lastOrder() msg.FloatOrder {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.order
}

// maySeize tests the machine that answers for the address. If its agent and proxy have died or hang, only its kernel still has the
// address. The leader tells such a node from a stranger.
func (p *post) maySeize(ctx context.Context) bool {
	err := askProxy(ctx, netip.AddrPortFrom(p.address, uint16(p.Ports[0])))
	patience := hungAfter
	if errors.Is(err, syscall.ECONNREFUSED) {
		patience = deadAfter
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case err == nil || p.lan.user == nil:
		p.squatter, p.refusedAt = "", time.Time{}
	case p.refusedAt.IsZero():
		p.refusedAt = time.Now()
	case time.Since(p.refusedAt) >= patience:
		p.squatter = p.lan.user.String()
	}
	return p.squatter != "" && p.order.Seize
}

// askProxy succeeds if a process answers at an address. The request has no host, so a proxy refuses it at once, also on its TLS port.
func askProxy(ctx context.Context, address netip.AddrPort) error {
	deadline := time.Now().Add(answerTime)
	conn, err := (&net.Dialer{Deadline: deadline}).DialContext(ctx, "tcp", address.String())
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetDeadline(deadline); err != nil {
		return err
	}
	if _, err := io.WriteString(conn, "GET / HTTP/1.1\r\n\r\n"); err != nil {
		return err
	}
	_, err = conn.Read(make([]byte, 1))
	return err
}
