package peering

import (
	"context"
	"sync"
	"time"
)

// gate blocks callers while it is closed. The zero value is closed.
type gate struct {
	mu     sync.Mutex
	open   bool
	opened chan struct{} // nil while nobody waits
}

func (g *gate) set(open bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.open = open
	if open && g.opened != nil {
		close(g.opened)
		g.opened = nil
	}
}

// await waits until the gate is open. If that takes longer than patience, it opens the gate itself.
func (g *gate) await(ctx context.Context, patience time.Duration) {
	g.mu.Lock()
	if g.open {
		g.mu.Unlock()
		return
	}
	if g.opened == nil {
		g.opened = make(chan struct{})
	}
	opened := g.opened
	g.mu.Unlock()
	select {
	case <-opened:
	case <-ctx.Done():
	case <-time.After(patience):
		g.set(true)
	}
}
