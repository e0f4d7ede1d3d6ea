package whatif

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/query"
	"github.com/steppe-project/steppe/agent/server/schedule/broker"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/usage"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched"
	"github.com/steppe-project/steppe/sched/advice"
	"github.com/steppe-project/steppe/sched/place"
)

// explain tells why instances were placed on their nodes, or could not be placed.
func (h *Handlers) explain(ctx context.Context, r *msg.ExplainRequest) (*msg.ExplainResponse, error) {
	basis, meta, leave, err := h.enter(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer leave()
	resp := &msg.ExplainResponse{QueryMeta: meta}
	switch r.Kind {
	case msg.ExplainJob:
		resp.Explanation, err = h.explainJob(basis, r.RequestNamespace(), r.ID)
	case msg.ExplainAlloc:
		resp.Explanation, err = h.explainAlloc(basis, r.ID)
	case msg.ExplainEval:
		resp.Explanation, err = h.explainEval(basis, r.ID)
	default:
		err = model.Errorf(model.CodeInvalid, "cannot explain objects of kind %q", r.Kind)
	}
	if err != nil {
		return nil, err
	}
	h.explainImages(basis.Snapshot, resp.Explanation)
	e, mayName := resp.Explanation, func(namespace string) bool { return reads(ctx, namespace) }
	e.Notes = slices.Concat(causes(basis.Snapshot, e, h.cfg.Now(), mayName), e.Notes, measured(basis, e))
	e.Notes = append(e.Notes, broker.ExplainTurn(basis.Snapshot, e.Namespace, e.JobID, h.cfg.Now(), mayName)...)
	for _, g := range resp.Explanation.Groups {
		g.Remedies = readable(ctx, g.Remedies)
	}
	return resp, nil
}

// causes says what a job needs that is down, and goes on to the first cause as far as the caller may read.
func causes(snap *state.Snapshot, e *insight.Explanation, now time.Time, mayName func(namespace string) bool) (notes []string) {
	job := snap.Job(e.Namespace, e.JobID)
	if job == nil {
		return nil
	}
	chain := verdict.Causes(snap, job, now, func(job *model.Job) bool { return mayName(job.Namespace) })
	for i, b := range chain {
		note := b.String()
		if i == len(chain)-1 && b.Provider != nil && mayName(b.Provider.Namespace) {
			note += ": " + b.Why + "; see steppe explain " + hint.InNamespace(b.Provider.Namespace, hint.Word(b.Provider.ID))
		}
		notes = append(notes, note)
	}
	return notes
}

// measured names the groups that count as more memory than they reserve.
func measured(basis *fleet.Basis, e *insight.Explanation) (notes []string) {
	job := cmp.Or(basis.Job(e.Namespace, e.JobID), &model.Job{})
	for _, g := range seq.Select(job.TaskGroups, (*model.TaskGroup).HasUnsizedTask) {
		ask := place.NewAsk(job, g)
		if counted := ask.AsMeasured(basis.AllocsByJob(job.Namespace, job.ID)).Memory; counted > ask.Memory {
			notes = append(notes, fmt.Sprintf("group %s has no size of its own, and counts as %d MB, by what it has used", g.Name, counted))
		}
	}
	return notes
}

// enter waits for a free forecast slot, and returns the newest state with its QueryMeta. With stale set, it does not verify
// leadership first. The caller must call the returned function when it is done.
func (h *Handlers) enter(ctx context.Context, stale bool) (basis *fleet.Basis, meta msg.QueryMeta, leave func(), err error) {
	if !stale {
		if _, err := h.cfg.Proposer.ReadIndex(ctx); err != nil {
			return nil, meta, nil, err
		}
	}
	if leave, err = h.cfg.Source.Enter(ctx); err != nil {
		return nil, meta, nil, err
	}
	if basis, err = h.cfg.Source.Basis(ctx); err != nil {
		leave()
		return nil, meta, nil, err
	}
	return basis, h.queryMeta(basis.Index()), leave, nil
}

// env returns the inputs that the scheduler needs, besides the state, to schedule a job now.
func (h *Handlers) env(basis *fleet.Basis, namespace, job string) sched.Env {
	return basis.Env(&model.Evaluation{ID: "explain", Namespace: namespace, JobID: job}, h.cfg.Now())
}

func (h *Handlers) explainJob(basis *fleet.Basis, namespace, id string) (*insight.Explanation, error) {
	e := advice.Explain(basis, namespace, id, h.env(basis, namespace, id))
	if e == nil {
		return nil, model.Errorf(model.CodeNotFound, "job %q not found in namespace %q", id, namespace)
	}
	e.Services = query.Services(basis.Snapshot, namespace, id, "")
	if job := basis.Snapshot.Job(namespace, id); job != nil && h.cfg.Autoscaling != nil {
		e.Notes = append(e.Notes, h.cfg.Autoscaling(job)...)
	}
	if h.cfg.Usage != nil {
		e.Notes = append(e.Notes, usage.Waits(h.cfg.Usage(namespace, id))...)
	}
	return e, nil
}

// explainAlloc explains one allocation and its group. It uses the job version that the allocation
// runs, even if that is old or purged.
func (h *Handlers) explainAlloc(basis *fleet.Basis, id string) (*insight.Explanation, error) {
	a := basis.Alloc(id)
	if a == nil {
		return nil, model.Errorf(model.CodeNotFound, "allocation %q not found", id)
	}
	env := h.env(basis, a.Namespace, a.JobID)
	e := advice.Explain(basis, a.Namespace, a.JobID, env)
	if e == nil {
		e = &insight.Explanation{Index: basis.Index(), Namespace: a.Namespace, JobID: a.JobID, JobVersion: a.JobVersion, Notes: []string{"the job was purged"}}
	}
	e.AllocID = id
	e.Groups = slices.DeleteFunc(e.Groups, func(g *insight.Group) bool { return g.Name != a.TaskGroup })
	if len(e.Groups) == 0 {
		e.Groups = []*insight.Group{{Name: a.TaskGroup}}
	}
	e.Groups[0].Chosen = nil
	if c := advice.ExplainAlloc(basis, a, env); c != nil {
		e.Groups[0].Chosen = []*insight.Choice{c}
	}
	if a.Terminal() {
		e.Notes = append(e.Notes, fmt.Sprintf("the allocation has ended, or is to end (%s, desired: %s): %s",
			a.ClientStatus, a.DesiredStatus, cmp.Or(a.DesiredDescription, a.ClientDescription, "no reason was noted")))
	}
	return e, nil
}

// explainEval explains an evaluation's job, and adds the failures that the evaluation recorded.
func (h *Handlers) explainEval(basis *fleet.Basis, id string) (*insight.Explanation, error) {
	eval := basis.Snapshot.Eval(id)
	if eval == nil {
		return nil, model.Errorf(model.CodeNotFound, "evaluation %q not found", id)
	}
	e := advice.Explain(basis, eval.Namespace, eval.JobID, h.env(basis, eval.Namespace, eval.JobID))
	if e == nil {
		e = &insight.Explanation{Index: basis.Index(), Namespace: eval.Namespace, JobID: eval.JobID, Notes: []string{"the job was purged"}}
	}
	e.EvalID = id
	note := fmt.Sprintf("this evaluation (%s) is %s", eval.TriggeredBy, eval.Status)
	if eval.StatusDescription != "" {
		note += ": " + eval.StatusDescription
	}
	e.Notes = append([]string{note}, e.Notes...)
	for _, g := range e.Groups {
		g.Then = eval.FailedTGAllocs[g.Name]
	}
	return e, nil
}

// advise replaces the plan's suggestions for making unplaced instances fit with ones that were tested on this private copy of
// the state. The tested suggestions make room for all missing instances, not just one.
func (w *World) advise(ctx context.Context, job *model.Job, plan *model.Plan) error {
	if len(plan.Eval.FailedTGAllocs) == 0 {
		return nil
	}
	basis, err := w.Basis(ctx)
	if err != nil {
		return err
	}
	eval := &model.Evaluation{ID: "explain", Namespace: job.Namespace, JobID: job.ID}
	for group, list := range advice.Remedies(basis, job, plan, basis.Env(eval, w.now)) {
		texts := seq.Map(readable(ctx, list), func(r *insight.Remedy) string { return r.Text })
		if len(texts) > 0 {
			plan.Eval.FailedTGAllocs[group].Remedies = texts
		}
	}
	return nil
}

// addStuck adds the placements that a failed deployment blocks. The scheduler plans nothing for them,
// which would look like success.
func (w *World) addStuck(ctx context.Context, job *model.Job, resp *msg.JobPlanResponse) error {
	basis, err := w.Basis(ctx)
	if err != nil {
		return err
	}
	eval := &model.Evaluation{ID: "explain", Namespace: job.Namespace, JobID: job.ID}
	held := advice.Stuck(basis, job, basis.Env(eval, w.now))
	if len(held) > 0 {
		maps.Copy(held, resp.FailedTGAllocs) // an actual placement failure is more informative
		resp.FailedTGAllocs = held
	}
	return nil
}
