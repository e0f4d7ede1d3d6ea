package fsm

import (
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// DeploymentResult is the result of a command that changes a deployment.
type DeploymentResult struct {
	ModifyIndex     uint64
	EvalID          string // empty if no evaluation was created
	EvalCreateIndex uint64
	// Reverted is true if the job was rolled back to version RevertedTo, which creates a new version.
	Reverted   bool
	RevertedTo uint64
}

// DeploymentStatus pauses, resumes or ends a deployment. Success marks the deployment's job version as stable. On
// failure, if a group has auto_revert, the job is rolled back to its newest stable version, unless that has the
// same specification. The rollback creates a new version and the deployment RevertID, which has no canary phase.
//
// It fails with not_found, with conflict if IfIndex is set and differs from the deployment's ModifyIndex, and with
// invalid if the deployment has ended or already has this status. Value: *DeploymentResult.
type DeploymentStatus struct {
	ID          string
	Status      string
	Description string // ignored for paused and running, whose descriptions are generated
	IfIndex     uint64
	RevertID    string
	Eval        *model.Evaluation // nil: none
}

func (c *DeploymentStatus) apply(x *tx) (result, error) {
	now, err := x.activeDeployment(c.ID)
	if err != nil {
		return nil, err
	}
	if c.IfIndex != 0 && now.ModifyIndex != c.IfIndex {
		return nil, model.Errorf(model.CodeConflict, "deployment %s has changed", c.ID)
	}
	if now.Status == c.Status {
		return nil, model.Errorf(model.CodeInvalid, "deployment %s is %s already", c.ID, c.Status)
	}
	next := now.Copy()
	next.Status, next.StatusDescription = c.Status, c.Description
	out := &DeploymentResult{ModifyIndex: x.index}
	eval := c.Eval
	switch c.Status {
	case model.DeploymentPaused:
		next.StatusDescription = next.Describe()
		eval = nil
	case model.DeploymentRunning:
		next.StatusDescription = next.Describe()
		for _, s := range next.TaskGroups {
			s.ResetDeadline(x.now())
		}
	case model.DeploymentSuccessful:
		x.markStable(next)
	case model.DeploymentFailed:
		stable := x.rollbackTarget(next, c.RevertID)
		x.putDeployment(next)
		if stable != nil {
			now := x.Job(next.Namespace, next.JobID)
			origins := x.origins(now)
			reverted := x.rollBack(now, stable, c.RevertID)
			if x.keepsCounts(next, now, stable) {
				x.putOrigins(reverted, origins)
			}
			out.Reverted, out.RevertedTo = true, stable.Version
		}
		return out, x.putDeploymentEval(next, eval, out)
	case model.DeploymentCancelled:
	default:
		return nil, model.Errorf(model.CodeInvalid, "%q is not a status of deployments", c.Status)
	}
	x.putDeployment(next)
	return out, x.putDeploymentEval(next, eval, out)
}

func (x *tx) now() time.Time { return time.Unix(0, x.time).UTC() }

// activeDeployment returns a deployment, or an error if it does not exist or has ended.
func (x *tx) activeDeployment(id string) (*model.Deployment, error) {
	d := x.Deployment(id)
	switch {
	case d == nil:
		return nil, model.Errorf(model.CodeNotFound, "deployment not found")
	case !d.Active():
		return nil, model.Errorf(model.CodeInvalid, "deployment %s has ended: it is %s", id, d.Status)
	}
	return d, nil
}

func (x *tx) putDeployment(d *model.Deployment) {
	d.ModifyIndex, d.ModifyTime = x.index, x.time
	x.Put(d)
}

// currentDeployment returns the deployment of a job's current version, or nil.
func (x *tx) currentDeployment(job *model.Job) *model.Deployment {
	return seq.Find(x.DeploymentsByJob(job.Namespace, job.ID), func(d *model.Deployment) bool { return d.IsOf(job) })
}

// putDeploymentEval writes the evaluation that follows a change to a deployment, filling it in from the current job.
func (x *tx) putDeploymentEval(d *model.Deployment, eval *model.Evaluation, out *DeploymentResult) error {
	job := x.Job(d.Namespace, d.JobID)
	if eval == nil || job == nil {
		return nil
	}
	eval.Namespace = job.Namespace
	eval.JobID = job.ID
	eval.Type = job.Type
	eval.Priority = job.Priority
	eval.JobModifyIndex = job.JobModifyIndex
	eval.DeploymentID = d.ID
	if err := x.putEvals([]*model.Evaluation{eval}, nil); err != nil {
		return err
	}
	out.EvalID, out.EvalCreateIndex = eval.ID, eval.CreateIndex
	return nil
}

// markStable marks a deployment's job version as stable, which makes it a target for rollbacks.
func (x *tx) markStable(d *model.Deployment) {
	if v := x.JobVersion(d.Namespace, d.JobID, d.JobVersion); v != nil && v.CreateIndex == d.JobCreateIndex {
		x.changeVersion(v, func(j *model.Job) { j.Stable = true })
	}
}

// rollbackTarget returns the version to roll back to after a failed deployment, or nil. It adds that version, or the
// reason why there is none, to the deployment's description.
func (x *tx) rollbackTarget(d *model.Deployment, revertID string) *model.Job {
	job := x.Job(d.Namespace, d.JobID)
	if !d.AutoReverts() || revertID == "" || !d.IsOf(job) || job.Stop {
		return nil
	}
	stable := withAutoscaledCounts(job.StableBefore(x.JobVersions(job.Namespace, job.ID)), job)
	if stable == nil {
		d.StatusDescription += ": there is no stable version to go back to"
		return nil
	}
	if x.keepsCounts(d, job, stable) {
		stable = withCountsOf(stable, job)
	}
	version := number(stable.Version)
	stable, err := x.withLogins(stable, job)
	if err != nil {
		d.StatusDescription += ": the job does not go back, because " + err.Error()
		return nil
	}
	if same, err := message.SameSpec(stable, job); err != nil || same {
		d.StatusDescription += ": the newest stable version asks for the same, so there is nothing to go back to"
		return nil
	}
	err = x.admit(stable, job)
	if err == nil {
		err = x.requireLoginBackends(stable)
	}
	if err == nil && x.follows(rollbackChecksRules) { // the gate would fail the whole command, and the deployment would stay active
		err = CheckViolations(&x.Snapshot, stable, append(x.replacedBy(d), job)...)
	}
	if err != nil {
		d.StatusDescription += ": the job does not go back to version " + version + ": " + err.Error()
		return nil
	}
	d.StatusDescription += ": the job goes back to version " + version
	return stable
}

// keepsCounts reports whether auto_revert leaves a job its present counts, as a revert by hand does.
func (x *tx) keepsCounts(d *model.Deployment, now, stable *model.Job) bool {
	return x.follows(autoRevertKeepsCounts) && !d.CountsAwaitPromotion(now, stable)
}

// supersede cancels the active deployments of a job that has a new version.
func (x *tx) supersede(job *model.Job) {
	description := model.DeploymentDescNewer
	if job.Stop {
		description = model.DeploymentDescStopped
	}
	for _, d := range slices.Collect(x.DeploymentsByJob(job.Namespace, job.ID)) {
		if d.Active() {
			next := d.Copy()
			next.Status, next.StatusDescription = model.DeploymentCancelled, description
			x.putDeployment(next)
		}
	}
}

// PromoteDeployment promotes the canaries of the named groups, or of all groups that await promotion. Each group
// must have all of its canaries healthy. It fails with not_found or invalid. Value: *DeploymentResult.
type PromoteDeployment struct {
	ID     string
	Groups []string          // nil: all groups that await promotion
	Eval   *model.Evaluation // nil: none
}

func (c *PromoteDeployment) apply(x *tx) (result, error) {
	now, err := x.activeDeployment(c.ID)
	if err != nil {
		return nil, err
	}
	groups := c.Groups
	if len(groups) == 0 {
		groups = now.UnpromotedGroups()
	}
	if len(groups) == 0 {
		return nil, model.Errorf(model.CodeInvalid, "deployment %s has no canaries to promote", c.ID)
	}
	next := now.Copy()
	for _, name := range groups {
		s := next.TaskGroups[name]
		if s == nil || !s.NeedsPromotion() {
			return nil, model.Errorf(model.CodeInvalid, "group %q of deployment %s has no canaries to promote", name, c.ID)
		}
		if n := s.HealthyCanaries(x.Alloc); n < s.DesiredCanaries {
			return nil, model.Errorf(model.CodeInvalid, "group %q of deployment %s cannot be promoted: %d of %d canaries are healthy",
				name, c.ID, n, s.DesiredCanaries)
		}
		s.Promoted = true
		s.ResetDeadline(x.now())
		x.promote(s)
	}
	next.StatusDescription, next.HealthIndex = next.Describe(), x.index
	x.putDeployment(next)
	if x.follows(promotionRetriesEvals) {
		x.invalidatePendingEvals(next)
	}
	out := &DeploymentResult{ModifyIndex: x.index}
	return out, x.putDeploymentEval(next, c.Eval, out)
}

// invalidatePendingEvals rewrites the job's pending evaluations, which invalidates the plans being computed for them. Such a plan
// might place an instance under a name that now belongs to a promoted canary.
func (x *tx) invalidatePendingEvals(d *model.Deployment) {
	for _, e := range slices.Collect(x.EvalsByJob(d.Namespace, d.JobID)) {
		next := *e
		if e.Status == model.EvalPending {
			x.putEval(&next)
		}
	}
}

// promote turns a group's canaries into regular instances.
func (x *tx) promote(s *model.DeploymentState) {
	for _, id := range s.PlacedCanaries {
		a := x.Alloc(id)
		if a == nil || !a.IsCanary() {
			continue
		}
		next, status := *a, *a.DeploymentStatus
		status.Canary, status.ModifyIndex = false, x.index
		next.DeploymentStatus = &status
		next.ModifyIndex, next.ModifyTime = x.index, x.time
		x.Put(&next)
	}
}

// AllocHealth lets an operator set the health of a deployment's allocations, overriding their nodes' reports. It
// fails with not_found or invalid. Value: *DeploymentResult.
type AllocHealth struct {
	ID        string // ID of the deployment
	Healthy   []string
	Unhealthy []string
	Eval      *model.Evaluation // nil: none
}

func (c *AllocHealth) apply(x *tx) (result, error) {
	d, err := x.activeDeployment(c.ID)
	if err != nil {
		return nil, err
	}
	if len(c.Healthy)+len(c.Unhealthy) == 0 {
		return nil, model.Errorf(model.CodeInvalid, "name at least one healthy or unhealthy allocation")
	}
	tally := &tally{tx: x}
	for i, id := range slices.Concat(c.Healthy, c.Unhealthy) {
		a := x.Alloc(id)
		switch {
		case a == nil || a.DeploymentID != c.ID:
			return nil, model.Errorf(model.CodeInvalid, "allocation %s is not one of deployment %s", id, c.ID)
		case a.Terminal():
			return nil, model.Errorf(model.CodeInvalid, "allocation %s has ended", id)
		}
		next := *a
		next.DeploymentStatus = a.WithHealth(i < len(c.Healthy), x.now(), x.index)
		next.ModifyIndex, next.ModifyTime = x.index, x.time
		x.Put(&next)
		tally.count(a, &next)
	}
	tally.put()
	out := &DeploymentResult{ModifyIndex: x.index}
	return out, x.putDeploymentEval(d, c.Eval, out)
}

// tally accumulates the effect of allocation changes on their deployments' counts, so that a command writes each
// deployment only once.
type tally struct {
	tx   *tx
	rows []*model.Deployment
}

// row returns the working copy of an active deployment, or nil if it is missing or has ended.
func (t *tally) row(id string) *model.Deployment {
	for _, d := range t.rows {
		if d.ID == id {
			return d
		}
	}
	d := t.tx.Deployment(id)
	if !d.Active() {
		return nil
	}
	d = d.Copy()
	t.rows = append(t.rows, d)
	return d
}

// count records a change of an allocation. before is nil for a new placement.
func (t *tally) count(before, after *model.Allocation) {
	if !model.CountsInDeployment(before, after) {
		return
	}
	if d := t.row(after.DeploymentID); d != nil {
		d.CountAlloc(before, after, t.tx.now(), t.tx.index)
	}
}

// put writes the updated deployments.
func (t *tally) put() {
	slices.SortFunc(t.rows, func(a, b *model.Deployment) int { return strings.Compare(a.ID, b.ID) })
	for _, d := range t.rows {
		t.tx.putDeployment(d)
	}
}
