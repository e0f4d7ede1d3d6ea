package usage

import "time"

// LatencyBounds are the upper bounds of the buckets in which the ingress counts the durations of requests.
// From 2 ms on, each is at most one and a half times the one before, which bounds the error of a percentile.
var LatencyBounds = [...]time.Duration{
	1 * ms, 2 * ms, 3 * ms, 4 * ms, 5 * ms, 7 * ms, 10 * ms, 15 * ms, 20 * ms, 25 * ms, 35 * ms, 50 * ms, 70 * ms,
	100 * ms, 150 * ms, 200 * ms, 250 * ms, 350 * ms, 500 * ms, 700 * ms, 1000 * ms, 1500 * ms, 2000 * ms, 2500 * ms, 3500 * ms, 5000 * ms, 7000 * ms,
	10_000 * ms, 15_000 * ms, 20_000 * ms, 30_000 * ms, 45_000 * ms, 60_000 * ms,
}

const ms = time.Millisecond

// Route is the traffic of one host and path to a group, through the ingress of all nodes.
type Route struct {
	Namespace, JobID, Group string
	// Address is the host followed by the path. It is empty in the sum of a group's routes.
	Address string `json:",omitempty"`
	// Now holds the current figures. It is empty if the route was removed or no node reports on it.
	Now     Figures
	History Series
}

// Traffic is the load that a group's routes put on it. Requests that the ingress answers by itself are left out.
type Traffic struct {
	// Requests is in requests per second. InFlight is the mean number of requests that were being served or waiting for an instance.
	Requests, InFlight float64
	// Partial is set if a node's ingress has not reported lately. The true figures may then be higher.
	Partial bool
}

// IngressReport holds the request statistics of a node's proxy since the previous sample.
type IngressReport struct {
	// Watched is how long the proxy has been tracking requests.
	Watched time.Duration
	// Routes lists the routes with recent requests. Unlisted routes have had none.
	Routes []RouteSample
}

// RouteID names a route as a proxy knows it.
type RouteID struct {
	Namespace, JobID, Service, Address string
}

// RouteSample is the traffic of a route on one node.
type RouteSample struct {
	ID    RouteID
	Rates RouteRates
	// Quiet is the time since the last request for an instance ended; 0 while such a request is in progress.
	Quiet time.Duration
	// Answers has the route's present and recent instances. It is empty unless one of them has lately answered with a server error.
	Answers []Answers `msg:",omitempty" json:",omitempty"`
}

// Limits of the Answers of a route on one node.
const (
	MaxAnswers   = 64
	MaxPageBytes = 200
)

// Answers counts how one instance has answered the last requests of a route.
type Answers struct {
	// Instance is the ID of its service registration.
	Instance    string
	All, Errors uint32
	// OfOneClient is the largest number of those errors that a single client may have got. InARow counts the errors since the last good answer.
	OfOneClient, InARow uint32
	// BrokenPage is a path that had worked for anonymous visitors until this instance answered it with an error, or "".
	BrokenPage string
}

// Valid reports whether counts received from another process are plausible.
func (a Answers) Valid() bool {
	return a.OfOneClient <= a.Errors && a.Errors <= a.All && len(a.BrokenPage) <= MaxPageBytes
}

// RouteRates holds a route's per-second rates. Unlike latencies, these can be summed.
type RouteRates struct {
	// Requests counts responses, and Errors the failed ones. Admitted counts the requests destined for an instance.
	Requests, Errors, Admitted float64
	// InFlight is the time that admitted requests were open per second, which equals the mean number of concurrent requests.
	InFlight float64
	// Durations is a histogram of response times by LatencyBounds, with a last bucket for longer ones. Seconds is the sum of
	// the response times.
	Durations []float64
	Seconds   float64
}

// Valid reports whether rates received from another process are plausible.
func (r RouteRates) Valid() bool {
	for _, v := range append([]float64{r.Requests, r.Errors, r.Admitted, r.InFlight, r.Seconds}, r.Durations...) {
		if !(v >= 0 && v <= maxValue) {
			return false
		}
	}
	return len(r.Durations) <= len(LatencyBounds)+1
}

// Add adds other rates to these.
func (r *RouteRates) Add(other RouteRates) {
	r.Requests += other.Requests
	r.Errors += other.Errors
	r.Admitted += other.Admitted
	r.InFlight += other.InFlight
	r.Seconds += other.Seconds
	for i, v := range other.Durations {
		if i == len(r.Durations) {
			r.Durations = append(r.Durations, 0)
		}
		r.Durations[i] += v
	}
}

// Sample returns the route's metrics. If there were no responses, the latencies are gaps.
func (r RouteRates) Sample() Values {
	s := NewSample()
	s[Requests] = float32(r.Requests)
	s[Errors] = float32(r.Errors)
	s[InFlight] = float32(r.InFlight)
	timed := 0.0
	for _, v := range r.Durations {
		timed += v
	}
	if timed > 0 {
		s[Latency] = float32(1000 * r.Seconds / timed)
		s[Latency95] = float32(1000 * r.secondsAt(0.95*timed))
	}
	return s
}

// secondsAt estimates the response time at a given rank, by interpolating linearly within its bucket.
func (r RouteRates) secondsAt(rank float64) float64 {
	lower := 0.0
	for i, v := range r.Durations[:min(len(r.Durations), len(LatencyBounds))] {
		upper := LatencyBounds[i].Seconds()
		if rank <= v {
			return lower + (upper-lower)*rank/v
		}
		rank -= v
		lower = upper
	}
	return lower
}
