package state

import (
	"cmp"
	"iter"
	"strings"

	"github.com/steppe-project/steppe/fsm/state/tree"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

// Job returns the current version of a job.
func (s *Snapshot) Job(namespace, id string) *model.Job {
	return jobSchema.tree(s, byKey).Get(func(j *model.Job) int { return comparePair(j.Namespace, j.ID, namespace, id) })
}

// Idle reports whether a group is scaled to zero until a request arrives for it. The group's Count is then the number of
// instances that it will restart with.
func (s *Snapshot) Idle(namespace, id, group string) bool { return s.Job(namespace, id).IsIdle(group) }

// Jobs yields the jobs in the range by (namespace, id).
func (s *Snapshot) Jobs(r Range) iter.Seq[*model.Job] {
	return scanNamespaced(jobSchema.tree(s, byKey), func(j *model.Job) (string, string) { return j.Namespace, j.ID }, r)
}

// JobsByParent yields the children of a periodic or parameterized job by id.
func (s *Snapshot) JobsByParent(namespace, parent string) iter.Seq[*model.Job] {
	return jobSchema.tree(s, jobsByParent).Scan(func(j *model.Job) int {
		return comparePair(j.Namespace, j.ParentID, namespace, parent)
	}, nil, false)
}

// JobByToken returns the child that was dispatched with that idempotency token.
func (s *Snapshot) JobByToken(namespace, parent, token string) *model.Job {
	return jobSchema.tree(s, jobsByToken).Get(func(j *model.Job) int {
		return cmp.Or(comparePair(j.Namespace, j.ParentID, namespace, parent), strings.Compare(j.DispatchIdempotencyToken, token))
	})
}

// Launches returns a periodic job's launch record, or nil for other jobs.
func (s *Snapshot) Launches(namespace, id string) *Launches {
	return launchSchema.getIn(s, namespace, id)
}

// JobVersion returns one kept version of a job as it was registered. Its
// Status and the counts of autoscaled groups are not kept up to date; Stable is.
func (s *Snapshot) JobVersion(namespace, id string, version uint64) *model.Job {
	return versionSchema.tree(s, byKey).Get(func(j *model.Job) int {
		return cmp.Or(comparePair(j.Namespace, j.ID, namespace, id), cmp.Compare(j.Version, version))
	})
}

// JobVersions yields a job's kept versions, newest first.
func (s *Snapshot) JobVersions(namespace, id string) iter.Seq[*model.Job] {
	return versionSchema.tree(s, byKey).Scan(func(j *model.Job) int {
		return comparePair(j.Namespace, j.ID, namespace, id)
	}, nil, true)
}

// JobSummary returns a job's summary. It exists as long as the job does.
func (s *Snapshot) JobSummary(namespace, id string) *model.JobSummary {
	return summarySchema.getIn(s, namespace, id)
}

// ScalingEvents returns the last scaling actions on a job.
func (s *Snapshot) ScalingEvents(namespace, id string) *ScalingEvents {
	return scalingSchema.getIn(s, namespace, id)
}

// Submission returns the source text of a job version.
func (s *Snapshot) Submission(namespace, id string, version uint64) *Submission {
	return submissionSchema.tree(s, byKey).Get(func(j *Submission) int {
		return cmp.Or(comparePair(j.Namespace, j.JobID, namespace, id), cmp.Compare(j.Version, version))
	})
}

// Submissions yields the stored source texts of a job, oldest version first.
func (s *Snapshot) Submissions(namespace, id string) iter.Seq[*Submission] {
	return submissionSchema.tree(s, byKey).Scan(func(j *Submission) int {
		return comparePair(j.Namespace, j.JobID, namespace, id)
	}, nil, false)
}

// Eval returns the evaluation with that id.
func (s *Snapshot) Eval(id string) *model.Evaluation {
	return evalSchema.tree(s, byKey).Marked(tree.Hex(id), func(e *model.Evaluation) int { return strings.Compare(e.ID, id) })
}

// Evals yields the evaluations in the range by (CreateIndex, id), or by id
// when Prefix is set.
func (s *Snapshot) Evals(r Range) iter.Seq[*model.Evaluation] {
	return scanCreated(evalSchema.tree(s, byKey), evalSchema.tree(s, evalsByCreate),
		func(e *model.Evaluation) (string, uint64, string) { return e.Namespace, e.CreateIndex, e.ID }, r)
}

// EvalsByJob yields a job's evaluations by (CreateIndex, id).
func (s *Snapshot) EvalsByJob(namespace, id string) iter.Seq[*model.Evaluation] {
	return evalSchema.tree(s, evalsByJob).Scan(func(e *model.Evaluation) int {
		return comparePair(e.Namespace, e.JobID, namespace, id)
	}, nil, false)
}

// EvalsByStatus yields the evaluations in that status by (CreateIndex, id).
func (s *Snapshot) EvalsByStatus(status string) iter.Seq[*model.Evaluation] {
	return evalSchema.tree(s, evalsByStatus).Scan(func(e *model.Evaluation) int { return strings.Compare(e.Status, status) }, nil, false)
}

// BlockedEvals yields a job's blocked evaluations by id.
func (s *Snapshot) BlockedEvals(namespace, id string) iter.Seq[*model.Evaluation] {
	return evalSchema.tree(s, evalsBlocked).Scan(func(e *model.Evaluation) int {
		return comparePair(e.Namespace, e.JobID, namespace, id)
	}, nil, false)
}

// Deployment returns the deployment with that id.
func (s *Snapshot) Deployment(id string) *model.Deployment {
	return deploySchema.get(s, id)
}

// Deployments yields the deployments in the range by (CreateIndex, id), or by
// id when Prefix is set.
func (s *Snapshot) Deployments(r Range) iter.Seq[*model.Deployment] {
	return scanCreated(deploySchema.tree(s, byKey), deploySchema.tree(s, deploysCreate),
		func(d *model.Deployment) (string, uint64, string) { return d.Namespace, d.CreateIndex, d.ID }, r)
}

// DeploymentsByJob yields a job's deployments, newest first.
func (s *Snapshot) DeploymentsByJob(namespace, id string) iter.Seq[*model.Deployment] {
	return deploySchema.tree(s, deploysByJob).Scan(func(d *model.Deployment) int {
		return comparePair(d.Namespace, d.JobID, namespace, id)
	}, nil, true)
}

// Alloc returns the allocation with that id.
func (s *Snapshot) Alloc(id string) *model.Allocation {
	return allocSchema.tree(s, byKey).Marked(tree.Hex(id), func(a *model.Allocation) int { return strings.Compare(a.ID, id) })
}

// Allocs yields the allocations in the range by (CreateIndex, id), or by id
// when Prefix is set.
func (s *Snapshot) Allocs(r Range) iter.Seq[*model.Allocation] {
	return scanCreated(allocSchema.tree(s, byKey), allocSchema.tree(s, allocsByCreate),
		func(a *model.Allocation) (string, uint64, string) { return a.Namespace, a.CreateIndex, a.ID }, r)
}

// AllocsByJob yields the allocations of all versions of a job, ordered by id. That includes the allocations of an
// earlier, purged job with the same name.
func (s *Snapshot) AllocsByJob(namespace, id string) iter.Seq[*model.Allocation] {
	return allocSchema.tree(s, allocsByJob).Scan(func(a *model.Allocation) int {
		return comparePair(a.Namespace, a.JobID, namespace, id)
	}, nil, false)
}

// AllocsIn yields the allocations of a namespace by job, without reading those of other namespaces.
func (s *Snapshot) AllocsIn(namespace string) iter.Seq[*model.Allocation] {
	return allocSchema.tree(s, allocsByJob).Scan(func(a *model.Allocation) int { return strings.Compare(a.Namespace, namespace) }, nil, false)
}

// AllocsByNode yields a node's allocations by id.
func (s *Snapshot) AllocsByNode(node string) iter.Seq[*model.Allocation] {
	return allocSchema.tree(s, allocsByNode).Scan(func(a *model.Allocation) int { return strings.Compare(a.NodeID, node) }, nil, false)
}

// AllocsByEval yields the allocations that an evaluation placed, ordered by id.
func (s *Snapshot) AllocsByEval(eval string) iter.Seq[*model.Allocation] {
	return allocSchema.tree(s, allocsByEval).Scan(func(a *model.Allocation) int { return strings.Compare(a.EvalID, eval) }, nil, false)
}

// AllocsByDeployment yields the allocations of a deployment by id.
func (s *Snapshot) AllocsByDeployment(id string) iter.Seq[*model.Allocation] {
	if id == "" {
		return func(func(*model.Allocation) bool) {}
	}
	return allocSchema.tree(s, allocsByDeploy).Scan(func(a *model.Allocation) int {
		return strings.Compare(a.DeploymentID, id)
	}, nil, false)
}

// SchedulerConfig returns the scheduler configuration. It always exists.
func (s *Snapshot) SchedulerConfig() *model.SchedulerConfiguration {
	return schedulerSchema.only(s)
}

// AutopilotConfig returns the autopilot configuration. It always exists.
func (s *Snapshot) AutopilotConfig() *model.AutopilotConfiguration {
	return autopilotSchema.only(s)
}

// ClusterMetadata returns the cluster's identity, nil before the first leader
// has set it.
func (s *Snapshot) ClusterMetadata() *model.ClusterMetadata {
	return clusterSchema.only(s)
}

// Feature returns the row of the active feature level, or nil at the base level.
func (s *Snapshot) Feature() *feature.Active {
	return featureSchema.only(s)
}

// FeatureLevel returns the cluster's active feature level.
func (s *Snapshot) FeatureLevel() feature.Level {
	if active := s.Feature(); active != nil {
		return active.Level
	}
	return 1 // the first level, which has no row
}

// SigningKeys yields the keys that sign workload identities, ordered by id.
func (s *Snapshot) SigningKeys() iter.Seq[*model.SigningKey] {
	return signingSchema.tree(s, byKey).Scan(nil, nil, false)
}

// SigningKey returns the key with that id.
func (s *Snapshot) SigningKey(id string) *model.SigningKey {
	return signingSchema.tree(s, byKey).Get(func(k *model.SigningKey) int { return strings.Compare(k.KeyID, id) })
}

// Request returns the remembered outcome of the command with that request id.
func (s *Snapshot) Request(id string) *Request {
	return requestSchema.get(s, id)
}

// Requests yields the remembered outcomes, oldest first.
func (s *Snapshot) Requests() iter.Seq[*Request] {
	return requestSchema.tree(s, requestsByAge).Scan(nil, nil, false)
}

// StoppedJobs counts the stopped jobs of a namespace, excluding children of periodic and parameterized jobs.
func (s *Snapshot) StoppedJobs(namespace string) (count int) {
	for range jobSchema.tree(s, jobsStopped).Scan(func(j *model.Job) int { return strings.Compare(j.Namespace, namespace) }, nil, false) {
		count++
	}
	return count
}
