// Package metrics exports an agent's figures to Prometheus, under the names that dashboards for Nomad expect.
package metrics

import (
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	armon "github.com/armon/go-metrics"
	armonprom "github.com/armon/go-metrics/prometheus"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm/state"
)

// sinkExpiry is how long a metric is kept after Raft or gossip last reported it.
const sinkExpiry = 10 * time.Minute

// NewRegistry returns a registry with the process's metrics and those that Raft and memberlist write to their
// global sink.
func NewRegistry() (*prometheus.Registry, error) {
	reg := prometheus.NewRegistry()
	reg.MustRegister(newRuntimeCollector(), collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	sink, err := armonprom.NewPrometheusSinkFrom(armonprom.PrometheusOpts{Registerer: reg, Expiration: sinkExpiry})
	if err != nil {
		return nil, err
	}
	conf := armon.DefaultConfig("nomad")
	conf.EnableHostname, conf.EnableRuntimeMetrics = false, false
	// Drop this metric, which is always 2.2 billion because memberlist misreads the first bytes of a message as its length.
	conf.BlockedPrefixes = []string{"nomad.memberlist.size.local"}
	if _, err := armon.NewGlobal(conf, sink); err != nil {
		return nil, err
	}
	return reg, nil
}

// RegisterServer adds the metrics that only a server has.
func RegisterServer(reg *prometheus.Registry, store *state.Store, host *consensus.Host, calls *rpc.Server) error {
	jobs := newJobCollector(store, func() bool { return host.Leadership().Self })
	for _, c := range slices.Concat(rpcFigures(calls), diskFigures(host), []prometheus.Collector{jobs}) {
		if err := reg.Register(c); err != nil {
			return err
		}
	}
	return nil
}

// rpcFigures returns the counters of RPCs that a server received over the network.
func rpcFigures(s *rpc.Server) []prometheus.Collector {
	counter := func(name, help string, n *atomic.Uint64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "nomad_nomad_rpc_" + name, Help: help}, func() float64 { return float64(n.Load()) })
	}
	return []prometheus.Collector{
		counter("request", "Calls and streams that came over the network.", &s.Requests),
		counter("request_error", "Those of them that failed.", &s.Failures),
	}
}

// runtimeCollector exports Go runtime metrics under the names that Nomad dashboards expect. It reads them only at
// a scrape, because reading stops the world for some microseconds.
type runtimeCollector []runtimeFigure

type runtimeFigure struct {
	desc *prometheus.Desc
	read func(m *runtime.MemStats) float64
}

func newRuntimeCollector() runtimeCollector {
	figure := func(name, help string, read func(m *runtime.MemStats) float64) runtimeFigure {
		return runtimeFigure{prometheus.NewDesc("nomad_runtime_"+name, help, nil, nil), read}
	}
	return runtimeCollector{
		figure("num_goroutines", "Goroutines.", func(*runtime.MemStats) float64 { return float64(runtime.NumGoroutine()) }),
		figure("alloc_bytes", "Bytes of live and not yet swept objects.", func(m *runtime.MemStats) float64 { return float64(m.Alloc) }),
		figure("sys_bytes", "Bytes taken from the system.", func(m *runtime.MemStats) float64 { return float64(m.Sys) }),
		figure("malloc_count", "Objects ever allocated.", func(m *runtime.MemStats) float64 { return float64(m.Mallocs) }),
		figure("free_count", "Objects ever freed.", func(m *runtime.MemStats) float64 { return float64(m.Frees) }),
		figure("heap_objects", "Objects on the heap.", func(m *runtime.MemStats) float64 { return float64(m.HeapObjects) }),
		figure("total_gc_pause_ns", "Time ever stopped for collections.", func(m *runtime.MemStats) float64 { return float64(m.PauseTotalNs) }),
		figure("total_gc_runs", "Collections ever.", func(m *runtime.MemStats) float64 { return float64(m.NumGC) }),
	}
}

// Describe implements prometheus.Collector.
func (c runtimeCollector) Describe(out chan<- *prometheus.Desc) {
	for _, f := range c {
		out <- f.desc
	}
}

// Collect implements prometheus.Collector.
func (c runtimeCollector) Collect(out chan<- prometheus.Metric) {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	for _, f := range c {
		out <- prometheus.MustNewConstMetric(f.desc, prometheus.GaugeValue, f.read(&m))
	}
}
