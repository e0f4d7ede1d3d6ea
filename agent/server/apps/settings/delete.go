package settings

import (
	"context"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/verdict"
)

const kindDelete = "db delete"

// deletionKind deletes the volume only after the job, because it is in use until the server has stopped.
func (h *Handlers) deletionKind() operations.Kind {
	return operations.Kind{Name: kindDelete, Needs: msg.DatabaseDelete.Needs, NoGoal: "it starts nothing", Steps: []operations.Step{
		{Name: "detach", Run: operations.Decoded(h.detachApps)},
		{Name: "job", Run: h.trashJob, Final: true},
		{Name: "data", Run: h.trashData},
	}}
}

// deletion is the data of the operation.
type deletion struct {
	// Users are the apps that were attached at its start.
	Users []string
	Force bool
}

func errNoDatabase(name string) error {
	return model.Errorf(model.CodeNotFound, "no database is named %.100q: see steppe db list", name)
}

func (h *Handlers) deleteDatabase(ctx context.Context, r *msg.DatabaseDeleteRequest) (*msg.OperationResponse, error) {
	options := msg.WriteOptions{Namespace: r.RequestNamespace()}
	start := operations.Request{Kind: kindDelete, Namespace: options.Namespace, Subject: r.Name, RequestID: r.RequestID}
	if err := msg.VolumeDelete.Needs.Check(rpc.PrincipalOf(ctx), options.Namespace); err != nil {
		return nil, err
	}
	// The steps have all rights, so their writes are rehearsed with those of the author.
	var users []string
	_, err := h.commit(ctx, options, "", func(d *draft) error {
		job := d.snap.Job(d.namespace, r.Name)
		if job == nil || !verdict.IsDatabase(job) {
			return errNoDatabase(r.Name)
		}
		d.write.DryRun, users = true, d.snap.UsersAndWaiting(d.namespace, r.Name)
		start.Holds = []string{operation.HoldJob(r.Name)}
		for _, v := range d.snap.VolumesNamed(d.namespace, volumeName(r.Name)) {
			start.Holds = append(start.Holds, operation.HoldVolume(v.ID))
		}
		d.purge(r.Name)
		return d.deletePassword(ctx, r.Name)
	})
	// The rehearsal finds the apps still attached, which it judges only after the rights.
	endsWithDetaching := r.DetachApps && len(users) > 0 && model.CodeOf(err) == model.CodeConflict
	if err != nil && !endsWithDetaching {
		return nil, err
	}
	for _, app := range users {
		if err := h.detachApp(ctx, options, r.Name, app, r.Force, true); err != nil {
			return nil, err
		}
	}
	start.Data = deletion{Users: users, Force: r.Force}
	op, err := h.driver.Start(ctx, start)
	return &msg.OperationResponse{Operation: op}, err
}

func (d *draft) purge(job string) {
	d.write.Purge = append(d.write.Purge, msg.JobDeregisterRequest{WriteOptions: msg.WriteOptions{Namespace: d.namespace}, JobID: job, Purge: true})
}

func (d *draft) deletePassword(ctx context.Context, name string) error {
	v, err := d.variable(ctx, passwordPath(name))
	if err == nil && len(v.Items) > 0 {
		d.store(v, nil)
	}
	return err
}

// detachApp begins a release of an app without a database's URL. The database admits it until then, since the release may fail.
func (h *Handlers) detachApp(ctx context.Context, o msg.WriteOptions, database, app string, force, dryRun bool) error {
	_, err := h.commit(ctx, o, app, func(d *draft) error {
		d.write.DryRun = dryRun
		_, err := d.connect(ctx, &apps.NewDatabase{Name: database, Attachment: apps.Attachment{For: app, Detach: true, Force: force}})
		return err
	})
	if err != nil {
		return model.Errorf(model.CodeOf(err), "%s is not deleted, because %s cannot be detached: %w", database, app, err)
	}
	return nil
}

func (h *Handlers) detachApps(ctx context.Context, run *operations.Run, plan *deletion) error {
	for _, app := range plan.Users {
		snap := run.Snapshot()
		own := seq.Select(snap.Releases(run.Namespace, app), func(r *apps.Record) bool { return r.CreateTime >= run.CreateTime })
		switch attached := slices.Contains(snap.UsersAndWaiting(run.Namespace, run.Subject), app); {
		case slices.ContainsFunc(own, func(r *apps.Record) bool { return r.Status.Active() }):
			return operations.Wait("waiting for the release of %s without the URL", app)
		case attached && len(own) > 0:
			return fmt.Errorf("%s is not deleted, because the release of %s without its URL has failed: see steppe releases %s",
				run.Subject, app, hint.InNamespace(run.Namespace, app))
		case attached:
			if err := h.detachApp(ctx, msg.WriteOptions{Namespace: run.Namespace}, run.Subject, app, plan.Force, false); err != nil {
				return err
			}
			return operations.Wait("waiting for the release of %s without the URL", app)
		}
		if err := run.Say(ctx, "%s is detached.", app); err != nil {
			return err
		}
	}
	return nil
}

func (h *Handlers) trashJob(ctx context.Context, run *operations.Run) error {
	return h.edit(ctx, run, func(d *draft) error {
		if job := d.snap.Job(d.namespace, run.Subject); job != nil && job.CreateIndex < run.CreateIndex {
			d.purge(job.ID)
		}
		return nil
	})
}

func (h *Handlers) trashData(ctx context.Context, run *operations.Run) error {
	snap := run.Snapshot()
	if snap.Job(run.Namespace, run.Subject) != nil {
		return fmt.Errorf("a job named %s is there again, so the volume and the password stay", run.Subject)
	}
	for _, v := range snap.VolumesNamed(run.Namespace, volumeName(run.Subject)) {
		request := &msg.VolumeDeleteRequest{WriteOptions: msg.WriteOptions{Namespace: run.Namespace}, ID: v.ID, Force: true, Trash: true}
		for a := range snap.Claimants(v) {
			if a.JobID == run.Subject {
				return operations.Wait("waiting for %s to stop", a.Name)
			}
		}
		if _, err := msg.VolumeDelete.Call(ctx, h.Caller, request); err != nil {
			return model.Errorf(model.CodeOf(err), "the job is in the trash, but the volume and the password stay: %w", err)
		}
	}
	if err := h.edit(ctx, run, func(d *draft) error { return d.deletePassword(ctx, run.Subject) }); err != nil {
		return err
	}
	return run.Say(ctx, "%s is in the trash, with its data and its password. To bring it back: steppe undo %s",
		run.Subject, hint.InNamespace(run.Namespace, "job "+run.Subject))
}
