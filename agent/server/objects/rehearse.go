package objects

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/agent/server/effects"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kube"
)

// rehearsal is an admit.Proposer for dry runs. It applies commands to a fork of the state, and records them.
type rehearsal struct {
	machine *fsm.FSM
	now     time.Time
	steps   []fsm.Step
}

// ReadIndex implements admit.Proposer.
func (r *rehearsal) ReadIndex(context.Context) (uint64, error) {
	return r.machine.Store().Snapshot().Index(), nil
}

// Propose implements admit.Proposer.
func (r *rehearsal) Propose(_ context.Context, cmds ...fsm.Command) ([]fsm.Outcome, error) {
	for _, c := range cmds {
		r.steps = append(r.steps, fsm.Step{Kind: uint16(c.Kind), Body: c.Body})
	}
	return r.machine.Apply(fsm.Entry{Index: r.machine.Store().Snapshot().Index() + 1, Term: 1, Time: r.now.UnixNano(), Commands: cmds}), nil
}

// apply proposes one command, and returns its result.
func (r *rehearsal) apply(ctx context.Context, body fsm.Body) (any, error) {
	cmd, err := fsm.NewCommand(body)
	if err != nil {
		return nil, err
	}
	outcomes, _ := r.Propose(ctx, cmd) // it never fails
	return outcomes[0].Value, outcomes[0].Err
}

// stage returns a fork of the state, and admission handlers that write to that fork.
func (h *Handlers) stage(snap *state.Snapshot) (*rehearsal, *admit.Handlers) {
	stage := &rehearsal{machine: fsm.NewAt(h.cfg.Store.Fork(snap), h.cfg.Store.MaxLevel()), now: h.cfg.Now()}
	cfg := h.cfg.Admission
	cfg.Store, cfg.Proposer, cfg.Rehearsal = stage.machine.Store(), stage, true
	return stage, admit.New(cfg)
}

// rehearse dry-runs a request. It returns the command to propose, and the part of the response that is known before the commit.
func (h *Handlers) rehearse(ctx context.Context, snap *state.Snapshot, r *msg.ObjectsWriteRequest) (*fsm.WriteObjects, *msg.ObjectsWriteResponse, error) {
	write := &fsm.WriteObjects{Bases: r.Bases, Delete: r.Delete, Pods: r.Pods}
	if r.Set != nil {
		write.Set = r.Set.Namespace + "/" + r.Set.Name
	}
	now := h.cfg.Now().UnixNano()
	for i := range r.Put {
		row, err := h.row(ctx, snap, &r.Put[i])
		if err != nil {
			return nil, nil, err
		}
		if row != nil {
			// Distinct creation times preserve the order of the objects in one log entry. That order decides which object gets
			// a port that several ask for.
			row.CreateTime = cmp.Or(row.CreateTime, now+int64(i))
			write.Put = append(write.Put, *row)
		}
	}
	// Encrypt before forking the state: encryption may first create the cluster's key, which the fork must contain.
	variables, err := h.variableCommands(ctx, r.Variables)
	if err != nil {
		return nil, nil, err
	}
	snap = h.cfg.Store.Snapshot()
	stale := &msg.ObjectsWriteResponse{WriteMeta: msg.WriteMeta{Index: snap.Index()}, Stale: true}
	outdated := func(j msg.JobRegisterRequest) bool { return jobChanged(snap, &j, r.Purge) }
	if write.Stale(snap) || appChanged(snap, r.App) || slices.ContainsFunc(r.Jobs, outdated) {
		return nil, stale, nil
	}
	for _, n := range r.Namespaces {
		if have := snap.Namespace(n.Name); have != nil && n.ModifyIndex != 0 && have.ModifyIndex != n.ModifyIndex {
			return nil, stale, nil
		}
	}
	stage, admission := h.stage(snap)
	warnings, err := admission.WriteNamespaces(ctx, r)
	if err != nil {
		return nil, nil, err
	}
	for _, body := range variables {
		value, err := stage.apply(ctx, body)
		if err != nil {
			return nil, nil, err
		}
		if v := value.(*fsm.VariableResult); v.Locking != "" {
			return nil, nil, model.Errorf(model.CodeConflict, "the variable %q is locked", v.Variable.Path)
		} else if v.Conflict {
			return nil, stale, nil
		}
	}
	out, err := admission.WriteParts(ctx, r) // after the variables, so that jobs get no warning about missing ones
	if err != nil {
		return nil, nil, err
	}
	if r.App != nil {
		if _, err := stage.apply(ctx, &fsm.PutApp{App: *r.App}); err != nil {
			return nil, nil, err
		}
	}
	write.Steps = stage.steps
	out.Index, out.Warnings = snap.Index(), slices.Concat(warnings, out.Warnings, retentionWarnings(write.Put))
	return write, out, h.checkRehearsed(ctx, r, snap, stage.machine.Store().Snapshot(), write, out)
}

// checkRehearsed checks a write whose parts have passed, and have led from one state to another.
func (h *Handlers) checkRehearsed(ctx context.Context, r *msg.ObjectsWriteRequest, before, after *state.Snapshot,
	write *fsm.WriteObjects, out *msg.ObjectsWriteResponse) error {
	if err := h.judge(ctx, r, before, after, write.Put); err != nil {
		return err
	}
	if err := h.rehearseWhole(ctx, before, r, write); err != nil {
		return err
	}
	return h.rehearseBindings(ctx, before, write, out)
}

// judge checks the state after a whole write. What an agent's release may do depends on what that keeps, so it is judged later.
func (h *Handlers) judge(ctx context.Context, r *msg.ObjectsWriteRequest, before, after *state.Snapshot, rows []kube.Object) error {
	if err := checkNamespaces(after, rows); err != nil {
		return err
	}
	if r.Release == nil && rpc.PrincipalOf(ctx).UndoableOnly() {
		if what := (&effects.Write{Before: before, After: after, Items: h.items(ctx)}).Lasting(); what != "" {
			return rpc.Irreversible(what)
		}
	}
	return checkEffects(rpc.PrincipalOf(ctx), r, before, after)
}

// checkEffects applies those rules of package effects that hold for every token.
func checkEffects(who *acl.Principal, r *msg.ObjectsWriteRequest, before, after *state.Snapshot) error {
	var namespaces []string
	var unforced, purged []model.NamespacedID
	for _, part := range r.Jobs {
		if part.Job == nil {
			continue
		}
		id := model.NamespacedID{Namespace: cmp.Or(part.Job.Namespace, model.DefaultNamespace), ID: cmp.Or(part.Job.ID, part.Job.Name)}
		seq.AddOnce(&namespaces, id.Namespace)
		// Unless files are applied, the leader drops a mount only for a request that names it, or a release without it.
		isAskedFor := part.Settled && !r.Plan
		if !part.Force && !isAskedFor {
			unforced = append(unforced, id)
		}
	}
	for i := range r.Purge {
		purged = append(purged, model.NamespacedID{Namespace: r.Purge[i].RequestNamespace(), ID: r.Purge[i].JobID})
		seq.AddOnce(&namespaces, r.Purge[i].RequestNamespace())
	}
	mayRead := func(namespace string) bool { return who.May(acl.Namespace, namespace, acl.ListJobs) }
	unpruned := seq.Select(r.Unpruned, func(id model.NamespacedID) bool { return who.May(acl.Namespace, id.Namespace, acl.ReadJob) })
	return cmp.Or(effects.CheckSet(before, r.Guess, purged, mayRead), effects.CheckDatabases(before, after, purged...),
		effects.CheckVolumes(before, after, unforced, slices.Concat(purged, unpruned)), effects.CheckRoutes(before, after, namespaces...),
		effects.CheckSharing(before, after))
}

// items returns the Items of an effects.Write.
func (h *Handlers) items(ctx context.Context) func(*model.SealedVariable) map[string]string {
	return func(sealed *model.SealedVariable) map[string]string {
		if v, err := h.cfg.Secrets.Open(ctx, sealed); err == nil {
			return v.Items
		}
		return nil
	}
}

func (h *Handlers) variableCommands(ctx context.Context, list []msg.VariableRequest) (commands []fsm.Body, err error) {
	for i := range list {
		cmd, err := h.cfg.Secrets.Command(ctx, &list[i])
		if err != nil {
			return nil, err
		}
		commands = append(commands, cmd)
	}
	return commands, nil
}

// appChanged reports whether the stored record differs from the one that next, which may be nil, was made from.
func appChanged(snap *state.Snapshot, next *apps.Definition) bool {
	return next != nil && cmp.Or(snap.App(next.Namespace, next.Name), &apps.Definition{}).ModifyIndex != next.ModifyIndex
}

// jobChanged reports whether the stored job differs from the version that a registration expects to replace.
func jobChanged(snap *state.Snapshot, r *msg.JobRegisterRequest, purged []msg.JobDeregisterRequest) bool {
	if r.Job == nil || !r.EnforceIndex {
		return false
	}
	isPurged := func(p msg.JobDeregisterRequest) bool {
		return p.RequestNamespace() == r.Job.Namespace && p.JobID == r.Job.ID
	}
	return !slices.ContainsFunc(purged, isPurged) && snap.Job(r.Job.Namespace, r.Job.ID).CheckModifyIndex(r.JobModifyIndex) != nil
}

func checkNamespaces(snap *state.Snapshot, rows []kube.Object) error {
	for i := range rows {
		if name := rows[i].Key.Namespace; name != "" && snap.Namespace(name) == nil {
			return model.Errorf(model.CodeNotFound, "namespace %q not found", name)
		}
	}
	return nil
}
