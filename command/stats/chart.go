package stats

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/usage"
)

var blocks = []rune("▁▂▃▄▅▆▇█")

// labels names the metrics, in the order in which they are shown.
var labels = []struct {
	metric usage.Metric
	text   string
}{
	{usage.Instances, "Instances"}, {usage.CPU, "CPU"}, {usage.Throttled, "Throttled"}, {usage.Memory, "Memory"},
	{usage.NetworkIn, "Network in"}, {usage.NetworkOut, "Network out"}, {usage.DiskRead, "Disk read"}, {usage.DiskWrite, "Disk write"},
	{usage.MemoryWait, "Memory wait"}, {usage.DiskWait, "Disk wait"},
}

// peak returns the highest value, or -1 if all samples are missing.
func peak(values usage.Values) float64 {
	top := -1.0
	for _, v := range values {
		if !usage.IsGap(v) {
			top = max(top, float64(v))
		}
	}
	return top
}

// chart draws one character for each value, scaled from zero to the highest value. A missing sample is blank.
func chart(values usage.Values) string {
	top := peak(values)
	var b strings.Builder
	for _, v := range values {
		switch {
		case usage.IsGap(v):
			b.WriteByte(' ')
		case v <= 0:
			b.WriteRune(blocks[0])
		default:
			b.WriteRune(blocks[int(math.Round(float64(v)/top*float64(len(blocks)-1)))])
		}
	}
	return b.String()
}

// format returns a value with its unit, or a dash for a negative one.
func format(m usage.Metric, v float64) string {
	switch {
	case v < 0:
		return "-"
	case m == usage.Instances:
		return fmt.Sprintf("%.0f", v)
	case m == usage.CPU:
		return fmt.Sprintf("%.0f MHz", v)
	case m == usage.Throttled || m == usage.MemoryWait || m == usage.DiskWait:
		return fmt.Sprintf("%.0f ms/s", 1000*v)
	case m == usage.Memory:
		return base.Bytes(int64(v))
	case m == usage.Requests || m == usage.Errors:
		return number(v) + "/s"
	case m == usage.Latency || m == usage.Latency95:
		return number(v) + " ms"
	case m == usage.InFlight:
		return number(v)
	}
	return base.Bytes(int64(v)) + "/s"
}

// number formats a value, with a decimal place only if it is small.
func number(v float64) string {
	if v == 0 || v >= 10 {
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.1f", v)
}

func figure(now usage.Figures, m usage.Metric) string {
	v, ok := now[m.String()]
	if !ok {
		return "-"
	}
	return format(m, v)
}

// figureOf formats a metric's value. If whole has a total for the metric, it appends the percentage of that total.
func figureOf(now, whole usage.Figures, m usage.Metric) string {
	v, ok := now[m.String()]
	if !ok || whole[m.String()] <= 0 {
		return figure(now, m)
	}
	return fmt.Sprintf("%s (%.0f%%)", format(m, v), 100*v/whole[m.String()])
}

// span is the heading of a chart.
func (s *stats) span() string {
	if s.since >= 2*usage.Kept {
		return "Last " + usage.Span(s.since.Round(usage.Kept))
	}
	text := strings.Replace(cmp.Or(s.since, time.Hour).String(), "m0s", "m", 1)
	return "Last " + strings.Replace(text, "h0m", "h", 1)
}

// header returns the column headings for the values that the function cells returns.
func (s *stats) header() []string { return []string{"CPU", s.span(), "Memory", s.span()} }

// cells returns CPU and memory for a row of a list.
func cells(now, whole usage.Figures, history usage.Series) []string {
	return []string{
		figureOf(now, whole, usage.CPU), chart(history.Values[usage.CPU.String()]),
		figureOf(now, whole, usage.Memory), chart(history.Values[usage.Memory.String()]),
	}
}

// details prints a line for each metric that has been measured.
func (s *stats) details(o *base.IO, now, whole usage.Figures, history usage.Series) {
	var rows [][]string
	for _, l := range labels {
		values := history.Values[l.metric.String()]
		top := peak(values)
		if v, measured := now[l.metric.String()]; measured {
			top = max(top, v)
		}
		if top >= 0 {
			rows = append(rows, []string{l.text, figureOf(now, whole, l.metric), format(l.metric, top), chart(values)})
		}
	}
	o.Table([]string{"Metric", "Now", "Peak", s.span()}, rows)
}
