package usage

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/ingress"
	"github.com/steppe-project/steppe/agent/ingress/proxy"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/model/usage"
)

func TestRouteRatesHaveNoSpike(t *testing.T) {
	counted := func(pid int, age time.Duration, serial, requests uint64, quiet time.Duration) ingress.Counts {
		m := proxy.Metrics{Labels: proxy.Labels{Job: "web"}, Serial: serial, Admitted: requests, BusySeconds: float64(requests) / 2, Quiet: quiet}
		m.Requests[1] = requests
		return ingress.Counts{PID: pid, Age: age, Routes: []proxy.Metrics{m}}
	}
	r := newRig(t, cgroup.V2)
	for _, c := range []struct {
		name   string
		counts []ingress.Counts
		want   string
	}{
		{"a proxy of an earlier agent", []ingress.Counts{counted(1, time.Hour, 1, 9000, 0)}, "unknown"},
		{"its next pass", []ingress.Counts{counted(1, time.Hour, 1, 9100, 0)}, "1h0m0s: 10 5 0s"},
		{"no answer", nil, "unknown"},
		{"an answer after two steps", []ingress.Counts{counted(1, time.Hour, 1, 9300, 0)}, "1h0m0s: 10 5 0s"},
		{"a handover", []ingress.Counts{counted(1, time.Hour, 1, 9360, 0), counted(2, time.Second, 1, 40, time.Second)}, "1s: 10 5 0s"},
		{"the old one has ended", []ingress.Counts{counted(2, time.Minute, 1, 140, 0)}, "1m0s: 10 5 0s"},
		{"the route was added again", []ingress.Counts{counted(2, time.Minute, 2, 20, 0)}, "1m0s: 2 1 0s"},
		{"a request is repeated", []ingress.Counts{counted(2, time.Minute, 2, 20, 50*time.Second)}, "1m0s: 0 0 50s"},
		{"but not for ever", []ingress.Counts{counted(2, time.Minute, 2, 20, 70*time.Second)}, "1m0s:"},
		{"an old proxy turns up", []ingress.Counts{counted(3, time.Hour, 1, 9000, 0)}, "unknown"},
		{"no proxy", []ingress.Counts{}, fmt.Sprint(always, ":")},
	} {
		r.cfg.Proxies = func(context.Context) ([]ingress.Counts, bool) { return c.counts, c.counts != nil }
		r.now = r.now.Add(usage.Step)
		got := "unknown"
		if report := r.sampleRoutes(t.Context(), r.now); report != nil {
			got = fmt.Sprint(report.Watched, ":")
			for _, s := range report.Routes {
				got += fmt.Sprint(" ", s.Rates.Requests, s.Rates.InFlight, s.Quiet)
			}
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}
