package replicas

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/replica/failover"
)

const (
	// A member reports four times a second. A report counts for reportLife, and a connection without one is opened anew after deafLimit.
	reportLife = 1500 * time.Millisecond
	deafLimit  = 5 * time.Second
	// repeatPause lets the effect of an order show in a report before the order is given again.
	repeatPause = 600 * time.Millisecond
	// orderLimit is long, because joining and stopping include a checkpoint.
	orderLimit = 10 * time.Minute
	// maxLineBytes bounds a report, which comes from a tenant's image.
	maxLineBytes = 4 << 10
)

// member is the leader's connection to one instance of a pair. Only its tender calls give and close.
type member struct {
	tender *tender
	alloc  *model.Allocation
	volume *model.HostVolume
	close  context.CancelFunc
	// joined is the version of the record for which an order to join has last succeeded.
	joined atomic.Uint64

	given    failover.Order
	withdraw context.CancelFunc

	mu       sync.Mutex
	report   failover.Report
	reported time.Time
	// obeyed is when the last order ended, and zero while that runs. refusal is its error.
	obeyed  time.Time
	refusal string
}

func connect(ctx context.Context, t *tender, a *model.Allocation, v *model.HostVolume) *member {
	ctx, cancel := context.WithCancel(ctx)
	m := &member{tender: t, alloc: a, volume: v, withdraw: func() {}}
	m.close = func() {
		cancel()
		m.withdraw()
	}
	t.running.Go(func() {
		for failures := 0; ctx.Err() == nil; failures++ {
			if m.listen(ctx) {
				failures = 0
			}
			m.note(failover.Report{})
			wake.Sleep(ctx, retry.Delay(failures/4+1, 100*time.Millisecond, time.Second))
		}
	})
	return m
}

// listen takes reports until the connection ends, and says whether there was one.
func (m *member) listen(ctx context.Context) (heard bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	deaf := time.AfterFunc(deafLimit, cancel)
	defer deaf.Stop()
	lines := &lineWriter{use: func(line string) {
		if r, ok := parseReport(line, m.volume); ok {
			heard = true
			deaf.Reset(deafLimit)
			m.note(r)
		}
	}}
	err := m.run(ctx, reportScript, remoteexec.Command{Out: lines})
	if errors.As(err, new(*remoteexec.ExitError)) {
		m.mu.Lock()
		m.refusal = alert.Line(err.Error(), alert.MaxText/2)
		m.mu.Unlock()
	}
	return heard
}

func (m *member) run(ctx context.Context, script string, cmd remoteexec.Command) error {
	cmd.Task, cmd.Args = m.task().Name, remoteexec.Shell(script, cmd.Args...)
	return remoteexec.Run(ctx, m.tender.cfg.Node(m.alloc.NodeID), m.alloc, cmd)
}

func (m *member) task() *model.Task { return apps.MainTask(m.alloc.Job.TaskGroups[0]) }

func (m *member) note(r failover.Report) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r.State != m.report.State || r.Streams != m.report.Streams || r.Ready != m.report.Ready || r.Rules != m.report.Rules {
		wake.Signal(m.tender.news)
	}
	m.report, m.reported = r, time.Now()
}

// last returns the member's report unless that is old, and the error of its last order.
func (m *member) last() (r failover.Report, refusal string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.reported) < reportLife {
		r = m.report
	}
	return r, m.refusal
}

// give starts an order, in place of another that is still running. m may be nil. primary is set in orders for the replica.
func (m *member) give(ctx context.Context, o failover.Order, primary *member) {
	if m == nil || o.Action == "" {
		return
	}
	earlier := m.given
	if o.Action != failover.Join {
		earlier.Version = o.Version
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if o == earlier && (m.obeyed.IsZero() || time.Since(m.obeyed) < repeatPause) {
		return
	}
	m.withdraw()
	ctx, cancel := context.WithTimeout(ctx, orderLimit)
	m.given, m.withdraw, m.obeyed = o, cancel, time.Time{}
	m.tender.running.Go(func() {
		defer cancel()
		err := m.obey(ctx, o, primary)
		if err == nil && o.Action == failover.Join {
			m.joined.Store(o.Version)
			wake.Signal(m.tender.news)
		}
		m.conclude(ctx, o, err)
	})
}

func (m *member) conclude(ctx context.Context, o failover.Order, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if errors.Is(ctx.Err(), context.Canceled) { // another order has taken its place
		return
	}
	m.obeyed = time.Now()
	switch {
	case err == nil:
		m.refusal = ""
	case errors.Is(err, errOutdated):
		m.obeyed = m.obeyed.Add(-repeatPause)
	case errors.As(err, new(*remoteexec.ExitError)):
		m.refusal = alert.Line(err.Error(), alert.MaxText/2)
	}
	if err != nil {
		m.tender.cfg.Logger.Debug("a database's server has not followed an order", "instance", m.alloc.Name, "order", o.Action, "error", err)
	}
}

// lineWriter passes on each line that is written to it.
type lineWriter struct {
	rest []byte
	use  func(line string)
}

// Write implements io.Writer.
func (w *lineWriter) Write(p []byte) (int, error) {
	w.rest = append(w.rest, p...)
	for {
		line, rest, complete := bytes.Cut(w.rest, []byte("\n"))
		if len(line) > maxLineBytes {
			return 0, io.ErrShortBuffer
		}
		if !complete {
			return len(p), nil
		}
		w.use(string(line))
		w.rest = rest
	}
}
