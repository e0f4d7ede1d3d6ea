package admit

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/agent/server/effects"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// maxHealth bounds the allocations whose health an operator sets in one request.
const maxHealth = 4096

// deployment looks up the deployment that a request changes.
func (h *Handlers) deployment(id string) (*state.Snapshot, *model.Deployment, error) {
	snap := h.cfg.Store.Snapshot()
	row := snap.Deployment(id)
	if row == nil {
		return nil, nil, model.Errorf(model.CodeNotFound, "deployment not found")
	}
	return snap, row, nil
}

// deploymentEval returns an evaluation of a deployment's job. The state machine fills in the fields that come from
// the job.
func (h *Handlers) deploymentEval(row *model.Deployment, requestID string) *model.Evaluation {
	job := &model.Job{Namespace: row.Namespace, ID: row.JobID, Type: model.JobTypeService, Priority: model.DefaultPriority}
	e := h.eval(job, model.TriggerDeployment, 0, requestID)
	e.DeploymentID = row.ID
	return e
}

// deploymentStatus fails, pauses or resumes a deployment.
func (h *Handlers) deploymentStatus(ctx context.Context, r *msg.DeploymentStatusRequest) (*msg.DeploymentWriteResponse, error) {
	snap, row, err := h.deployment(r.DeploymentID)
	if err != nil {
		return nil, err
	}
	c := &fsm.DeploymentStatus{ID: row.ID, Status: r.Status, Eval: h.deploymentEval(row, r.RequestID)}
	switch r.Status {
	case model.DeploymentFailed:
		c = proposal.Fail(snap, row, model.DeploymentDescOperator, c.Eval)
	case model.DeploymentPaused, model.DeploymentRunning:
	default:
		return nil, model.Errorf(model.CodeInvalid, "a deployment's status can be set to failed, paused or running, not %q", r.Status)
	}
	return deploymentWritten(h.propose(ctx, r.RequestID, c))
}

func deploymentWritten(out fsm.Outcome, err error) (*msg.DeploymentWriteResponse, error) {
	if err != nil {
		return nil, err
	}
	resp := &msg.DeploymentWriteResponse{WriteMeta: msg.WriteMeta{Index: out.Index}}
	if r, ok := out.Value.(*fsm.DeploymentResult); ok {
		resp.ModifyIndex = r.ModifyIndex
		resp.EvalID = r.EvalID
		resp.EvalCreateIndex = r.EvalCreateIndex
		resp.Reverted, resp.RevertedTo = r.Reverted, r.RevertedTo
	}
	return resp, nil
}

// deploymentPromote promotes canaries.
func (h *Handlers) deploymentPromote(ctx context.Context, r *msg.DeploymentPromoteRequest) (*msg.DeploymentWriteResponse, error) {
	_, row, err := h.deployment(r.DeploymentID)
	if err != nil {
		return nil, err
	}
	if r.All == (len(r.Groups) > 0) {
		return nil, model.Errorf(model.CodeInvalid, "promote all groups, or name some of them")
	}
	return deploymentWritten(h.propose(ctx, r.RequestID, &fsm.PromoteDeployment{ID: row.ID, Groups: r.Groups, Eval: h.deploymentEval(row, r.RequestID)}))
}

// allocHealth lets an operator mark allocations as healthy or unhealthy.
func (h *Handlers) allocHealth(ctx context.Context, r *msg.AllocHealthRequest) (*msg.DeploymentWriteResponse, error) {
	_, row, err := h.deployment(r.DeploymentID)
	if err != nil {
		return nil, err
	}
	if len(r.Healthy)+len(r.Unhealthy) > maxHealth {
		return nil, model.Errorf(model.CodeInvalid, "at most %d allocations in one request", maxHealth)
	}
	return deploymentWritten(h.propose(ctx, r.RequestID, &fsm.AllocHealth{
		ID: row.ID, Healthy: r.Healthy, Unhealthy: r.Unhealthy, Eval: h.deploymentEval(row, r.RequestID),
	}))
}

// jobRevert takes a job back to an older version.
func (h *Handlers) jobRevert(ctx context.Context, r *msg.JobRevertRequest) (*msg.JobRegisterResponse, error) {
	snap, job, err := h.versioned(r.RequestNamespace(), r.JobID)
	if err != nil {
		return nil, err
	}
	if snap.SchedulerConfig().RejectJobRegistration {
		return nil, errRegistration
	}
	if r.EnforcePrior && job.Version != r.PriorVersion && !wasDone(snap, r.RequestID) { // Nomad API clients match the start of this error message
		return nil, model.Errorf(model.CodeConflict, "enforcing version: job %q is at version %d, not %d", job.ID, job.Version, r.PriorVersion)
	}
	if job.Stop {
		rpc.SetCommand(ctx, msg.JobRevert.Name, msg.JobStart)
	}
	version := r.Version
	if r.Tag != "" {
		tagged := taggedVersion(snap, job, r.Tag)
		if tagged == nil {
			return nil, model.Errorf(model.CodeInvalid, "job %q has no version with the tag %q", job.ID, r.Tag)
		}
		version = tagged.Version
	}
	target := snap.JobVersion(job.Namespace, job.ID, version)
	if err := cmp.Or(checkReach(ctx, snap, target), checkRules(ctx, snap, target)); err != nil {
		return nil, err
	}
	eval := h.eval(job, model.TriggerJobRegister, 0, r.RequestID)
	if v := snap.JobVersion(job.Namespace, job.ID, version); v != nil && v.NodePool != "" && snap.NodePool(v.NodePool) == nil {
		return nil, model.Errorf(model.CodeConflict,
			"version %d of job %q is in node pool %q, which does not exist any more: apply it first (steppe node pool apply)", version, job.ID, v.NodePool)
	}
	revert := &fsm.RevertJob{
		Namespace: job.Namespace, ID: job.ID, Version: version, EnforcePrior: r.EnforcePrior, IfVersion: r.PriorVersion,
		DeploymentID: proposal.ID("deployment of evaluation", eval.ID), Eval: eval,
	}
	warnings, err := checkRevert(snap, revert, job, target, r.CodeAndVariables)
	if err != nil {
		return nil, err
	}
	for _, name := range apps.Unsealed(cmp.Or(target, job), job) {
		warnings = append(warnings, fmt.Sprintf("version %d has %s as text, which readers of the job will come to see: make it a secret again", version, name))
	}
	switch {
	case target == nil:
	case r.CodeAndVariables:
		warnings = append(warnings, revertCode(ctx, snap, revert, target)...)
	case releases.Replaces(job, target): // starting a stopped job is a revert too, and must leave its variables alone
		warnings = append(warnings, revertValues(ctx, snap, revert, target)...)
	}
	out, err := h.propose(ctx, r.RequestID, revert)
	if err != nil {
		return nil, err
	}
	resp := registered(out)
	resp.Warnings = warningsText(append(warnings, effects.Warnings(snap, h.cfg.Store.Snapshot(), job.Namespace, job.ID)...))
	for _, v := range revert.Variables {
		resp.Notes = append(resp.Notes, "The variable "+v.Path+" has the values of that version again.")
	}
	return resp, nil
}

// versioned looks up a job for a request that changes its versions.
func (h *Handlers) versioned(namespace, id string) (*state.Snapshot, *model.Job, error) {
	snap := h.cfg.Store.Snapshot()
	job := snap.Job(namespace, id)
	if job == nil {
		return nil, nil, model.Errorf(model.CodeNotFound, "job not found")
	}
	return snap, job, nil
}

func taggedVersion(snap *state.Snapshot, job *model.Job, tag string) *model.Job {
	return model.LookupTag(snap.JobVersions(job.Namespace, job.ID), tag, 0).Named
}

// jobStable marks a version as stable, or not.
func (h *Handlers) jobStable(ctx context.Context, r *msg.JobStableRequest) (*msg.WriteMeta, error) {
	_, job, err := h.versioned(r.RequestNamespace(), r.JobID)
	if err != nil {
		return nil, err
	}
	return h.write(ctx, r.RequestID, &fsm.JobStability{Namespace: job.Namespace, ID: job.ID, Version: r.Version, Stable: r.Stable})
}

// jobTag adds a tag to a job version, or removes it.
func (h *Handlers) jobTag(ctx context.Context, r *msg.JobTagRequest) (*msg.WriteMeta, error) {
	_, job, err := h.versioned(r.RequestNamespace(), r.JobID)
	if err != nil {
		return nil, err
	}
	if !r.Remove && r.Tag != "" && strings.Trim(r.Tag, "0123456789") == "" {
		return nil, model.Errorf(model.CodeInvalid,
			"the tag %q is a number, and would be mistaken for a version when the job is reverted; add a letter, such as v%s", r.Tag, r.Tag)
	}
	c := &fsm.TagVersion{Namespace: job.Namespace, ID: job.ID, Version: r.Version, Name: r.Tag, Description: r.Description, Remove: r.Remove}
	if r.Newest {
		c.Version = job.Version
	}
	return h.write(ctx, r.RequestID, c)
}
