package objects

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
)

// AddOperations adds the deletion of apps to a driver. The jobs go in the log entry that begins it, and the data once they have stopped.
func (h *Handlers) AddOperations(driver *operations.Driver) {
	h.driver = driver
	driver.Add(operations.Kind{Name: apps.OperationDelete, Needs: msg.AppDelete.Needs, NoGoal: "it starts nothing", Steps: []operations.Step{
		{Name: "data", Run: operations.Decoded(h.trashAppData), Final: true},
	}})
}

func (h *Handlers) deleteApp(ctx context.Context, r *msg.AppDeleteRequest) (*apps.RemovalPlan, error) {
	snap, end, err := h.begin(ctx, r.RequestNamespace())
	if err != nil {
		return nil, err
	}
	defer end()
	if first := operations.StartedBy(snap, r.RequestID); first != nil && first.Namespace == r.RequestNamespace() {
		return &apps.RemovalPlan{Operation: first}, nil
	}
	p, err := planRemoval(snap, rpc.PrincipalOf(ctx), r)
	if err != nil {
		return nil, err
	}
	if len(r.Removal.Expect) > 0 && !slices.Equal(r.Removal.Expect, p.Expect) {
		return nil, model.Errorf(model.CodeConflict, "%q has changed since the plan was shown, so nothing was deleted: try again", p.app)
	}
	if err := p.checkData(ctx); err != nil {
		return nil, err
	}
	command, err := h.rehearseRemoval(ctx, p)
	if err != nil {
		return nil, err
	}
	p.Operation, err = h.driver.Start(ctx, operations.Request{
		Kind: apps.OperationDelete, Namespace: p.namespace, Subject: p.app, RequestID: r.RequestID, DryRun: r.Removal.DryRun, Data: p.data,
		Holds: slices.Concat([]string{apps.Hold(p.app)}, seq.Map(p.data.Databases, operation.HoldJob), seq.Map(p.data.VolumeIDs, operation.HoldVolume)),
		With:  operations.With(command),
	})
	return &p.RemovalPlan, err
}

// rehearseRemoval returns the command that moves an app to the trash, without its data.
func (h *Handlers) rehearseRemoval(ctx context.Context, p *removal) (*fsm.DeleteApp, error) {
	stage, admission := h.stage(p.snap)
	write := &msg.ObjectsWriteRequest{Purge: p.purges()}
	if _, err := admission.WriteParts(ctx, write); err != nil {
		return nil, err
	}
	for _, path := range p.variables {
		if _, err := stage.apply(ctx, &fsm.DeleteVariable{Namespace: p.namespace, Path: path}); err != nil {
			return nil, err
		}
	}
	if err := checkEffects(rpc.PrincipalOf(ctx), write, p.snap, stage.machine.Store().Snapshot()); err != nil {
		return nil, err
	}
	return &fsm.DeleteApp{Namespace: p.namespace, Name: p.app, Steps: stage.steps, Volumes: p.data.VolumeIDs}, nil
}

// RemoveKeepingData moves an app to the trash, and leaves its databases and volumes. That takes one step, and so no operation.
func (h *Handlers) RemoveKeepingData(ctx context.Context, namespace, app string) error {
	r := &msg.AppDeleteRequest{WriteOptions: msg.WriteOptions{Namespace: namespace}, Name: app, Removal: apps.Removal{KeepData: true}}
	if err := msg.AppDelete.Needs.Check(rpc.PrincipalOf(ctx), namespace); err != nil {
		return err
	}
	p, err := planRemoval(h.cfg.Store.Snapshot(), rpc.PrincipalOf(ctx), r)
	if err != nil {
		return err
	}
	command, err := h.rehearseRemoval(ctx, p)
	if err == nil {
		_, err = proposal.Writer{Store: h.cfg.Store, Proposer: h.cfg.Host}.Propose(ctx, "", command)
	}
	return err
}

// checkData refuses what trashAppData could not do, or would do with more rights than its author has.
func (p *removal) checkData(ctx context.Context) error {
	for _, id := range p.data.VolumeIDs {
		if err := msg.VolumeDelete.Needs.Check(rpc.PrincipalOf(ctx), p.namespace); err != nil {
			return model.Errorf(model.CodeOf(err), "%w. To leave the app's databases and volumes, give -keep-data", err)
		}
		if err := p.snap.BackupConfig().CheckOwnsVolumes(); err != nil {
			return err
		}
		if p.snap.VolumeCopies(id).Move.Active() {
			return model.Errorf(model.CodeConflict, "volume %q is being moved: wait, or run steppe volume move -cancel %[1]s", p.snap.Volume(id).Name)
		}
	}
	for _, name := range p.data.Databases {
		if err := secrets.Authorize(ctx, p.namespace, passwordOf(name), acl.Destroy); err != nil {
			return err
		}
	}
	return nil
}

func (h *Handlers) trashAppData(ctx context.Context, run *operations.Run, data *appData) error {
	for _, id := range data.VolumeIDs {
		if err := h.trashAppVolume(ctx, run, id); err != nil {
			return err
		}
	}
	snap, writer := run.Snapshot(), proposal.Writer{Store: h.cfg.Store, Proposer: h.cfg.Host}
	for _, name := range data.Databases {
		if snap.Job(run.Namespace, name) != nil || len(snap.VolumesNamed(run.Namespace, name+apps.DataSuffix)) > 0 {
			continue // the password stays with the data
		}
		if _, err := writer.Propose(ctx, "", &fsm.DeleteVariable{Namespace: run.Namespace, Path: passwordOf(name)}); err != nil {
			return err
		}
	}
	return run.Say(ctx, "%s is in the trash. To bring all of it back: steppe undo %s", run.Subject, hint.InNamespace(run.Namespace, "app "+run.Subject))
}

func (h *Handlers) trashAppVolume(ctx context.Context, run *operations.Run, id string) error {
	snap := run.Snapshot()
	v := snap.Volume(id)
	if v == nil {
		return nil
	}
	if user := seq.Find(snap.JobsMounting(run.Namespace, v.Name), func(job *model.Job) bool { return len(requestsFor(v.Name, job)) > 0 }); user != nil {
		return run.Say(ctx, "Warning: volume %s stays, because %s has begun to use it.", v.Name, user.ID)
	}
	for a := range snap.Claimants(v) {
		if n := snap.Node(a.NodeID); n != nil && n.Status == model.NodeStatusReady { // a node that is down may never report
			return operations.Wait("waiting for %s to stop on node %s", a.Name, a.NodeName)
		}
	}
	request := &msg.VolumeDeleteRequest{WriteOptions: msg.WriteOptions{Namespace: run.Namespace}, ID: id, Force: true, Trash: true}
	if _, err := admit.New(h.cfg.Admission).VolumeDelete(ctx, request); err != nil {
		return model.Errorf(model.CodeOf(err), "the app is in the trash, but not all of its data: %w", err)
	}
	return nil
}
