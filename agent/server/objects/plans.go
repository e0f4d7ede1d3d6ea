package objects

import (
	"context"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/trash"
)

// Front is the Kubernetes API layer, which validates objects and converts them to jobs. Its methods act with the permissions of
// the caller in their context.
type Front interface {
	// Revive prepares the restoring of a deleted Kubernetes object from the trash, and adds the resulting changes of jobs and
	// policies to write. The argument now is the current state, and withValues is that state with the item's variable already
	// restored.
	Revive(ctx context.Context, now, withValues *state.Snapshot, item *trash.Item, write *msg.ObjectsWriteRequest) (notes []string, err error)
	// PlanCustom validates the Custom objects of a request, and adds their rows to it. It may call webhooks.
	PlanCustom(context.Context, *state.Snapshot, *msg.ObjectsWriteRequest) (verbs, warnings []string, err error)
	// CheckQuota refuses a change from one state to another that exceeds a ResourceQuota.
	CheckQuota(before, after *state.Snapshot, quota *kube.Object) error
	// Metric asks a metrics adapter for the autoscaler.
	Metric(ctx context.Context, namespace, query string) (float64, error)
	// LaterJobs takes a stored workload that is waiting for something, such as a missing ConfigMap. It returns the jobs that
	// will be registered once the wait is over.
	LaterJobs(context.Context, *state.Snapshot, kube.Object) ([]msg.JobRegisterRequest, error)
	// Follow updates the jobs that use a ConfigMap or Secret, after the variable that holds its values was overwritten. It is
	// passed the variable's previous version.
	Follow(context.Context, kube.Key, *model.SealedVariable, msg.ObjectsWriter) error
}

// expand translates a request's Set field into a variable write.
func (h *Handlers) expand(ctx context.Context, snap *state.Snapshot, r *msg.ObjectsWriteRequest) error {
	if r.Set != nil {
		list, err := h.listWrite(ctx, snap, r.Set)
		if err != nil {
			return err
		}
		r.Variables = append(r.Variables, *list)
	}
	addSystemNamespaces(snap, r)
	return authorize(rpc.PrincipalOf(ctx), r)
}

// writePlan writes a plan of steppe apply. Its objects meet the webhooks before the turn begins, so a controller may change one of
// them in between.
func (h *Handlers) writePlan(ctx context.Context, sent *msg.ObjectsWriteRequest) (*msg.ObjectsWriteResponse, error) {
	const attempts = 5
	if _, err := h.cfg.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	for i := 1; ; i++ {
		r := new(*sent)
		verbs, warnings, err := h.cfg.Front().PlanCustom(ctx, h.cfg.Store.Snapshot(), r)
		if err != nil {
			return nil, err
		}
		out, err := h.writeInTurn(ctx, r)
		if err != nil {
			return nil, err
		}
		if !out.Stale || len(r.Custom) == 0 || i == attempts {
			out.Custom, out.Warnings = verbs, append(out.Warnings, warnings...)
			return out, nil
		}
	}
}

// listWrite returns the check-and-set write that updates the member list of a set, the group of objects that `steppe apply`
// manages together. The list is stored in a variable.
func (h *Handlers) listWrite(ctx context.Context, snap *state.Snapshot, c *sets.Change) (r *msg.VariableRequest, err error) {
	r = &msg.VariableRequest{WriteOptions: msg.WriteOptions{Namespace: c.Namespace}, Path: sets.Lists + c.Name}
	list := &model.Variable{}
	if sealed := snap.Variable(r.RequestNamespace(), r.Path); sealed != nil {
		if list, err = h.cfg.Secrets.Open(ctx, sealed); err != nil {
			return nil, err
		}
	}
	r.Items, r.CAS = c.Apply(list.Items), &list.ModifyIndex
	return r, nil
}

// rejoin is for restoring a variable or object that `steppe apply` has pruned. It adds the item back to the member list of its
// set, the group of objects that are applied together.
func (h *Handlers) rejoin(ctx context.Context, snap *state.Snapshot, command *fsm.Undelete) error {
	item, change := &command.Item, &sets.Change{}
	change.Namespace, change.Name, _ = strings.Cut(item.Set, "/")
	prefix := item.Namespace + "/"
	if v := item.Variable; v != nil && !strings.HasPrefix(v.Path, sets.Lists) {
		change.Add = []string{prefix + v.Path}
	}
	if o := item.Object; o != nil && o.Converted() {
		change.Add = append(change.Add, prefix+o.Record().Path)
	} else if o != nil {
		change.Add = []string{prefix + kube.Records + o.Key.Kind + "." + o.Key.Group + "/" + o.Key.Name}
	}
	if change.Add == nil || snap.Namespace(change.Namespace) == nil {
		return nil
	}
	list, err := h.listWrite(ctx, snap, change)
	if err != nil {
		return err
	}
	body, err := h.cfg.Secrets.Command(ctx, list)
	if err != nil {
		return err
	}
	step, err := fsm.NewCommand(body)
	if err == nil {
		command.Effects.Steps = append(command.Effects.Steps, fsm.Step{Kind: uint16(step.Kind), Body: step.Body})
	}
	return err
}

// rehearseWhole dry-runs the whole command on a private copy of the state, because deletions that each fit in the trash may not
// fit together. It also checks the jobs that waiting workloads will create later against their author's permissions, since the
// user who later unblocks them may have more.
func (h *Handlers) rehearseWhole(ctx context.Context, snap *state.Snapshot, r *msg.ObjectsWriteRequest, write *fsm.WriteObjects) error {
	waiting := seq.Select(r.Put, func(put msg.ObjectPut) bool { return put.Overwrite && put.Object.Waiting != "" })
	quotas := quotasOf(snap, write)
	if len(waiting)+len(r.Later)+len(quotas) == 0 && len(r.Purge)+len(r.Delete)+len(r.Variables) < 2 {
		return nil
	}
	stage, admission := h.stage(snap)
	if _, err := stage.apply(ctx, write); err != nil {
		return err
	}
	if err := h.checkQuotas(snap, stage, quotas); err != nil {
		return err
	}
	for _, put := range waiting {
		jobs, err := h.cfg.Front().LaterJobs(ctx, stage.machine.Store().Snapshot(), put.Object)
		if err != nil {
			return model.Errorf(model.CodeInvalid, "%s %q: %w", put.Object.Key.Kind, put.Object.Key.Name, err)
		}
		r.Later = append(r.Later, jobs...)
	}
	for _, job := range r.Later {
		job.EnforceIndex = false // a job may be listed twice, and the second index check would fail
		if _, err := admission.RegisterPart(ctx, job); err != nil {
			return err
		}
	}
	return nil
}
