package timeline

import (
	"cmp"
	"fmt"
	"maps"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/timeline"
	"github.com/steppe-project/steppe/model/verdict/exits"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// stopTexts puts the scheduler's common reasons into a user's words.
var stopTexts = map[string]string{
	reconcile.DescNotNeeded: "stopped, being no longer needed",
	reconcile.DescIdle:      "stopped for lack of requests",
	reconcile.DescStopped:   "stopped with the job",
	reconcile.DescUpdating:  "stopped for a new version",
	reconcile.DescMending:   "stopped for a new version",
	reconcile.DescDuplicate: "stopped in favour of a replacement",
	reconcile.DescMigrating: "stopped in order to move",
}

const wentDown = "went down with the node"

// ofInstance begins an event of an instance. Folding adds the node to its subject.
func ofInstance(kind string, a *model.Allocation) timeline.Event {
	job := a.Job
	if job == nil {
		job = &model.Job{Namespace: a.Namespace, ID: a.JobID}
	}
	e := ofJob(kind, job)
	e.Node, e.NodeID, e.AllocID = a.NodeName, a.NodeID, a.ID
	e.Subject = e.Job
	if len(job.TaskGroups) > 1 {
		e.Subject += "." + a.TaskGroup
	}
	e.Subject += "[" + strconv.Itoa(a.Index()) + "]"
	return e
}

func (d *deriver) alloc(before, after *model.Allocation) {
	if after == nil {
		return
	}
	if before == nil {
		if after.PreviousAllocation == "" {
			return
		}
		// A rollout may also put the new version on another node, which is no news.
		if was := d.snap.Alloc(after.PreviousAllocation); was != nil && was.NodeID != after.NodeID && !reconcile.IsUpdate(was.DesiredDescription) {
			d.add(ofInstance(timeline.Move, after), "moved there from "+was.NodeName)
		}
		return
	}
	repeated := d.repeats(after)
	if !started(before) && started(after) && !repeated {
		d.add(ofInstance(timeline.Instance, after), "started with version "+strconv.FormatUint(after.JobVersion, 10))
	}
	if len(after.TaskStates) > 0 {
		for _, task := range seq.SortedKeys(after.TaskStates) {
			d.task(after, task, before.TaskStates[task])
		}
	}
	switch {
	case before.ClientTerminal() || before.ServerTerminal():
	case repeated && after.ClientTerminal() && after.ClientStatus != model.ClientLost:
	case after.ClientStatus == model.ClientLost && d.told != 0: // its node may be up, and have stopped it since the snapshot
		d.problem(ofInstance(timeline.Crash, after), "was lost")
	case after.ClientStatus == model.ClientLost:
		d.problem(ofInstance(timeline.Crash, after), wentDown)
	case after.ClientStatus == model.ClientUnknown && before.ClientStatus != model.ClientUnknown:
		d.problem(ofInstance(timeline.Crash, after), "lost contact with the cluster")
	case after.ClientStatus == model.ClientFailed:
		d.problem(ofInstance(timeline.Crash, after), because("failed for good", standing.LimitExceeded(after)))
	case after.ClientStatus == model.ClientComplete:
		d.add(ofInstance(timeline.Instance, after), "completed")
	case after.DesiredStatus == model.DesiredEvict:
		d.problem(ofInstance(timeline.Move, after), "had to stop for a job of higher priority")
	case after.DesiredStatus == model.DesiredStop:
		why := strings.Replace(after.DesiredDescription, "alloc ", "", 1)
		d.add(ofInstance(timeline.Instance, after), cmp.Or(stopTexts[after.DesiredDescription], because("stopped", why)))
	case d.author != "" && after.Migrating() && !before.Migrating():
		d.add(ofInstance(timeline.Move, after), "had to make way for a replacement")
	}
}

// repeats reports whether all that a node says of an allocation was told before a restore.
func (d *deriver) repeats(a *model.Allocation) bool {
	if d.told == 0 {
		return false
	}
	for _, st := range a.TaskStates {
		if exits.Newest(st).Time > d.told {
			return false
		}
	}
	return true
}

// started reports whether a task of the allocation has run. A short one may have ended before its node's first report.
func started(a *model.Allocation) bool {
	return seq.Any(maps.Values(a.TaskStates), func(st *model.TaskState) bool { return st != nil && !st.StartedAt.IsZero() })
}

// task reports the failures and restarts that a task's earlier state does not have.
func (d *deriver) task(a *model.Allocation, task string, before *model.TaskState) {
	after := a.TaskStates[task]
	if after == nil || after == before {
		return
	}
	isNews := func(e *model.TaskEvent) bool { return e.Time >= d.told && !exits.Has(before, e) }
	inTask := ""
	if len(a.TaskStates) > 1 {
		inTask = " in task " + task
	}
	for exit := range exits.Of(after) {
		switch {
		case !isNews(exit.TaskEvent):
		case exit.IsUnwanted():
			e := ofInstance(timeline.Crash, a)
			e.Task, e.Output = task, exit.Details[standing.DetailOutput]
			d.problem(e, failureText(a, task, inTask, exit.TaskEvent))
		case exit.Type == model.EventRestartSignal:
			d.add(ofInstance(timeline.Instance, a), because("restarted"+inTask, strings.TrimPrefix(exit.DisplayMessage, "Task signaled to restart")))
		}
	}
	for _, e := range seq.Select(exits.LostProcesses(after), isNews) {
		d.problem(ofInstance(timeline.Crash, a), because("lost a process"+inTask, e.DisplayMessage))
	}
}

func failureText(a *model.Allocation, task, inTask string, e *model.TaskEvent) string {
	switch {
	case e.Type == model.EventRestartSignal:
		return because("had to be restarted"+inTask, e.RestartReason)
	case e.Type != model.EventTerminated:
		return because("could not start"+inTask, e.DisplayMessage)
	case errtext.MachineBooted.InText(e.Message):
		return "went down with its machine, which has booted again"
	case errtext.NodeRanShort.InText(e.Message):
		return because("was killed"+inTask, e.Message)
	case e.Details["oom_killed"] == "true":
		text := "ran out of memory" + inTask
		if r := a.AllocatedResources; r != nil && r.Tasks[task] != nil {
			text += fmt.Sprintf(" (the limit is %d MB)", max(r.Tasks[task].Memory.MemoryMB, r.Tasks[task].Memory.MemoryMaxMB))
		}
		return text
	case e.Signal != 0:
		return fmt.Sprintf("died of signal %d%s", e.Signal, inTask)
	case e.ExitCode == 0:
		return because("exited with code 0"+inTask, e.Message)
	}
	return because(fmt.Sprintf("crashed with exit code %d%s", e.ExitCode, inTask), e.Message)
}
