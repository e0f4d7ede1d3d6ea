package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// ConfineJobs marks the jobs as Confined that were stored before namespaces became a security boundary. It makes no new
// version, so no task restarts. No value.
type ConfineJobs struct{}

func (*ConfineJobs) needsNewestLevel() bool { return true }

func (*ConfineJobs) apply(x *tx) (result, error) {
	for _, job := range slices.Collect(seq.Filter(x.Jobs(state.Range{}), func(j *model.Job) bool { return !j.Confined })) {
		x.changeVersion(x.JobVersion(job.Namespace, job.ID, job.Version), func(j *model.Job) { j.Confined = true })
	}
	return nil, nil
}

// onlyConfines reports whether a change of a job is that of ConfineJobs.
func onlyConfines(before, after *model.Job) bool {
	return before != nil && before.Version == after.Version && !before.Confined && after.Confined
}

// confine sets Confined on a submitted job, ignoring the submitted value. Until ConfineJobs, a version that follows an
// unconfined one stays unconfined if it only restarts the job or changes counts.
func (x *tx) confine(next, now *model.Job) error {
	next.Confined = x.follows(jobsAreConfined)
	if !next.Confined || now == nil || now.Confined {
		return nil
	}
	same, err := message.SameSpec(withoutCounts(now), withoutCounts(next))
	next.Confined = !same
	return err
}

// withoutCounts returns a copy of a job with Stop cleared and all counts zero, for comparison.
func withoutCounts(job *model.Job) *model.Job {
	out := *job
	out.Stop = false
	out.TaskGroups = make([]*model.TaskGroup, len(job.TaskGroups))
	for i, g := range job.TaskGroups {
		group := *g
		group.Count = 0
		out.TaskGroups[i] = &group
	}
	return &out
}
