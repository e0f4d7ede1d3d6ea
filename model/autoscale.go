package model

import (
	"slices"
	"time"
)

// ScalingPolicy sets the limits of a group's count or a task's resources, and says who changes the count within
// them: Steppe's autoscaler if it names a target or a schedule, or another program that reads Policy.
type ScalingPolicy struct {
	ID          string
	Namespace   string
	Type        string
	Target      map[string]string
	Policy      map[string]any
	Min         int64
	Max         int64
	Enabled     bool
	CreateIndex uint64
	ModifyIndex uint64

	// CPU and Memory are utilization targets, in percent of the tasks' requested resources. Requests is the target of requests
	// per second per instance, and InFlight that of concurrent requests per instance. Each is shorthand for an entry of
	// Metrics.
	CPU      int     `msg:",omitempty" json:",omitempty"`
	Memory   int     `msg:",omitempty" json:",omitempty"`
	Requests float64 `msg:",omitempty" json:",omitempty"`
	InFlight float64 `msg:",omitempty" json:",omitempty"`

	Metrics   []*ScalingMetric   `msg:",omitempty" json:",omitempty"`
	Schedules []*ScalingSchedule `msg:",omitempty" json:",omitempty"`
	// Up and Down are nil for the defaults.
	Up   *ScalingPace `msg:",omitempty" json:",omitempty"`
	Down *ScalingPace `msg:",omitempty" json:",omitempty"`
}

// Names of the metrics that Steppe measures by itself.
const (
	MetricCPU      = "cpu"    // in MHz
	MetricMemory   = "memory" // in MB
	MetricRequests = "requests"
	MetricInFlight = "in_flight"
)

// ScalingMetric is a figure that the autoscaler keeps at a target. With Port, nodes scrape it from the instances.
// With Query, the leader asks Prometheus. With neither, Name is one of Steppe's own metrics.
type ScalingMetric struct {
	Name string

	// Exactly one of these is the target. Percent is relative to the tasks' requested resources, so it applies only to CPU and
	// memory. Average is a per-instance value. Value is compared with the metric directly, whatever the number of instances.
	Percent int     `msg:",omitempty" json:",omitempty"`
	Average float64 `msg:",omitempty" json:",omitempty"`
	Value   float64 `msg:",omitempty" json:",omitempty"`

	// Task restricts a CPU or memory metric to one task of the group.
	Task string `msg:",omitempty" json:",omitempty"`

	// Port is the label or number of the port at which an instance serves Prometheus' text format, under Path or
	// else /metrics. The series of that Name which have all the Labels are added up. A counter gives its rate a second.
	Port   string            `msg:",omitempty" json:",omitempty"`
	Path   string            `msg:",omitempty" json:",omitempty"`
	Labels map[string]string `msg:",omitempty" json:",omitempty"`

	// Query is in PromQL.
	Query string `msg:",omitempty" json:",omitempty"`
}

// ScalingSchedule raises the minimum from one time of day to another, such as "08:00" to "18:00".
type ScalingSchedule struct {
	// Days are the weekdays on which the period begins, such as "mon" or "mon-fri". Empty means every day.
	Days     []string `msg:",omitempty" json:",omitempty"`
	From, To string
	// TimeZone is UTC if it is empty.
	TimeZone string `msg:",omitempty" json:",omitempty"`
	Min      int
}

// Values of ScalingPace.Select.
const (
	SelectMax      = "max"      // the limit that allows the largest change
	SelectMin      = "min"      // the limit that allows the smallest
	SelectDisabled = "disabled" // no change in this direction
)

// Defaults of a ScalingPace, which are those of Kubernetes.
const (
	DefaultDownWindow = 5 * time.Minute
	DefaultTolerance  = 0.1
)

// ScalingPace says how fast the count may change in one direction. Defaults are filled in when a job file is parsed, so a zero
// here means zero, not the default.
type ScalingPace struct {
	// Window is how long the metrics must keep recommending a change before it is made.
	Window time.Duration
	// Tolerance is the fraction by which a metric may miss its target without a change.
	Tolerance float64
	// Limits cap the rate of change; if empty, the direction's defaults apply. Select chooses among them, and defaults to SelectMax.
	Limits []*ScalingLimit `msg:",omitempty" json:",omitempty"`
	Select string          `msg:",omitempty" json:",omitempty"`
}

// ScalingLimit caps the change in each period Per, either as a number of Instances or as a Percent of the count.
type ScalingLimit struct {
	Instances int `msg:",omitempty" json:",omitempty"`
	Percent   int `msg:",omitempty" json:",omitempty"`
	Per       time.Duration
}

// AllMetrics returns the policy's metrics, starting with those given by shorthand fields, which it expands. p may be nil.
func (p *ScalingPolicy) AllMetrics() []*ScalingMetric {
	if p == nil {
		return nil
	}
	short := []*ScalingMetric{
		{Name: MetricCPU, Percent: p.CPU},
		{Name: MetricMemory, Percent: p.Memory},
		{Name: MetricRequests, Average: p.Requests},
		{Name: MetricInFlight, Average: p.InFlight},
	}
	short = slices.DeleteFunc(short, func(m *ScalingMetric) bool { return m.Percent == 0 && m.Average == 0 })
	return append(short, p.Metrics...)
}

// Automatic reports whether the policy is one for Steppe's autoscaler, enabled or not. p may be nil.
func (p *ScalingPolicy) Automatic() bool {
	return p != nil && (len(p.AllMetrics())+len(p.Schedules) > 0 || p.Up != nil || p.Down != nil)
}

// Autoscaled reports whether Steppe's autoscaler sets the group's count. g may be nil.
func (g *TaskGroup) Autoscaled() bool { return g != nil && g.Scaling.Automatic() && g.Scaling.Enabled }
