package proxy

import (
	"cmp"
	"net/netip"
	"sync"
	"time"

	"github.com/steppe-project/steppe/model"
)

// limiterGeneration is half the number of clients that the limiter remembers, over all routes.
const limiterGeneration = 32 << 10

// limiter has a token bucket for each route and client. When it is full, it forgets the clients that have been
// quiet the longest.
type limiter struct {
	mu            sync.Mutex
	recent, older map[limited]bucket
}

type limited struct {
	route  uint64
	client [16]byte
}

type bucket struct {
	used float64
	at   time.Time
}

// take counts a request. If the request is over the limit, take returns the seconds until another would be allowed.
func (l *limiter) take(route uint64, limit *model.RouteRateLimit, client netip.Addr, now time.Time) (wait float64) {
	key := limited{route, customer(client).As16()}
	rate := float64(limit.Requests) / cmp.Or(limit.Per, time.Second).Seconds()
	burst := float64(cmp.Or(limit.Burst, limit.Requests))
	l.mu.Lock()
	defer l.mu.Unlock()
	b, known := l.recent[key]
	if !known {
		b = l.older[key]
		if l.recent == nil || len(l.recent) >= limiterGeneration {
			l.older, l.recent = l.recent, map[limited]bucket{}
		}
	}
	if now.After(b.at) {
		b = bucket{max(0, min(b.used, burst)-now.Sub(b.at).Seconds()*rate), now}
	}
	if b.used+1 > burst {
		wait = (b.used + 1 - burst) / rate
	} else {
		b.used++
	}
	l.recent[key] = b
	return wait
}
