package ingress

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/steppe-project/steppe/agent/ingress/proxy"
)

const metricsTimeout = 2 * time.Second

// exportedBounds are the duration buckets that are exported to Prometheus, in seconds. Each bucket adds a series for every route.
var exportedBounds = []float64{0.005, 0.025, 0.1, 0.25, 0.5, 1, 2.5, 10, 60}

type descriptions struct {
	requests, duration, inFlight, received, sent *prometheus.Desc
}

func describe() descriptions {
	desc := func(name, help string, more ...string) *prometheus.Desc {
		return prometheus.NewDesc("steppe_ingress_"+name, help, append([]string{"namespace", "job", "host", "path"}, more...), nil)
	}
	return descriptions{
		requests: desc("requests_total", "Requests that the ingress has answered, by the class of the status.", "code"),
		duration: desc("request_duration_seconds", "Time from a request's headers to the end of its response."),
		inFlight: desc("requests_in_flight", "Requests that are being answered, with websockets."),
		received: desc("request_bytes_total", "Bytes in the bodies of requests."),
		sent:     desc("response_bytes_total", "Bytes in the bodies of responses."),
	}
}

// Describe implements prometheus.Collector.
func (r *Runner) Describe(out chan<- *prometheus.Desc) {
	d := describe()
	for _, desc := range []*prometheus.Desc{d.requests, d.duration, d.inFlight, d.received, d.sent} {
		out <- desc
	}
}

// Collect implements prometheus.Collector. It reports the routes that the current proxy has had a request for.
// Requests that match no route have empty labels.
func (r *Runner) Collect(out chan<- prometheus.Metric) {
	p := r.current.Load()
	if p == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), metricsTimeout)
	defer cancel()
	state, socket, err := p.ask(ctx, request{Op: opMetrics}, nil)
	socket.Close()
	if err != nil {
		r.config.Logger.Warn("the ingress proxy gave no metrics", "error", err)
		return
	}
	d := describe()
	for _, m := range withoutServices(state.Metrics) {
		labels := []string{m.Namespace, m.Job, m.Host, m.Path}
		for i, count := range m.Requests {
			if count > 0 {
				out <- prometheus.MustNewConstMetric(d.requests, prometheus.CounterValue, float64(count), append(labels, fmt.Sprint(i+1, "xx"))...)
			}
		}
		var total uint64
		buckets := map[float64]uint64{}
		for i, count := range m.Durations {
			total += count
			if i < len(proxy.DurationBounds) && slices.Contains(exportedBounds, proxy.DurationBounds[i].Seconds()) {
				buckets[proxy.DurationBounds[i].Seconds()] = total
			}
		}
		out <- prometheus.MustNewConstHistogram(d.duration, total, m.Seconds, buckets, labels...)
		out <- prometheus.MustNewConstMetric(d.inFlight, prometheus.GaugeValue, float64(m.InFlight), labels...)
		out <- prometheus.MustNewConstMetric(d.received, prometheus.CounterValue, float64(m.Received), labels...)
		out <- prometheus.MustNewConstMetric(d.sent, prometheus.CounterValue, float64(m.Sent), labels...)
	}
}

// withoutServices sums the metrics of routes that differ only in their service, because the service is not exported as a label.
func withoutServices(list []proxy.Metrics) map[proxy.Labels]proxy.Metrics {
	out := map[proxy.Labels]proxy.Metrics{}
	for _, m := range list {
		m.Service = ""
		other := out[m.Labels]
		for i, count := range other.Requests {
			m.Requests[i] += count
		}
		for i, count := range other.Durations {
			m.Durations[i] += count
		}
		m.Seconds += other.Seconds
		m.InFlight += other.InFlight
		m.Received += other.Received
		m.Sent += other.Sent
		out[m.Labels] = m
	}
	return out
}

// Counts holds one proxy process's request counts since its start. Age is its uptime.
type Counts struct {
	PID    int
	Age    time.Duration
	Routes []proxy.Metrics
}

// Counts returns the request counts of the current proxy and of draining ones. It returns false if one does not answer, and
// before the first Sync, when a proxy of an earlier agent may be running.
func (r *Runner) Counts(ctx context.Context) ([]Counts, bool) {
	processes := r.counted.Load()
	if processes == nil {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(ctx, metricsTimeout)
	defer cancel()
	var out []Counts
	for _, p := range *processes {
		if p.ended() {
			continue
		}
		state, socket, err := p.ask(ctx, request{Op: opMetrics}, nil)
		socket.Close()
		if err != nil {
			return nil, false
		}
		out = append(out, Counts{PID: p.pid, Age: state.Age, Routes: state.Metrics})
	}
	return out, true
}
