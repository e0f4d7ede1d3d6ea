package settings

import (
	"context"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// metaClone is the meta key of the operation that has made a database.
const metaClone = "steppe.database.restored"

// Clone describes a database that is like another of its namespace, and whose volume is restored from that one's backup.
type Clone struct {
	Name string
	// Mark tells it from a job of the same name that somebody else has made.
	Mark string
	// Sealed takes its network away, so that its subscriptions and scheduled jobs reach nothing.
	Sealed bool
	// Small gives it at most the default memory.
	Small bool
}

// IsClone reports whether a job, which may be nil, was made for a Clone with a mark.
func IsClone(job *model.Job, mark string) bool { return job != nil && job.Meta[metaClone] == mark }

// CheckClone rehearses Clone with the caller's rights, before the volume exists.
func (h *Handlers) CheckClone(ctx context.Context, like *model.Job, c Clone) error {
	_, err := h.commit(ctx, msg.WriteOptions{Namespace: like.Namespace}, "", func(d *draft) error {
		d.write.DryRun = true
		return d.clone(ctx, like, c)
	})
	return err
}

// IsSealed reports whether the job of a Clone has no network.
func IsSealed(job *model.Job) bool { return len(serverOf(job).Task.Services) == 0 }

// Clone is a step of an operation. It writes the job and the passwords of a Clone, unless that is done. It also unseals one.
func (h *Handlers) Clone(ctx context.Context, run *operations.Run, like *model.Job, c Clone) error {
	return h.edit(ctx, run, func(d *draft) error {
		switch job := d.snap.Job(d.namespace, c.Name); {
		case !IsClone(job, c.Mark):
			return d.clone(ctx, like, c)
		case IsSealed(job) && !c.Sealed:
			d.register(d.cloneJob(like, c))
		}
		return nil
	})
}

func (d *draft) clone(ctx context.Context, like *model.Job, c Clone) error {
	if !plainName().MatchString(c.Name) {
		return errDatabaseName(c.Name)
	}
	if err := d.checkName(c.Name); err != nil {
		return err
	}
	v, err := d.variable(ctx, passwordPath(c.Name))
	if err != nil {
		return err
	}
	if len(v.Items) > 0 {
		return conflict("the variable %s exists: choose another -name, or run steppe var purge %s", v.Path, hint.InNamespace(d.namespace, v.Path))
	}
	job := d.cloneJob(like, c)
	d.register(job)
	items, err := completeItems(job, nil)
	d.store(v, items)
	return err
}

func (d *draft) cloneJob(like *model.Job, c Clone) *model.Job {
	e, original := engines[like.Meta[apps.MetaDatabase]], serverOf(like.Copy())
	want := apps.NewDatabase{
		Engine: like.Meta[apps.MetaDatabase], Version: like.Meta[apps.MetaVersion], Name: c.Name,
		Image: original.Image(), MemoryMB: original.Task.Resources.MemoryMB,
	}
	if c.Small {
		want.MemoryMB = min(want.MemoryMB, e.memoryMB)
	}
	for _, volume := range d.snap.VolumesNamed(d.namespace, volumeName(like.ID)) {
		want.SizeMB = volume.SizeMB
	}
	job := e.job(d.namespace, &want, hasOwner(like))
	job.Meta[metaClone], job.Priority, job.NodePool = c.Mark, like.Priority, like.NodePool
	serverOf(job).Task.Constraints = original.Task.Constraints
	d.renew(e, job)
	if c.Sealed {
		u := serverOf(job)
		u.Group.Networks, u.Task.Services = []*model.NetworkResource{{Mode: "none"}}, nil
	} else {
		d.admit(job, nil)
	}
	return job
}

// EraseDatabase is a step of an operation. It deletes for good the job and the passwords of a database that the operation has made.
func (h *Handlers) EraseDatabase(ctx context.Context, run *operations.Run, name string) error {
	if err := h.EraseVariable(ctx, run, passwordPath(name)); err != nil { // first, because only the job has the mark
		return err
	}
	options := msg.WriteOptions{Namespace: run.Namespace}
	_, err := msg.JobDeregister.Call(ctx, h.Caller, &msg.JobDeregisterRequest{WriteOptions: options, JobID: name, Purge: true, Forever: true})
	return err
}
