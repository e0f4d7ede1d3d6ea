package model

import (
	"cmp"
	"slices"
	"time"
)

//msgp:ignore DockerSchedule

// ImageCheck makes a node run the HEALTHCHECK of a task's image, if it has one. Settings that are zero come from the image.
type ImageCheck struct {
	Interval, Timeout, StartPeriod time.Duration
	Retries                        int
	// Enforce takes connections from an unhealthy instance, and restarts its task. Otherwise the check only decides on its health.
	Enforce bool
}

const (
	// ImageChecks names the service under which a node reports an ImageCheck. It is in no catalogue.
	ImageChecks = "steppe.image"
	// MetaWarnings is a key of a service's meta. With the value CheckCritical, the warnings of its checks count as that.
	MetaWarnings = "steppe.warnings"
	// MetaSteers is a key of a service's meta. With the value "true", its checks also decide whether the group's other services are ready.
	MetaSteers = "steppe.steers"
	// MetaStartPeriod is a key of a service's meta, whose value is a duration. It gives the service's checks a DockerSchedule.
	MetaStartPeriod = "steppe.start_period"
	// MetaStartInterval is that schedule's StartInterval. As a key of a task's meta, it is for the task's ImageCheck.
	MetaStartInterval = "steppe.start_interval"
	// MetaTimeToFail is added by a node to the meta of a service with a DockerSchedule. The servers cannot see an image's settings.
	MetaTimeToFail = "steppe.time_to_fail"
	// MetaAwaits is a key of a task's meta. It lists tasks of its group, separated by commas, whose checks must pass before it first starts.
	MetaAwaits = "steppe.awaits"
)

// Docker's defaults for a health check.
const (
	dockerCheckTime     = 30 * time.Second
	dockerCheckRetries  = 3
	dockerStartInterval = 5 * time.Second
)

// DockerSchedule is when Docker probes a container. Images count on it: an earlier probe may pass on a server that is only
// temporary, or make a file as root that the server needs to own.
type DockerSchedule struct {
	// Until a check has passed, failures within StartPeriod do not count, and StartInterval is the pause before each probe.
	StartPeriod, StartInterval time.Duration
}

// DockerScheduleOf returns the schedule that a service's meta asks for, or nil.
func DockerScheduleOf(meta map[string]string) *DockerSchedule {
	if meta[MetaStartPeriod] == "" {
		return nil
	}
	return &DockerSchedule{StartPeriod: MetaDuration(meta, MetaStartPeriod), StartInterval: cmp.Or(MetaDuration(meta, MetaStartInterval), dockerStartInterval)}
}

// MetaDuration returns the duration under a key, or 0.
func MetaDuration(meta map[string]string, key string) time.Duration {
	d, _ := time.ParseDuration(meta[key]) // validation refuses other values
	return d
}

// Pause returns the time from the start of a task, or the end of a probe, to the next probe. age is the time since that start, and
// starting says that the check has no status yet.
func (s DockerSchedule) Pause(c *ServiceCheck, age time.Duration, starting bool) time.Duration {
	if starting && age < s.StartPeriod {
		return min(s.StartInterval, s.StartPeriod-age)
	}
	return c.Interval
}

// TimeToFail returns how long a check that never passes is still starting, if its probes answer at once.
func (s DockerSchedule) TimeToFail(c *ServiceCheck) time.Duration {
	return s.StartPeriod + time.Duration(max(1, c.FailuresBeforeCritical))*c.Interval
}

// StartAllowance returns the time that checks with a DockerSchedule add to the deadlines of an instance. It is their sum, because
// one task may wait for another.
func (a *Allocation) StartAllowance() (sum time.Duration) {
	for _, s := range a.Services {
		sum += MetaDuration(s.Meta, MetaTimeToFail)
	}
	return sum
}

// HealthCommand returns the command of a HEALTHCHECK's test, such as ["CMD", "true"], or nil if that turns the check off.
func HealthCommand(test []string) []string {
	switch {
	case len(test) < 2 || test[0] == "NONE":
		return nil
	case test[0] == "CMD-SHELL":
		return append([]string{"/bin/sh", "-c"}, test[1:]...)
	}
	return test[1:]
}

// Service returns a service that runs a command as Docker runs a health check, with Docker's defaults for the settings that are zero.
func (c ImageCheck) Service(name string, command []string, startInterval time.Duration) *Service {
	check := &ServiceCheck{
		Name: "healthcheck", Type: "script", Command: command[0], Args: command[1:],
		Interval:               max(minCheck, cmp.Or(c.Interval, dockerCheckTime)),
		Timeout:                max(minCheck, cmp.Or(c.Timeout, dockerCheckTime)),
		FailuresBeforeCritical: cmp.Or(c.Retries, dockerCheckRetries),
	}
	s := &Service{Name: name, Checks: []*ServiceCheck{check}}
	s.Meta = map[string]string{MetaWarnings: CheckCritical, MetaStartPeriod: c.StartPeriod.String()}
	if startInterval > 0 {
		s.Meta[MetaStartInterval] = startInterval.String()
	}
	if c.Enforce {
		s.Meta[MetaSteers] = "true"
		check.CheckRestart = &CheckRestart{Limit: 1, Grace: c.StartPeriod}
	}
	return s
}

// ChecksImages reports whether a task of the group, which may be nil, has an ImageCheck.
func (g *TaskGroup) ChecksImages() bool {
	return g != nil && slices.ContainsFunc(g.Tasks, func(t *Task) bool { return t != nil && t.ImageCheck != nil })
}

func (v *validator) imageCheck(p Path, t *Task) {
	c := t.ImageCheck
	if c == nil {
		return
	}
	if t.Config["image"] == nil {
		v.add(p, "write a check in a service block", "the task has no image")
	}
	v.notNegative(p.Attr("interval"), c.Interval)
	v.notNegative(p.Attr("timeout"), c.Timeout)
	v.notNegative(p.Attr("start_period"), c.StartPeriod)
	v.scheduleMeta(p, t.Meta)
	if c.Retries < 0 {
		v.add(p.Attr("retries"), "", "must not be negative, but is %d", c.Retries)
	}
}

// scheduleMeta checks the durations of a DockerSchedule.
func (v *validator) scheduleMeta(p Path, meta map[string]string) {
	for _, key := range []string{MetaStartPeriod, MetaStartInterval} {
		text, isSet := meta[key]
		if d, err := time.ParseDuration(text); isSet && (err != nil || d < 0) {
			v.add(p, `write one like "30s"`, "the meta key %s must be a duration, but is %q", key, shorten(text))
		}
	}
}
