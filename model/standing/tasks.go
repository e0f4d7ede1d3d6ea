package standing

import (
	"cmp"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict/exits"
)

// EndedWith describes an exit as a predicate, and without the task's last lines, which not every reader may see.
func EndedWith(e exits.Exit) string {
	switch e.Type {
	case model.EventTerminated:
		return "ended with " + strings.Replace(e.DisplayMessage, "Exit Code:", "exit code", 1)
	case model.EventRestartSignal:
		return "is not healthy: " + e.RestartReason
	}
	return "could not start: " + e.DisplayMessage
}

// Trouble returns an allocation's newest failure since a time, or else why it is not healthy. The events of its tasks still show
// that after a revert has stopped it.
func Trouble(a *model.Allocation, since int64) string {
	var failure string
	for _, task := range seq.SortedKeys(a.TaskStates) {
		for e := range seq.Filter(exits.Of(a.TaskStates[task]), exits.Exit.IsUnwanted) {
			if e.Time >= since {
				since, failure = e.Time, InTask(task, OfExit(e))
			}
		}
	}
	_, unhealthy := Unhealthy(a.TaskStates)
	return cmp.Or(failure, a.FailingCheck(), unhealthy)
}

// LimitExceeded says for which of its limits an allocation was ended, or returns "".
func LimitExceeded(a *model.Allocation) string {
	for _, st := range a.TaskStates {
		switch {
		case st == nil:
		case st.Overran:
			return "max_run_duration is over"
		case slices.ContainsFunc(st.Events, func(e *model.TaskEvent) bool { return e != nil && e.Type == model.EventDiskExceeded }):
			return "the ephemeral disk is full"
		}
	}
	return ""
}

// Health describes what its deployment has made of an allocation.
func Health(s *model.AllocDeploymentStatus) string {
	text := "-"
	switch {
	case s == nil:
		return text
	case s.Healthy != nil && *s.Healthy:
		text = "healthy"
	case s.Healthy != nil:
		text = "unhealthy"
	}
	if s.Canary {
		text += " (canary)"
	}
	return text
}

// HideStarts takes from the instances that an active deployment has yet to judge what every good start goes through.
func HideStarts(allocs []*model.AllocListStub, d *model.Deployment) {
	for _, a := range allocs {
		isUnjudged := a.DeploymentStatus == nil || a.DeploymentStatus.Healthy == nil
		if d.Active() && a.CreateIndex >= d.CreateIndex && isUnjudged {
			a.FailingCheck, a.Starting = "", ""
		}
	}
}

// The words for the result of a check in the API.
const (
	CheckSucceeded = "success"
	CheckFailed    = "failure"
	CheckUnderWay  = "pending"
)

// OfCheck returns the word for the status of a check. A warning is a success.
func OfCheck(status string) string {
	switch status {
	case model.CheckPassing, model.CheckWarning:
		return CheckSucceeded
	case model.CheckPending:
		return CheckUnderWay
	}
	return CheckFailed
}
