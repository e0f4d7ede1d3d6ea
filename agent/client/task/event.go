package task

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict/exits"
	"github.com/steppe-project/steppe/plugins"
)

// Event returns a task event with the given type and display message.
func Event(kind string, now time.Time, message string) *model.TaskEvent {
	return &model.TaskEvent{Type: kind, Time: now.UnixNano(), DisplayMessage: message, Details: map[string]string{}}
}

// ReceivedEvent is the first event of every task.
func ReceivedEvent(now time.Time) *model.TaskEvent {
	return Event(model.EventReceived, now, "Task received by client")
}

// SetupEvent describes a step in preparing a task.
func SetupEvent(now time.Time, message string) *model.TaskEvent {
	e := Event(model.EventTaskSetup, now, message)
	e.Message = message
	e.Details["message"] = message
	return e
}

// DriverEvent carries a message from the task's driver.
func DriverEvent(now time.Time, message string, notes map[string]string) *model.TaskEvent {
	e := Event(model.EventDriver, now, message)
	maps.Copy(e.Details, notes)
	e.Details["driver_message"] = message
	return e
}

// PullEvent reports the progress of an image pull.
func PullEvent(now time.Time, ref, progress string) *model.TaskEvent {
	e := Event(model.EventDriver, now, fmt.Sprintf("Downloading image %s: %s", ref, progress))
	e.Details["image"], e.Details["progress"] = ref, progress
	return e
}

// Follows reports whether b can replace a, because both tell the progress of one pull, or count the kills in one run.
func Follows(a, b *model.TaskEvent) bool {
	if a.Details[exits.DetailOOMKills] != "" && b.Details[exits.DetailOOMKills] != "" {
		return true
	}
	return a.Type == model.EventDriver && b.Type == a.Type && b.Details["progress"] != "" &&
		a.Details["progress"] != "" && a.Details["image"] == b.Details["image"]
}

// SiblingFailedEvent is for a task that is stopped because another task of its group has failed.
func SiblingFailedEvent(now time.Time, sibling string) *model.TaskEvent {
	e := Event(model.EventSiblingFailed, now, fmt.Sprintf("Task's sibling %q failed", sibling))
	e.Details["failed_sibling"] = sibling
	return e
}

// LeaderDeadEvent is for a task that is stopped because its group's leader has ended.
func LeaderDeadEvent(now time.Time) *model.TaskEvent {
	return Event(model.EventLeaderDead, now, "Leader Task in Group dead")
}

// MainTasksDeadEvent is for a sidecar that is stopped because all main tasks have ended.
func MainTasksDeadEvent(now time.Time) *model.TaskEvent {
	return Event(model.EventMainTasksDead, now, "Main tasks in the group died")
}

// DisconnectedEvent is for a task that is stopped because of stop_on_client_after.
func DisconnectedEvent(now time.Time, after time.Duration) *model.TaskEvent {
	message := fmt.Sprintf("No contact with the servers for %v: the task is stopped, as stop_on_client_after asks", after)
	e := Event(model.EventDisconnected, now, message)
	e.Details["stop_on_client_after"] = after.String()
	return e
}

// OverranEvent is for a task that is stopped because of max_run_duration.
func OverranEvent(now time.Time, bound time.Duration) *model.TaskEvent {
	e := Event(model.EventOverran, now, model.OverranText(bound))
	e.Details["max_run_duration"] = model.FormatDuration(bound)
	return e
}

// SignalEvent records that a signal was sent to the task.
func SignalEvent(now time.Time, signal string) *model.TaskEvent {
	e := Event(model.EventSignaling, now, fmt.Sprintf("Task being sent signal %s", signal))
	e.Details["signal"] = signal
	return e
}

func restartSignalEvent(now time.Time, unhealthy string) *model.TaskEvent {
	e := Event(model.EventRestartSignal, now, "Task signaled to restart")
	if unhealthy != "" {
		e.DisplayMessage += ": " + unhealthy
		e.RestartReason, e.Details["restart_reason"] = unhealthy, unhealthy
	}
	return e
}

func startedEvent(now time.Time) *model.TaskEvent {
	return Event(model.EventStarted, now, "Task started by client")
}

func setupFailureEvent(now time.Time, err string) *model.TaskEvent {
	e := Event(model.EventSetupFailure, now, err)
	e.Message = err
	e.Details["message"] = err
	return e
}

func driverFailureEvent(now time.Time, err string) *model.TaskEvent {
	e := Event(model.EventDriverFailure, now, err)
	e.DriverError = err
	e.Details["driver_error"] = err
	return e
}

// terminatedEvent describes how a task has exited.
func terminatedEvent(now time.Time, r *plugins.ExitResult) *model.TaskEvent {
	var b strings.Builder
	fmt.Fprintf(&b, "Exit Code: %d", r.ExitCode)
	if r.Signal != 0 {
		fmt.Fprintf(&b, ", Signal: %d", r.Signal)
	}
	message := r.Err
	if message == "" && r.OOMKilled {
		message = "OOM Killed"
	}
	if message != "" {
		fmt.Fprintf(&b, ", Exit Message: %q", message)
	}
	e := Event(model.EventTerminated, now, b.String())
	e.ExitCode = r.ExitCode
	e.Signal = r.Signal
	e.Message = message
	e.Details["exit_code"] = strconv.Itoa(r.ExitCode)
	e.Details["signal"] = strconv.Itoa(r.Signal)
	e.Details["oom_killed"] = strconv.FormatBool(r.OOMKilled)
	if message != "" {
		e.Details["exit_message"] = message
	}
	return e
}

func restartingEvent(now time.Time, v verdict) *model.TaskEvent {
	message := "Task restarting in " + v.after.Round(time.Millisecond).String()
	if v.reason != reasonWithinPolicy {
		message = v.reason + " - " + message
	}
	e := Event(model.EventRestarting, now, message)
	e.RestartReason, e.StartDelay = v.reason, int64(v.after)
	e.Details["restart_reason"] = v.reason
	e.Details["start_delay"] = strconv.FormatInt(int64(v.after), 10)
	return e
}

func notRestartingEvent(now time.Time, reason string) *model.TaskEvent {
	e := Event(model.EventNotRestarting, now, reason)
	e.RestartReason, e.FailsTask = reason, true
	e.Details["restart_reason"] = reason
	e.Details["fails_task"] = "true"
	return e
}

func killingEvent(now time.Time, d Desired) *model.TaskEvent {
	message := d.StopReason
	if message == "" {
		message = fmt.Sprintf("Sent interrupt. Waiting %v before force killing", d.KillTimeout)
	}
	e := Event(model.EventKilling, now, message)
	e.KillTimeout, e.KillReason = d.KillTimeout, d.StopReason
	e.Details["kill_timeout"] = d.KillTimeout.String()
	if d.StopReason != "" {
		e.Details["kill_reason"] = d.StopReason
	}
	return e
}

func killedEvent(now time.Time) *model.TaskEvent {
	return Event(model.EventKilled, now, "Task successfully killed")
}
