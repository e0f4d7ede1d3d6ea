// Package alerts watches the cluster for a fixed set of problems, and sends notifications to the receivers that the operator
// has configured, such as webhooks and mailboxes.
//
//	state ──► Rules ──► table of alerts ──► a goroutine for each receiver ──► package notify
//	                          ▲──────────────── confirmation ────┘
//
// Contract and invariants:
//
//   - The rules read only the state, and the leader's view of the servers and of the routes' traffic. A new leader
//     restarts their timers, which delays beginnings and ends but causes none.
//   - A notification is sent until its confirmation is in the state. It is repeated only if the receiver's answer or
//     the leader is lost in between.
//   - While no problem changes and no receiver starts or stops failing, nothing is written to the log. The text of an alert follows
//     its problem at most once a minute, and that sends no notification.
//   - URLs and secrets of receivers are sealed before they are proposed, and appear in no answer, error or log line.
//
// Example:
//
//	handlers := alerts.New(cfg)
//	handlers.Register(srv)
//	loop.RunTasks(term, state, log, handlers.LeaderTask())
//	runner.Run(ctx, alerts.NewRules(servers, traffic, logger)) // likewise
package alerts

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/observe/alerts/notify"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
)

// Secrets encrypts and decrypts the credentials of notification receivers.
type Secrets interface {
	SealReceiver(ctx context.Context, r alert.Receiver) (alert.Receiver, error)
	OpenReceiver(ctx context.Context, r alert.Receiver) (*alert.Receiver, error)
}

// Config is what Handlers needs.
type Config struct {
	Region  string
	Store   *state.Store
	Host    loop.Host
	Secrets Secrets
	// Send is notify.Send.
	Send   func(ctx context.Context, r *alert.Receiver, m *notify.Message) error
	Now    func() time.Time
	Logger *slog.Logger
}

// Handlers serves the RPCs that change receivers and silences, and sends notifications. Package query serves the reads.
type Handlers struct {
	cfg    Config
	writer proposal.Writer
}

// New makes the handlers.
func New(cfg Config) *Handlers {
	return &Handlers{cfg: cfg, writer: proposal.Writer{Store: cfg.Store, Proposer: cfg.Host}}
}

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.ReceiverPut, h.putReceiver)
	rpc.Handle(srv, msg.ReceiverDelete, h.deleteReceiver)
	rpc.Handle(srv, msg.ReceiverTest, h.test)
	rpc.Handle(srv, msg.SilencePut, h.putSilence)
	rpc.Handle(srv, msg.SilenceDelete, h.deleteSilence)
}

func (h *Handlers) putReceiver(ctx context.Context, req *msg.ReceiverRequest) (*msg.ReceiverResponse, error) {
	r, err := notify.Prepare(req.Receiver)
	if err != nil {
		return nil, err
	}
	for _, name := range r.Namespaces {
		if h.cfg.Store.Snapshot().Namespace(name) == nil {
			return nil, model.Errorf(model.CodeInvalid, "there is no namespace %q: see steppe namespace list", name)
		}
	}
	if r, err = h.cfg.Secrets.SealReceiver(ctx, r); err != nil {
		return nil, err
	}
	out, err := h.writer.Propose(ctx, req.RequestID, &fsm.PutReceiver{Receiver: r, Replace: req.Replace})
	if err != nil {
		return nil, err
	}
	if stored := h.cfg.Store.Snapshot().Receiver(r.Name); stored != nil {
		r = *stored
	}
	r.Sealed = ""
	return &msg.ReceiverResponse{WriteMeta: msg.WriteMeta{Index: out.Index}, Receiver: &r}, nil
}

func (h *Handlers) deleteReceiver(ctx context.Context, req *msg.NameRequest) (*msg.WriteMeta, error) {
	out, err := h.writer.Propose(ctx, req.RequestID, &fsm.DeleteReceiver{Name: req.Name})
	return &msg.WriteMeta{Index: out.Index}, err
}

// test sends a test to the named receiver, or to all, and waits for their answers.
func (h *Handlers) test(ctx context.Context, req *msg.NameRequest) (*msg.ReceiverTestResponse, error) {
	if _, err := h.cfg.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	receivers := slices.Collect(seq.Filter(h.cfg.Store.Snapshot().Receivers(), func(r *alert.Receiver) bool { return req.Name == "" || r.Name == req.Name }))
	switch {
	case len(receivers) == 0 && req.Name == "":
		return nil, model.Errorf(model.CodeNotFound, "there is no receiver yet: add one with steppe alert notify URL")
	case len(receivers) == 0:
		return nil, model.Errorf(model.CodeNotFound, "there is no receiver %q: see steppe alert receiver list", req.Name)
	}
	results := make([]alert.TestResult, len(receivers))
	var wg sync.WaitGroup
	for i, r := range receivers {
		wg.Go(func() {
			err := h.send(ctx, r, &notify.Message{ID: proposal.RandomID(), Status: notify.Test})
			h.record(ctx, r, err)
			results[i].Receiver = r.Name
			if err != nil {
				results[i].Error = alert.Line(err.Error(), alert.MaxText)
			}
		})
	}
	wg.Wait()
	return &msg.ReceiverTestResponse{Results: results}, nil
}

var (
	firingDesc  = prometheus.NewDesc("steppe_alerts_firing", "Alerts that fire, including silenced ones.", []string{"kind"}, nil)
	failingDesc = prometheus.NewDesc("steppe_alert_receivers_failing", "Receivers of alerts whose last attempt has failed.", nil, nil)
	roomDesc    = prometheus.NewDesc("steppe_alerts_room", "Alerts that can still be stored. At 0, new ones about jobs and hosts wait.", nil, nil)
)

// Describe implements prometheus.Collector.
func (h *Handlers) Describe(ch chan<- *prometheus.Desc) {
	ch <- firingDesc
	ch <- failingDesc
	ch <- roomDesc
}

// Collect implements prometheus.Collector.
func (h *Handlers) Collect(ch chan<- prometheus.Metric) {
	snap := h.cfg.Store.Snapshot()
	firing := map[string]int{}
	for a := range seq.Filter(snap.Alerts(), (*alert.Alert).Fires) {
		firing[a.Kind]++
	}
	for _, kind := range alert.Kinds {
		ch <- prometheus.MustNewConstMetric(firingDesc, prometheus.GaugeValue, float64(firing[kind]), kind)
	}
	failing := slices.Collect(seq.Filter(snap.Receivers(), func(r *alert.Receiver) bool { return r.Problem != "" }))
	ch <- prometheus.MustNewConstMetric(failingDesc, prometheus.GaugeValue, float64(len(failing)))
	ch <- prometheus.MustNewConstMetric(roomDesc, prometheus.GaugeValue, float64(max(0, maxRows-snap.Count(state.TableAlerts))))
}
