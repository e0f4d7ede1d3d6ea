package verdict

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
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
	Unhealthy  Code = "unhealthy"
	CutShort   Code = "cut_short"
)

// Goal is what a change must have reached before it is done: the instances of some jobs are steady. Batch jobs, and those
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
	// Culprit has the instance that has failed the goal, if one has, and its task and exit as far as those are known.
	Culprit Failure
	// At is when an open goal is reached if nothing changes, or zero if that takes news.
	At time.Time
}

// Reached reports whether nothing is left to wait for.
func (p Progress) Reached() bool { return p.Code == "" }

// and returns the progress of two goals together.
func (p Progress) and(other Progress) Progress {
	isFurtherOff := !p.At.IsZero() && (other.At.IsZero() || other.At.After(p.At))
	isWorse := !other.Reached() && (p.Reached() || other.Failed || isFurtherOff)
	if !p.Failed && isWorse {
		return other
	}
	return p
}

// Progress judges the goal.
func (g Goal) Progress(s State, now time.Time) (all Progress) {
	for _, p := range g.OfEach(s, now) {
		all = all.and(p)
	}
	return all
}

// OfEach judges the goal for each of its jobs.
func (g Goal) OfEach(s State, now time.Time) []Progress {
	j := &judge{Goal: g, state: s, now: now, steadySince: g.Began}
	each, missing := make([]Progress, len(g.Jobs)), make([]Finding, len(g.Jobs))
	for i, id := range g.Jobs {
		if job := s.Job(id.Namespace, id.ID); job != nil && !job.RunsToCompletion() {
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
func (g Goal) Instance(s State, a *model.Allocation, now time.Time) Progress {
	return (&judge{Goal: g, state: s, now: now}).instance(a)
}

// Fault returns the failed Progress of the first of some instances that ends the goal whatever the others do. Otherwise it returns zero.
// It is for a change whose deployment decides when the instances are healthy, and how long that may take.
func (g Goal) Fault(s State, allocs []*model.Allocation, now time.Time) Progress {
	j := &judge{Goal: g, state: s, now: now}
	for _, a := range allocs {
		if p := j.crash(a); p.Failed {
			return p
		}
		if p := givenUp(a); p.Failed && !j.excusedUntil(a.Job).After(now) {
			return p
		}
	}
	return Progress{}
}

// Completion judges the instances of the present version of a job that runs once. Each may fail as often as it likes, while its node
// tries it again.
func Completion(s State, job *model.Job, allocs []*model.Allocation) Progress {
	open := Progress{Finding: Finding{Code: Unfinished, Cause: job.ID + " has not ended"}}
	cutShort := func(a *model.Allocation, how string) Progress {
		cause := fmt.Sprintf("%s %s on node %s, and may have done a part of its work", job.ID, how, a.NodeName)
		return Progress{Failed: true, Finding: Finding{Code: CutShort, Cause: cause}, Culprit: Failure{Alloc: a}}
	}
	succeeded := 0
	for _, a := range allocs {
		switch {
		case a.ClientStatus == model.ClientComplete && !a.ServerTerminal():
			succeeded++
		case a.ClientStatus == model.ClientFailed:
			open = Goal{Tolerance: NewVersion}.Fault(s, []*model.Allocation{a}, time.Time{})
		case a.ClientStatus == model.ClientLost || a.ClientStatus == model.ClientUnknown:
			open = cutShort(a, "was lost: it was cut off")
		case a.Terminal():
			open = cutShort(a, "was stopped")
		}
	}
	// A sysbatch job's count is for each node, and no node's run stands in for another's.
	lacksNodes := job.OnEveryNode() && succeeded < len(allocs)
	if succeeded >= Desired(job) && !lacksNodes {
		return Progress{}
	}
	return open
}

// givenUp fails an instance that its node has called unhealthy or failed.
func givenUp(a *model.Allocation) Progress {
	task, why := standing.Unhealthy(a.TaskStates)
	cause := a.JobID + " is not healthy: " + why
	switch {
	case why != "":
	case a.ClientStatus == model.ClientFailed || IsRejected(a):
		cause = a.JobID + " has failed on node " + a.NodeName
	default:
		return Progress{}
	}
	return Progress{Failed: true, Finding: Finding{Code: Unhealthy, Cause: cause}, Culprit: Failure{Alloc: a, Task: task}}
}

// judge is one look at a goal.
type judge struct {
	Goal
	state State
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
		name := a.Name
		if job.OnEveryNode() {
			name += "@" + a.NodeID
		}
		switch p := j.instance(a); {
		case p.Reached():
			steady[name] = true
		case p.Code == Ended || p.Code == NodeDown:
			ended = a
		default:
			short[name] = short[name].and(p)
		}
	}
	placed := len(steady)
	for _, name := range seq.SortedKeys(short) {
		if !steady[name] {
			all, placed = all.and(short[name]), placed+1
		}
	}
	switch {
	case placed >= wanted, job.OnEveryNode(): // the latter has as many as there are nodes for it
	case ended != nil && !steady[ended.Name]:
		missing = Instance(j.state, ended, j.now).Finding()
	default:
		missing = cmp.Or(PlacementOf(j.state, job, j.now).Of(g.Name), notPlaced(job))
	}
	return all, missing
}

func (j *judge) instance(a *model.Allocation) Progress {
	if p := j.crash(a); p.Failed {
		return p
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
	s := steadyAfter(j.state, a, max(update.MinHealthyTime, LeastHealthyTime), j.now)
	if report := Deaf(a); s.Reaches(Passing) && report != nil && MayStillListen(report, j.now) && IsCalled(j.state, a.Job) {
		return Serving{Level: Started, Code: PortClosed, alloc: a, service: a.Services[0]}
	}
	return s
}
