package objects

import (
	"cmp"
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

// Front is the Kubernetes API, which knows the kinds of objects and converts them. Its methods have the rights of their
// context's caller.
type Front interface {
	// Revive prepares the Kubernetes object of an item for its return to the state now, and adds to write what that
	// entails for jobs and policies. withValues is now with the item's variable.
	Revive(ctx context.Context, now, withValues *state.Snapshot, item *trash.Item, write *msg.ObjectsWriteRequest) (notes []string, err error)
	// PlanCustom validates the Custom objects of a request, and adds their rows to it.
	PlanCustom(context.Context, *state.Snapshot, *msg.ObjectsWriteRequest) (verbs, warnings []string, err error)
	// LaterJobs returns the jobs that the end of a stored workload's wait would register.
	LaterJobs(context.Context, *state.Snapshot, kube.Object) ([]msg.JobRegisterRequest, error)
	// Follow updates the jobs of a ConfigMap or Secret whose variable has replaced the given one.
	Follow(context.Context, kube.Key, *model.SealedVariable, msg.ObjectsWriter) error
}

// expand adds the rows and the variable that a request's Custom and Set stand for.
func (h *Handlers) expand(ctx context.Context, snap *state.Snapshot, r *msg.ObjectsWriteRequest) (verbs, warnings []string, err error) {
	if r.Set != nil {
		list, err := h.listWrite(ctx, snap, r.Set)
		if err != nil {
			return nil, nil, err
		}
		r.Variables = append(r.Variables, *list)
	}
	if len(r.Custom) > 0 {
		verbs, warnings, err = h.cfg.Front().PlanCustom(ctx, snap, r)
	}
	return verbs, warnings, cmp.Or(err, authorize(rpc.PrincipalOf(ctx), r))
}

// listWrite returns the check-and-set that changes the list of a set.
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

// rejoin makes the undo of a pruned variable or object put it back on the list of its set.
func (h *Handlers) rejoin(ctx context.Context, snap *state.Snapshot, command *fsm.Undelete) error {
	item, change := &command.Item, &sets.Change{}
	change.Namespace, change.Name, _ = strings.Cut(item.Set, "/")
	prefix := cmp.Or(item.Namespace, change.Namespace) + "/"
	if v := item.Variable; v != nil && !strings.HasPrefix(v.Path, sets.Lists) {
		change.Add = []string{prefix + v.Path}
	}
	if o := item.Object; o != nil && o.Key.Converted() {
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

// rehearseWhole applies a command to a fork, because deletions that fit the trash one by one may not fit together. It then
// admits the jobs of waiting workloads with their author's rights, since whoever ends the wait may have more.
func (h *Handlers) rehearseWhole(ctx context.Context, snap *state.Snapshot, r *msg.ObjectsWriteRequest, write *fsm.WriteObjects) error {
	waiting := seq.Select(r.Put, func(put msg.ObjectPut) bool { return put.Overwrite && put.Object.Waiting != "" })
	if len(waiting)+len(r.Later) == 0 && len(r.Purge)+len(r.Delete)+len(r.Variables) < 2 {
		return nil
	}
	stage, admission := h.stage(snap)
	if _, err := stage.apply(ctx, write); err != nil {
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
		job.EnforceIndex = false // a job may be listed twice
		if _, err := admission.RegisterPart(ctx, job); err != nil {
			return err
		}
	}
	return nil
}
