package proxy

import (
	"crypto/sha256"
	"encoding/hex"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// candidate is a backend instance together with its connection pool.
type candidate struct {
	routing.Instance
	endpoint *endpoint
}

// member is an instance in a balancer.
type member struct {
	id string
	// cookie is the instance's sticky-session value. It is the same on all nodes, and reveals nothing about the instance.
	cookie   string
	inFlight atomic.Int64
	left     atomic.Bool

	// The balancer's mutex guards these.
	candidate
	credit, rank int
}

// balancer spreads the requests of a route over its instances, by smooth weighted round robin.
type balancer struct {
	mu      sync.Mutex
	members []*member
	// former lists removed instances that still had requests in flight. An instance that is added again stops draining.
	former []*member
	// owed is how far the canaries are behind their share of the requests, in hundredths of a request.
	owed int
}

// set replaces the instances, and returns the removed ones that still have requests in flight.
func (b *balancer) set(list []candidate) (left []*member) {
	b.mu.Lock()
	defer b.mu.Unlock()
	old := make(map[string]*member, len(b.members))
	for _, m := range slices.Concat(b.former, b.members) {
		old[m.id] = m
	}
	b.members = make([]*member, len(list))
	for i, c := range list {
		m := old[c.ID]
		if m == nil {
			sum := sha256.Sum256([]byte(c.ID))
			m = &member{id: c.ID, cookie: hex.EncodeToString(sum[:8])}
		}
		delete(old, c.ID)
		m.candidate = c
		m.left.Store(false)
		b.members[i] = m
	}
	b.former = nil
	for _, m := range old {
		if m.inFlight.Load() == 0 {
			continue
		}
		b.former = append(b.former, m)
		if !m.left.Swap(true) {
			left = append(left, m)
		}
	}
	return left
}

// has reports whether the balancer has the instance that a sticky session cookie names. With an empty cookie, it reports
// whether there is any instance.
func (b *balancer) has(cookie string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.ContainsFunc(b.members, func(m *member) bool { return cookie == "" || m.cookie == cookie })
}

// wish holds a request's preferences for the choice of an instance.
type wish struct {
	canary *model.RouteCanary
	// byHeader is set if the request carries the header that routes it to canary instances.
	byHeader bool
	cookie   string
	tried    []*member
}

// choice is the instance chosen for a request. The request counts as in flight there until release is called.
type choice struct {
	*member
	to *endpoint
}

func (c *choice) release() {
	if c.member != nil {
		c.inFlight.Add(-1)
	}
	*c = choice{}
}

// Penalties for choosing an instance. The instance with the lowest sum is chosen.
const (
	rankStandby = 1 << iota
	rankOtherVersion
	rankUnreachable
	rankTried
)

// choose picks an instance for a request. The result has no member if all instances have been tried.
func (b *balancer) choose(w *wish, now time.Time) choice {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := b.sticky(w, now)
	if m == nil {
		m = b.next(w, now)
	}
	if m == nil {
		return choice{}
	}
	m.inFlight.Add(1)
	return choice{m, m.endpoint}
}

func (b *balancer) sticky(w *wish, now time.Time) *member {
	if w.cookie == "" || len(w.tried) > 0 {
		return nil
	}
	for _, m := range b.members {
		if m.cookie != w.cookie || m.endpoint.unreachable(now) {
			continue
		}
		if w.canary == nil || m.Canary == w.byHeader || m.Canary && w.canary.Percent > 0 {
			return m
		}
	}
	return nil
}

func (b *balancer) next(w *wish, now time.Time) *member {
	toCanary := b.canaryIsDue(w)
	best := math.MaxInt
	for _, m := range b.members {
		m.rank = 0
		if m.Standby {
			m.rank += rankStandby
		}
		if w.canary != nil && m.Canary != toCanary {
			m.rank += rankOtherVersion
		}
		if m.endpoint.unreachable(now) {
			m.rank += rankUnreachable
		}
		if slices.Contains(w.tried, m) {
			m.rank += rankTried
		}
		best = min(best, m.rank)
	}
	if best >= rankTried {
		return nil
	}
	var chosen *member
	total := 0
	for _, m := range b.members {
		if m.rank != best {
			continue
		}
		m.credit += max(1, m.Weight)
		total += max(1, m.Weight)
		if chosen == nil || m.credit > chosen.credit {
			chosen = m
		}
	}
	chosen.credit -= total
	return chosen
}

func (b *balancer) canaryIsDue(w *wish) bool {
	if w.canary == nil || w.byHeader || len(w.tried) > 0 {
		return w.byHeader
	}
	b.owed += w.canary.Percent
	if b.owed < 100 {
		return false
	}
	b.owed -= 100
	return true
}

// split chooses among routes that match a request equally well. A client with a sticky cookie keeps its route, and a route
// without instances is skipped.
func (x *exchange) split(entries []*routing.Entry) *route {
	first := x.table.routes[entries[0]]
	if len(entries) == 1 {
		return first
	}
	var usable []*route
	for _, e := range entries {
		r := x.table.routes[e]
		if cookie := x.stickyCookie(r); cookie != "" && r.instances.has(cookie) {
			return r
		}
		if r.Redirect != nil || e.Fails() != 0 || r.instances.has("") {
			usable = append(usable, r)
		}
	}
	if len(usable) == 0 {
		return first
	}
	x.proxy.splitting.Lock()
	defer x.proxy.splitting.Unlock()
	chosen, total := usable[0], 0
	for _, r := range usable {
		r.credit += max(1, r.Weight)
		total += max(1, r.Weight)
		if r.credit > chosen.credit {
			chosen = r
		}
	}
	chosen.credit -= total
	return chosen
}

func (x *exchange) stickyCookie(r *route) string {
	if r.StickyCookie == "" {
		return ""
	}
	cookie, err := x.request.Cookie(r.StickyCookie)
	if err != nil {
		return ""
	}
	return cookie.Value
}
