package proxy

import (
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/model/usage"
)

// DurationBounds are the upper bounds of the buckets of Metrics.Durations.
var DurationBounds = usage.LatencyBounds

// Labels name the route that metrics belong to. They are empty for requests without a route.
type Labels struct {
	Namespace, Job, Service, Host, Path string
}

// Metrics counts the requests of a route.
type Metrics struct {
	Labels
	// Requests counts requests by status class, 1xx to 5xx.
	Requests [5]uint64
	// Durations is a histogram of request durations, with a last bucket for those above all bounds. Seconds is the sum of all
	// durations. Upgraded connections are left out.
	Durations [len(DurationBounds) + 1]uint64
	Seconds   float64
	InFlight  int
	// Received and Sent are bytes of bodies.
	Received, Sent int64

	// Admitted counts the requests that passed all checks and were to be forwarded to an instance. BusySeconds is their total
	// duration so far. Quiet is the time since the last one ended, or 0 while one is in flight.
	Admitted    uint64
	BusySeconds float64
	Quiet       time.Duration
	// Serial changes when the counters are reset.
	Serial uint64
	// Answers is empty unless an instance has lately answered with a server error.
	Answers []usage.Answers `json:",omitempty"`
}

// meter guards the metrics of a route.
type meter struct {
	mu sync.Mutex
	Metrics
	// busy is the number of in-flight requests that have passed all checks. The field changed is the time of its last change.
	busy    int
	changed time.Time
	answers answerLog
}

// addBusy adjusts the route's count of requests in flight: 1 when a request begins, -1 when it ends. It returns how long the
// route had been idle before.
func (m *meter) addBusy(by int) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	before := m.at(now)
	m.BusySeconds = before.BusySeconds
	m.busy += by
	m.changed = now
	if by > 0 {
		m.Admitted++
	}
	return before.Quiet
}

// at returns the metrics as of now, including the time since the last change. The caller holds m.mu.
func (m *meter) at(now time.Time) Metrics {
	out := m.Metrics
	out.Quiet = now.Sub(m.changed) // before the first request, this saturates at the maximum Duration
	if m.busy > 0 {
		out.BusySeconds += float64(m.busy) * out.Quiet.Seconds()
		out.Quiet = 0
	}
	return out
}

func (m *meter) begin() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.InFlight++
}

func (m *meter) end(status int, took time.Duration, received, sent int64) {
	class := min(status/100, len(m.Requests)) - 1
	bucket, _ := slices.BinarySearch(DurationBounds[:], took)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.InFlight--
	m.Requests[class]++
	m.Received += received
	m.Sent += sent
	if class > 0 {
		m.Durations[bucket]++
		m.Seconds += took.Seconds()
	}
}

func (m *meter) read() Metrics {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	out := m.at(now)
	out.Answers = m.answers.read(now)
	return out
}
