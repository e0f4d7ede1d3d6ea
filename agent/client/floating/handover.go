package floating

import (
	"context"
	"net/netip"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
)

const (
	// lastPackets is the time for the end of a response to be acknowledged.
	lastPackets = 200 * time.Millisecond
	// deadAfter is how long another machine must refuse connections at the address. An agent restarts its proxy sooner.
	deadAfter = 2 * time.Second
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

// maySeize tests the machine that answers for the address. If its agent and proxy have died, only its kernel still has the address.
// The leader tells such a node from a stranger.
func (p *post) maySeize(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*tick)
	defer cancel()
	doors := seq.Map(p.Ports, func(port int) string { return netip.AddrPortFrom(p.address, uint16(port)).String() })
	answers, err := Knock(ctx, &msg.KnockRequest{Addresses: doors})
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case err != nil || len(answers.Refused) < len(doors) || p.lan.user == nil:
		p.squatter, p.refusedAt = "", time.Time{}
	case p.refusedAt.IsZero():
		p.refusedAt = time.Now()
	case time.Since(p.refusedAt) >= deadAfter:
		p.squatter = p.lan.user.String()
	}
	return p.squatter != "" && p.order.Seize
}
