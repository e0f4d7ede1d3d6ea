// Package standing derives the status that users see for a job, an allocation or a task: one word,
// and the cause if something went wrong. It is pure, so that clients and servers can both use it.
//
// Texts may contain the output of tasks. Escape them before showing them.
//
// Example:
//
//	fmt.Println(standing.OfJob(job, allocs)) // running (1 of 3 restarting): exit code 1
package standing

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict/exits"
)

// The status words, in addition to pending, running and unknown. The API's own status fields keep
// the values that existing clients know, where "dead" and "pending" each cover several of these.
const (
	Complete   = "complete"   // it ended by itself, with success
	Failed     = "failed"     // it ended by itself, without success
	Stopped    = "stopped"    // it was told to end
	Lost       = "lost"       // its node is gone
	Restarting = "restarting" // it failed, and its node starts it again
	Starting   = "starting"   // it has no fault, but does not serve yet
	Idle       = "idle"       // scaled to zero until a request arrives
)

// String returns the status and its cause as one line.
func (s Standing) String() string {
	if s.Cause == "" {
		return s.Word
	}
	return s.Word + ": " + s.Cause
}

// WithDeployment returns the status of a running job with a note added if the deployment of its current version
// has failed. d is the job's newest deployment, or nil.
func (s Standing) WithDeployment(d *model.Deployment, jobModifyIndex uint64) Standing {
	if s.Word != model.JobStatusRunning || d == nil || d.Status != model.DeploymentFailed || d.JobSpecModifyIndex != jobModifyIndex {
		return s
	}
	return Standing{s.Word + " (deployment failed)", fmt.Sprintf("version %d: %s", d.JobVersion, d.StatusDescription)}
}

// OfTask returns the user-facing status of one task of an allocation.
func OfTask(a *model.AllocListStub, task string) Standing {
	st := cmp.Or(a.TaskStates[task], &model.TaskState{State: model.TaskPending})
	last, cause := exits.Last(st), LastCrash(st)
	isStopped := last.Kind != 0 && last.Kind != exits.Finished || st.StartedAt.IsZero()
	switch dead := st.State == model.TaskDead; {
	case !dead && (a.ClientStatus == model.ClientLost || a.ClientStatus == model.ClientUnknown):
		return Standing{Word: a.ClientStatus}
	case dead && st.Overran:
		return Standing{Failed, "it ran for longer than max_run_duration"}
	case dead && st.Failed:
		return Standing{Failed, cause}
	case dead && isStopped:
		return Standing{Word: Stopped}
	case dead:
		return Standing{Word: Complete}
	case st.State == model.TaskPending && !st.Rests() && (cause != "" || !st.StartedAt.IsZero()):
		return Standing{Restarting, cmp.Or(Notice(st.Events, DiskHold), cause)}
	}
	return Standing{Word: st.State}
}

// LastCrash returns why a task's last run has ended, or "" if it was meant to.
func LastCrash(st *model.TaskState) string {
	if last := exits.Last(st); last.IsUnwanted() {
		return OfExit(last)
	}
	return ""
}

// OfExit describes how a run has ended.
func OfExit(e exits.Exit) string {
	switch e.Type {
	case model.EventTerminated:
		return exitText(e.TaskEvent)
	case model.EventRestartSignal:
		return e.RestartReason
	}
	return e.DisplayMessage
}

// Unhealthy returns the event with which a node has declared an allocation unhealthy or failed without an exit, and its task.
func Unhealthy(tasks map[string]*model.TaskState) (task, why string) {
	for _, name := range seq.SortedKeys(tasks) {
		for _, e := range slices.Backward(cmp.Or(tasks[name], &model.TaskState{}).Events) {
			if e.Type == model.EventUnhealthy || e.FailsTask {
				return name, e.DisplayMessage
			}
		}
	}
	return "", ""
}

// InTask adds the name of a task to a cause.
func InTask(task, cause string) string { return fmt.Sprintf("task %q: %s", task, cause) }

// DetailOutput is the key of the last lines of a crashed task in the details of its event.
const DetailOutput = "stderr"

// outputMark precedes those lines, which end any text that has them.
const outputMark = ", stderr: "

// CutOutput splits a text about a task, such as the cause of an alert, from the task's own output at its end.
func CutOutput(text string) (words, output string) {
	words, output, _ = strings.Cut(text, outputMark)
	return words, output
}

// exitText is the exit code and the end of standard error, in one line.
func exitText(e *model.TaskEvent) string {
	text := fmt.Sprintf("exit code %d", e.ExitCode)
	if e.Signal != 0 {
		text += fmt.Sprintf(" (%s)", signalName(e.Signal))
	}
	if e.Message != "" {
		text += ", " + e.Message
	}
	if stderr := e.Details[DetailOutput]; stderr != "" {
		text += outputMark + strings.ReplaceAll(stderr, "\n", " | ")
	}
	return text
}

// OfAlloc returns the user-facing status of an allocation.
func OfAlloc(a *model.AllocListStub) Standing {
	if a.ClientStatus == model.ClientRunning && allTasksRun(a) {
		return Standing{Word: model.ClientRunning} // fast path for the common case, to keep long lists cheap
	}
	causes := map[string]string{} // maps each task status to the first cause found for it
	for _, task := range seq.SortedKeys(a.TaskStates) {
		s := OfTask(a, task)
		if s.Cause != "" && len(a.TaskStates) > 1 {
			s.Cause = InTask(task, s.Cause)
		}
		causes[s.Word] = cmp.Or(causes[s.Word], s.Cause)
	}
	has := func(word string) bool { _, ok := causes[word]; return ok }
	switch a.ClientStatus {
	case model.ClientFailed:
		return Standing{Failed, cmp.Or(causes[Failed], a.ClientDescription)}
	case model.ClientLost:
		return Standing{Lost, "its node " + a.NodeName + " was lost"}
	case model.ClientUnknown:
		return Standing{model.ClientUnknown, "its node " + a.NodeName + " does not answer"}
	case model.ClientComplete:
		if a.DesiredStatus != model.DesiredRun && (has(Stopped) || !has(Complete)) {
			return Standing{Word: Stopped}
		}
	case model.ClientPending, model.ClientRunning:
		if has(Restarting) {
			return Standing{Restarting, causes[Restarting]}
		}
		return Standing{a.ClientStatus, causes[Failed]} // a task has failed, and the others are being stopped
	}
	return Standing{Word: a.ClientStatus}
}

func allTasksRun(a *model.AllocListStub) bool {
	for _, st := range a.TaskStates {
		if st == nil || st.State != model.TaskRunning {
			return false
		}
	}
	return true
}

func restarting(a *model.AllocListStub) bool { return OfAlloc(a).Word == Restarting }

// Live reports whether an allocation runs or is about to.
func Live(a *model.AllocListStub) bool {
	return a.ClientStatus == model.ClientPending || a.ClientStatus == model.ClientRunning
}

// Instance returns a key that an allocation shares with its replacements.
func Instance(a *model.AllocListStub) string {
	if a.JobType == model.JobTypeSystem || a.JobType == model.JobTypeSysbatch {
		return a.Name + "@" + a.NodeID
	}
	return a.Name
}

// Newest returns the newest allocation of each instance of a job, by group and index.
func Newest(allocs []*model.AllocListStub) []*model.AllocListStub {
	newest := make(map[string]*model.AllocListStub, len(allocs))
	for _, a := range allocs {
		if n := newest[Instance(a)]; n == nil || a.CreateIndex > n.CreateIndex {
			newest[Instance(a)] = a
		}
	}
	for _, a := range allocs {
		n := newest[Instance(a)]
		// After a revert, the instance that kept running is ahead of the canary that failed. So is one whose successor has not served.
		stayed := a.JobVersion == n.JobVersion && a.DesiredStatus == model.DesiredRun
		if Live(a) && !Live(n) && (a.JobVersion > n.JobVersion || stayed) {
			newest[Instance(a)] = a
		}
	}
	return slices.SortedFunc(maps.Values(newest), CompareInstances)
}

// CompareInstances orders allocations by group, index, node and age.
func CompareInstances(a, b *model.AllocListStub) int {
	if a.TaskGroup != b.TaskGroup {
		return strings.Compare(a.TaskGroup, b.TaskGroup)
	}
	if order := cmp.Compare(model.AllocIndex(a.Name), model.AllocIndex(b.Name)); order != 0 {
		return order
	}
	return cmp.Or(cmp.Compare(a.NodeName, b.NodeName), cmp.Compare(a.CreateIndex, b.CreateIndex), cmp.Compare(a.ID, b.ID))
}

// Wanted reports whether the job's current version still wants the instance that the allocation runs.
func Wanted(job *model.Job, a *model.AllocListStub) bool {
	return slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool {
		return g.Name == a.TaskGroup && model.AllocIndex(a.Name) < g.Count && !job.IsIdle(g.Name)
	})
}

// OfJob returns the user-facing status of a job, from the newest allocation of each of its instances.
func OfJob(job *model.Job, allocs []*model.AllocListStub) Standing {
	if job.Stop {
		return Standing{Word: Stopped}
	}
	if job.AllIdle() {
		return Standing{Word: Idle}
	}
	if job.Status == model.JobStatusDead && allCompleted(job, allocs) {
		return Standing{Word: Complete}
	}
	if !slices.ContainsFunc(allocs, mayBeTroubled) { // fast path for the common case, to keep long lists cheap
		return Standing{JobWord(job.Type, job.Status, false), job.StatusDescription}
	}
	s := instanceStanding(job, allocs)
	for _, c := range OpenChanges(job, allocs) {
		if c.Failure == "" {
			continue
		}
		if s.Word == job.Status {
			s.Word += " (change stopped)"
		}
		s.Cause = fmt.Sprintf("the change of variable %s has stopped at %s: %s", c.Paths(), c.Alloc.Name, cmp.Or(s.Cause, c.Failure))
		return s
	}
	if s.Word != model.JobStatusRunning {
		return s
	}
	return runningStanding(job, allocs, s)
}

// Completed is model.Allocation.Completed for an instance of the job's present version. The job may be nil.
func Completed(job *model.Job, a *model.AllocListStub) bool {
	ended := a.ClientStatus == model.ClientComplete && a.DesiredStatus == model.DesiredRun
	return ended && job != nil && a.JobVersion == job.Version && job.Group(a.TaskGroup).CompletedBy(a.TaskStates)
}

func allCompleted(job *model.Job, allocs []*model.AllocListStub) bool {
	wanted := seq.Select(Newest(allocs), func(a *model.AllocListStub) bool { return Wanted(job, a) })
	return len(wanted) > 0 && !slices.ContainsFunc(wanted, func(a *model.AllocListStub) bool { return !Completed(job, a) })
}

// mayBeTroubled reports whether an allocation may have a problem that affects its job's status.
func mayBeTroubled(a *model.AllocListStub) bool {
	runsOrHasRun := a.ClientStatus == model.ClientRunning || a.ClientStatus == model.ClientComplete
	if a.FailingCheck != "" || a.Starting != "" || !runsOrHasRun {
		return true
	}
	for _, st := range a.TaskStates {
		if st == nil || st.State == model.TaskPending || st.TemplateChange != nil || st.TemplateProblem != "" {
			return true
		}
	}
	return false
}

// runningStanding returns the user-facing status of a running job, noting any missing volumes, failing checks, outdated templates,
// or instances that do not serve yet.
func runningStanding(job *model.Job, allocs []*model.AllocListStub, s Standing) Standing {
	var waiting, unhealthy, outdated, starting []string // a cause for each instance
	total, served := 0, map[string]bool{}               // a successor or a canary starts beside an instance that serves
	for _, a := range allocs {
		if Live(a) && a.DesiredStatus == model.DesiredRun && !mayBeTroubled(a) {
			served[Instance(a)] = true
		}
	}
	for _, a := range Newest(allocs) {
		if !Wanted(job, a) || !Live(a) || a.DesiredStatus != model.DesiredRun {
			continue
		}
		total++
		if why := awaitedVolume(a); why != "" {
			waiting = append(waiting, why)
		}
		if a.FailingCheck != "" {
			unhealthy = append(unhealthy, a.FailingCheck)
		}
		if a.Starting != "" && !served[Instance(a)] {
			starting = append(starting, a.Starting)
		}
		for _, task := range seq.SortedKeys(a.TaskStates) {
			if state := a.TaskStates[task]; state != nil && state.TemplateProblem != "" {
				outdated = append(outdated, state.TemplateProblem)
				break
			}
		}
	}
	switch {
	case len(waiting) > 0:
		return Standing{fmt.Sprintf("%s (%d of %d waiting)", s.Word, len(waiting), total), waiting[0]}
	case len(unhealthy) > 0:
		return Standing{fmt.Sprintf("%s (%d of %d unhealthy)", s.Word, len(unhealthy), total), unhealthy[0]}
	case len(outdated) > 0:
		return Standing{fmt.Sprintf("%s (%d of %d with old values)", s.Word, len(outdated), total), outdated[0]}
	case len(starting) > 0:
		return Standing{fmt.Sprintf("%s (%d of %d %s)", s.Word, len(starting), total, Starting), starting[0]}
	}
	return s
}

// awaitedVolume says why a task of the allocation waits for a CSI volume or its disk, or returns "".
func awaitedVolume(a *model.AllocListStub) string {
	for _, task := range seq.SortedKeys(a.TaskStates) {
		st := a.TaskStates[task]
		if st == nil || st.State != model.TaskPending {
			continue
		}
		if last := exits.Newest(st).DisplayMessage; strings.HasPrefix(last, model.WaitingForVolume) {
			return last
		}
	}
	return ""
}

func instanceStanding(job *model.Job, allocs []*model.AllocListStub) Standing {
	count := map[string]int{}
	causes := map[string]string{}
	total := 0
	for _, a := range Newest(allocs) {
		s := OfAlloc(a)
		// While a new version waits to be placed, failures of earlier versions do not count.
		earlier := job.Status == model.JobStatusPending && a.JobVersion < job.Version && a.FollowupEvalID == ""
		if !Wanted(job, a) || earlier || a.DesiredStatus != model.DesiredRun && s.Word != Lost {
			continue
		}
		total++
		count[s.Word]++
		causes[s.Word] = cmp.Or(causes[s.Word], s.Cause)
	}
	alive := slices.ContainsFunc(allocs, func(a *model.AllocListStub) bool {
		isUp := Live(a) && a.DesiredStatus == model.DesiredRun && !restarting(a)
		return isUp && !a.Spare
	})
	for _, word := range []string{Restarting, Failed, Lost, model.ClientUnknown} {
		switch n := count[word]; {
		case n > 0 && alive:
			return Standing{fmt.Sprintf("%s (%d of %d %s)", job.Status, n, total, word), causes[word]}
		case n > 0:
			return Standing{word, causes[word]}
		}
	}
	return Standing{JobWord(job.Type, job.Status, false), job.StatusDescription}
}

// JobWord returns the user-facing status of a job that has no failed or lost instance.
func JobWord(jobType, status string, stop bool) string {
	switch dead := status == model.JobStatusDead; {
	case !stop && dead && (jobType == model.JobTypeBatch || jobType == model.JobTypeSysbatch):
		return Complete
	case stop || dead:
		return Stopped
	}
	return status
}

// Stub converts an allocation to the form that this package takes.
func Stub(a *model.Allocation) *model.AllocListStub { return a.Stub(false, true) }
