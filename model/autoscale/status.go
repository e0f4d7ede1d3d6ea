package autoscale

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
)

// Status says why an autoscaled group has its count.
type Status struct {
	Group string
	Count int
	// Min takes the currently active schedule into account.
	Min, Max int
	// Wanted is the count that the metrics call for, before stabilization windows, rate limits and min/max bounds are applied.
	Wanted  int
	Reason  string
	Metrics []*MetricStatus `json:",omitempty"`
	// Time is when the leader last looked at the group.
	Time time.Time `json:",omitzero"`
}

// MetricStatus is the reading of one metric, and the count that it calls for.
type MetricStatus struct {
	Name string
	Task string `json:",omitempty"`
	// Value is nil if there is no reading. Value and Target are per instance, unless the target is a ScalingMetric.Value.
	Value  *float64
	Target float64
	// Unit is "%", "MHz", "MB" or empty.
	Unit   string `json:",omitempty"`
	Wanted int
	// These count the instances by State. They are set only for per-instance metrics.
	Measured, Unready, Starting, Missing int    `json:",omitempty"`
	Problem                              string `json:",omitempty"`
}

// StatusOf returns the status of a metric that has no reading.
func StatusOf(m *model.ScalingMetric) *MetricStatus {
	return &MetricStatus{Name: m.Name, Task: m.Task, Unit: unit(m), Target: Target(m)}
}

// Label names the metric.
func (m *MetricStatus) Label() string {
	if m.Task != "" {
		return fmt.Sprintf("%s of task %s", m.Name, m.Task)
	}
	return m.Name
}

// Format formats a value of the metric with its unit.
func (m *MetricStatus) Format(figure float64) string {
	text := strconv.FormatFloat(figure, 'g', 3, 64)
	if figure >= 100 && figure < 1e15 || m.Unit == "%" && figure < 1 {
		text = strconv.FormatFloat(figure, 'f', 0, 64)
	}
	return strings.TrimSpace(text + " " + m.Unit)
}

// Caveat describes the instances that had no usable sample and any error, or returns "".
func (m *MetricStatus) Caveat() string {
	var parts []string
	all := m.Measured + m.Unready + m.Starting + m.Missing
	for i, n := range []int{m.Unready, m.Starting, m.Missing} {
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%d of %d %s", n, all, [...]string{"not ready", "just started", "without a sample"}[i]))
		}
	}
	text := strings.Join(parts, ", ")
	if text != "" && m.Problem != "" {
		return text + ": " + m.Problem
	}
	return text + m.Problem
}

// String gives the reading, the target and the count in one clause.
func (m *MetricStatus) String() string {
	if m.Value == nil {
		return fmt.Sprintf("%s has no reading (%s)", m.Label(), cmp.Or(m.Caveat(), "no instance runs"))
	}
	text := fmt.Sprintf("%s is %s against a target of %s, which calls for %d", m.Label(), m.Format(*m.Value), m.Format(m.Target), m.Wanted)
	if caveat := m.Caveat(); caveat != "" {
		text += " (" + caveat + ")"
	}
	return text
}
