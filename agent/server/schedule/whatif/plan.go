package whatif

import (
	"cmp"
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/mask"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/cron"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// jobPlan reports what registering a job would do, by registering and scheduling it in a private copy of the state.
func (h *Handlers) jobPlan(ctx context.Context, r *msg.JobPlanRequest) (*msg.JobPlanResponse, error) {
	if r.Job == nil {
		return nil, model.Errorf(model.CodeInvalid, "missing job to plan")
	}
	w, err := h.world(ctx, false)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	before := w.Store.Snapshot()
	out, err := submit(ctx, h.cfg.Admit(w), r)
	if err != nil {
		return nil, err
	}
	job := registeredJob(w.Store.Snapshot(), r.Job)
	if err := h.checkSignatures(ctx, job); err != nil {
		return nil, err
	}
	now := before.Job(job.Namespace, job.ID)
	resp := &msg.JobPlanResponse{WriteMeta: msg.WriteMeta{Index: before.Index()}, Warnings: out.Warnings, Notes: out.Notes}
	if now != nil {
		resp.JobModifyIndex = now.JobModifyIndex
	}
	resp.NextPeriodicLaunch = cron.NextLaunch(job, h.cfg.Now())
	if r.Diff {
		shown := job
		if r.Revert != nil { // that version may have a value that has become a secret since
			shown, _ = mask.Changed(before, rpc.PrincipalOf(ctx), job.Namespace, job)
		}
		resp.Diff = jobdiff.Of(now, shown, true)
	}
	if out.EvalID == "" {
		return resp, nil // a periodic or parameterized job has no allocations of its own
	}
	plan, err := w.Decide(ctx, out.EvalID)
	if err != nil {
		return nil, err
	}
	if err := w.advise(ctx, job, plan); err != nil {
		return nil, err
	}
	h.describePlan(resp, w.Store.Snapshot(), plan)
	resp.Replaced = replacedAllocs(before, job, plan)
	warnOfCanaries(before, job, resp)
	return resp, w.addStuck(ctx, job, resp)
}

// registeredJob returns the canonical job that admission stored.
func registeredJob(snap *state.Snapshot, asked *model.Job) *model.Job {
	namespace := cmp.Or(asked.Namespace, model.DefaultNamespace)
	id := cmp.Or(asked.ID, asked.Name)
	return snap.Job(namespace, id)
}

// describePlan copies a plan into the response. It omits the ids of new allocations, which a real run would
// not repeat.
func (h *Handlers) describePlan(resp *msg.JobPlanResponse, snap *state.Snapshot, plan *model.Plan) {
	resp.Annotations, resp.FailedTGAllocs = plan.Annotations, plan.Eval.FailedTGAllocs
	resp.CreatedEvals = append([]*model.Evaluation{plan.Eval}, plan.NewEvals...)
	if resp.Diff != nil && plan.Annotations != nil {
		resp.Diff.Annotate(plan.Annotations.DesiredTGUpdates)
	}
	for _, g := range plan.Groups {
		for _, p := range g.Placements {
			resp.Placements = append(resp.Placements, &msg.PlannedPlacement{
				TaskGroup: g.TaskGroup, Name: model.AllocName(plan.JobID, g.TaskGroup, p.Index), NodeID: p.NodeID,
				NodeName: nodeName(snap, p.NodeID), PreviousAllocation: p.PreviousAllocation,
			})
		}
	}
	for _, s := range plan.Stops {
		a := snap.Alloc(s.ID)
		if a == nil || s.KeepDesired {
			continue
		}
		resp.Stops = append(resp.Stops, &msg.PlannedStop{
			ID: a.ID, TaskGroup: a.TaskGroup, Name: a.Name, NodeID: a.NodeID, NodeName: nodeName(snap, a.NodeID), Description: s.Description,
		})
	}
}

// replacedAllocs lists all instances that a rolling update will replace. The scheduler's plan covers only the update's first
// step, and counts the instances of later steps as ignored.
func replacedAllocs(snap *state.Snapshot, job *model.Job, plan *model.Plan) []*msg.PlannedStop {
	decided := map[string]bool{} // allocations that the plan handles; true if it replaces them
	rolls := map[string]bool{}   // groups in which the plan replaces an allocation
	for _, s := range plan.Stops {
		decided[s.ID] = reconcile.IsUpdate(s.Description)
		if a := snap.Alloc(s.ID); a != nil && decided[s.ID] {
			rolls[a.TaskGroup] = true
		}
	}
	for _, g := range plan.Groups {
		for _, u := range g.InPlace {
			decided[u.ID] = false
		}
	}
	var out []*msg.PlannedStop
	for a := range snap.AllocsByJob(job.Namespace, job.ID) {
		goes, known := decided[a.ID]
		if g := reconcile.Find(job, a.TaskGroup); !known && g != nil && !a.Terminal() && a.JobVersion != job.Version {
			spared := g.Stateful != nil && (a.Index() < g.Stateful.FirstUpdated() || a.Index() >= g.Count)
			goes = !spared && (rolls[g.Name] || reconcile.Changed(a.Job, job, g.Name))
		}
		if goes {
			out = append(out, &msg.PlannedStop{
				ID: a.ID, TaskGroup: a.TaskGroup, Name: a.Name, NodeID: a.NodeID, NodeName: nodeName(snap, a.NodeID), Description: reconcile.DescUpdating,
			})
		}
	}
	slices.SortFunc(out, func(a, b *msg.PlannedStop) int {
		return cmp.Or(cmp.Compare(a.TaskGroup, b.TaskGroup), model.AllocIndex(a.Name)-model.AllocIndex(b.Name), cmp.Compare(a.NodeName, b.NodeName))
	})
	return out
}

func nodeName(snap *state.Snapshot, id string) string {
	if n := snap.Node(id); n != nil {
		return n.Name
	}
	return ""
}

// submit makes the change that a request wants planned.
func submit(ctx context.Context, admit rpc.Caller, r *msg.JobPlanRequest) (*msg.JobRegisterResponse, error) {
	options := msg.WriteOptions{Namespace: r.Job.Namespace}
	if r.Revert != nil {
		revert := *r.Revert
		revert.WriteOptions, revert.JobID = options, r.Job.ID
		return msg.JobRevert.Call(ctx, admit, &revert)
	}
	return msg.JobRegister.Call(ctx, admit, &msg.JobRegisterRequest{
		WriteOptions: options, Job: r.Job, PreserveCounts: r.PreserveCounts, PreserveResources: r.PreserveResources,
		KeepScaled: r.KeepScaled, KeepSettings: r.KeepSettings,
	})
}
