package autoscale

import (
	"cmp"

	"github.com/steppe-project/steppe/model"
)

// Source says where the readings of a metric come from.
type Source int

// The sources. Tasks and scrapes give a reading for each instance, routes and queries one for the whole group.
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
