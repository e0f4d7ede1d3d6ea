package admit

import (
	"context"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/cron"
)

// idLength is the length of the random suffix that distinguishes jobs dispatched in the same second.
const idLength = 8

// jobDispatch dispatches a parameterized job. The state machine checks whether the job allows it, and whether the
// idempotency token was already used, because the state may change before the command is applied.
func (h *Handlers) jobDispatch(ctx context.Context, r *msg.JobDispatchRequest) (*msg.JobLaunchResponse, error) {
	if err := h.mayLaunch(); err != nil {
		return nil, err
	}
	if err := checkPriority(r.Priority); err != nil {
		return nil, err
	}
	switch {
	case len(r.Payload) > model.MaxPayloadBytes: // checked here to keep a huge payload out of the log
		return nil, model.Errorf(model.CodeInvalid, "the payload has %d bytes; at most %d are allowed", len(r.Payload), model.MaxPayloadBytes)
	case len(r.Token) > model.MaxIdempotencyTokenBytes:
		return nil, model.Errorf(model.CodeInvalid, "the idempotency token has %d bytes; at most %d are allowed", len(r.Token), model.MaxIdempotencyTokenBytes)
	case r.IDPrefix != "" && !model.PlainName(r.IDPrefix, model.MaxDispatchPrefixBytes, "-_."):
		return nil, model.Errorf(model.CodeInvalid, "the id prefix %q is not 1 to %d letters, digits, -, _ and .", r.IDPrefix, model.MaxDispatchPrefixBytes)
	}
	id := model.DispatchID(r.JobID, r.IDPrefix, h.cfg.Now().Unix(), h.cfg.NewID()[:idLength])
	return h.launched(h.propose(ctx, r.RequestID, &fsm.DispatchJob{
		Namespace: r.RequestNamespace(), ParentID: r.JobID, ID: id, Payload: r.Payload, Meta: r.Meta, Token: r.Token, Priority: r.Priority,
		Eval: h.launchEval(r.RequestNamespace(), id, model.TriggerJobRegister),
	}))
}

// jobForce launches a periodic job now.
func (h *Handlers) jobForce(ctx context.Context, r *msg.JobForceRequest) (*msg.JobLaunchResponse, error) {
	if err := h.mayLaunch(); err != nil {
		return nil, err
	}
	id := model.PeriodicID(r.JobID, h.cfg.Now().Unix())
	return h.launched(h.propose(ctx, r.RequestID, &fsm.LaunchJob{
		Namespace: r.RequestNamespace(), ParentID: r.JobID, ID: id, Exclusive: fsm.RequireNewest(h.cfg.Store.Snapshot()) == nil,
		Eval: h.launchEval(r.RequestNamespace(), id, model.TriggerPeriodicJob),
	}))
}

// mayLaunch returns an error if the cluster does not allow dispatching or launching jobs at present.
func (h *Handlers) mayLaunch() error {
	snap := h.cfg.Store.Snapshot()
	if snap.SchedulerConfig().RejectJobRegistration {
		return errRegistration
	}
	return nil
}

// launchEval returns the evaluation for a child job that is about to be created. The state machine fills in the
// fields that come from the child.
func (h *Handlers) launchEval(namespace, id, trigger string) *model.Evaluation {
	now := h.cfg.Now().UnixNano()
	return &model.Evaluation{
		ID: proposal.ID("launch", namespace, id, h.cfg.NewID()), TriggeredBy: trigger, Status: model.EvalPending, CreateTime: now, ModifyTime: now,
	}
}

func (h *Handlers) launched(out fsm.Outcome, err error) (*msg.JobLaunchResponse, error) {
	if err != nil {
		return nil, err
	}
	resp := &msg.JobLaunchResponse{WriteMeta: msg.WriteMeta{Index: out.Index}}
	if r, ok := out.Value.(*fsm.Launched); ok {
		resp.JobID = r.JobID
		resp.JobCreateIndex = r.JobCreateIndex
		resp.EvalID = r.EvalID
		resp.EvalCreateIndex = r.EvalCreateIndex
	}
	return resp, nil
}

// checkLaunches refuses to register a child job, or a periodic or parameterized job that could never launch.
func (h *Handlers) checkLaunches(job *model.Job) error {
	if job.ParentID != "" || job.Dispatched || len(job.Payload) > 0 || job.DispatchIdempotencyToken != "" {
		return model.Errorf(model.CodeInvalid, "job %q is a child of %q: children come from dispatches and launches, and cannot be registered",
			job.ID, job.ParentID)
	}
	if job.Periodic == nil {
		return nil
	}
	schedule, err := cron.Of(job.Periodic)
	if err == nil && schedule.Next(h.cfg.Now()).IsZero() { // the schedule never fires, for example because it names a past year
		return model.Errorf(model.CodeInvalid, "job %q is never launched: its cron expression matches no future time", job.ID)
	}
	return err
}
