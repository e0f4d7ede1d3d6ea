// Package check runs the health checks of services.
//
// A Probe runs a check once. A Monitor runs a Probe repeatedly, and turns the results into a status.
//
// Contract:
//
//   - A probe is due every interval. Until the first success there are early probes in
//     between. These can make an instance ready, and never count against it.
//   - A check from a Compose file or an image has none of these: it keeps Docker's schedule.
//   - Failures never make an instance ready, whatever failures_before_warning says.
//   - Output is bounded and holds no value of a request header.
package check

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// maxOutput limits the check output that the node keeps, and maxLine the output that it reports.
	maxOutput = 4 << 10
	maxLine   = 200
	// A new check is probed more often than its interval. The pause between these early probes is the check's age divided by
	// earlyShare, and at least earlyPause. Script checks pause longer, because each probe starts a process.
	earlyShare       = 8
	earlyPause       = 25 * time.Millisecond
	earlyScriptPause = 250 * time.Millisecond
)

// Result is the answer to one probe.
type Result struct {
	Status string // pending if the probe could not be run
	Output string
	Code   int // HTTP status
	At     time.Time
}

// Line returns the output as one short line.
func (r Result) Line() string {
	words := strings.FieldsFunc(r.Output, func(c rune) bool { return c == ' ' || !unicode.IsPrint(c) })
	return clip(strings.Join(words, " "), maxLine)
}

func clip(text string, size int) string {
	if len(text) > size {
		text = text[:size] + "..."
	}
	return strings.ToValidUTF8(text, "")
}

// State is a check's status as of its last change. It is persisted, so fields may only be added.
type State struct {
	model.CheckState
	// Probed is false while the status is the initial one.
	Probed bool
}

// Ready reports whether an instance with this status gets connections.
func Ready(status string) bool { return status == model.CheckPassing || status == model.CheckWarning }

// Monitor repeatedly runs one check of one instance.
type Monitor struct {
	spec  *model.ServiceCheck
	probe Probe

	mu   sync.Mutex
	last Result

	// Only Run uses the fields below. The counters count consecutive results.
	state                        State
	successes, failures, strikes int
}

// NewMonitor returns a monitor that resumes from the given state.
func NewMonitor(spec *model.ServiceCheck, probe Probe, from State) *Monitor {
	return &Monitor{spec: spec, probe: probe, state: from, last: Result{Status: from.Status, Output: from.Output, At: time.Unix(0, from.Since)}}
}

// Last returns the latest result. It is safe for concurrent use.
func (m *Monitor) Last() Result {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last
}

// Run probes until ctx ends. It calls changed with each new state, and restart when
// check_restart's limit is reached.
func (m *Monitor) Run(ctx context.Context, changed func(State), restart func()) {
	began := time.Now()
	early := true
	due := began.Add(m.spec.Interval)
	if m.state.Probed { // probed before the agent restarted, so skip the rapid initial probes
		early = false
		due = began
	}
	for {
		at := time.Now()
		r, ok := m.once(ctx)
		if !ok {
			return
		}
		counts := !at.Before(due) || r.Status == model.CheckPassing
		// Of the warnings from rapid initial probes, count only the first, so that they cannot add up to success_before_passing.
		if (counts || r.Status == model.CheckWarning && m.successes == 0) && m.take(r) {
			changed(m.state)
		}
		if counts {
			due = at.Add(m.spec.Interval)
			if policy := m.spec.CheckRestart; policy != nil && at.Sub(began) >= policy.Grace && m.strike(r) {
				restart()
			}
		}
		wait := time.Until(due)
		if early = early && r.Status != model.CheckPassing; early {
			wait = min(wait, m.pause(time.Since(began)))
		}
		if !wake.Sleep(ctx, wait) {
			return
		}
	}
}

// RunAsDocker is Run on Docker's schedule, for a task that has started at the given time. The start period takes the place of
// check_restart's grace.
func (m *Monitor) RunAsDocker(ctx context.Context, schedule model.DockerSchedule, started time.Time, changed func(State), restart func()) {
	wait := schedule.Pause(m.spec, 0, true) - time.Since(started)
	for wake.Sleep(ctx, wait) {
		isExcused := !m.state.Probed && time.Since(started) < schedule.StartPeriod
		r, ok := m.once(ctx)
		if !ok {
			return
		}
		if !isExcused || r.Status == model.CheckPassing {
			if m.take(r) {
				changed(m.state)
			}
			if m.strike(r) {
				restart()
			}
		}
		wait = schedule.Pause(m.spec, time.Since(started), !m.state.Probed)
	}
}

// pause returns the time until the next of the rapid probes that a new check starts with.
func (m *Monitor) pause(age time.Duration) time.Duration {
	if m.spec.Type == "script" {
		return max(age/earlyShare, earlyScriptPause)
	}
	return max(age/earlyShare, earlyPause)
}

// once probes, and keeps the result as the last. It returns false if ctx has ended, since the result is then that of the cancellation.
func (m *Monitor) once(ctx context.Context) (Result, bool) {
	deadline := time.Now().Add(m.spec.Timeout)
	limited, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	r := m.probe(limited)
	if ctx.Err() != nil {
		return r, false
	}
	r.At, r.Output = time.Now(), clip(r.Output, maxOutput)
	if r.Status == model.CheckCritical && r.Code == 0 && !r.At.Before(deadline) {
		r.Output = fmt.Sprintf("no answer within the timeout of %v", m.spec.Timeout)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last = r
	return r, true
}

// take counts a result, and reports whether the state has changed.
func (m *Monitor) take(r Result) bool {
	if r.Status == model.CheckPending {
		return false
	}
	if Ready(r.Status) {
		m.successes, m.failures = m.successes+1, 0
	} else {
		m.successes, m.failures = 0, m.failures+1
	}
	status := r.Status
	probed := true
	switch critical := max(1, m.spec.FailuresBeforeCritical); {
	case m.successes >= max(1, m.spec.SuccessBeforePassing), m.failures >= critical:
	case m.failures >= cmp.Or(m.spec.FailuresBeforeWarning, critical) && Ready(m.state.Status):
		status = model.CheckWarning
		probed = m.state.Probed
	default:
		return false
	}
	if status == m.state.Status && probed == m.state.Probed {
		return false
	}
	m.state.Status = status
	m.state.Probed = probed
	m.state.Since = r.At.UnixNano()
	m.state.Output = ""
	if status != model.CheckPassing {
		m.state.Output = r.Line()
	}
	return true
}

// strike counts a result towards check_restart, and reports whether its limit has been reached.
func (m *Monitor) strike(r Result) bool {
	policy := m.spec.CheckRestart
	if policy == nil || policy.Limit <= 0 {
		return false
	}
	bad := func(status string) bool {
		return status == model.CheckCritical || status == model.CheckWarning && !policy.IgnoreWarnings
	}
	if !bad(r.Status) || !bad(m.state.Status) {
		m.strikes = 0
		return false
	}
	m.strikes++
	return m.strikes%policy.Limit == 0
}
