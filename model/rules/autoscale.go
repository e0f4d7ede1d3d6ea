package rules

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/autoscale"
	"github.com/steppe-project/steppe/model/cron"
)

// Limits of a scaling block. The window and period limits are the same as in Kubernetes.
const (
	maxScalingMetrics   = 16
	maxScalingSchedules = 16
	maxScalingLimits    = 8 // for each of scaling up and scaling down
	maxScheduleDays     = 7
	maxMetricLabels     = 16
	maxMetricText       = 256 // bytes of a name, a path, a label or its value
	maxQueryBytes       = 4096
	maxScalingWindow    = time.Hour
	maxScalingPeriod    = 30 * time.Minute
	maxScalingPercent   = 100_000
	minScalingTarget    = 1e-9
	maxScalingTarget    = 1e18
)

// autoscaling validates the autoscaler settings in a group's scaling block.
func (c *checker) autoscaling(p model.Path, g *model.TaskGroup) {
	s := g.Scaling
	if !s.Automatic() || c.job.Type == model.JobTypeSystem || c.job.Type == model.JobTypeSysbatch {
		return // system and sysbatch jobs have the whole block rejected elsewhere
	}
	if !c.atMost(p, len(s.AllMetrics()), maxScalingMetrics, "metrics") || !c.atMost(p, len(s.Schedules), maxScalingSchedules, "schedules") {
		return
	}
	queries := slices.ContainsFunc(s.Metrics, func(m *model.ScalingMetric) bool { return m.Query != "" })
	switch {
	case c.job.Type != model.JobTypeService:
		c.add(p, "only a service is scaled automatically: the instances of a "+c.job.Type+" job end by themselves",
			`type = "service", or no targets and schedules`)
	case g.Gang != nil:
		c.add(p, "a gang runs whole or not at all, and cannot be scaled automatically", "delete the gang block, or the targets and schedules")
	case len(s.Policy) > 0:
		c.add(p.Attr("policy"), "a policy is for another autoscaler, which would fight Steppe's over the count",
			"delete the policy block, or the targets, schedules, up and down")
	case len(s.AllMetrics())+len(s.Schedules) == 0:
		c.add(p, "up and down have no effect without a target or a schedule", "a target such as cpu = 70")
	case s.Min == 0 && !queries && len(s.Schedules) == 0:
		c.add(p.Attr("min"), "with min = 0 nothing would start the group again, because no instance is left to measure",
			`min = 1; to stop the group while it gets no requests, idle = "15m" in its route`)
	}
	c.scalingMetrics(p, g)
	for i, schedule := range s.Schedules {
		c.schedule(p.Index("schedule", i), schedule, s)
	}
	c.pace(p.Attr("up"), s.Up, maxScalingPercent)
	c.pace(p.Attr("down"), s.Down, 100)
}

// taskAutoscaling rejects targets in a task's scaling block.
func (c *checker) taskAutoscaling(p model.Path, g *model.TaskGroup) {
	for _, t := range g.Tasks {
		for i, s := range t.ScalingPolicies {
			if s.Automatic() {
				c.add(p.Label("task", t.Name).Index("scaling", i), "a task has no count to scale, and its resources are not changed automatically",
					"move the targets and schedules to the scaling block of the group")
			}
		}
	}
}

// atMost reports whether n is within its limit, and adds a problem if it is not.
func (c *checker) atMost(p model.Path, n, limit int, what string) bool {
	if n > limit {
		c.add(p, fmt.Sprintf("%d %s are too many", n, what), "at most "+strconv.Itoa(limit))
	}
	return n <= limit
}

func (c *checker) scalingMetrics(p model.Path, g *model.TaskGroup) {
	all := g.Scaling.AllMetrics()
	short := len(all) - len(g.Scaling.Metrics)
	seen := map[[2]string]bool{}
	blocks := map[string]int{}
	for i, m := range all {
		at := p.Attr(m.Name)
		target := at
		if i >= short {
			blocks[m.Name]++
			at = p.Label("metric", m.Name).Occurrence(blocks[m.Name])
			target = at.Attr(targetAttribute(m))
		}
		key := [2]string{m.Name, m.Task}
		if seen[key] {
			c.add(at, fmt.Sprintf("the metric %.64q has two targets", m.Name), "delete one")
		}
		seen[key] = true
		if c.oneTarget(at, m) {
			c.targetValue(target, m)
		}
		c.metricSource(at, m, g)
	}
}

// targetAttribute names the attribute that holds a metric's target.
func targetAttribute(m *model.ScalingMetric) string {
	switch {
	case m.Percent != 0:
		return "percent"
	case m.Value != 0:
		return "value"
	}
	return "average"
}

// oneTarget reports whether a metric has exactly one target, and adds a problem if it has not.
func (c *checker) oneTarget(p model.Path, m *model.ScalingMetric) bool {
	set := slices.DeleteFunc([]float64{float64(m.Percent), m.Average, m.Value}, func(f float64) bool { return f == 0 })
	if len(set) != 1 {
		c.add(p, "a metric needs exactly one target above 0", "one of percent, average and value")
	}
	return len(set) == 1
}

func (c *checker) targetValue(p model.Path, m *model.ScalingMetric) {
	source := autoscale.SourceOf(m)
	target := autoscale.Target(m)
	switch {
	case m.Percent != 0 && source != autoscale.FromTasks:
		c.add(p, "percent is of what the tasks ask for, so it is only for cpu and memory", "average, which is for each instance")
	case m.Value != 0 && (source == autoscale.FromTasks || source == autoscale.FromScrapes):
		c.add(p, "each instance has its own reading of this metric, so there is no single value", "average")
	case m.Percent < 0 || m.Percent > maxScalingPercent:
		c.add(p, fmt.Sprintf("must be a percentage from 1 to %d, not %d", maxScalingPercent, m.Percent), "")
	case !(target >= minScalingTarget && target <= maxScalingTarget): // also catches NaN
		c.add(p, fmt.Sprintf("must be a number from %g to %g, not %g", minScalingTarget, maxScalingTarget, target), "")
	}
}

// metricSource checks the attributes that say where a metric's readings come from.
func (c *checker) metricSource(p model.Path, m *model.ScalingMetric, g *model.TaskGroup) {
	source := autoscale.SourceOf(m)
	if m.Name == "" || len(m.Name) > maxMetricText || strings.ContainsFunc(m.Name, func(r rune) bool { return !strconv.IsPrint(r) }) {
		c.add(p, fmt.Sprintf("a metric's name has 1 to %d bytes of printable text", maxMetricText), "")
		return
	}
	switch {
	case m.Port != "" && m.Query != "":
		c.add(p, "port and query cannot both be set", "port scrapes the instances, query asks Prometheus")
	case m.Port == "" && (m.Path != "" || len(m.Labels) > 0):
		c.add(p, "path and labels are for a metric that is scraped from the instances", "add a port, or delete them")
	case source == autoscale.Unknown:
		c.add(p, fmt.Sprintf("Steppe does not measure %q", m.Name), "cpu, memory, requests or in_flight; for another metric, a port to scrape or a query")
	case m.Task != "" && source != autoscale.FromTasks:
		c.add(p.Attr("task"), "task is only for cpu and memory", "delete it")
	case m.Task != "" && !slices.ContainsFunc(g.Tasks, func(t *model.Task) bool { return t.Name == m.Task }):
		c.add(p.Attr("task"), fmt.Sprintf("group %q has no task %.64q", g.Name, m.Task), "")
	case source == autoscale.FromRoutes && !g.HasRoutes():
		c.add(p, fmt.Sprintf("%s is counted by the ingress, and group %q has no route", m.Name, g.Name), "a route block in one of its services")
	case source == autoscale.FromScrapes:
		c.scrape(p, m, g)
	case source == autoscale.FromQuery && strings.TrimSpace(m.Query) == "":
		c.add(p.Attr("query"), "the query is blank", "")
	case source == autoscale.FromQuery:
		c.atMost(p.Attr("query"), len(m.Query), maxQueryBytes, "bytes")
	}
}

func (c *checker) scrape(p model.Path, m *model.ScalingMetric, g *model.TaskGroup) {
	if !prometheusName(m.Name, ":") {
		c.add(p, fmt.Sprintf("%q is not the name of a Prometheus metric", m.Name), "letters, digits, _ and :, such as queue_length")
	}
	number, err := strconv.Atoi(m.Port)
	switch {
	case slices.ContainsFunc(g.Ports(), func(port model.GroupPort) bool { return port.Label == m.Port }):
	case err != nil:
		c.add(p.Attr("port"), fmt.Sprintf("there is no port with the label %.64q", m.Port), "a port of the group's network, or a number")
	case number < 1 || number > model.MaxPort:
		c.add(p.Attr("port"), fmt.Sprintf("a port must be 1 to %d, not %d", model.MaxPort, number), "")
	}
	unfit := func(r rune) bool { return r <= ' ' || r > '~' || r == '#' }
	if m.Path != "" && (m.Path[0] != '/' || len(m.Path) > maxMetricText || strings.ContainsFunc(m.Path, unfit)) {
		c.add(p.Attr("path"), fmt.Sprintf("%.64q is not the path of a URL, of at most %d bytes", m.Path, maxMetricText), `such as "/metrics"`)
	}
	if !c.atMost(p.Attr("labels"), len(m.Labels), maxMetricLabels, "labels") {
		return
	}
	for _, name := range seq.SortedKeys(m.Labels) {
		if !prometheusName(name, "") || len(name) > maxMetricText {
			c.add(p.Attr("labels"), fmt.Sprintf("%.64q is not the name of a Prometheus label", name), "letters, digits and _")
			continue
		}
		c.atMost(p.Attr("labels").Key(name), len(m.Labels[name]), maxMetricText, "bytes")
	}
}

// prometheusName reports whether name consists of letters, digits, _ and the extra characters, and does not begin
// with a digit.
func prometheusName(name, extra string) bool {
	for i, r := range name {
		letter := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r == '_' || strings.ContainsRune(extra, r)
		if !letter && (i == 0 || r < '0' || r > '9') {
			return false
		}
	}
	return name != ""
}

func (c *checker) schedule(p model.Path, s *model.ScalingSchedule, policy *model.ScalingPolicy) {
	if c.atMost(p.Attr("days"), len(s.Days), maxScheduleDays, "days") {
		if _, err := autoscale.ParseDays(s.Days); err != nil {
			c.add(p.Attr("days"), err.Error(), `such as ["mon-fri"] or ["sat", "sun"]`)
		}
	}
	from, fromErr := autoscale.ParseTime(s.From)
	to, toErr := autoscale.ParseTime(s.To)
	switch {
	case fromErr != nil:
		c.add(p.Attr("from"), fromErr.Error(), `hours and minutes, such as "08:00"`)
	case toErr != nil:
		c.add(p.Attr("to"), toErr.Error(), `hours and minutes, such as "18:00"`)
	case s.From == "24:00":
		c.add(p.Attr("from"), "a schedule cannot begin at the end of a day", `"00:00" of the next day`)
	case from == to:
		c.add(p.Attr("to"), "the schedule ends when it begins", `for whole days, from = "00:00" and to = "24:00"`)
	}
	if len(s.TimeZone) > maxMetricText {
		c.atMost(p.Attr("time_zone"), len(s.TimeZone), maxMetricText, "bytes")
	} else if _, err := cron.Zone(s.TimeZone); err != nil {
		c.add(p.Attr("time_zone"), err.Error(), `such as "UTC" or "Europe/Berlin"`)
	}
	if int64(s.Min) < max(1, policy.Min) || int64(s.Min) > policy.Max {
		c.add(p.Attr("min"), fmt.Sprintf("a schedule raises the minimum: it needs a min from %d to scaling's max of %d, not %d",
			max(1, policy.Min), policy.Max, s.Min), "")
	}
}

// pace checks a scaling policy's up or down block. mostPercent is the largest percentage change that is allowed in that direction.
func (c *checker) pace(p model.Path, pace *model.ScalingPace, mostPercent int) {
	if pace == nil {
		return
	}
	if pace.Window < 0 || pace.Window > maxScalingWindow {
		c.add(p.Attr("window"), fmt.Sprintf("must be from 0s to 1h, not %s", pace.Window), "")
	}
	if most := float64(mostPercent) / 100; !(pace.Tolerance >= 0 && pace.Tolerance <= most) { // also catches NaN
		c.add(p.Attr("tolerance"), fmt.Sprintf("must be a fraction from 0 to %g, not %g", most, pace.Tolerance), "0.1 is 10 %")
	}
	c.oneOf(p.Attr("select"), cmp.Or(pace.Select, model.SelectMax), model.SelectMax, model.SelectMin, model.SelectDisabled)
	if !c.atMost(p, len(pace.Limits), maxScalingLimits, "limits") {
		return
	}
	for i, limit := range pace.Limits {
		at := p.Index("limit", i)
		switch {
		case (limit.Instances == 0) == (limit.Percent == 0):
			c.add(at, "a limit needs exactly one of instances and percent, above 0", `to allow no change, select = "disabled"`)
		case limit.Instances < 0 || limit.Instances > model.MaxCount:
			c.add(at.Attr("instances"), fmt.Sprintf("must be from 1 to %d, not %d", model.MaxCount, limit.Instances), "")
		case limit.Percent < 0 || limit.Percent > mostPercent:
			c.add(at.Attr("percent"), fmt.Sprintf("must be from 1 to %d, not %d", mostPercent, limit.Percent), "")
		}
		if limit.Per < time.Second || limit.Per > maxScalingPeriod {
			c.add(at.Attr("per"), fmt.Sprintf("must be from 1s to 30m, not %s", limit.Per), `such as per = "1m"`)
		}
	}
}
