package auth

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
)

const (
	defaultTokenRate   = 20_000
	defaultAddressRate = 1000
	// burst is how much unused rate a caller may accumulate.
	burst      = 2 * time.Second
	maxBuckets = 65_536
)

// Limits are the per-caller limits of an agent's HTTP API. Rates are in requests per second. 0 means no limit, and
// nil means the default, which applies only while access control is on.
type Limits struct {
	TokenRate   *int
	AddressRate *int // for requests without a valid token, per source address
	// BodyBytes limits the body of requests without a management token. With 0, only each route's own limit
	// applies.
	BodyBytes int64
}

// Throttle counts a request against its caller's rate. It returns the size limit for the body, and how long the
// caller must wait if it is over its rate.
func (g *Guard) Throttle(ctx context.Context, c rpc.Credential) (bodyBytes int64, wait time.Duration) {
	on := g.On()
	now := time.Now()
	var who *acl.Principal
	if on && c.Secret != "" {
		who = g.Peek(c.Secret)
	}
	if who == nil {
		if rate := rateOf(g.Limits.AddressRate, defaultAddressRate, on); rate > 0 {
			wait = g.buckets.take(network(c.From), rate, now)
		}
		if wait == 0 && on && c.Secret != "" {
			who, _ = g.Resolve(ctx, c.Secret) // a bad token is rejected later, by the agent that handles the request
		}
	}
	if who == nil {
		return g.Limits.BodyBytes, wait
	}
	if rate := rateOf(g.Limits.TokenRate, defaultTokenRate, !who.Management); rate > 0 {
		wait = g.buckets.take(who.ID, rate, now)
	}
	if who.Management {
		return 0, wait
	}
	return g.Limits.BodyBytes, wait
}

func rateOf(set *int, usual int, byDefault bool) int {
	switch {
	case set != nil:
		return *set
	case byDefault:
		return usual
	}
	return 0
}

// network returns the rate-limiting key of an address: its IP, or for IPv6 its /64, because one host may own all
// of that.
func network(from string) string {
	at, err := netip.ParseAddrPort(from)
	if err != nil {
		return from
	}
	if ip := at.Addr().Unmap(); ip.Is4() {
		return ip.String()
	}
	return netip.PrefixFrom(at.Addr(), 64).Masked().String()
}

// buckets is a per-caller rate limiter. For each caller it stores the time up to which its allowance is used up.
type buckets struct {
	mu    sync.Mutex
	spent map[string]time.Time
}

func (b *buckets) take(caller string, rate int, now time.Time) (wait time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	ahead := max(b.spent[caller].Sub(now), 0) + time.Second/time.Duration(rate)
	if ahead > burst {
		return ahead - burst
	}
	putBounded(&b.spent, caller, now.Add(ahead), maxBuckets)
	return 0
}
