package logship

import (
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// republish is the minimum time between updates of a problem's details, because each update is a write to the cluster's state.
const republish = time.Minute

// lossMemory is how long lost lines are reported as a recent loss.
const lossMemory = 10 * time.Minute

// Status describes what is wrong with the shipping.
type Status struct {
	// Problem says why logs do not arrive and how many lines were lost, or is "".
	Problem string
	// Stuck is set while the receiver is not accepting some logs. Lost is set if lines were lost recently.
	Stuck, Lost bool
}

// loss is a reason why log lines were lost.
type loss int

const (
	lostRotated loss = iota
	lostCollected
	lostRefused
	lostAudit
)

var losses = [...]struct{ label, warning, status string }{
	lostRotated: {
		"rotated", "log lines were rotated away before they were shipped: raise max_files or max_file_size in the task's logs block",
		"about %d rotated away before they were shipped",
	},
	lostCollected: {
		"collected", "an allocation was removed before its logs were shipped",
		"about %d removed with their allocations",
	},
	lostRefused: {"refused", "the receiver refused log lines, and they are not sent again", "%d refused by the receiver"},
	lostAudit:   {"audit", "audit records were deleted or rotated away before they were shipped", "%d audit records that were gone before they were shipped"},
}

// outline summarizes a shipping problem without its details. When the outline changes, the status is published at once.
type outline struct {
	failing bool
	stalled bool
	held    bool
	lost    bool // lines were lost recently
	reasons int  // the number of reasons for which lines were lost
}

// lose counts lines that will never arrive.
func (s *Shipper) lose(why loss, lines int64, details ...any) {
	if lines > 0 {
		s.warnings.Log(s.cfg.Logger, slog.LevelWarn, losses[why].label, losses[why].warning, append(details, "lines", lines)...)
		s.lost[why].Add(lines)
		s.lastLoss = time.Now()
	}
}

// fail records why deliveries are currently failing.
func (s *Shipper) fail(reason string) {
	s.failure = reason
	s.warnings.Log(s.cfg.Logger, slog.LevelWarn, "send", "cannot ship logs; they wait in their files", "receiver", s.receiver, "error", reason)
}

// publish updates the result of Status.
func (s *Shipper) publish() {
	var sentences, lost []string
	held := s.describeHeld()
	if s.failure != "" {
		sentences = append(sentences, fmt.Sprintf("Logs wait on the node, because %s does not take them: %s.", s.receiver, s.failure))
	} else if held != "" {
		sentences = append(sentences, held)
	}
	for why := range losses {
		if n := s.lost[why].Load(); n > 0 {
			lost = append(lost, fmt.Sprintf(losses[why].status, n))
		}
	}
	if len(lost) > 0 {
		sentences = append(sentences, "Lines lost since the agent started: "+strings.Join(lost, ", ")+".")
	}
	status := Status{Problem: strings.Join(sentences, " "), Stuck: s.failure != "" || held != "", Lost: time.Since(s.lastLoss) < lossMemory}
	now := outline{failing: s.failure != "", stalled: s.stalled(), held: held != "", lost: status.Lost, reasons: len(lost)}
	if status == s.Status() || now == s.published && time.Since(s.publishedAt) < republish {
		return
	}
	s.published = now
	s.publishedAt = time.Now()
	s.status.Store(&status)
	s.cfg.ProblemChanged()
}

// Status returns the current shipping problems. It is safe for concurrent use.
func (s *Shipper) Status() Status {
	if p := s.status.Load(); p != nil {
		return *p
	}
	return Status{}
}

// Collect emits the shipper's metrics.
func (s *Shipper) Collect(out chan<- prometheus.Metric) {
	emit := func(name, help string, kind prometheus.ValueType, value int64, labels prometheus.Labels) {
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc("steppe_logs_"+name, help, nil, labels), kind, float64(value))
	}
	emit("shipped_lines_total", "Lines of tasks that the receiver has confirmed.", prometheus.CounterValue, s.shipped.Load(), nil)
	emit("failures_total", "Deliveries that failed and are repeated.", prometheus.CounterValue, s.failures.Load(), nil)
	emit("backlog_bytes", "Output of tasks that the receiver has not confirmed yet.", prometheus.GaugeValue, s.backlog.Load(), nil)
	for why := range losses {
		emit("lost_lines_total", "Lines of tasks that will never arrive. Those of removed files are estimated.", prometheus.CounterValue,
			s.lost[why].Load(), prometheus.Labels{"reason": losses[why].label})
	}
}
