package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/trash"
)

// RegisterJob creates a job or a new version of it, together with its evaluation and source text. If the
// specification equals the current one, only the evaluation is created. The job must be canonical and valid.
// Value: *JobResult.
//
// It fails with:
//   - not_found if the namespace does not exist;
//   - invalid if the node pool does not exist, the namespace does not admit the job, or the update changes the
//     job's kind (see model.CheckJobUpdate);
//   - conflict if the quota or the service range is exhausted, if another job has one of its routes, or if
//     EnforceIndex is set and the job's JobModifyIndex differs (0 requires that the job does not exist).
type RegisterJob struct {
	Job            *model.Job
	EnforceIndex   bool
	JobModifyIndex uint64
	Eval           *model.Evaluation // nil: none
	Submission     *model.JobSubmission
	// KeepScaled preserves the counts that scaling has set; see model.SettleCounts. They are merged during apply,
	// so that a concurrent scaling action is not lost.
	KeepScaled bool `msg:",omitempty"`
}

// JobResult is the result of a command that changes a job.
type JobResult struct {
	JobModifyIndex  uint64
	Version         uint64
	EvalID          string // empty if no evaluation was created
	EvalCreateIndex uint64
}

func (c *RegisterJob) apply(x *tx) (result, error) {
	if c.Job == nil || c.Job.ID == "" {
		return nil, model.Errorf(model.CodeInvalid, "a job needs an id")
	}
	if x.Namespace(c.Job.Namespace) == nil {
		return nil, model.Errorf(model.CodeNotFound, "job %q is in nonexistent namespace %q", c.Job.ID, c.Job.Namespace)
	}
	if c.Job.NodePool != "" && x.NodePool(c.Job.NodePool) == nil {
		return nil, model.Errorf(model.CodeInvalid, "job %q is in nonexistent node pool %q", c.Job.ID, c.Job.NodePool)
	}
	now := x.Job(c.Job.Namespace, c.Job.ID)
	if c.EnforceIndex {
		if err := now.CheckModifyIndex(c.JobModifyIndex); err != nil {
			return nil, err
		}
	}
	job, origins := model.SettleCounts(c.Job, now, x.origins(now), c.KeepScaled)
	if now != nil {
		if x.follows(updatesKeepJobKind) {
			if err := model.CheckJobUpdate(now, job); err != nil {
				return nil, err
			}
		}
		same, err := message.SameSpec(now, job)
		if err != nil {
			return nil, err
		}
		if same {
			if err := x.admit(now, now); err != nil {
				return nil, err
			}
			x.putOrigins(now, origins)
			return x.jobResult(now, c.Eval)
		}
	}
	next := *job
	if err := x.confine(&next, now); err != nil {
		return nil, err
	}
	if err := x.admit(&next, now); err != nil {
		return nil, err
	}
	if err := x.requireNodePorts(job); err != nil {
		return nil, err
	}
	x.putJob(&next, now)
	if err := x.requireAddresses(&next, now); err != nil {
		return nil, err
	}
	if err := x.requireRoutes(&next); err != nil {
		return nil, err
	}
	x.putOrigins(&next, origins)
	if c.Submission != nil {
		x.Put(&state.Submission{Namespace: next.Namespace, JobID: next.ID, Version: next.Version, Index: x.index, Text: c.Submission})
	}
	return x.jobResult(&next, c.Eval)
}

// putJob writes next as the new version of a job. now is the current version, or nil for a new job.
func (x *tx) putJob(next, now *model.Job) {
	next.CreateIndex, next.Version = x.index, 0
	if now != nil {
		next.CreateIndex, next.Version = now.CreateIndex, now.Version+1
	} else {
		next.Version = x.firstVersion(next.Namespace, next.ID)
	}
	next.ModifyIndex, next.JobModifyIndex = x.index, x.index
	next.Stable, next.VersionTag = false, nil
	next.Idle = nil
	next.Confined = next.Confined || x.follows(oldVersionsReturnConfined)
	next.Status, next.StatusDescription = model.JobStatusPending, ""
	next.SubmitTime = cmp.Or(next.SubmitTime, x.time)
	x.Put(next)
	x.PutVersion(next)
	x.dropOldVersions(next)
	x.updateLaunches(next, now)
	x.supersede(next)
	x.claimJobAddresses(next)
	x.updateRoutes(next)
	x.derivePolicies(next)
}

// firstVersion returns the version number for a new job, which is normally 0. It is higher if a purged job of the same name
// still has allocations, so that they are not mistaken for the new job's. It is also higher if Undelete has restored earlier
// versions.
func (x *tx) firstVersion(namespace, id string) uint64 {
	version := uint64(0)
	for v := range x.JobVersions(namespace, id) {
		version = max(version, v.Version+1)
	}
	for a := range x.AllocsByJob(namespace, id) {
		version = max(version, a.JobVersion+1)
	}
	return version
}

// dropOldVersions enforces the hard limit on a job's stored versions. Below that limit, the leader's garbage
// collector chooses which to drop. Allocations keep their own reference to a dropped version.
func (x *tx) dropOldVersions(job *model.Job) {
	limits := model.HistoryLimits{Versions: model.DefaultKeptVersions}
	if x.follows(leaderDropsVersions) {
		limits.Versions = model.MaxKeptVersions
	}
	for _, v := range model.ExcessVersions(slices.Collect(x.JobVersions(job.Namespace, job.ID)), nil, time.Time{}, limits) {
		x.dropVersion(v)
	}
}

// dropVersion deletes a job version and its source text.
func (x *tx) dropVersion(v *model.Job) {
	x.DeleteVersion(v)
	if text := x.Submission(v.Namespace, v.ID, v.Version); text != nil {
		x.Delete(text)
	}
}

// jobResult writes the evaluation for a change of a job, and returns the command's result. Periodic and
// parameterized jobs get no evaluation.
func (x *tx) jobResult(job *model.Job, eval *model.Evaluation) (result, error) {
	out := &JobResult{JobModifyIndex: job.JobModifyIndex, Version: job.Version}
	if eval == nil || job.IsTemplate() {
		return out, nil
	}
	eval.JobModifyIndex = job.JobModifyIndex
	if err := x.putEvals([]*model.Evaluation{eval}, nil); err != nil {
		return nil, err
	}
	out.EvalID, out.EvalCreateIndex = eval.ID, eval.CreateIndex
	return out, nil
}

// DeregisterJob stops a job by writing a new version with Stop set, or moves it to the trash if Purge is set. The
// evaluation stops its allocations. It fails with not_found, and with conflict if it is too large for the trash.
// Value: *JobResult.
type DeregisterJob struct {
	Namespace string
	ID        string
	Purge     bool
	Eval      *model.Evaluation // nil: none
	// Forever makes a purge permanent: the job bypasses the trash, and trash items with its name are erased too.
	Forever bool `msg:",omitempty"`
}

func (c *DeregisterJob) apply(x *tx) (result, error) {
	now := x.Job(c.Namespace, c.ID)
	if now == nil {
		return nil, model.Errorf(model.CodeNotFound, "job not found")
	}
	if c.Purge {
		if c.Forever {
			x.eraseNamed(c.Namespace, trash.Job, c.ID)
		} else {
			x.discard(x.JobItem(now))
		}
		x.purgeJob(now)
		x.purgeCompanions(now, c.Forever, false)
		gone := *now
		gone.JobModifyIndex = x.index
		return x.jobResult(&gone, c.Eval)
	}
	queued := make(map[string]int, len(now.TaskGroups))
	for _, g := range now.TaskGroups {
		queued[g.Name] = 0
	}
	x.SetQueued(c.Namespace, c.ID, queued)
	if now.Stop {
		return x.jobResult(now, c.Eval)
	}
	next := *now
	next.Stop = true
	next.SubmitTime = x.time
	x.putJob(&next, now)
	x.carryImages(now)
	return x.jobResult(&next, c.Eval)
}

// purgeJob deletes a job with its versions, source texts, deployments, scaling events, launch record, routes and
// network policies.
func (x *tx) purgeJob(job *model.Job) {
	for _, v := range slices.Collect(x.JobVersions(job.Namespace, job.ID)) {
		x.DeleteVersion(v)
	}
	for _, text := range slices.Collect(x.Submissions(job.Namespace, job.ID)) {
		x.Delete(text)
	}
	for _, d := range slices.Collect(x.DeploymentsByJob(job.Namespace, job.ID)) {
		x.Delete(d)
	}
	if events := x.ScalingEvents(job.Namespace, job.ID); events != nil {
		x.Delete(events)
	}
	if row := x.Launches(job.Namespace, job.ID); row != nil {
		x.Delete(row)
	}
	x.Delete(job)
	x.updateRoutes(job)
	x.releasePolicies(job)
	x.deleteObject(x.ObjectOfJob(job.Namespace, job.ID))
}

// copySubmission copies the source text of the job version last to the version next, which was derived from it.
func (x *tx) copySubmission(next, last *model.Job) {
	if text := x.Submission(last.Namespace, last.ID, last.Version); text != nil {
		copied := *text
		copied.Version, copied.Index = next.Version, x.index
		x.Put(&copied)
	}
}

// JobStability sets whether a job version is stable, and so a target for rollbacks. It fails with not_found. No
// value.
type JobStability struct {
	Namespace string
	ID        string
	Version   uint64
	Stable    bool
}

func (c *JobStability) apply(x *tx) (result, error) {
	version := x.JobVersion(c.Namespace, c.ID, c.Version)
	if version == nil {
		return nil, model.Errorf(model.CodeNotFound, "job %q at version %d not found", c.ID, c.Version)
	}
	if version.Stable != c.Stable {
		x.changeVersion(version, func(j *model.Job) { j.Stable = c.Stable })
	}
	return nil, nil
}
