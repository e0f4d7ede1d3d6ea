package autoscale

import (
	"cmp"
	"math"

	"github.com/steppe-project/steppe/model"
)

// Source says where the readings of a metric come from.
type Source int

// The sources of metrics. Task usage and scrapes give one reading per instance. Routes and Prometheus queries give one reading
// for the whole group.
const (
	Unknown Source = iota
	FromTasks
	FromScrapes
	FromRoutes
	FromQuery
)

// SourceOf returns the source of a metric.
func SourceOf(m *model.ScalingMetric) Source {
	switch {
	case m.Query != "":
		return FromQuery
	case m.Port != "":
		return FromScrapes
	case m.Name == model.MetricCPU, m.Name == model.MetricMemory:
		return FromTasks
	case m.Name == model.MetricRequests, m.Name == model.MetricInFlight:
		return FromRoutes
	}
	return Unknown
}

// Target returns the target of a metric, whichever kind it is.
func Target(m *model.ScalingMetric) float64 { return cmp.Or(float64(m.Percent), m.Average, m.Value) }

// State says how an instance counts for a metric.
type State int

// The states of an instance.
const (
	// Measured instances have a usable sample.
	Measured State = iota
	// Unready instances are not placed, are not running, or have never passed their checks. They take none of the load.
	Unready
	// Starting instances already take load, but their samples do not show that yet.
	Starting
	// Missing instances should have a sample, but have none.
	Missing
)

// Sample is one instance's reading of a metric. Requested is what its tasks ask for, in the unit of Value.
type Sample struct {
	State            State
	Value, Requested float64
}

// Reading is all that is known of one metric.
type Reading struct {
	Metric *model.ScalingMetric
	// Samples has an entry for each instance that the group should have, if the source measures instances.
	Samples []Sample
	// Total is the value from a source that measures the whole group. Partial is set if the true value may be higher.
	Total   float64
	Partial bool
	// Problem says why there is no Total, or why samples are missing.
	Problem string
}

// epsilon keeps rounding errors from adding an instance.
const epsilon = 1e-9

// instances rounds up a number of instances, which may be huge.
func instances(n float64) int { return int(math.Ceil(min(n, model.MaxCount) - epsilon)) }

// tolerated reports whether a ratio of reading to target is close enough to 1.
func tolerated(p *model.ScalingPolicy, ratio float64) bool {
	return ratio >= 1-DownPace(p).Tolerance-epsilon && ratio <= 1+UpPace(p).Tolerance+epsilon
}

// assess returns the count that one metric calls for.
func assess(in Input, r Reading) *MetricStatus {
	m := r.Metric
	out := StatusOf(m)
	out.Wanted = in.Count
	out.Problem = r.Problem
	switch source := SourceOf(m); {
	case source == FromTasks || source == FromScrapes:
		assessInstances(in, r, out)
	case r.Problem == "":
		assessTotal(in, r, out)
	}
	return out
}

func assessInstances(in Input, r Reading, out *MetricStatus) {
	var used, requested float64
	for _, s := range r.Samples {
		switch s.State {
		case Measured:
			out.Measured++
			used += s.Value
			requested += s.Requested
		case Unready:
			out.Unready++
		case Starting:
			out.Starting++
		case Missing:
			out.Missing++
		}
	}
	measured := float64(out.Measured)
	switch {
	case out.Measured == 0:
		return
	case r.Metric.Percent == 0:
		out.Value = new(used / measured)
	case requested > 0:
		out.Value = new(100 * used / requested)
	default:
		out.Problem = "the tasks ask for none of it, so there is no percentage"
		return
	}
	// Instances without a usable sample dampen the change. When scaling up, they count as idle. When scaling down, those that
	// may have load count as being at the target.
	ratio := *out.Value / out.Target
	needed, among := ratio*measured, measured
	if ratio > 1 {
		among = float64(len(r.Samples))
	} else {
		needed += float64(out.Starting + out.Missing)
		among += float64(out.Starting + out.Missing)
	}
	reversed := ratio > 1 && needed < among
	if !reversed && !tolerated(in.Policy, needed/among) {
		out.Wanted = instances(needed)
	}
}

func assessTotal(in Input, r Reading, out *MetricStatus) {
	count := float64(in.Count)
	out.Value = new(r.Total)
	if r.Metric.Average != 0 && in.Count > 0 {
		out.Value = new(r.Total / count)
	}
	if r.Partial {
		out.Problem = "not all nodes have reported their requests"
		if SourceOf(r.Metric) == FromQuery {
			out.Problem = "the answer to the query warns of missing data"
		}
	}
	switch ratio := *out.Value / out.Target; {
	case in.Count == 0:
		out.Wanted = instances(ratio)
	case tolerated(in.Policy, ratio):
	case r.Metric.Average != 0:
		out.Wanted = instances(r.Total / out.Target)
	case ratio > 1: // scale from the ready count: unready instances take no load yet
		out.Wanted = max(in.Count, instances(ratio*float64(in.Ready)))
	default:
		out.Wanted = instances(ratio * float64(cmp.Or(in.Ready, in.Count)))
	}
}

func unit(m *model.ScalingMetric) string {
	switch source := SourceOf(m); {
	case m.Percent != 0:
		return "%"
	case source == FromTasks && m.Name == model.MetricCPU:
		return "MHz"
	case source == FromTasks:
		return "MB"
	}
	return ""
}
