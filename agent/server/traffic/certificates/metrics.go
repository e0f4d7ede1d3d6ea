package certificates

import (
	"cmp"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/steppe-project/steppe/fsm/state"
)

// collector reads the certificates at each scrape.
type collector struct {
	store  *state.Store
	expiry *prometheus.Desc
}

// Collector returns the metrics of the certificates that are in use.
func (h *Handlers) Collector() prometheus.Collector {
	return collector{store: h.cfg.Store, expiry: prometheus.NewDesc(
		"steppe_ingress_certificate_expiry_timestamp_seconds", "When the certificate of a host expires, or when its trusted one did.",
		[]string{"host", "source"}, nil,
	)}
}

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) { ch <- c.expiry }

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	for row := range c.store.Snapshot().Certificates() {
		if row.UnusedSince == 0 {
			ch <- prometheus.MustNewConstMetric(c.expiry, prometheus.GaugeValue,
				float64(cmp.Or(row.Lapsed, row.NotAfter)/int64(time.Second)), row.Host, row.Source)
		}
	}
}
