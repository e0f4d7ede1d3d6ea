package fsm

import (
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

func number(n uint64) string { return strconv.FormatUint(n, 10) }

// RevertJob makes a copy of an older job version the newest one. Any active deployment is cancelled, and the new
// one has no canary phase. A stopped job is started again.
//
// It fails with not_found if the job does not exist, with invalid if the version is not stored, is the current one
// or has the same specification, and with conflict if EnforcePrior is set and IfVersion is not the current
// version. Value: *JobResult.
type RevertJob struct {
	Namespace    string
	ID           string
	Version      uint64
	EnforcePrior bool
	IfVersion    uint64 // checked only if EnforcePrior is set
	DeploymentID string // ID for the new deployment
	Eval         *model.Evaluation
	// KeepCounts leaves the groups their present counts, and Variables are written with the job.
	KeepCounts bool          `msg:",omitempty"`
	Variables  []PutVariable `msg:",omitempty"`
	// OnlyCode keeps all that the rollback of an app keeps, such as domains and databases.
	OnlyCode bool `msg:",omitempty"`
}

// withCountsOf returns a job version with the counts of another.
func withCountsOf(to, now *model.Job) *model.Job {
	for _, present := range now.TaskGroups {
		if g := to.Group(present.Name); g != nil {
			to = withCount(to, g.Name, g.ClampCount(present.Count))
		}
	}
	return to
}

func (c *RevertJob) apply(x *tx) (result, error) {
	now := x.Job(c.Namespace, c.ID)
	if now == nil {
		return nil, model.Errorf(model.CodeNotFound, "job not found")
	}
	if c.EnforcePrior && now.Version != c.IfVersion {
		return nil, model.Errorf(model.CodeConflict, "job %q is at version %d, not %d", c.ID, now.Version, c.IfVersion)
	}
	to := withoutShrinking(withAutoscaledCounts(x.JobVersion(c.Namespace, c.ID, c.Version), now), now)
	if err := model.CheckRevert(now, to, c.Version); err != nil {
		return nil, err
	}
	if c.OnlyCode {
		to = apps.RolledBack(to, now)
		x.settleOrder(to)
	}
	if c.KeepCounts {
		to = withCountsOf(to, now)
	}
	if x.follows(revertKeepsAttachments) {
		to = apps.WithAttachments(to, now)
	}
	to, err := x.withLogins(to, now)
	if err != nil {
		return nil, err
	}
	if err := model.CheckJobUpdate(now, to); err != nil {
		return nil, err
	}
	same, err := message.SameSpec(now, to)
	if err != nil {
		return nil, err
	}
	if same {
		return nil, model.Errorf(model.CodeInvalid, "version %d of job %q asks for the same as its present version %d: there is nothing to revert",
			c.Version, c.ID, now.Version)
	}
	if err := x.admit(to, now); err != nil {
		return nil, err
	}
	started := *to
	started.Stop = false
	if err := x.requireNodePorts(&started); err != nil {
		return nil, err
	}
	origins := x.origins(now)
	next := x.rollBack(now, to, c.DeploymentID)
	if c.KeepCounts {
		x.putOrigins(next, origins)
	}
	for _, v := range c.Variables {
		if x.Lock(v.Namespace, v.Path) != nil {
			return nil, model.Errorf(model.CodeConflict, "the variable %q is locked", v.Path)
		}
		if _, err := v.apply(x); err != nil {
			return nil, err
		}
	}
	if err := x.requireRoutes(next); err != nil {
		return nil, err
	}
	return x.jobResult(next, c.Eval)
}

// withLogins keeps a job's return to an earlier version from opening a host.
func (x *tx) withLogins(to, now *model.Job) (*model.Job, error) {
	if !x.follows(revertKeepsLogins) {
		return to, nil
	}
	return apps.WithLogins(to, now)
}

// rollBack writes an older job version as the newest, and creates its deployment. That has no canary phase, because
// the version has run before.
func (x *tx) rollBack(now, to *model.Job, deployment string) *model.Job {
	next := *to
	next.Stop, next.SubmitTime = false, x.time
	x.putJob(&next, now)
	x.copySubmission(&next, to)
	x.revertOrigins(to)
	x.revertObject(to)
	x.carryImages(to)
	d := model.NewDeployment(deployment, &next, x.now(), func(*model.TaskGroup) bool { return false })
	deploys := next.Type != model.JobTypeSystem || x.follows(systemRollbackIsDeployment)
	if d = d.WithoutPartitioned(&next, x.AllocsByJob(next.Namespace, next.ID)); d != nil && deploys {
		d.CreateIndex = x.index
		x.checkImagesFirst(d)
		x.putDeployment(d)
	}
	return &next
}

// maxCheckingNodes limits the nodes that check the images of a rollback for one group.
const maxCheckingNodes = 32

// checkImagesFirst makes a rollback wait for nodes to check its images, if the namespace has rules that they may not meet any more.
func (x *tx) checkImagesFirst(d *model.Deployment) {
	if !x.Txn.Namespace(d.Namespace).RestrictsContainers() {
		return
	}
	for a := range x.AllocsByJob(d.Namespace, d.JobID) {
		s := d.TaskGroups[a.TaskGroup]
		if s != nil && !a.Terminal() && a.ClientStatus == model.ClientRunning && len(s.PullOn) < maxCheckingNodes && !slices.Contains(s.PullOn, a.NodeID) {
			s.PullOn = append(s.PullOn, a.NodeID)
		}
	}
	d.StatusDescription = d.Describe()
}

// changeVersion changes server-owned fields of a job version, and of the job itself if that version is current.
func (x *tx) changeVersion(v *model.Job, change func(*model.Job)) {
	next := *v
	change(&next)
	next.ModifyIndex = x.index
	x.PutVersion(&next)
	if now := x.Job(v.Namespace, v.ID); now != nil && now.Version == v.Version {
		own := *now
		change(&own)
		own.ModifyIndex = x.index
		x.Put(&own)
	}
}

// TagVersion tags a job version with a name, which protects it from deletion, or removes the tag if Remove is set.
// It fails with not_found, with invalid for a bad name, and with conflict if another version has the name or too
// many are tagged. No value.
type TagVersion struct {
	Namespace   string
	ID          string
	Version     uint64
	Name        string
	Description string
	Remove      bool // Version is ignored
}

func (c *TagVersion) apply(x *tx) (result, error) {
	job := x.Job(c.Namespace, c.ID)
	if job == nil {
		return nil, model.Errorf(model.CodeNotFound, "job not found")
	}
	tags := model.LookupTag(x.JobVersions(c.Namespace, c.ID), c.Name, c.Version)
	if c.Remove {
		if tags.Named == nil {
			return nil, model.Errorf(model.CodeNotFound, "job %q has no version with the tag %q", c.ID, c.Name)
		}
		x.changeVersion(tags.Named, func(j *model.Job) { j.VersionTag = nil })
		x.dropOldVersions(job)
		return nil, nil
	}
	tag := &model.JobVersionTag{Name: c.Name, Description: c.Description, TaggedTime: x.time}
	if err := tags.Check(job, c.Version, tag); err != nil {
		return nil, err
	}
	x.changeVersion(tags.Wanted, func(j *model.Job) { j.VersionTag = tag })
	return nil, nil
}
