package model

import (
	"maps"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
)

// EventOverran is the type of the task event for an exceeded max_run_duration.
const EventOverran = "Max Run Duration Exceeded"

// Overran reports whether the node stopped the allocation for exceeding max_run_duration, counted
// from the start of its first main task. Such an allocation has failed. It is rescheduled only at
// an operator's request, because the work would take as long elsewhere.
func (a *Allocation) Overran() bool {
	if a.ClientStatus != ClientFailed {
		return false
	}
	return seq.Any(maps.Values(a.TaskStates), func(t *TaskState) bool { return t != nil && t.Overran })
}

// OverranText describes an exceeded max_run_duration to users. Code asks Allocation.Overran and
// never matches this text.
func OverranText(bound time.Duration) string {
	return "ran longer than max_run_duration (" + FormatDuration(bound) + ")"
}

// FormatDuration returns a duration as users write it: 1h30m, not 1h30m0s.
func FormatDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// MaxRunProblem validates a group's max_run_duration, and returns "" if it is valid. A duration of
// 0 means no limit.
func (j *Job) MaxRunProblem(g *TaskGroup) (message, hint string) {
	switch batch := j.Type == JobTypeBatch || j.Type == JobTypeSysbatch; {
	case g.MaxRunDuration == 0:
		return "", ""
	case !batch && !g.BindsLate(): // a Kubernetes Pod may have a deadline and yet restart its containers
		return "max_run_duration is for work that ends, and a " + j.Type + " job is meant to stay",
			`delete it, or make this work a job of type = "batch" or "sysbatch"`
	case g.MaxRunDuration < 0:
		return "max_run_duration must be above 0, but is " + g.MaxRunDuration.String(), `such as "30m"; without it there is no bound`
	}
	return "", ""
}
