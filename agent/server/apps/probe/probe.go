// Package probe asks instances for pages on behalf of the leader, which judges releases by the answers. Nothing is stored: a new
// leader asks again.
package probe

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/wake"
)

const (
	// rounds is how often in a row a page must fail, so that a site that fails by chance is not taken for a broken one.
	rounds = 10
	pause  = 300 * time.Millisecond
	// warmUp is how long a new instance may say that it is not ready, as a web server does while the program behind it starts.
	warmUp = time.Minute
	// settleTime lets a node report the end of a task before it is asked whether it is there.
	settleTime = time.Second
	// nodeTime is how long a node may take to answer. A busy one is not lost.
	nodeTime = time.Minute
	// memory is how long an outcome is kept after the last question about it.
	memory = 2 * time.Minute
)

// Outcome is what a probe has found. The zero value means that it has no result yet.
type Outcome struct {
	Done, Failed bool
	// Text describes the instance's bad answer, or why there is none. It is empty after a good one.
	Text string
	// Rejected is set by Confirm for the status 400, with which frameworks answer for a host that they do not know.
	Rejected bool
	// Starting is set by Confirm for the statuses with which a web server answers while the program behind it starts.
	Starting bool
}

// Config is what a Prober needs.
type Config struct {
	Dial func(context.Context, *msg.ForwardStart) (net.Conn, error)
	// Ping calls the node of an allocation.
	Ping func(ctx context.Context, allocID string) error
}

// Prober runs probes in the background. Its questions never block: the first one orders a probe, and later ones get its outcome.
type Prober struct {
	cfg     Config
	running sync.WaitGroup

	mu     sync.Mutex
	probes map[string]*probe
}

type probe struct {
	run     func(context.Context) Outcome // nil once it has started
	outcome Outcome
	asked   time.Time
}

// New makes a Prober.
func New(cfg Config) *Prober { return &Prober{cfg: cfg, probes: map[string]*probe{}} }

func (p *Prober) order(key string, run func(context.Context) Outcome) Outcome {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.probes[key] == nil {
		p.probes[key] = &probe{run: run}
	}
	p.probes[key].asked = time.Now()
	return p.probes[key].outcome
}

// Start begins the probes that have been ordered. They end with ctx.
func (p *Prober) Start(ctx context.Context) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.probes, func(_ string, one *probe) bool { return time.Since(one.asked) > memory })
	for _, one := range p.probes {
		if run := one.run; run != nil {
			one.run = nil
			p.running.Go(func() {
				outcome := run(ctx)
				outcome.Done = ctx.Err() == nil
				p.mu.Lock()
				defer p.mu.Unlock()
				one.outcome = outcome
			})
		}
	}
}

// Close waits for the probes, whose context has ended, and forgets them.
func (p *Prober) Close() {
	p.running.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.probes)
}

// Compare fails if a new instance keeps answering with a server error, while an old one never does. A good page costs one request.
func (p *Prober) Compare(fresh, old Page) Outcome {
	return p.order(fmt.Sprint("compare ", fresh.key(), old.key()), func(ctx context.Context) Outcome {
		began := time.Now()
		for round := 1; ; round++ {
			got := p.get(ctx, fresh)
			if got.problem == "" {
				p.order(goodKey(fresh), nil)
			}
			// A server such as gunicorn accepts connections while it still loads the app. If that fails, the port closes before the
			// node reports the crash.
			if got.status == 0 && time.Since(began) < warmUp && p.get(ctx, old).problem == "" && wake.Sleep(ctx, settleTime) {
				round--
				continue
			}
			if !got.isError() {
				return Outcome{Text: got.problem}
			}
			if before := p.get(ctx, old); before.problem != "" {
				return Outcome{Text: got.problem + ", and the old instance " + before.problem}
			}
			starting := got.isStarting() && time.Since(began) < warmUp
			if round >= rounds && !starting || !wake.Sleep(ctx, pause) {
				return Outcome{Failed: true, Text: got.problem}
			}
		}
	})
}

func goodKey(page Page) string { return "good " + page.key() }

// Worked reports whether Compare has lately got a good answer from a page.
func (p *Prober) Worked(page Page) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.probes[goodKey(page)] != nil
}

// Confirm fails if an instance keeps answering with a server error. Each occasion has a probe of its own.
func (p *Prober) Confirm(page Page, occasion string) Outcome {
	return p.order(fmt.Sprint("confirm ", page.key(), occasion), func(ctx context.Context) Outcome {
		for round := 1; ; round++ {
			if got := p.get(ctx, page); !got.isError() || round == rounds || !wake.Sleep(ctx, pause) {
				return Outcome{Failed: got.isError(), Text: got.problem, Rejected: got.status == http.StatusBadRequest, Starting: got.isStarting()}
			}
		}
	})
}

// Reach fails if the node of an allocation does not answer, which the state shows only after its lease has run out.
func (p *Prober) Reach(allocID, occasion string) Outcome {
	return p.order(fmt.Sprint("reach ", allocID, occasion), func(ctx context.Context) Outcome {
		wake.Sleep(ctx, settleTime)
		ctx, cancel := context.WithTimeout(ctx, nodeTime)
		defer cancel()
		for p.cfg.Ping(ctx, allocID) != nil {
			if !wake.Sleep(ctx, settleTime) {
				return Outcome{Failed: true}
			}
		}
		return Outcome{}
	})
}
