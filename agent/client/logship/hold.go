package logship

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/steppe-project/steppe/internal/retry"
)

// probation is how long a stream is sent in separate requests after the receiver has refused it. Otherwise a stream that
// exceeds a rate limit would make every other batch fail.
const probation = time.Minute

// hold is the state that isolates a stream which the receiver refuses, so that it does not block other streams.
type hold struct {
	// suspect is set if the log stream was part of a batch that failed. The stream is then sent on its own, to find out whether
	// it was the cause.
	suspect bool
	// refusal is the response to the stream's last request, or nil if that request succeeded.
	refusal   *response
	refusedAt time.Time
	pause     time.Duration
}

// alone reports whether the stream is sent in a batch of its own.
func (h *hold) alone(now time.Time) bool {
	return h.suspect || h.refusal != nil || now.Sub(h.refusedAt) < probation
}

func (h *hold) release() { *h = hold{refusedAt: h.refusedAt} }

// waits reports whether a log stream that the receiver rejected is still in its retry delay.
func (s *Shipper) waits(st *stream, now time.Time) bool {
	return st.refusal != nil && (now.Before(s.nextRetry) || now.Sub(st.refusedAt) < max(st.pause, st.refusal.retryAfter))
}

// longer returns the next backoff delay after another failure.
func (s *Shipper) longer(pause time.Duration) time.Duration {
	return retry.Double(pause, s.timing.poll, s.timing.pause)
}

// holdBack pauses a stream that was refused when sent alone. All such streams share one retry rate, so that a receiver that
// refuses everything is not flooded.
func (s *Shipper) holdBack(st *stream, answer *response) {
	now := time.Now()
	st.hold = hold{refusal: answer, refusedAt: now, pause: s.longer(st.pause)}
	s.nextRetry = now.Add(s.timing.poll / 2)
	s.failure = ""
	s.warnings.Log(s.cfg.Logger, slog.LevelWarn, "hold", "cannot ship a task's log; it waits in its files",
		"receiver", s.receiver, "alloc_id", st.Alloc, "task", st.Task, "stream", st.Type, "error", answer)
}

// describeHeld returns a sentence about the streams that are refused, or "". It names no job, because a user who may read the
// node may lack access to the job's namespace.
func (s *Shipper) describeHeld() string {
	var example *stream
	held := 0
	for _, st := range s.queue {
		if st.refusal == nil {
			continue
		}
		held++
		// Choose the example deterministically. The queue's order changes with each attempt, and each new message would cause a
		// write to the cluster's state.
		if example == nil || st.Alloc+st.Task+st.Type < example.Alloc+example.Task+example.Type {
			example = st
		}
	}
	if held == 0 {
		return ""
	}
	return fmt.Sprintf("Logs wait on the node (%d of %d streams, such as one of allocation %.8s), because %s does not take them: %v.",
		held, len(s.queue), example.Alloc, s.receiver, example.refusal)
}
