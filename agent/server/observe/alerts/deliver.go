package alerts

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/server/observe/alerts/notify"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/alert"
)

const (
	// Alerts are batched: a message is sent once no alert has been added for groupPause, or after groupLimit at the latest.
	// groupPause is longer than the interval at which the rules run.
	groupPause = 7 * time.Second
	groupLimit = 30 * time.Second
	// messagePause is the minimum time between two messages to a receiver. Slack accepts one per second.
	messagePause = time.Second
	// The delay after a failed notification doubles from firstRetry up to lastRetry. With Retry-After, the destination can
	// extend it up to longestRetry.
	firstRetry   = 5 * time.Second
	lastRetry    = 5 * time.Minute
	longestRetry = time.Hour
)

// LeaderTask sends notifications and heartbeats for one term. Each receiver has a goroutine of its own, so that one
// which hangs delays no other.
func (h *Handlers) LeaderTask() loop.Task {
	type running struct {
		index uint64
		stop  context.CancelFunc
	}
	var wg sync.WaitGroup
	couriers := map[string]running{}
	run := func(ctx context.Context) error {
		snap := h.cfg.Store.Snapshot()
		// A cluster restored from another cluster's snapshot must not send notifications in the original's name. Its heartbeats
		// would hide an outage of the original. A standby cluster has only alerts of its own.
		held := func(r *alert.Receiver) bool {
			return snap.SchedulerConfig().RestoreHold && (r.Kind == alert.Heartbeat || !snap.BackupConfig().Follows())
		}
		for name, c := range couriers {
			if r := snap.Receiver(name); r == nil || held(r) || r.ModifyIndex != c.index {
				c.stop()
				delete(couriers, name)
			}
		}
		for r := range snap.Receivers() {
			if _, runs := couriers[r.Name]; !runs && !held(r) {
				own, stop := context.WithCancel(ctx)
				couriers[r.Name] = running{r.ModifyIndex, stop}
				wg.Go(func() { h.serve(own, r) })
			}
		}
		return nil
	}
	return loop.Task{Run: run, Tables: []state.Table{state.TableReceivers, state.TableConfig}, Close: wg.Wait}
}

// serve sends the notifications or heartbeats of one receiver until ctx ends.
func (h *Handlers) serve(ctx context.Context, r *alert.Receiver) {
	if r.Kind == alert.Heartbeat {
		h.beat(ctx, r)
		return
	}
	changes := h.cfg.Store.Watch(state.TopicTable(state.TableAlerts), state.TopicTable(state.TableSilences))
	defer changes.Close()
	for ctx.Err() == nil {
		m, wait := nextMessage(h.cfg.Store.Snapshot(), r, h.cfg.Now())
		if m != nil {
			h.deliver(ctx, r, m)
			wake.Sleep(ctx, messagePause)
			continue
		}
		var due <-chan time.Time
		if wait > 0 {
			due = time.After(wait)
		}
		select {
		case <-changes.C():
		case <-due:
		case <-ctx.Done():
		}
	}
}

// dueTo returns a function that gives, for an alert, the status that still has to be sent to the receiver, taking silences into account.
func dueTo(snap *state.Snapshot, r *alert.Receiver, now time.Time) func(*alert.Alert) string {
	silenced := func(a *alert.Alert) bool { return alert.SilencedUntil(a, snap.Silences(), now.UnixNano()) > 0 }
	return func(a *alert.Alert) string { return a.Due(r, silenced) }
}

// nextMessage returns the message to send now. If there is none, it returns how long to wait before checking again, or 0 to
// wait for a change of the state.
func nextMessage(snap *state.Snapshot, r *alert.Receiver, now time.Time) (*notify.Message, time.Duration) {
	type event struct {
		alert  *alert.Alert
		status string
		at     int64
	}
	var events []event
	due := dueTo(snap, r, now)
	for a := range snap.Alerts() {
		switch due(a) {
		case alert.Firing:
			events = append(events, event{a, alert.Firing, a.StartedAt})
		case alert.Resolved:
			events = append(events, event{a, alert.Resolved, a.EndedAt})
		}
	}
	if len(events) == 0 {
		if snap.Count(state.TableSilences) > 0 {
			return nil, collectEvery // check again later: a silence may expire
		}
		return nil, 0
	}
	slices.SortStableFunc(events, func(a, b event) int { return cmp.Compare(a.at, b.at) })
	first := events[0]
	events = seq.Select(events, func(e event) bool { return e.status == first.status })
	ready := min(events[len(events)-1].at+int64(groupPause), first.at+int64(groupLimit))
	// Send at once if the wait exceeds groupLimit. That happens only if the cluster's time has gone back, as it may after a restore.
	if wait := time.Duration(ready - now.UnixNano()); wait > 0 && wait <= groupLimit {
		return nil, wait
	}
	// A receiver that gets the alerts of machines gets those of all namespaces, so it may see their volumes.
	named := func(e event) *alert.Alert { return e.alert.NameVolumes(snap.Volume) }
	return newMessage(first.status, seq.Map(events[:min(len(events), notify.MostAlerts(r))], named)), 0
}

// newMessage builds a notification. Its ID is derived from its content, so that it stays the same if a new leader resends it.
func newMessage(status string, alerts []*alert.Alert) *notify.Message {
	ids := seq.Map(alerts, func(a *alert.Alert) string { return a.ID })
	slices.Sort(ids)
	return &notify.Message{ID: proposal.ID(append(ids, status)...), Status: status, Alerts: alerts}
}

// deliver sends a message until the receiver has confirmed it, or none of its alerts is due any more.
func (h *Handlers) deliver(ctx context.Context, r *alert.Receiver, m *notify.Message) {
	delays := retry.Backoff{First: firstRetry, Max: lastRetry}
	for {
		// A leader that has been replaced, or has not applied its predecessor's confirmations, must not send.
		if !h.leads(ctx) {
			return
		}
		snap := h.cfg.Store.Snapshot()
		due := dueTo(snap, r, h.cfg.Now())
		m = newMessage(m.Status, seq.Select(m.Alerts, func(a *alert.Alert) bool {
			now := snap.Alert(a.ID)
			return now != nil && due(now) == m.Status
		}))
		if len(m.Alerts) == 0 {
			return
		}
		err := h.send(ctx, r, m)
		if err == nil || errors.As(err, new(notify.PartialError)) {
			h.confirm(ctx, r, m, err)
			return
		}
		h.record(ctx, r, err)
		wait := delays.Next()
		if limited := new(notify.RetryError); errors.As(err, &limited) {
			wait = max(wait, min(limited.After, longestRetry))
		}
		if !wake.Sleep(ctx, wait) {
			return
		}
	}
}

// confirm records a successful delivery in the Raft log. If that write fails, it retries the write rather than sending the
// message again. partial is the error of a delivery that missed some recipients, or nil.
func (h *Handlers) confirm(ctx context.Context, r *alert.Receiver, m *notify.Message, partial error) {
	done := &fsm.AlertDelivery{
		Receiver: r.Name, CreateIndex: r.CreateIndex, Status: m.Status, Alerts: seq.Map(m.Alerts, func(a *alert.Alert) string { return a.ID }),
	}
	if partial != nil {
		done.Problem = alert.Line(partial.Error(), alert.MaxText)
		h.cfg.Logger.Warn("a notification has missed some recipients", "receiver", r.Name, "error", done.Problem)
	}
	for {
		if _, err := h.writer.Propose(ctx, "", done); err == nil || !wake.Sleep(ctx, firstRetry) {
			return
		}
	}
}

// beat requests a heartbeat receiver's URL at the configured interval.
func (h *Handlers) beat(ctx context.Context, r *alert.Receiver) {
	for ctx.Err() == nil {
		began := time.Now()
		pause := firstRetry
		if h.leads(ctx) {
			err := h.send(ctx, r, &notify.Message{})
			h.record(ctx, r, err)
			pause = r.Interval - time.Since(began)
		}
		wake.Sleep(ctx, max(pause, messagePause))
	}
}

// leads reports whether a majority of the servers follows this one.
func (h *Handlers) leads(ctx context.Context) bool {
	_, err := h.cfg.Host.ReadIndex(ctx)
	return err == nil
}

// send makes one delivery attempt. Its errors contain no secrets.
func (h *Handlers) send(ctx context.Context, r *alert.Receiver, m *notify.Message) error {
	opened, err := h.cfg.Secrets.OpenReceiver(ctx, *r)
	if err != nil {
		return err
	}
	stamped := *m
	stamped.Region = h.cfg.Region
	return h.cfg.Send(ctx, opened, &stamped)
}

// record stores the outcome of an attempt, if it differs from the last one.
func (h *Handlers) record(ctx context.Context, r *alert.Receiver, failure error) {
	problem := ""
	if failure != nil {
		problem = alert.Line(failure.Error(), alert.MaxText)
	}
	if now := h.cfg.Store.Snapshot().Receiver(r.Name); ctx.Err() != nil || now == nil || slices.Equal(gist(now.Problem), gist(problem)) {
		return
	}
	if failure != nil {
		h.cfg.Logger.Warn("a receiver of alerts fails", "receiver", r.Name, "error", problem)
	}
	if _, err := h.writer.Propose(ctx, "", &fsm.AlertDelivery{Receiver: r.Name, CreateIndex: r.CreateIndex, Problem: problem}); err != nil {
		h.cfg.Logger.Debug("cannot record the state of a receiver", "receiver", r.Name, "error", err)
	}
}

// gist strips IDs and timestamps from a receiver's error text. Otherwise every failed attempt would look like a new problem,
// and cause a write to the state. Three-digit status codes are kept.
func gist(problem string) []string {
	words := strings.FieldsFunc(problem, func(r rune) bool { return strings.ContainsRune(` ,"()`, r) })
	return slices.DeleteFunc(words, func(word string) bool { return len(word) != len("500") && strings.ContainsFunc(word, unicode.IsDigit) })
}
