package consensus

import (
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
)

const (
	// probeTimeout is how long a server has to answer at its configured address before another address is used.
	probeTimeout = 2 * time.Second
	// probeLifetime is how long the result of a probe is used.
	probeLifetime = time.Second
)

// locator decides where a server is when gossip and Raft's configuration disagree.
//
// Gossip alone cannot tell a server that moved from a clone that runs on a copy of its data directory: a restarted agent
// believes whichever it hears of first. So the address in the Raft configuration is used for as long as the server answers
// there.
type locator struct {
	// answers reports whether the server with this id is listening at addr. It may block for a long time.
	answers func(id, addr string) bool

	mu      sync.Mutex
	probes  map[string]*probe // the latest for each id
	closed  bool
	running sync.WaitGroup
}

// probe is one check of whether a server answers at its configured address.
type probe struct {
	addr     string
	deadline time.Time
	done     chan struct{} // closed when the fields below are set
	answered bool
	ended    time.Time
}

// locate returns the server's address from the Raft configuration if it still answers there, and otherwise the
// address from gossip (rumoured). Either may be "" for unknown.
func (l *locator) locate(id, configured, rumoured string) string {
	if rumoured == "" || rumoured == configured {
		return configured
	}
	if configured != "" && l.isAt(id, configured) {
		return configured
	}
	return rumoured
}

func (l *locator) isAt(id, addr string) bool {
	p := l.probe(id, addr)
	if p == nil {
		return true // shutting down: keep the configured address
	}
	timeout := time.NewTimer(time.Until(p.deadline))
	defer timeout.Stop()
	select {
	case <-p.done:
	case <-timeout.C:
	}
	return p.finished() && p.answered
}

// probe returns a recent or running probe, or starts one. It returns nil after close.
func (l *locator) probe(id, addr string) *probe {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil
	}
	p := l.probes[id]
	if p != nil && p.addr == addr && (!p.finished() || time.Since(p.ended) < probeLifetime) {
		return p
	}
	p = &probe{addr: addr, deadline: time.Now().Add(probeTimeout), done: make(chan struct{})}
	seq.Put(&l.probes, id, p)
	l.running.Go(func() {
		p.answered = l.answers(id, addr)
		p.ended = time.Now()
		close(p.done)
	})
	return p
}

func (p *probe) finished() bool { return wake.Closed(p.done) }

// close waits for the running probes.
func (l *locator) close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.running.Wait()
}
