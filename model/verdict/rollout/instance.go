package rollout

import (
	"cmp"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/model/verdict/exits"
)

// expected reports whether the job's current version still wants an instance with the allocation's group and
// index.
func expected(job *model.Job, a *model.AllocListStub) bool {
	if job == nil {
		return true
	}
	g := job.Group(a.TaskGroup)
	return g != nil && (IsPerNode(job) || model.AllocIndex(a.Name) < g.Count)
}

// isCutShort reports whether this run of a sysbatch job has been stopped on a node, by a drain's deadline or the node's loss.
// No other node does that node's work.
func isCutShort(v *View, a *model.AllocListStub) bool {
	if v.Job == nil || v.Job.Stop || v.Job.Type != model.JobTypeSysbatch {
		return false
	}
	isOfThisRun := a.JobVersion == v.Job.Version && a.CreateIndex >= v.Eval.CreateIndex
	return isOfThisRun && a.DesiredStatus == model.DesiredStop && !standing.Live(a)
}

// classify finds the phase and the description of an allocation that should run.
func classify(v *View, a *model.AllocListStub, tries int) Instance {
	i := Instance{AllocListStub: a, State: a.ClientStatus}
	if isCutShort(v, a) {
		i.Phase, i.State = Failed, "stopped before its end: "+a.DesiredDescription
		return i
	}
	isBatch := v.Job != nil && v.Job.RunsToCompletion()
	if ended := a.ClientStatus == model.ClientFailed || a.ClientStatus == model.ClientComplete; ended && !isBatch && v.Job != nil &&
		a.JobVersion < v.Job.Version && v.Deployment.Active() {
		// An allocation of an older version that has ended does not count as a failure of this version: it may be
		// the reason for the update.
		i.Phase, i.State = Outdated, fmt.Sprintf("%s in version %d", a.ClientStatus, a.JobVersion)
		return i
	}
	switch a.ClientStatus {
	case model.ClientRunning:
		i.Phase = Running
		_, st := UnreadyTask(v.Job, a)
		switch {
		case v.Job != nil && !isBatch && a.JobVersion < v.Job.Version:
			i.Phase, i.State = Outdated, fmt.Sprintf("running version %d", a.JobVersion)
			if model.AllocIndex(a.Name) < v.Job.Stateful(a.TaskGroup).FirstUpdated() {
				i.Phase = Partitioned
			}
		case loops(v, a):
			i.Phase, i.State = Failed, "keeps failing"+trouble(a)
		case st != nil:
			i.Phase, i.State = Starting, "starting"+trouble(a)
			if !st.StartedAt.IsZero() {
				i.State = "restarting" + trouble(a)
			}
		case standing.OfAlloc(a).Cause != "": // one task has failed, and the others are being stopped
			i.Phase, i.State = Starting, standing.Failed+trouble(a)
		default:
			i.State += serviceTrouble(a)
		}
	case model.ClientPending:
		i.Phase, i.State = Starting, standing.OfAlloc(a).Word+trouble(a)
		if loops(v, a) && (v.Job == nil || a.JobVersion == v.Job.Version) {
			i.Phase, i.State = Failed, "keeps failing"+trouble(a)
		}
	case model.ClientComplete:
		i.Phase = Completed
		if !isBatch && !standing.Completed(v.Job, a) {
			classifyEnded(v, &i, tries)
		}
	case model.ClientUnknown:
		i.Phase, i.State = Starting, "unknown: its node is not reached"
	default:
		i.State += trouble(a)
		classifyEnded(v, &i, tries)
	}
	return i
}

// loops reports whether a task of a service waits to restart after the last failure that verdict.RunningApp tolerates. It goes by the
// counts of restarts, because a command does not have the cluster's clock. A batch job may use the three attempts that it has by default.
func loops(v *View, a *model.AllocListStub) bool {
	task, st := UnreadyTask(v.Job, a)
	if st == nil || !exits.Last(st).IsFailure() {
		return false
	}
	failures := st.Restarts - min(st.Restarts, v.Restarts[a.ID+"/"+task])
	if !v.Job.RunsToCompletion() {
		failures++ // no restart has followed the last yet
	}
	return failures >= verdict.LoopFailures
}

// classifyEnded sets the phase of an instance that has ended, by whether and when it is replaced.
func classifyEnded(v *View, i *Instance, tries int) {
	i.Phase = Failed
	for _, e := range v.Evals {
		if e.ID != i.FollowupEvalID || e.Status != model.EvalPending {
			continue
		}
		if i.RetryDelay = delay(e); i.RetryDelay > maxRetryDelay {
			i.Phase = RetriedLater
		} else if tries < verdict.LoopFailures {
			i.Phase = Starting
		}
	}
	if i.NextAllocation != "" && tries < verdict.LoopFailures {
		i.Phase = Starting // its replacement is about to appear
	}
}

// UnreadyTask returns a task of a running allocation that has not started yet, or waits to restart.
func UnreadyTask(job *model.Job, a *model.AllocListStub) (string, *model.TaskState) {
	if job == nil {
		return "", nil
	}
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			st := a.TaskStates[t.Name]
			last := t.Lifecycle != nil && t.Lifecycle.Hook == model.HookPoststop
			awaitsStart := st != nil && st.State == model.TaskPending && !st.Rests()
			if g.Name == a.TaskGroup && !last && awaitsStart {
				return t.Name, st
			}
		}
	}
	return "", nil
}

// trouble returns a suffix for Instance.State that says why a task ended and when it restarts. If that does not apply, it gives
// the newest task event.
func trouble(a *model.AllocListStub) string {
	newest := &model.TaskEvent{}
	for _, st := range a.TaskStates {
		if e := exits.Newest(st); e.Type != "" && e.Time >= newest.Time {
			newest = e
		}
	}
	text := standing.OfAlloc(a).Cause
	if text == "" {
		text = newest.DisplayMessage
	} else if newest.Type == model.EventRestarting {
		text += " (again in " + standing.Age(time.Duration(newest.StartDelay)) + ")"
	}
	if text == "" {
		return ""
	}
	return ": " + text
}

// RestartCounts returns the restarts of each task of the allocations that were created before an index.
func RestartCounts(allocs []*model.AllocListStub, before uint64) map[string]uint64 {
	counts := map[string]uint64{}
	for _, a := range allocs {
		for task, st := range a.TaskStates {
			if a.CreateIndex < before {
				counts[a.ID+"/"+task] = st.Restarts
			}
		}
	}
	return counts
}

// TotalRestarts sums the restarts of all tasks, so that a caller can detect a restart by comparing two views.
func TotalRestarts(allocs []*model.AllocListStub) uint64 {
	var n uint64
	for _, a := range allocs {
		for _, st := range a.TaskStates {
			n += st.Restarts
		}
	}
	return n
}

// Probation returns how much longer the instances must run. A task that was restarted after a crash needs its group's min_healthy_time,
// and a new instance what its deployment has left of verdict.LeastHealthyTime.
func (p *Progress) Probation(job *model.Job, now time.Time) (rest time.Duration) {
	for _, i := range p.Instances {
		g := job.Group(i.TaskGroup)
		if g == nil || i.Phase != Running {
			continue
		}
		needed := cmp.Or(g.Update, model.NewUpdateStrategy()).MinHealthyTime
		if status := i.DeploymentStatus; i.CreateIndex >= p.Since && status != nil && status.Healthy != nil {
			rest = max(rest, verdict.LeastHealthyTime-needed)
		} else if i.CreateIndex >= p.Since {
			rest = max(rest, verdict.LeastHealthyTime)
		}
		for _, st := range i.TaskStates {
			if st != nil && st.State == model.TaskRunning && standing.LastCrash(st) != "" {
				rest = max(rest, needed-max(now.Sub(st.StartedAt), 0))
			}
		}
	}
	return rest
}

// serviceTrouble is a suffix for Instance.State: the node's last message about the instance's services.
func serviceTrouble(a *model.AllocListStub) string {
	for _, name := range seq.SortedKeys(a.TaskStates) {
		if e := exits.Newest(a.TaskStates[name]); e.Type == model.EventService || e.Type == model.EventUnhealthy {
			return ": " + e.DisplayMessage
		}
	}
	return ""
}

// stopping describes an instance that runs although it should not.
func stopping(a *model.AllocListStub) Instance {
	state := a.ClientStatus + " (stopping)"
	if why := standing.AllocNotice(a, standing.CannotStop); why != "" {
		state += ": " + why
	}
	return Instance{AllocListStub: a, State: state, Phase: Stopping}
}
