package usage

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/ingress"
	"github.com/steppe-project/steppe/agent/ingress/proxy"
	"github.com/steppe-project/steppe/model/usage"
)

const (
	// repeatFor is how long a route stays in the reports after its last request, so that the servers learn of the request even
	// if a report is lost.
	repeatFor = time.Minute
	// always stands for "forever". A node without a proxy reports it as the time for which it has seen no request.
	always = 50 * 365 * 24 * time.Hour
)

// routeCounters holds the latest request counts of the node's proxy processes. There are several processes while old ones
// finish their requests.
type routeCounters struct {
	at    time.Time
	byPID map[int]map[proxy.Labels]proxy.Metrics
}

// sampleRoutes measures the requests to each route since the last sample. It returns nil if they cannot be determined.
func (s *Sampler) sampleRoutes(ctx context.Context, now time.Time) *usage.IngressReport {
	counts, known := s.cfg.Proxies(ctx)
	if !known {
		return nil
	}
	before := s.routes
	s.routes = routeCounters{at: now, byPID: map[int]map[proxy.Labels]proxy.Metrics{}}
	for _, c := range counts {
		s.routes.byPID[c.PID] = make(map[proxy.Labels]proxy.Metrics, len(c.Routes))
		for _, m := range c.Routes {
			s.routes.byPID[c.PID][m.Labels] = m
		}
	}
	if before.at.IsZero() {
		return nil
	}
	return before.until(now, counts)
}

// until returns the rates between these counts and newer ones.
func (before routeCounters) until(now time.Time, counts []ingress.Counts) *usage.IngressReport {
	elapsed := now.Sub(before.at)
	out := &usage.IngressReport{Watched: always}
	position := map[usage.RouteID]int{}
	for _, c := range counts {
		out.Watched = min(out.Watched, c.Age)
		earlier, seen := before.byPID[c.PID]
		if !seen && c.Age > elapsed+usage.Step { // this proxy's counts cover more than the last interval
			return nil
		}
		for _, m := range c.Routes {
			rates := routeRates(earlier[m.Labels], m, elapsed)
			if m.Job == "" || rates.Requests == 0 && m.Quiet > max(repeatFor, elapsed) {
				continue
			}
			id := usage.RouteID{Namespace: m.Namespace, JobID: m.Job, Service: m.Service, Address: m.Host + m.Path}
			if _, listed := position[id]; !listed {
				position[id] = len(out.Routes)
				out.Routes = append(out.Routes, usage.RouteSample{ID: id, Quiet: m.Quiet})
			}
			sample := &out.Routes[position[id]]
			sample.Rates.Add(rates)
			sample.Answers = append(sample.Answers, m.Answers...)
			sample.Quiet = min(sample.Quiet, m.Quiet)
		}
	}
	return out
}

func routeRates(before, now proxy.Metrics, elapsed time.Duration) usage.RouteRates {
	if before.Serial != now.Serial { // the route was removed and added again
		before = proxy.Metrics{}
	}
	seconds := elapsed.Seconds()
	rate := func(before, now uint64) float64 { return float64(now-before) / seconds }
	out := usage.RouteRates{
		Errors:   rate(before.Requests[4], now.Requests[4]),
		Admitted: rate(before.Admitted, now.Admitted),
		InFlight: (now.BusySeconds - before.BusySeconds) / seconds,
		Seconds:  (now.Seconds - before.Seconds) / seconds,
	}
	for class := range now.Requests {
		out.Requests += rate(before.Requests[class], now.Requests[class])
	}
	for bucket := range now.Durations {
		out.Durations = append(out.Durations, rate(before.Durations[bucket], now.Durations[bucket]))
	}
	return out
}
