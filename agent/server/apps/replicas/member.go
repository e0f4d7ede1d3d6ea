package replicas

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/postgres/tend"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/replica/failover"
)

const (
	// A node reports twice a second, however slow its server is. A report counts for reportLife, and a link without one is opened anew
	// after deafLimit.
	reportLife = 3 * time.Second
	deafLimit  = 10 * time.Second
	// repeatPause lets the effect of an order show in a report before the order is given again.
	repeatPause = 600 * time.Millisecond
	// orderLimit is long, because joining and stopping include a checkpoint.
	orderLimit = 10 * time.Minute
)

var errOutdated = errors.New("the record has changed")

// member is the leader's connection to one instance of a pair. Only its tender calls give and close.
type member struct {
	tender *tender
	alloc  *model.Allocation
	volume *model.HostVolume
	link   link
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
	m := &member{tender: t, alloc: a, volume: v, link: link{node: t.cfg.Node(a.NodeID), alloc: a}, withdraw: func() {}}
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

// listen takes reports until the link breaks, and says whether there was one.
func (m *member) listen(ctx context.Context) (heard bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	deaf := time.AfterFunc(deafLimit, cancel)
	defer deaf.Stop()
	_ = m.link.Watch(ctx, func(r failover.Report) error { // whatever the error is, the member is silent
		heard = true
		deaf.Reset(deafLimit)
		m.note(r)
		return nil
	})
	return heard
}

func (m *member) note(r failover.Report) {
	if r.Data != "" { // a restore may give its files the same inodes
		r.Data = fmt.Sprint(m.volume.Epoch, "/", r.Data)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if tend.IsNews(m.report, r) {
		wake.Signal(m.tender.news)
	}
	m.report, m.reported = r, time.Now()
}

// last returns the member's report unless that is old, and the error of its last order.
func (m *member) last() (r failover.Report, refusal string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if since := time.Since(m.reported); since < reportLife {
		r = m.report
		r.Age += since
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
	case isRefusal(err):
		m.refusal = alert.Line(err.Error(), alert.MaxText/2)
	}
	if err != nil {
		m.tender.cfg.Logger.Debug("a database's server has not followed an order", "instance", m.alloc.Name, "order", o.Action, "error", err)
	}
}

// obey has an order carried out.
func (m *member) obey(ctx context.Context, o failover.Order, primary *member) error {
	cfg := &m.tender.cfg
	// The container has reported its token before this read, so a record that is current now was current during its life.
	if _, err := cfg.Host.ReadIndex(ctx); err != nil {
		return model.Errorf(model.CodeUnavailable, "%v", err)
	}
	if p := cfg.Store.Snapshot().Pair(m.alloc.Namespace, m.alloc.JobID); p == nil || p.ModifyIndex != o.Version {
		return errOutdated
	}
	request := &failover.Request{Order: o, QuotaMB: m.volume.SizeMB}
	if o.Action == failover.Mirror {
		settings, err := primary.link.Obey(ctx, &failover.Request{Order: failover.Order{Action: failover.Export}})
		if err != nil {
			return err
		}
		request.Files = settings.Files
	}
	if _, err := m.link.Obey(ctx, request); err != nil || o.Action != failover.Stop {
		return err
	}
	restart := &msg.AllocRestartRequest{WriteOptions: msg.WriteOptions{Namespace: m.alloc.Namespace}, AllocID: m.alloc.ID}
	_, err := msg.ClientAllocRestart.Call(ctx, cfg.Node(m.alloc.NodeID), restart)
	return err
}
