package logship

import (
	"fmt"
	"log/slog"
	"time"
)

// probation is how long a stream gets requests of its own after a refusal. One that exceeds a rate limit would
// otherwise fail every other batch.
const probation = time.Minute

// hold keeps a stream that the receiver refuses apart from the others.
type hold struct {
	// suspect is set if the stream was in a batch that failed, and has not been tried alone since.
	suspect bool
	// refusal is the answer to its last request, or nil if that succeeded.
	refusal   *response
	refusedAt time.Time
	pause     time.Duration
}

// alone reports whether the stream is sent in a batch of its own.
func (h *hold) alone(now time.Time) bool {
	return h.suspect || h.refusal != nil || now.Sub(h.refusedAt) < probation
}

func (h *hold) release() { *h = hold{refusedAt: h.refusedAt} }

// waits reports whether it is too early to try a refused stream again.
func (s *Shipper) waits(st *stream, now time.Time) bool {
	return st.refusal != nil && (now.Before(s.nextRetry) || now.Sub(st.refusedAt) < max(st.pause, st.refusal.retryAfter))
}

// longer returns the pause that follows another failure.
func (s *Shipper) longer(pause time.Duration) time.Duration {
	return min(max(2*pause, s.timing.poll), s.timing.pause)
}

// holdBack pauses a stream that was refused in a batch of its own. The retries of all such streams share one pace, to
// spare a receiver that refuses everything.
func (s *Shipper) holdBack(st *stream, answer *response) {
	now := time.Now()
	st.hold = hold{refusal: answer, refusedAt: now, pause: s.longer(st.pause)}
	s.nextRetry = now.Add(s.timing.poll / 2)
	s.failure = ""
	s.warnings.Log(s.cfg.Logger, slog.LevelWarn, "hold", "cannot ship a task's log; it waits in its files",
		"receiver", s.receiver, "alloc_id", st.Alloc, "task", st.Task, "stream", st.Type, "error", answer)
}

// describeHeld returns a sentence about the streams that are refused, or "". It names no job, because those who may
// read a node need not have access to its namespaces.
func (s *Shipper) describeHeld() string {
	var example *stream
	held := 0
	for _, st := range s.queue {
		if st.refusal == nil {
			continue
		}
		held++
		// The order of the queue changes with each attempt, and a new text would be a write to the cluster's state.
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
