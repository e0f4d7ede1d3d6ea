package certificates

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	// maxBusy is how many hosts get their certificates concurrently. A host that takes longer than slowAfter stops counting
	// towards this limit, so that it delays no others. maxWorkers limits the total, including slow hosts.
	maxBusy    = 4
	maxWorkers = 64
	slowAfter  = 10 * time.Second
)

// worker is the goroutine that talks to the ACME server about one host.
type worker struct {
	digest  string // digest of the ACME settings that the worker uses
	started time.Time
	cancel  context.CancelFunc
	done    chan struct{}
}

// workers tracks the goroutines that talk to the ACME server. Only one check of the certificates (a pass) uses it at a time.
type workers struct {
	byHost  map[string]*worker
	running sync.WaitGroup
}

// dispatch stops the work that is no longer wanted, and starts what is due.
func (p *pass) dispatch(ctx context.Context, hosts []string, wanted map[string]wish) {
	snap := p.cfg.Store.Snapshot() // a fresh snapshot, which includes this pass's writes
	busy := 0
	for host, w := range p.workers.byHost {
		if wake.Closed(w.done) {
			delete(p.workers.byHost, host)
			continue
		}
		if wish, needed := wanted[host]; !needed || !p.ordered(host, wish) || w.digest != p.digest {
			w.cancel()
		} else if !p.reached(w.started.Add(slowAfter).UnixNano()) {
			busy++
		}
	}
	if snap.SchedulerConfig().RestoreHold {
		return // a restored copy would use up the original's rate limits and finish its orders
	}
	var due []*routing.Certificate
	for _, row := range certificatesOf(snap, hosts) {
		if row.Progress.Settings != p.digest || row.UnusedSince != 0 || p.workers.byHost[row.Host] != nil {
			continue
		}
		if p.reached(orderAt(row, p.limit)) || row.CheckAt != 0 && current(row) && p.reached(row.CheckAt) {
			due = append(due, row)
		}
	}
	slices.SortStableFunc(due, func(a, b *routing.Certificate) int { return cmp.Compare(urgency(a), urgency(b)) })
	room := max(0, min(len(due), maxBusy-busy, maxWorkers-len(p.workers.byHost)))
	for _, row := range due[:room] {
		p.start(ctx, row.Host, wanted[row.Host].dns)
	}
	p.waiting = seq.Map(due[room:], func(row *routing.Certificate) string { return row.Host })
}

// current reports whether a row's certificate was issued by the currently configured ACME server.
func current(row *routing.Certificate) bool {
	return row.Source == routing.SourceACME && row.Directory == row.Progress.Directory
}

// orderAt returns when a host's order is to be started or resumed. limit is the end of the account's rate limit.
func orderAt(row *routing.Certificate, limit int64) int64 {
	at := max(row.RetryAt, row.Progress.LimitedUntil)
	if row.Progress.OrderURL != "" {
		return at
	}
	if current(row) {
		at = max(at, row.RenewAt)
	}
	if current(row) && row.CheckAt != 0 {
		return at // its order names the certificate that it replaces, and so is exempt from the limit on new orders
	}
	return max(at, limit)
}

// urgency ranks open orders first, then renewals, and hosts that keep failing last.
func urgency(row *routing.Certificate) int {
	switch {
	case row.Progress.OrderURL != "":
		return -2
	case current(row):
		return -1
	}
	return row.Progress.Failures
}

func (p *pass) start(ctx context.Context, host string, dns bool) {
	if p.directory == nil || p.directory.digest != p.digest {
		p.directory.close()
		p.directory = newDirectory(p.settings, p.digest)
	}
	ctx, cancel := context.WithCancel(ctx)
	w := &worker{digest: p.digest, started: p.now, cancel: cancel, done: make(chan struct{})}
	p.workers.byHost[host] = w
	p.wakeAt(p.now.Add(slowAfter).UnixNano())
	a := p.newAttempt(p.directory, host)
	a.dns = dns
	signal := p.wake
	p.workers.running.Go(func() {
		defer wake.Signal(signal)
		defer close(w.done)
		defer cancel()
		if err := a.run(ctx); err != nil && ctx.Err() == nil {
			// The backoff could not be stored, so sleep here to keep the host from being retried at once.
			a.cfg.Logger.Warn("cannot record the result of a certificate order", "host", host, "error", err)
			wake.Sleep(ctx, time.Minute)
		}
	})
}
