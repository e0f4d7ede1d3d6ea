package verdict

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict/exits"
)

const (
	// LeastHealthyTime takes the place of a shorter min_healthy_time, so that the report of an immediate crash can arrive.
	LeastHealthyTime = time.Second
	// placePatience is how long a goal waits for an instance that has no node, once all others are steady.
	placePatience = time.Minute
)

// The codes of a Goal.
const (
	Crashed    Code = "crashed"
	Unfinished Code = "unfinished"
)

// Goal is what a change must have reached before it is done: the instances of some services are steady. Other jobs, and those
// that are stopped or gone, add nothing to it.
type Goal struct {
	Jobs []model.NamespacedID
	// Volumes, if set, leaves out the instances that mount none of these names.
	Volumes   []string
	Tolerance Tolerance
	// Since is when the change took effect. Earlier failures do not count, unless they follow a restart that was asked for
	// after Asked: a node may start a task again before the servers have recorded why.
	Since, Asked time.Time
	// Began is when the wait began. Each instance has its Patience from then on.
	Began time.Time
}

// Progress says whether a goal is reached, still open, or failed.
type Progress struct {
	// Finding says what the goal waits for, or why it has failed. It is zero if the goal is reached. Its cause may end with a
	// task's last lines.
	Finding
	Failed bool
	// At is when an open goal is reached if nothing changes, or zero if that takes news.
	At time.Time
}

// Reached reports whether nothing is left to wait for.
func (p Progress) Reached() bool { return p.Code == "" }

// and returns the progress of two goals together.
func (p Progress) and(other Progress) Progress {
	isFurtherOff := !p.At.IsZero() && (other.At.IsZero() || other.At.After(p.At))
	if !p.Failed && !other.Reached() && (p.Reached() || other.Failed || isFurtherOff) {
		return other
	}
	return p
}

// Progress judges the goal.
func (g Goal) Progress(s Jobs, now time.Time) (all Progress) {
	for _, p := range g.OfEach(s, now) {
		all = all.and(p)
	}
	return all
}

// OfEach judges the goal for each of its jobs.
func (g Goal) OfEach(s Jobs, now time.Time) []Progress {
	j := &judge{Goal: g, state: s, now: now, steadySince: g.Began}
	each, missing := make([]Progress, len(g.Jobs)), make([]Finding, len(g.Jobs))
	for i, id := range g.Jobs {
		if job := s.Job(id.Namespace, id.ID); job != nil && job.Type == model.JobTypeService {
			for _, group := range job.TaskGroups {
				placed, lacks := j.group(job, group)
				each[i], missing[i] = each[i].and(placed), cmp.Or(missing[i], lacks)
			}
		}
	}
	someStart := slices.ContainsFunc(each, func(p Progress) bool { return !p.Reached() && !p.Failed }) // those without a node may wait for them
	for i := range each {
		isLate := !someStart && now.Sub(j.steadySince) > placePatience
		each[i] = each[i].and(Progress{Finding: missing[i], Failed: isLate})
	}
	return each
}

// Instance judges the goal for one instance, of any job.
func (g Goal) Instance(s Jobs, a *model.Allocation, now time.Time) Progress {
	return (&judge{Goal: g, state: s, now: now}).instance(a)
}

// judge is one look at a goal.
type judge struct {
	Goal
	state Jobs
	now   time.Time
	// steadySince is when the last of the instances so far became steady.
	steadySince time.Time
	excuses     map[model.NamespacedID]time.Time
}

// mounts returns a test of whether the instance of a group with an index mounts one of some volumes. Without volumes, all pass.
func mounts(g *model.TaskGroup, volumes []string) func(index int) bool {
	requests := g.VolumeRequests()
	return func(index int) bool {
		isNamed := func(r *model.VolumeRequest) bool { return slices.Contains(volumes, r.SourceFor(index)) }
		return index < g.Count && (len(volumes) == 0 || slices.ContainsFunc(requests, isNamed))
	}
}

// Mounting counts the instances of a group that mount one of some volumes. Without volumes, it counts all.
func Mounting(g *model.TaskGroup, volumes []string) (count int) {
	counts := mounts(g, volumes)
	for index := range g.Count {
		if counts(index) {
			count++
		}
	}
	return count
}

// group judges the instances that a group has, and says whether it lacks any.
func (j *judge) group(job *model.Job, g *model.TaskGroup) (all Progress, missing Finding) {
	counts := mounts(g, j.Volumes)
	wanted := min(Mounting(g, j.Volumes), Wanted(job, g))
	if wanted == 0 {
		return all, missing
	}
	steady, short := map[string]bool{}, map[string]Progress{} // by instance: a successor or a canary may stand beside one that serves
	var ended *model.Allocation
	for a := range j.state.AllocsByJob(job.Namespace, job.ID) {
		if a.TaskGroup != g.Name || a.ServerTerminal() || !counts(a.Index()) || !j.state.MayServe(a) {
			continue
		}
		switch p := j.instance(a); {
		case p.Reached():
			steady[a.Name] = true
		case p.Code == Ended || p.Code == NodeDown:
			ended = a
		default:
			short[a.Name] = short[a.Name].and(p)
		}
	}
	placed := len(steady)
	for _, name := range seq.SortedKeys(short) {
		if !steady[name] {
			all, placed = all.and(short[name]), placed+1
		}
	}
	switch {
	case placed >= wanted:
	case ended != nil && !steady[ended.Name]:
		missing = Instance(j.state, ended, j.now).Finding()
	default:
		missing = Finding{Code: Missing, Cause: fmt.Sprintf("an instance of %s is not placed", job.ID), Cure: explain(job.Namespace, job.ID)}
	}
	return all, missing
}

func (j *judge) instance(a *model.Allocation) Progress {
	if f := j.tooMany(a); f != nil {
		return Progress{Failed: true, Finding: Finding{Code: Crashed, Cause: a.Name + " has crashed: " + f.Cause()}}
	}
	if a.Completed() || a.ClientStatus == model.ClientComplete && a.Job.RunsToCompletion() && !a.ServerTerminal() {
		return Progress{}
	}
	p := j.steadiness(a)
	onlyNeedsTime := !p.At.IsZero()
	isLate := j.now.Sub(j.Began) > Patience(a) && !onlyNeedsTime
	p.Failed = !p.Reached() && (isLate || a.Terminal())
	return p
}

// steadiness judges an instance as it is now, whatever has happened before.
func (j *judge) steadiness(a *model.Allocation) Progress {
	serving := j.serving(a)
	if !serving.Reaches(Passing) {
		return Progress{Finding: serving.Finding()}
	}
	for _, t := range groupOf(a).Tasks {
		if state := a.TaskStates[t.Name]; a.Job.AwaitsEnd(t) && (state == nil || !state.Successful()) {
			cause := fmt.Sprintf("%s: its task %q has not ended", a.Name, t.Name)
			return Progress{Finding: Finding{Code: Unfinished, Cause: cause, Cure: explain(a.Namespace, a.JobID)}}
		}
	}
	if !serving.Reaches(Steady) {
		return Progress{Finding: serving.Finding(), At: serving.SteadyAt}
	}
	j.steadySince = Later(j.steadySince, serving.SteadyAt)
	return Progress{}
}

func (j *judge) serving(a *model.Allocation) Serving {
	update := cmp.Or(groupOf(a).Update, &model.UpdateStrategy{})
	return steadyAfter(j.state, a, max(update.MinHealthyTime, LeastHealthyTime), j.now)
}

// tooMany returns the failure of an instance that the goal does not tolerate, or nil. Failures are excused while a service that
// the instance may need is starting, unless they are its last.
func (j *judge) tooMany(a *model.Allocation) *Failure {
	failures := j.failures(a)
	if len(failures) == 0 {
		return nil
	}
	if a.ClientStatus == model.ClientFailed && a.FollowupEvalID == "" && a.NextAllocation == "" {
		return &failures[len(failures)-1]
	}
	excused := j.excusedUntil(a.Job).Add(nodeAhead(a)).UnixNano()
	return j.Tolerance.Exceeded(seq.Select(failures, func(f Failure) bool { return f.Time > excused }))
}

// failures returns those of an instance since the change.
func (j *judge) failures(a *model.Allocation) (list []Failure) {
	for name, task := range a.TaskStates {
		if task == nil || task.Restarts == 0 && task.State == model.TaskRunning { // the usual case, without reading events
			continue
		}
		list = append(list, j.failuresOf(a, name)...)
	}
	slices.SortFunc(list, func(x, y Failure) int { return cmp.Or(cmp.Compare(x.Time, y.Time), cmp.Compare(x.Task, y.Task)) })
	return list
}

func (j *judge) failuresOf(a *model.Allocation, task string) (list []Failure) {
	state, ahead := a.TaskStates[task], nodeAhead(a)
	since, asked := j.Since.Add(ahead), j.Asked.Add(ahead)
	from := since
	for e := range exits.Of(state) {
		switch at := time.Unix(0, e.Time); {
		case e.Kind == exits.Requested && at.After(asked): // only the last such request is the change's own
			from = slices.MinFunc([]time.Time{at, since}, time.Time.Compare)
			list = seq.Select(list, func(f Failure) bool { return !time.Unix(0, f.Time).Before(since) })
		case e.IsFailure() && !at.Before(from):
			list = append(list, Failure{e, a, task})
		}
	}
	if len(list) > 0 && exits.FailuresSince(state, from.UnixNano()) > len(list) {
		list = append(list, list[0]) // it stands in for one that the task's events no longer have
	}
	return list
}

// nodeAhead returns by how much the clock of an instance's node is known to be ahead of the servers'. Its old crashes must not pass for new.
func nodeAhead(a *model.Allocation) time.Duration {
	newest := a.ModifyTime
	for _, task := range a.TaskStates {
		if task != nil && len(task.Events) > 0 {
			newest = max(newest, task.Events[len(task.Events)-1].Time)
		}
	}
	return time.Duration(newest - a.ModifyTime)
}

// excusedUntil returns when the services that a job may need were all steady. Those are its databases and dependencies, and the
// goal's other jobs. One of the latter that fails too is no excuse, or two would excuse each other for ever.
func (j *judge) excusedUntil(job *model.Job) (until time.Time) {
	own := model.NamespacedID{Namespace: job.Namespace, ID: job.ID}
	if known, ok := j.excuses[own]; ok {
		return known
	}
	var needed []model.NamespacedID
	for _, name := range apps.DatabasesOf(job) {
		needed = append(needed, model.NamespacedID{Namespace: job.Namespace, ID: name})
	}
	for _, g := range job.TaskGroups {
		needed = append(needed, seq.Map(job.DependenciesOf(g), job.DependencyTarget)...)
	}
	for _, id := range slices.Concat(needed, j.Jobs) {
		if other := j.state.Job(id.Namespace, id.ID); id != own && other != nil && other.Type == model.JobTypeService && !other.Stop {
			until = Later(until, j.startingUntil(other, slices.Contains(needed, id)))
		}
	}
	seq.Put(&j.excuses, own, until)
	return until
}

// startingUntil returns when a job's instances that are starting, or have started since the change, are steady. That is far off while
// one does not pass its checks.
func (j *judge) startingUntil(job *model.Job, evenIfItFails bool) (until time.Time) {
	for a := range j.state.AllocsByJob(job.Namespace, job.ID) {
		if a.Terminal() || !j.state.MayServe(a) || !evenIfItFails && len(j.failures(a)) > 0 {
			continue
		}
		switch serving := j.serving(a); {
		case serving.Reaches(Passing):
			until = Later(until, serving.SteadyAt)
		case serving.Reaches(Placed):
			return j.now.Add(time.Hour)
		}
	}
	return until
}
