package tunnel

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// probesAtOnce bounds the peers that are probed at a time, each of which takes a socket.
	probesAtOnce = 128
	// A session is in use if its handshake is younger than sessionTime, after which WireGuard renews it.
	sessionTime = 3 * time.Minute
	// answerTime is how long before its caller's deadline a probe stops, so that it can still return partial results.
	answerTime = 500 * time.Millisecond
	// headStart is how long one of two peers without a session lets the other begin the handshake. A test of the network starts
	// on all nodes at once, and WireGuard drops two handshakes that cross, and retries both 5 s later, when they may cross again.
	headStart = 700 * time.Millisecond
	// remeasureAfter is how long a path's MTU is trusted.
	remeasureAfter = 10 * time.Minute
)

// Probe tests the tunnels to the peers with the given IDs, or to all if there are none. It also tests the
// container-to-container path, from this machine's beacon to theirs. The argument beacon is the path of the local beacon's
// network namespace.
func (t *Tunnel) Probe(ctx context.Context, ids []string, beacon string) []plugins.MeshLink {
	t.mu.Lock()
	if len(ids) == 0 {
		ids = seq.SortedKeys(t.peers)
	}
	t.mu.Unlock()
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-answerTime))
		defer cancel()
	}
	results := make([]result, len(ids))
	late := time.Now().Add(headStart)
	inParallel(ids, func(i int, id string) {
		if t.yieldsTo(id) {
			wake.Sleep(ctx, time.Until(late))
		}
		results[i] = t.probe(ctx, id, beacon)
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	var failure error
	if len(t.peers) > 0 {
		_, failure = t.read()
	}
	links := make([]plugins.MeshLink, len(ids))
	for i, id := range ids {
		links[i] = t.describe(id, results[i], failure)
	}
	return links
}

// yieldsTo reports whether a peer gets the headStart, which is the case for one of each pair that has no session.
func (t *Tunnel) yieldsTo(id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.peers[id]
	return p != nil && !t.inUse(p) && NodeAddress(p.Blocks).Less(NodeAddress(t.settings.Blocks))
}

// result is the outcome of a probe. roundTrip is 0 if the peer does not answer, and problem is set if its cause is known.
type result struct {
	roundTrip time.Duration
	problem   string
}

func (t *Tunnel) probe(ctx context.Context, id, beacon string) result {
	t.mu.Lock()
	p := t.peers[id]
	if p == nil {
		t.mu.Unlock()
		return result{}
	}
	blocks, diversion := p.Blocks, t.diversion(p)
	t.mu.Unlock()
	if diversion != "" {
		return result{problem: diversion}
	}
	// Probe the peer's test network (its beacon) as soon as the peer answers, because MTU discovery may take all the remaining time.
	var found result
	var trying sync.WaitGroup
	found.roundTrip = t.measure(ctx, id, func() {
		trying.Go(func() { found.problem = tryBeacon(ctx, beacon, blocks) })
	})
	trying.Wait()
	return found
}

// describe returns the result of a probe. The caller holds t.mu.
func (t *Tunnel) describe(id string, found result, failure error) plugins.MeshLink {
	p := t.peers[id]
	if p == nil {
		return plugins.MeshLink{ID: id, Problem: "this node does not know it as a peer yet"}
	}
	next := cmp.Or(t.peers[p.Via], p)
	l := plugins.MeshLink{ID: id, Endpoint: next.endpoint(), Via: p.Via, Handshake: next.handshake, RoundTrip: found.roundTrip, MTU: t.mtuOf(p)}
	switch {
	case found.roundTrip > 0 || found.problem != "":
		l.Problem = found.problem
	case failure != nil:
		l.Problem = failure.Error()
	case !l.Endpoint.IsValid():
		l.Problem = fmt.Sprintf("it is behind a NAT, and has not reached this node's UDP port %d", t.settings.Port)
	case time.Since(l.Handshake) > sessionTime:
		l.Problem = fmt.Sprintf("no handshake with %s: the machine is off, or UDP port %d is closed", l.Endpoint, l.Endpoint.Port())
	default:
		l.Problem = fmt.Sprintf("no answer from %s, although there was a handshake %s ago", l.Endpoint, time.Since(l.Handshake).Round(time.Second))
	}
	return l
}

// inParallel calls probe for each ID, and waits for all calls.
func inParallel(ids []string, probe func(i int, id string)) {
	var all sync.WaitGroup
	slots := make(chan struct{}, probesAtOnce)
	for i, id := range ids {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			probe(i, id)
		})
	}
	all.Wait()
}

// measure returns the round-trip time to a peer, or 0 if it does not answer. It also discovers the path MTU and adapts the
// routes to it. It calls the function answered after the first reply.
func (t *Tunnel) measure(ctx context.Context, id string, answered func()) time.Duration {
	t.mu.Lock()
	p := t.peers[id]
	if p == nil {
		t.mu.Unlock()
		return 0
	}
	p.measured = time.Now()
	addr, most := NodeAddress(p.Blocks), min(t.link.mtu, cmp.Or(p.MTU, t.link.mtu))
	t.mu.Unlock()
	roundTrip, mtu := ping(ctx, addr, most, answered)
	t.mu.Lock()
	defer t.mu.Unlock()
	if p = t.peers[id]; p == nil || t.ctx.Err() != nil {
		return roundTrip
	}
	if mtu == 0 {
		p.measured = time.Time{}
		return roundTrip
	}
	// Cap at the route's MTU: fragmented packets arrive too, but wireguard-go cannot send them in batches.
	p.pathMTU = min(mtu, cmp.Or(routeMTU(cmp.Or(t.peers[p.Via], p).endpoint()), mtu))
	if err := t.updateLimit(p); err != nil {
		t.log.Warn("cannot limit the size of packets for a node", "node", id, "error", err)
	}
	return roundTrip
}

// inUse reports whether the session that carries a peer's packets is alive. The caller holds t.mu.
func (t *Tunnel) inUse(p *peer) bool {
	return time.Since(cmp.Or(t.peers[p.Via], p).handshake) < sessionTime
}

// measureDue starts to measure the paths that are in use and whose MTU is not known. The caller holds t.mu.
func (t *Tunnel) measureDue() {
	var due []string
	for id, p := range t.peers {
		if t.inUse(p) && time.Since(p.measured) > remeasureAfter {
			due = append(due, id)
		}
	}
	if len(due) == 0 || t.measuring || t.ctx.Err() != nil {
		return
	}
	t.measuring = true
	t.work.Go(func() {
		inParallel(due, func(_ int, id string) { t.measure(t.ctx, id, func() {}) })
		t.mu.Lock()
		defer t.mu.Unlock()
		t.measuring = false
	})
}

// greet makes a new WireGuard device start handshakes with the peers that the previous device had sessions with. They would
// otherwise keep using their old session keys for 15 s. The caller holds t.mu.
func (t *Tunnel) greet() {
	var addrs []netip.Addr
	for _, p := range t.peers {
		if t.inUse(p) {
			addrs = append(addrs, NodeAddress(p.Blocks))
		}
	}
	for _, addr := range addrs {
		if e, err := newEcho(addr); err == nil {
			_ = e.send(leastMTU) // the next probe reports a peer that cannot be reached
			e.conn.Close()
		}
	}
}
